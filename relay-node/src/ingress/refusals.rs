//! Logs and counts the commands that were rejected or deferred.
use super::tls_refusals::Attempt;
use crate::accept::{self, Client, RefusingRule};
use crate::metrics::{IngressMetrics, Refusal};
use sealane_smtp::server::{Refused, Verdict};

/// The maximum number of refusals logged per connection, so that one client cannot flood the log.
const MAX_LOG_LINES: u32 = 100;

/// The state for logging the refusals of one connection.
#[derive(Debug, Default)]
pub(super) struct Refusals {
    /// The reason for the transaction's latest refusal, kept until the session reports the refused
    /// command.
    why: Option<Refusal>,
    /// The Access rule that caused that refusal, if any.
    rule: Option<RefusingRule>,
    lines: u32,
    /// What the client tried before TLS was established.
    pub(super) attempt: Attempt,
}

impl Refusals {
    /// Counts a refusal by the transaction, remembers its reason for the log, and returns the
    /// verdict for the session.
    pub(super) fn refuse(
        &mut self,
        refused: accept::Refused,
        listener: &'static str,
        metrics: &IngressMetrics,
    ) -> Verdict {
        metrics.refused(listener, refused.why);
        self.why = Some(refused.why);
        Verdict::Reply(refused.reply)
    }

    /// Whether the next refusal that the session reports is one by the transaction.
    pub(super) fn is_by_transaction(&self) -> bool {
        self.why.is_some()
    }

    /// Remembers the Access rule behind the next refusal, for its log line.
    pub(super) fn decided_by(&mut self, rule: Option<RefusingRule>) {
        self.rule = rule;
    }

    /// Logs one line per refused command. `sender` is the reverse-path of the open transaction, if
    /// there is one.
    pub(super) fn log(
        &mut self,
        refused: Vec<Refused>,
        peer: &Client,
        sender: Option<String>,
        metrics: &IngressMetrics,
    ) {
        let mut why = self.why.take();
        let RefusingRule { name: rule, client_names: client_name } = self.rule.take().unwrap_or_default();
        let sender = sender.unwrap_or_default();
        for refused in refused {
            let reason = match why.take() {
                Some(why) => why.as_str(),
                None if refused.in_clear => {
                    metrics.refused(peer.listener.as_str(), Refusal::Plaintext);
                    self.attempt.in_clear(&refused.command);
                    Refusal::Plaintext.as_str()
                }
                None => "protocol",
            };
            self.lines = self.lines.saturating_add(1);
            if self.lines > MAX_LOG_LINES {
                continue;
            }
            tracing::info!(
                peer = %peer.address,
                listener = peer.listener.as_str(),
                helo = peer.helo,
                submitter = peer.submitter.as_deref().unwrap_or_default(),
                user = peer.user_name(),
                reverse_path = path(&refused.command, "MAIL").unwrap_or(&sender),
                recipient = path(&refused.command, "RCPT").unwrap_or_default(),
                command = refused.command,
                reason,
                rule,
                client_name,
                reply = %refused.reply,
                "command refused"
            );
            if self.lines == MAX_LOG_LINES {
                tracing::info!(peer = %peer.address, "further refusals of this connection are not logged");
            }
        }
    }
}

/// Extracts the address from `command` if its verb is `verb`. The parsing is lenient, because the
/// command may have been rejected for bad syntax.
pub(super) fn path<'a>(command: &'a str, verb: &str) -> Option<&'a str> {
    let (given, rest) = command.split_once([' ', '\t'])?;
    if !given.eq_ignore_ascii_case(verb) {
        return None;
    }
    let rest = rest.split_once(':')?.1.trim_start();
    Some(match rest.strip_prefix('<') {
        Some(inner) => {
            // A parameter may have angle brackets too, as `AUTH=<>` does (RFC 4954 section 5).
            let split = inner.split_once("> ").or_else(|| inner.rsplit_once('>'));
            split.map_or(inner, |(path, _)| path)
        }
        None => rest.split(' ').next().unwrap_or_default(),
    })
}

#[cfg(test)]
mod tests {
    use super::path;

    #[test]
    fn the_address_is_named_however_the_command_is_written() {
        for (command, expected) in [
            ("MAIL FROM:<a@b.example> SIZE=5", Some("a@b.example")),
            ("mail from: a@b.example SIZE=5", Some("a@b.example")),
            ("MAIL FROM:<a@b.example> AUTH=<>", Some("a@b.example")),
            ("MAIL FROM:<>", Some("")),
            ("MAIL FROM:<a@b.example", Some("a@b.example")),
            ("MAIL", None),
            ("MAIL a@b.example", None),
            ("RCPT TO:<a@b.example>", None),
            ("", None),
        ] {
            assert_eq!(path(command, "MAIL"), expected, "{command}");
        }
    }
}
