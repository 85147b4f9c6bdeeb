//! Recognises the DSN (RFC 3464) which says that an offer could not be delivered.
//!
//! Anybody can write a DSN, and the recipients of one message can guess each other's transaction
//! ids. So each offer carries a token in its header, and a DSN counts only if it returns that token.
use super::{Offer, parse_tx};
use crate::{hex, sha256};
use memchr::memmem::find;
use sealane_message::{Fields, Header};
use sealane_types::{EnhancedStatus, MessageId, sanitize};

/// The header field of an offer that holds its [`bounce_token`].
pub const TOKEN_FIELD: &str = "Certified-Offer-Token";
/// The bytes of the hash in a token.
const TOKEN_BYTES: usize = 16;
/// The maximum number of field groups that are read in a DSN. An offer has one recipient.
const MAX_GROUPS: usize = 100;
/// The maximum length of a diagnostic, in bytes.
const MAX_DIAGNOSTIC_BYTES: usize = 300;

/// Returns the transaction id and a hash of the offer's text. The log has only [`Offer::id`], so
/// the token is known only to the cluster and to those who handled the offer.
pub fn bounce_token(offer: &Offer) -> String {
    let hash = sha256(format!("sealane-bounce/v1\n{}", offer.text()).as_bytes());
    format!("{}.{}", offer.tx, hex(&hash[..TOKEN_BYTES]))
}

/// A recipient that a DSN reports as failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailedRecipient {
    address: String,
    /// The Status field, if it is valid.
    pub status: Option<EnhancedStatus>,
    /// The text of the Diagnostic-Code field in printable ASCII. It may be empty.
    pub diagnostic: String,
}

/// A DSN that returns the header of an offer.
#[derive(Debug, Clone)]
pub struct OfferDsn {
    /// The message id and the recipient index of the delivery that the DSN claims to concern.
    pub delivery: (MessageId, u32),
    token: String,
    failed: Vec<FailedRecipient>,
}

impl OfferDsn {
    /// Parses a mail, or its beginning. Returns `None` unless it is a DSN with a token.
    pub fn parse(mail: &[u8]) -> Option<Self> {
        let lower = mail.to_ascii_lowercase();
        let content_type = Header::parse(&lower).first("Content-Type")?.text();
        if !content_type.starts_with("multipart/report") {
            return None;
        }
        let from_line = |start: &str| {
            let start = format!("\n{}", start.to_ascii_lowercase());
            mail.get(find(&lower, start.as_bytes())? + 1..)
        };
        let token = Fields::new(from_line(&format!("{TOKEN_FIELD}:"))?).next()?.text();
        let status = Header::parse(from_line("Content-Type: message/delivery-status")?).body();
        let mut rest = status.get(..=find(status, b"\n--")?)?;
        let mut failed = Vec::new();
        for _ in 0..MAX_GROUPS {
            let group = Header::parse(rest);
            failed.extend(failed_recipient(&group));
            if !group.is_terminated() {
                break;
            }
            rest = group.body();
        }
        Some(Self { delivery: parse_tx(token.split_once('.')?.0)?, token, failed })
    }

    /// Returns the failure of the offer's recipient, if this DSN provably concerns `offer`. The
    /// failure of another address does not count: it may be one member of a list.
    pub fn failure_of(&self, offer: &Offer) -> Option<&FailedRecipient> {
        let mut failed = self.failed.iter();
        let found = failed.find(|failed| failed.address.eq_ignore_ascii_case(&offer.to));
        found.filter(|_| self.token == bounce_token(offer))
    }
}

/// Reads a group of per-recipient fields (RFC 3464 section 2.3), if its action is `failed`.
fn failed_recipient(group: &Header<'_>) -> Option<FailedRecipient> {
    let text = |name: &str| group.first(name).map(|field| field.text());
    // These values may be followed by a comment.
    let first_word = |name: &str| Some(text(name)?.split([' ', '(']).next()?.to_owned());
    // These values begin with their type, as in "rfc822; bob@example.com".
    let typed = |name: &str| Some(text(name)?.split_once(';')?.1.trim().to_owned());
    if !first_word("Action")?.eq_ignore_ascii_case("failed") {
        return None;
    }
    let diagnostic = typed("Diagnostic-Code").unwrap_or_default();
    let diagnostic = diagnostic.split_whitespace().collect::<Vec<_>>().join(" ");
    Some(FailedRecipient {
        address: typed("Final-Recipient")?.trim_matches(['<', '>']).to_owned(),
        status: first_word("Status").and_then(|status| status.parse().ok()),
        diagnostic: sanitize(diagnostic.as_bytes(), MAX_DIAGNOSTIC_BYTES),
    })
}
