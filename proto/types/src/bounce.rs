//! Recognises the bounces which say that the recipient's address does not exist.
//!
//! Suppression acts on this verdict, so a wrong "yes" stops mail to a real person, while a wrong
//! "no" costs one more bounce. Neither half of a reply is reliable alone. Servers send 5.1.1 for a
//! full mailbox or a rate limit, and mobile carriers send a bare "550 User unknown" when the user's
//! filter blocks the sender. The enhanced status and the text therefore have to agree.
mod recipient;

pub use recipient::{look_alike_in_replies, names_another_address, without_recipient};

use crate::EnhancedStatus;

/// Maximum bytes of a text that is judged. A stored reply has half as many.
const MAX_TEXT_BYTES: usize = 1024;

/// The ways to say that there is no such mailbox, or that it has moved.
const UNKNOWN: &[&str] = &[
    "unknown",
    "no such",
    "not exist",
    "n't exist",
    "nonexistent",
    "non-existent",
    "not found",
    "notfound",
    "no mailbox",
    "invalid recipient",
    "invalid mailbox",
    "has moved",
    "no longer on server",
];
/// Yahoo's reply for an unknown user, which has no enhanced status.
const YAHOO_UNKNOWN: &str = "this user doesn't have a";

/// Signs of another cause, which override all of the above.
const OTHER_CAUSES: &[&str] = &[
    // The reply is about the sender or the client. Postfix may send 5.1.1 for an unknown sender.
    "sender",
    "mail from",
    "return path",
    "return-path",
    "reverse",
    "relay access",
    "relaying",
    // The mailbox exists.
    "quota",
    "full",
    "disk space",
    "disabled",
    "suspended",
    "inactive",
    "temporar",
    // A policy or a filter.
    "spam",
    "block",
    "blacklist",
    "policy",
    "too many",
    "authenticat",
    "tls",
    // A failure of DNS or of the delivery agent.
    "domain",
    "host unknown",
    "unknown host",
    "host not found",
    "unknown error",
    "no such file",
    "procmail",
    // The text of a template with which receipt rules of Amazon SES bounce any unwanted mail.
    "mailbox does not exist",
];

/// Whether a remote server's reply says that the recipient's address does not exist, or no longer
/// does. `code` is 0 for a DSN that quotes no reply, and `enhanced` is empty if there is no status.
pub fn says_no_such_address(code: u32, enhanced: &str, text: &str) -> bool {
    if !matches!(code, 0 | 500..=599) || text.len() > MAX_TEXT_BYTES {
        return false;
    }
    let prose = prose(text);
    let has_any = |phrases: &[&str]| phrases.iter().any(|phrase| prose.contains(phrase));
    let agrees = match enhanced.parse::<EnhancedStatus>().ok() {
        // RFC 3463 section 3.2: a bad destination mailbox, and one that has moved.
        Some(EnhancedStatus(5, 1, 1 | 6)) => has_any(UNKNOWN),
        // Exchange Online uses the status that RFC 7505 has given to a null MX.
        Some(EnhancedStatus(5, 1, 10)) => prose.contains("recipientnotfound"),
        None | Some(EnhancedStatus(5, 0, 0)) => code != 0 && prose.contains(YAHOO_UNKNOWN),
        Some(_) => false,
    };
    agrees && !has_any(OTHER_CAUSES)
}

/// Returns the words of a reply in lower case. It leaves out addresses and URLs, whose parts could be
/// taken for phrases.
fn prose(text: &str) -> String {
    let is_prose = |word: &&str| !word.contains('@') && !word.contains("://");
    let words: Vec<&str> = text.split_whitespace().filter(is_prose).collect();
    words.join(" ").to_ascii_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Judges a reply that is written as "code|enhanced|text".
    fn judge(reply: &str) -> bool {
        let parts: Vec<&str> = reply.splitn(3, '|').collect();
        says_no_such_address(parts[0].parse().expect("a number"), parts[1], parts[2])
    }

    #[test]
    fn a_status_and_a_text_that_agree_mean_no_such_address() {
        for reply in [
            "550|5.1.1|<a@b.example>: Recipient address rejected: User unknown in local recipient table",
            "550|5.1.1|The email account that you tried to reach does not exist. https://h.example/spam",
            "550|5.1.1|<spam.sender@full.example>... USER UNKNOWN",
            "550|5.1.1|<a@b.example> User doesn't exist: a@b.example",
            "550|5.1.10|RESOLVER.ADR.RecipientNotFound; Recipient not found by SMTP address lookup",
            "550|5.1.6|recipient no longer on server: a@b.example",
            "554||delivery error: dd This user doesn't have a yahoo.com account (a@yahoo.com)",
            "0|5.1.1|unknown user: \"ann\"",
        ] {
            assert!(judge(reply), "{reply}");
        }
    }

    #[test]
    fn policy_tls_a_full_mailbox_and_doubtful_replies_do_not() {
        for reply in [
            "550|5.7.1|User unknown",
            "554|5.7.1|This user doesn't have a valid certificate",
            "530|5.7.0|Must issue a STARTTLS command first",
            "552|5.2.2|Mailbox full",
            "552|5.1.1|sorry, mailbox not found or over quota",
            "550|5.2.1|The email account that you tried to reach is disabled",
            "450|4.1.1|User unknown",
            "450|5.1.1|User unknown",
            "550||User unknown",
            "550|5.1.1|",
            "550|5.1.1|<unknown@b.example> Refused due to recipient preferences",
            "550|5.1.1|<a@b.example>: Sender address rejected: User unknown",
            "550|5.1.1|Mailbox does not exist",
            "550|5.1.2|Host unknown",
            "556|5.1.10|Recipient address has a null MX, and does not exist",
        ] {
            assert!(!judge(reply), "{reply}");
        }
        let long = format!("550|5.1.1|User unknown {}", "x".repeat(MAX_TEXT_BYTES));
        assert!(!judge(&long));
    }
}
