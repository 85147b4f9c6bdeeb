//! Client-side SMTP AUTH (RFC 4954), used only over TLS. A password is sent with PLAIN (RFC 4616)
//! or LOGIN, and an access token with OAUTHBEARER (RFC 7628) or XOAUTH2. LOGIN and XOAUTH2 were
//! never standardized, but are all that some servers offer.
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
    /// The password or token. `Debug` omits it.
    pub secret: Secret,
}

/// What proves a login.
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum Secret {
    /// A password.
    Password(String),
    /// An OAuth 2 access token (RFC 6750).
    BearerToken(String),
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Password(_) => "Password(..)",
            Self::BearerToken(_) => "BearerToken(..)",
        })
    }
}

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Login").field("username", &self.username).finish_non_exhaustive()
    }
}

/// The supported AUTH mechanisms that a server offers.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Mechanisms {
    plain: bool,
    login: bool,
    oauthbearer: bool,
    xoauth2: bool,
}

impl Mechanisms {
    /// Adds the mechanisms listed in one AUTH line of the EHLO reply.
    pub(super) fn with<'a>(mut self, names: impl Iterator<Item = &'a str>) -> Self {
        for name in names {
            self.plain |= name.eq_ignore_ascii_case("PLAIN");
            self.login |= name.eq_ignore_ascii_case("LOGIN");
            self.oauthbearer |= name.eq_ignore_ascii_case("OAUTHBEARER");
            self.xoauth2 |= name.eq_ignore_ascii_case("XOAUTH2");
        }
        self
    }
}

/// The lines of an AUTH exchange that remain to be sent, in reverse order. `Debug` omits them,
/// because they contain the secret.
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
    /// Returns the AUTH command and the responses to the challenges that follow it. The error says
    /// that the server offers no mechanism for our kind of secret.
    pub(super) fn exchange(&self, offered: Mechanisms) -> Result<Exchange, &'static str> {
        // A server that refuses a token sends a challenge with the reason, and needs a dummy
        // response before it fails the command (RFC 7628 section 3.2.3).
        let mut lines = match &self.secret {
            Secret::Password(password) if offered.plain => opening("PLAIN", self.plain(password)),
            Secret::Password(password) if offered.login => {
                vec!["AUTH LOGIN".to_owned(), base64(&self.username), base64(password)]
            }
            Secret::Password(_) => return Err("it offers neither AUTH PLAIN nor AUTH LOGIN"),
            Secret::BearerToken(token) if offered.oauthbearer => {
                [opening("OAUTHBEARER", self.oauthbearer(token)), vec![base64("\x01")]].concat()
            }
            Secret::BearerToken(token) if offered.xoauth2 => {
                [opening("XOAUTH2", self.xoauth2(token)), vec![String::new()]].concat()
            }
            Secret::BearerToken(_) => {
                return Err("it offers neither AUTH OAUTHBEARER nor AUTH XOAUTH2");
            }
        };
        lines.reverse();
        Ok(Exchange(lines))
    }

    /// Returns the PLAIN message in base64, with an empty authorization identity (RFC 4616 section
    /// 2).
    fn plain(&self, password: &str) -> String {
        base64(&format!("\0{}\0{password}", self.username))
    }

    /// Returns the OAUTHBEARER message in base64 (RFC 7628 section 3.1). The user name is escaped
    /// for the GS2 header (RFC 5801 section 4).
    fn oauthbearer(&self, token: &str) -> String {
        let user = self.username.replace('=', "=3D").replace(',', "=2C");
        base64(&format!("n,a={user},\x01auth=Bearer {token}\x01\x01"))
    }

    /// Returns the XOAUTH2 message in base64.
    fn xoauth2(&self, token: &str) -> String {
        let user = &self.username;
        base64(&format!("user={user}\x01auth=Bearer {token}\x01\x01"))
    }

    /// Replaces the text of a reply if it contains part of our secret, plain or encoded. Some
    /// servers echo a command that they reject.
    pub(super) fn redact_secrets(&self, reply: Reply) -> Reply {
        let reply_text = without_white_space(&reply.text);
        let secrets = match &self.secret {
            Secret::Password(password) => {
                [self.plain(password), base64(password), sanitize(password.as_bytes(), usize::MAX)]
            }
            Secret::BearerToken(token) => [self.oauthbearer(token), self.xoauth2(token), token.clone()],
        };
        let repeated = secrets.iter().any(|secret| {
            let secret = without_white_space(secret);
            let part = secret.len().clamp(1, MIN_ECHO_BYTES);
            let mut parts = secret.windows(part);
            parts.any(|part| memchr::memmem::find(&reply_text, part).is_some())
        });
        let text = if repeated { "(its words are not shown: they repeat the login)".to_owned() } else { reply.text };
        Reply { text, ..reply }
    }
}

