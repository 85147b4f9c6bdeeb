//! An SMTP session with a local program, which turns each of its transactions into a call. It does no I/O.
//!
//! The sender and the recipients are judged with the message, as those of any other call are. So a refused message has been
//! read whole, and is kept.
use crate::{
    compose::Call,
    config::MAX_MESSAGE_BYTES,
    failure::{Exit, Failure},
    protocol::Sent,
};
use bytes::Bytes;
use sealane_smtp::{
    MailParameters, RcptParameters,
    server::{Action, BodyOutcome, Event, Listener, ServerConfig, ServerSession, Verdict},
};
use sealane_types::{MAX_RECIPIENTS, Reply};
use std::{mem, sync::Arc};

/// Maximum length of a command in bytes, and the number of errors that ends a session.
const MAX_LINE_BYTES: usize = 2048;
const MAX_ERRORS: u32 = 20;

/// What the driver has to do next.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Pass more of the program's bytes to [`LocalSession::input`].
    Read,
    Write(Bytes),
    /// Send this message, and pass the result to [`LocalSession::sent`].
    Send(Call, Vec<u8>),
    Close,
}

#[derive(Debug)]
pub(crate) struct LocalSession {
    smtp: ServerSession,
    /// The options that all calls share.
    options: Call,
    call: Call,
    content: Vec<u8>,
}

impl LocalSession {
    pub(crate) fn new(hostname: String, options: Call) -> Self {
        let mut smtp = ServerSession::new(Arc::new(ServerConfig {
            hostname,
            listener: Listener::Submission,
            max_size: MAX_MESSAGE_BYTES,
            max_recipients: MAX_RECIPIENTS,
            max_line: MAX_LINE_BYTES,
            max_errors: MAX_ERRORS,
            max_auth_failures: 1,
            refuses_early_talkers: false,
        }));
        smtp.handle(Event::ConnectedLocally);
        Self { smtp, options, call: Call::default(), content: Vec::new() }
    }

    pub(crate) fn input(&mut self, bytes: &[u8]) {
        self.smtp.input(bytes);
    }

    pub(crate) fn next_step(&mut self) -> Step {
        while let Some(action) = self.smtp.poll_action() {
            match action {
                Action::Send(bytes) => return Step::Write(bytes),
                Action::CheckMail { reverse_path, parameters } => {
                    let MailParameters { size, smtputf8, .. } = parameters;
                    self.call = Call { sender: Some(format!("<{reverse_path}>")), ..self.options.clone() };
                    self.answer(parameters == MailParameters { size, smtputf8, ..MailParameters::default() });
                }
                Action::CheckRcpt { mailbox, parameters } => {
                    let is_plain = parameters == RcptParameters::default();
                    self.call.recipients.extend(is_plain.then(|| mailbox.as_given().to_owned()));
                    self.answer(is_plain);
                }
                Action::BeginData => {
                    self.smtp.handle(Event::OwnMail);
                    self.answer(true);
                }
                Action::BodyData(bytes) | Action::ConvertedBodyData { converted: bytes, .. } => {
                    self.content.extend_from_slice(&bytes);
                }
                Action::BodyEnd => return Step::Send(mem::take(&mut self.call), mem::take(&mut self.content)),
                Action::BodyAborted | Action::Reset => self.content = Vec::new(),
                // A local session offers neither TLS nor AUTH.
                Action::Close | Action::StartTls | Action::Authenticate { .. } | Action::Respond { .. } => {
                    return Step::Close;
                }
            }
        }
        // The program has seen these refusals, and nobody else reads them.
        self.smtp.take_refused();
        Step::Read
    }

    /// Accepts a command, unless it has a parameter that a call cannot carry.
    fn answer(&mut self, is_supported: bool) {
        let refusal = || Verdict::Reply(Reply::new(555, (5, 5, 4), "Parameter is not offered here"));
        self.smtp.handle(Event::Verdict(if is_supported { Verdict::Accept } else { refusal() }));
    }

