//! The mail transaction: MAIL, RCPT, DATA and the final reply.
use super::{DriverRequest, ServerSession, State};
use crate::{
    server::{
        Action, BodyOutcome, Verdict,
        chunk::{ChunkScanner, Piece},
        data::{ContentFault, CrRepair, DataScanner, Scanned, Terminator},
        line_end::LineEnd,
    },
    syntax::{self, Brackets},
};
use sealane_types::{DomainName, Mailbox, Reply};

const NEEDS_SMTPUTF8: &str = "Address is not ASCII: that needs SMTPUTF8 in MAIL";

impl ServerSession {
    fn brackets(&self) -> Brackets {
        if self.config.listener.is_submission() { Brackets::Optional } else { Brackets::Required }
    }

    pub(super) fn mail(&mut self, argument: &str) {
        if self.helo.is_none() {
            return self.error(503, (5, 5, 1), "Send EHLO first");
        }
        if self.sender.is_some() {
            return self.error(503, (5, 5, 1), "Sender given already");
        }
        let default_domain = self.default_domain.as_ref();
        let (path, parameters) = match syntax::mail(argument, self.brackets(), default_domain, self.replaces_bare_host)
        {
            Ok(m) => m,
            Err(r) => return self.refuse(&r),
        };
        if !argument.is_ascii() && !parameters.smtputf8 {
            return self.error(553, (5, 6, 7), NEEDS_SMTPUTF8);
        }
        let unknown = parameters.priority.is_some() && !self.config.listener.is_submission()
            || parameters.hold.is_some() && self.future_release.is_none();
        if unknown {
            return self.error(555, (5, 5, 4), "Parameter is not offered here");
        }
        let qualified = path.mailbox().and_then(Mailbox::domain).is_none_or(DomainName::is_fully_qualified);
        if self.needs_qualified_addresses && !qualified {
            return self.error(554, (5, 1, 8), "Sender domain must be fully qualified");
        }
        if parameters.size.is_some_and(|s| s > self.config.max_size) {
            return self.error(552, (5, 3, 4), "Message size exceeds the limit");
        }
        let utf8 = parameters.smtputf8;
        self.binary = parameters.binary;
        self.push(Action::CheckMail { reverse_path: path.clone(), parameters });
        self.state = State::Waiting(DriverRequest::Mail(path, utf8));
    }

    pub(super) fn rcpt(&mut self, argument: &str) {
        if self.sender.is_none() {
            return self.error(503, (5, 5, 1), "Send MAIL first");
        }
        if self.chunks.is_some() {
            return self.error(503, (5, 5, 1), "Content came already");
        }
        if self.recipients.max(self.refused_recipients) >= self.config.max_recipients {
            return self.error(452, (4, 5, 3), "Too many recipients");
        }
        if !argument.is_ascii() && !self.utf8 {
            self.refused_recipients += 1;
            return self.error(553, (5, 6, 7), NEEDS_SMTPUTF8);
        }
        let default_domain = self.default_domain.as_ref();
        let (mailbox, parameters) = match syntax::rcpt(argument, self.brackets(), default_domain) {
            Ok(m) => m,
            Err(r) => {
                self.refused_recipients += 1;
                return self.refuse(&r);
            }
        };
        let qualified = mailbox.domain().is_none_or(DomainName::is_fully_qualified);
        if self.needs_qualified_addresses && !qualified {
            self.refused_recipients += 1;
            return self.error(554, (5, 1, 3), "Recipient domain must be fully qualified");
        }
        self.push(Action::CheckRcpt { mailbox, parameters });
        self.state = State::Waiting(DriverRequest::Rcpt);
    }

    pub(super) fn begin_data(&mut self, argument: &str) {
        if !argument.is_empty() {
            return self.error(501, (5, 5, 4), "DATA takes no parameter");
        }
        if self.chunks.is_some() {
            return self.error(503, (5, 5, 1), "Content came by BDAT: go on with that");
        }
        if self.binary {
            // Binary content may be sent only with BDAT (RFC 3030 section 3).
            return self.error(503, (5, 5, 1), "BODY=BINARYMIME comes by BDAT only");
        }
        if let Some(r) = self.lacks_recipients() {
            return self.refuse(&r);
        }
        self.push(Action::BeginData);
        self.state = State::Waiting(DriverRequest::Data);
    }

    /// Returns the rejection for DATA or BDAT if no recipient has been accepted.
    pub(super) fn lacks_recipients(&self) -> Option<Reply> {
        let refused = self.sender.is_some() && self.refused_recipients > 0;
        match self.recipients {
            0 if refused => Some(Reply::new(554, (5, 5, 1), "No valid recipients")),
            0 => Some(Reply::new(503, (5, 5, 1), "Send RCPT first")),
            _ => None,
        }
    }