fn base64(text: &str) -> String {
    BASE64.encode(text.as_bytes())
}

/// Returns the lines that begin a mechanism in which the client speaks first. An initial response
/// that would make the command too long is sent after the server's empty challenge instead (RFC
/// 4954 section 4).
fn opening(mechanism: &str, response: String) -> Vec<String> {
    let command = format!("AUTH {mechanism} {response}");
    if command.len() <= MAX_COMMAND_BYTES { vec![command] } else { vec![format!("AUTH {mechanism}"), response] }
}

/// Removes all white space, so that a secret is found even if the server wrapped it across lines.
fn without_white_space(text: &str) -> Vec<u8> {
    text.bytes().filter(|b| !b.is_ascii_whitespace()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn login() -> Login {
        Login { username: "app".to_owned(), secret: Secret::Password("correct horse".to_owned()) }
    }

    fn auth_lines(login: &Login, offered: &str) -> Option<Vec<String>> {
        let offered = Mechanisms::default().with(offered.split(' '));
        login.exchange(offered).ok().map(Iterator::collect)
    }

    #[test]
    fn plain_is_preferred_to_login_and_no_other_mechanism_is_used() {
        let plain = ["AUTH PLAIN AGFwcABjb3JyZWN0IGhvcnNl"];
        assert_eq!(auth_lines(&login(), "CRAM-MD5 login plain").as_deref(), Some(&plain.map(str::to_owned)[..]));
        let lines = ["AUTH LOGIN", "YXBw", "Y29ycmVjdCBob3JzZQ=="];
        assert_eq!(auth_lines(&login(), "NTLM LOGIN").as_deref(), Some(&lines.map(str::to_owned)[..]));
        assert_eq!(auth_lines(&login(), "CRAM-MD5 XOAUTH2"), None);
    }

    #[test]
    fn a_response_that_is_too_long_for_a_command_waits_for_its_challenge() {
        let long = Login { secret: Secret::Password("x".repeat(400)), ..login() };
        let lines = auth_lines(&long, "PLAIN").expect("it is offered");
        assert_eq!(lines, ["AUTH PLAIN".to_owned(), long.plain(&"x".repeat(400))]);
    }

    fn bearer(username: &str, token: &str) -> Login {
        Login { username: username.to_owned(), secret: Secret::BearerToken(token.to_owned()) }
    }

    #[test]
    fn a_token_is_sent_with_oauthbearer_or_xoauth2_and_never_as_a_password() {
        let lines = |offered| auth_lines(&bearer("a,b=c", "t0ken"), offered);
        let message = base64("n,a=a=2Cb=3Dc,\x01auth=Bearer t0ken\x01\x01");
        let expected = vec![format!("AUTH OAUTHBEARER {message}"), "AQ==".to_owned()];
        assert_eq!(lines("XOAUTH2 OAUTHBEARER"), Some(expected));
        let message = base64("user=a,b=c\x01auth=Bearer t0ken\x01\x01");
        let expected = vec![format!("AUTH XOAUTH2 {message}"), String::new()];
        assert_eq!(lines("LOGIN xoauth2"), Some(expected));
        assert_eq!(lines("PLAIN LOGIN"), None);
    }

    #[test]
    fn a_long_token_waits_for_its_challenge_and_is_redacted_from_an_echo() {
        let token = "eyJ0eXAi".repeat(300);
        let login = bearer("app", &token);
        let lines = auth_lines(&login, "XOAUTH2").expect("it is offered");
        assert_eq!(lines, ["AUTH XOAUTH2", &login.xoauth2(&token), ""]);
        for echo in [&lines[1][100..200], &token[..50]] {
            let reply = login.redact_secrets(Reply::new(535, (5, 7, 8), echo));
            assert!(reply.text.starts_with("(its words"), "{echo}");
        }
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
        assert_eq!(printed, "Login { username: \"app\", .. } Ok(1 lines)");
    }
}
