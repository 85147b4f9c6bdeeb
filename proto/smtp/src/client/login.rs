//! Client-side SMTP AUTH (RFC 4954), used only over TLS. The mechanisms are PLAIN (RFC 4616) and
//! LOGIN, which was never standardized but is all that some servers offer.
use data_encoding::BASE64;
use sealane_types::{Reply, sanitize};
use std::fmt;

/// The maximum length of a command line in bytes, without CRLF (RFC 5321 section 4.5.3.1.4).
const MAX_COMMAND_BYTES: usize = 510;
/// A reply counts as echoing a secret if it contains this many consecutive bytes of it.
const MIN_ECHO_BYTES: usize = 8;

/// Our credentials for a server that requires authentication.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Login {
    /// The user name.
    pub username: String,
    /// The password. `Debug` omits it.
    pub password: String,
}

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Login")
            .field("username", &self.username)
            .finish_non_exhaustive()
    }
}

/// The supported AUTH mechanisms that a server offers.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Mechanisms {
    plain: bool,
    login: bool,
}

impl Mechanisms {
    /// Adds the mechanisms listed in one AUTH line of the EHLO reply.
    pub(super) fn with<'a>(mut self, names: impl Iterator<Item = &'a str>) -> Self {
        for name in names {
            self.plain |= name.eq_ignore_ascii_case("PLAIN");
            self.login |= name.eq_ignore_ascii_case("LOGIN");
        }
        self
    }
}

/// The lines of an AUTH exchange that remain to be sent, in reverse order. `Debug` omits them,
/// because they contain the password.
#[derive(Default)]
pub(super) struct Exchange(Vec<String>);

impl fmt::Debug for Exchange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} lines", self.0.len())
    }
}

impl Iterator for Exchange {
    type Item = String;
    fn next(&mut self) -> Option<String> {
        self.0.pop()
    }
}

impl Login {
    /// Returns the AUTH command and the responses to the challenges that follow it, or `None` if
    /// the server offers no mechanism that we support.
    pub(super) fn exchange(&self, offered: Mechanisms) -> Option<Exchange> {
        let lines = if offered.plain {
            let command = format!("AUTH PLAIN {}", self.plain());
            if command.len() <= MAX_COMMAND_BYTES {
                vec![command]
            } else {
                // The initial response would make the command too long, so send it after the
                // server's empty challenge (RFC 4954 section 4).
                vec![self.plain(), "AUTH PLAIN".to_owned()]
            }
        } else if offered.login {
            let [password, name] =
                [&self.password, &self.username].map(|text| BASE64.encode(text.as_bytes()));
            vec![password, name, "AUTH LOGIN".to_owned()]
        } else {
            return None;
        };
        Some(Exchange(lines))
    }

    /// Returns the PLAIN message in base64, with an empty authorization identity (RFC 4616 section
    /// 2).
    fn plain(&self) -> String {
        let message = format!("\0{}\0{}", self.username, self.password);
        BASE64.encode(message.as_bytes())
    }

    /// Replaces the text of a reply if it contains part of our password, plain or encoded. Some
    /// servers echo a command that they reject.
    pub(super) fn redact_secrets(&self, reply: Reply) -> Reply {
        let reply_text = without_white_space(&reply.text);
        let secrets = [
            self.plain(),
            BASE64.encode(self.password.as_bytes()),
            sanitize(self.password.as_bytes(), usize::MAX),
        ];
        let repeated = secrets.iter().any(|secret| {
            let secret = without_white_space(secret);
            let part = secret.len().clamp(1, MIN_ECHO_BYTES);
            let mut parts = secret.windows(part);
            parts.any(|part| memchr::memmem::find(&reply_text, part).is_some())
        });
        let text = if repeated {
            "(its words are not shown: they repeat the login)".to_owned()
        } else {
            reply.text
        };
        Reply { text, ..reply }
    }
}

/// Removes all white space, so that a secret is found even if the server wrapped it across lines.
fn without_white_space(text: &str) -> Vec<u8> {
    let bytes = text.bytes();
    bytes.filter(|b| !b.is_ascii_whitespace()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn login() -> Login {
        Login {
            username: "app".to_owned(),
            password: "correct horse".to_owned(),
        }
    }

    fn auth_lines(login: &Login, offered: &str) -> Option<Vec<String>> {
        let offered = Mechanisms::default().with(offered.split(' '));
        login.exchange(offered).map(Iterator::collect)
    }

    #[test]
    fn plain_is_preferred_to_login_and_no_other_mechanism_is_used() {
        let plain = ["AUTH PLAIN AGFwcABjb3JyZWN0IGhvcnNl"];
        assert_eq!(
            auth_lines(&login(), "CRAM-MD5 login plain").as_deref(),
            Some(&plain.map(str::to_owned)[..])
        );
        let lines = ["AUTH LOGIN", "YXBw", "Y29ycmVjdCBob3JzZQ=="];
        assert_eq!(
            auth_lines(&login(), "NTLM LOGIN").as_deref(),
            Some(&lines.map(str::to_owned)[..])
        );
        assert_eq!(auth_lines(&login(), "CRAM-MD5 XOAUTH2"), None);
    }

    #[test]
    fn a_response_that_is_too_long_for_a_command_waits_for_its_challenge() {
        let long = Login {
            password: "x".repeat(400),
            ..login()
        };
        let lines = auth_lines(&long, "PLAIN").expect("it is offered");
        assert_eq!(lines, ["AUTH PLAIN".to_owned(), long.plain()]);
    }

    #[test]
    fn a_reply_that_echoes_the_password_is_redacted() {
        for text in [
            "Command unrecognized: \"AUTH PLAIN AGFwcABjb3JyZWN0IGhvcnNl\"",
            "unrecognized: AUTH PLAIN AGFwcABjb3JyZW...",
            "no such thing: Y29ycmVj\ndCBob3JzZQ==",
            "password \"correct horse\" is too old",
        ] {
            let reply = login().redact_secrets(Reply::new(500, (5, 5, 1), text));
            assert!(reply.text.starts_with("(its words"), "{text}");
            assert_eq!(reply.code, 500);
        }
        let text = "Username and Password not accepted for app";
        let reply = Reply::new(535, (5, 7, 8), text);
        assert_eq!(login().redact_secrets(reply.clone()), reply);
    }

    #[test]
    fn a_password_is_not_printed() {
        let exchange = login().exchange(Mechanisms::default().with(["PLAIN"].into_iter()));
        let printed = format!("{:?} {exchange:?}", login());
        assert_eq!(printed, "Login { username: \"app\", .. } Some(1 lines)");
    }
}