    pub(super) fn verdict(&mut self, verdict: Verdict) {
        let State::Waiting(request) = std::mem::replace(&mut self.state, State::Command) else {
            return;
        };
        match (request, verdict) {
            (DriverRequest::Mail(path, utf8), Verdict::Accept) => {
                self.sender = Some(path);
                self.utf8 = utf8;
                self.send_reply(250, (2, 1, 0), "Sender ok");
            }
            (DriverRequest::Rcpt, Verdict::Accept) => {
                self.recipients += 1;
                self.send_reply(250, (2, 1, 5), "Recipient ok");
            }
            (DriverRequest::Data, Verdict::Accept) => {
                self.reply(&Reply::bare(354, "End data with <CR><LF>.<CR><LF>"));
                let line_end = self.line_end.unwrap_or(LineEnd::CrLf);
                self.state = State::Data(DataScanner::new(line_end).repairing(self.cr_repair).local(self.is_local));
            }
            (DriverRequest::Chunk(chunk), Verdict::Accept) => {
                self.chunks = Some(ChunkScanner::new(self.binary).repairing(self.cr_repair));
                self.state = State::Chunk(chunk);
            }
            (DriverRequest::Chunk(chunk), Verdict::Reply(r)) => self.refuse_chunk(chunk, &r),
            (DriverRequest::Rcpt, Verdict::Reply(r)) => {
                self.refused_recipients += 1;
                self.refuse(&r);
            }
            (DriverRequest::Mail(..), Verdict::Reply(r)) if r.code == 421 => {
                self.reply(&r);
                self.close();
            }
            (DriverRequest::Mail(..) | DriverRequest::Data, Verdict::Reply(r)) => self.refuse(&r),
            (request @ (DriverRequest::Auth(_) | DriverRequest::Body), _) => self.state = State::Waiting(request),
        }
    }

    /// Returns the rejection for the current message if it is too large or its content has a fault.
    pub(super) fn refusal(&self, fault: Option<ContentFault>) -> Option<Reply> {
        if self.too_big {
            let text = "Message size exceeds the limit";
            return Some(Reply::new(552, (5, 3, 4), text));
        }
        fault.map(ContentFault::reply)
    }

    /// Returns the rejection that the complete message would have got, if a bare CR in it has been repaired.
    pub fn bare_cr_refusal(&self) -> Option<Reply> {
        self.has_repaired_cr.then(|| ContentFault::Byte.reply())
    }

    /// Adds a piece of content to the message size and passes it to the driver. If the message is
    /// going to be rejected, drops the piece and returns the rejection.
    pub(super) fn content(&mut self, piece: Piece, fault: Option<ContentFault>) -> Option<Reply> {
        let Piece { content, received } = piece;
        self.size = self.size.saturating_add(content.len() as u64);
        let big = self.size > self.config.max_size;
        if big && !self.too_big {
            self.too_big = true;
            self.abort_content(self.refusal(fault));
        }
        let refusal = self.refusal(fault);
        if refusal.is_none() && (!content.is_empty() || received.is_some()) {
            self.push(match received {
                None => Action::BodyData(content),
                Some(received) => Action::ConvertedBodyData { converted: content, received },
            });
        }
        refusal
    }

    /// Ends the content: asks the driver to queue the message, or sends `refusal` and resets the
    /// transaction.
    pub(super) fn end_content(&mut self, refusal: Option<&Reply>) {
        let Some(refusal) = refusal else {
            self.push(Action::BodyEnd);
            self.state = State::Waiting(DriverRequest::Body);
            return;
        };
        self.state = State::Command;
        if !self.too_big {
            self.abort_content(Some(refusal.clone()));
        }
        self.reply(refusal);
        self.reset();
    }

    pub(super) fn data(&mut self, scanned: Scanned) {
        self.has_repaired_cr = scanned.has_repaired_cr;
        let refusal = self.content(scanned.content.into(), scanned.fault);
        let Some(end) = scanned.end else { return };
        self.end_content(refusal.as_ref());
        if end == Terminator::Ambiguous {
            // The terminator was ambiguous, so the client may still be sending content. Close the
            // connection, so that none of it is parsed as commands.
            self.close();
        }
    }

    pub(super) fn body_done(&mut self, outcome: BodyOutcome) {
        if !matches!(self.state, State::Waiting(DriverRequest::Body)) {
            return;
        }
        self.state = State::Command;
        match outcome {
            BodyOutcome::Durable(d) => self.accept_message(&format!("Accepted {}", d.id())),
            BodyOutcome::Reply(r) => {
                self.reply(&r);
                self.reset();
            }
            BodyOutcome::Unknown => self.close(),
        }
    }

    pub(super) fn accept_message(&mut self, text: &str) {
        self.state = State::Command;
        self.errors = 0;
        self.idle_commands = 0;
        self.send_reply(250, (2, 0, 0), text);
        self.reset();
    }

    /// Discards the current transaction.
    pub(super) fn reset(&mut self) {
        if self.sender.take().is_some() {
            self.push(Action::Reset);
        }
        self.utf8 = false;
        self.binary = false;
        self.cr_repair = CrRepair::Nowhere;
        self.has_repaired_cr = false;
        self.chunks = None;
        self.recipients = 0;
        self.refused_recipients = 0;
        self.size = 0;
        self.too_big = false;
    }
}
