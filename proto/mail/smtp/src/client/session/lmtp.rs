//! What LMTP (RFC 2033) changes in a session: one reply to the content for each recipient, and a
//! Unix socket as a possible transport.
use super::{ClientConfig, ClientSession, Failure, PeerKind, RecipientOutcome, State};
use sealane_types::{Reply, classifier::Stage};
use std::{mem::take, os::unix::net::SocketAddr};

impl ClientSession {
    /// Creates an LMTP session on a Unix socket, which needs no TLS because nothing leaves the
    /// machine. The socket's peer address is demanded as evidence: a TCP connection has none of
    /// this type.
    pub fn on_unix_socket(hostname: String, _peer: &SocketAddr) -> Self {
        Self {
            secure: true,
            ..Self::new(ClientConfig { hostname, implicit_tls: false, peer: PeerKind::Lmtp, login: None })
        }
    }

    pub(super) fn is_lmtp(&self) -> bool {
        self.config.peer == PeerKind::Lmtp
    }

    /// Handles a reply to the content. One arrives for each accepted recipient, in the order of the
    /// RCPT commands, after the final dot and after `BDAT LAST` alike (RFC 2033 sections 4.2 and
    /// 4.3). It stands even if the connection breaks before the next one.
    pub(super) fn lmtp_content_reply(&mut self, r: Reply) {
        if self.state == State::Body {
            // The server cannot have delivered an incomplete message, whatever it replies.
            let why = self.for_undecided(Failure::from_reply(r));
            if let Some(first) = self.outcomes.iter_mut().find(|outcome| outcome.is_none()) {
                *first = Some(RecipientOutcome::Failed(why));
            }
            return self.lost("the server replied before the content was complete");
        }
        let closes = r.code == 421;
        if let Some(outcome) = self.next_undecided() {
            *outcome = Some(if r.is_positive() {
                RecipientOutcome::Delivered(r)
            } else {
                RecipientOutcome::Failed(Failure::from_reply(r).at(Stage::EndOfData))
            });
        }
        if closes {
            self.lost("the server closed the session");
        } else if self.next_undecided().is_none() {
            self.end_lmtp_transaction();
        }
    }

    fn next_undecided(&mut self) -> Option<&mut Option<RecipientOutcome>> {
        while self.outcomes.get(self.answered)?.is_some() {
            self.answered += 1;
        }
        self.outcomes.get_mut(self.answered)
    }

    fn end_lmtp_transaction(&mut self) {
        self.transaction = None;
        let outcomes: Vec<_> = take(&mut self.outcomes).into_iter().flatten().collect();
        let is_failed = |o: &RecipientOutcome| matches!(o, RecipientOutcome::Failed(_));
        // A rejected BDAT chunk must be followed by RSET (RFC 3030 section 2).
        let needs_reset = self.chunk.is_some() && outcomes.iter().any(is_failed);
        self.done(outcomes);
        if needs_reset {
            self.command("RSET");
            self.state = State::Reset;
        } else {
            self.ready();
        }
    }
}