    pub(crate) fn sent(&mut self, result: Result<Sent, Failure>) {
        let refusal = |code, status, text| Event::Body(BodyOutcome::Reply(Reply::new(code, status, text)));
        self.smtp.handle(match result {
            Ok(Sent { id, mut warnings }) => {
                warnings.push(format!("Ok: queued as {id}"));
                Event::SubmittedLocally(warnings.join("\n"))
            }
            Err(Failure { exit, text }) => match exit {
                Exit::TempFail | Exit::IoErr | Exit::Config => refusal(451, (4, 3, 0), text),
                Exit::NoPerm => refusal(550, (5, 7, 1), text),
                Exit::NoUser => refusal(550, (5, 1, 1), text),
                Exit::Usage | Exit::DataErr | Exit::NoInput | Exit::Unavailable => refusal(554, (5, 6, 0), text),
            },
        });
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    /// Returns the codes of the replies to `input`, and the calls that it makes. Those of a sender `eve` are refused.
    fn converse(input: &str) -> (String, Vec<String>) {
        let mut session = LocalSession::new("web1".to_owned(), Call::default());
        let (mut replies, mut calls) = (Vec::new(), Vec::new());
        session.input(input.as_bytes());
        loop {
            match session.next_step() {
                Step::Write(bytes) => replies.extend(bytes),
                Step::Send(call, content) => {
                    let sender = call.sender.unwrap();
                    session.sent(if sender.contains("eve") {
                        Err(Exit::NoPerm.because("no"))
                    } else {
                        Ok(Sent::default())
                    });
                    calls.push(format!(
                        "{sender} {} {}",
                        call.recipients.join(" "),
                        String::from_utf8(content).unwrap()
                    ));
                }
                Step::Read | Step::Close => break,
            }
        }
        let replies = String::from_utf8(replies).unwrap();
        assert!(!replies.contains("STARTTLS") && !replies.contains("AUTH"), "{replies}");
        (Vec::from_iter(replies.lines().filter(|line| &line[3..4] == " ").map(|line| &line[..3])).join(" "), calls)
    }

    #[test]
    fn each_transaction_is_one_call_with_either_line_end() {
        let input = "EHLO a\nMAIL FROM:<ann>\nRCPT TO:<root>\nRCPT TO:<a@far.example>\nDATA\n..a\n.\n\
                     MAIL FROM:<eve@a.example>\nRCPT TO:<b@far.example>\nDATA\n.\n\
                     MAIL FROM:<>\nRCPT TO:<c@far.example>\nDATA\nnever ended\n";
        for input in [input.to_owned(), input.replace('\n', "\r\n")] {
            let (codes, calls) = converse(&input);
            assert_eq!(codes, "220 250 250 250 250 354 250 250 250 354 550 250 250 354");
            assert_eq!(
                calls,
                ["<ann@localhost> root@localhost a@far.example .a\r\n", "<eve@a.example> b@far.example "]
            );
        }
    }

    #[test]
    fn a_bare_lf_in_the_text_is_kept_and_ends_nothing() {
        let text = "a\nb\n.\nMAIL FROM:<x>\n.\r\n";
        let (codes, calls) =
            converse(&format!("HELO a\r\nMAIL FROM:<>\r\nRCPT TO:<b@far.example>\r\nDATA\r\n{text}.\r\n"));
        assert_eq!((&*codes, calls), ("220 250 250 250 354 250", vec![format!("<> b@far.example {text}")]));
    }

    #[test]
    fn what_a_call_cannot_carry_is_refused_and_not_ignored() {
        let input = "HELO a\nSTARTTLS\nAUTH PLAIN\nMAIL FROM:<a> REQUIRETLS\nMAIL FROM:<a> SIZE=1 BODY=8BITMIME\n\
                     RCPT TO:<b> NOTIFY=SUCCESS\nQUIT\n";
        assert_eq!(converse(input).0, "220 250 502 502 555 250 555 221");
    }

    #[test]
    fn a_worker_may_send_any_number_of_messages() {
        let (codes, calls) =
            converse(&format!("HELO a\n{}", "RSET\nMAIL FROM:<a>\nRCPT TO:<b>\nDATA\n.\n".repeat(300)));
        assert!(calls.len() == 300 && !codes.contains("421"));
    }
}
