//! Limits the addresses under which an account sends: the envelope sender, From and Sender.
//!
//! A relay sees one Submitter for the whole machine, and signs for any of its addresses. So this is the only place
//! where the accounts can be told apart.
use super::{Site, address_list};
use crate::{
    config::SenderPattern,
    envelope::{Uid, User},
    failure::{Exit, Failure},
};
use data_encoding::BASE64;
use sealane_message::{Field, address, decode_field_text};
use sealane_types::{Mailbox, displayable};

/// The fields that mail programs show as the author.
pub(super) const FIELDS: [&str; 2] = ["From", "Sender"];
/// `@`, and the characters that look like it.
const AT_SIGNS: [char; 3] = ['@', '\u{ff20}', '\u{fe6b}'];
/// Maximum number of characters of a display name that we write.
const MAX_NAME_CHARS: usize = 200;
/// The number of characters in an encoded-word. At four bytes each, they fit into 75 (RFC 2047 section 2).
const WORD_CHARS: usize = 11;

/// The addresses that one account may use.
pub(super) struct Authority<'a> {
    site: &'a Site<'a>,
    user: &'a User,
    own: Mailbox,
    further: &'a [SenderPattern],
}

impl<'a> Authority<'a> {
    pub(super) fn new(site: &'a Site<'a>, user: &'a User) -> Result<Self, Failure> {
        const ALL: &[SenderPattern] = &[SenderPattern::Any];
        let further = match site.config.senders.get(&user.name) {
            Some(patterns) => patterns.as_slice(),
            None if user.uid == Uid::ROOT => ALL,
            None => &[],
        };
        // The name of an account from a directory, such as `CORP\ann`, need not be a valid address.
        let own = site.qualify(&user.name);
        let own = own.or_else(|_| site.qualify(&format!("uid{}", user.uid.0)))?;
        Ok(Self { site, user, own, further })
    }

    /// Returns the address that is used for one that the caller has written.
    fn permit(&self, written: &str) -> Result<Mailbox, Failure> {
        let address = self.site.qualify(written)?;
        let is_own = address.as_given().eq_ignore_ascii_case(self.own.as_given());
        if is_own || self.further.iter().any(|p| p.matches(&address)) {
            return Ok(address);
        }
        // cron writes `From: root` for the jobs of every account, and their output must not be lost.
        if self.site.local_name(written).is_some() {
            return Ok(self.own.clone());
        }
        Err(Exit::NoPerm.because(format!(
            "the account {} may not send as {}: see senders in sendmail.yaml",
            self.user.name,
            address.as_given()
        )))
    }

    /// Returns the envelope sender for the value of `-f`, or `None` for `<>`.
    pub(super) fn reverse_path(&self, option: Option<&str>) -> Result<Option<Mailbox>, Failure> {
        match option.map(address_list::addresses).as_deref() {
            None => Ok(Some(self.own.clone())),
            Some([]) => Ok(None),
            Some([one]) => self.permit(one).map(Some),
            Some(_) => Err(Exit::Usage.because("-f takes one address")),
        }
    }

    /// Returns the From field of the message, and its Sender field if it has one.
    pub(super) fn fields(
        &self,
        fields: &[Field<'_>],
        sender: Option<&Mailbox>,
        full_name: Option<&str>,
    ) -> Result<Vec<u8>, Failure> {
        let default = sender.unwrap_or(&self.own);
        let mut written = Vec::new();
        for name in FIELDS {
            let mut all = fields.iter().filter(|field| field.is(name));
            written.extend(match (all.next(), all.next()) {
                (None, _) if name == "From" => write(name, full_name, std::slice::from_ref(default)),
                (None, _) => Vec::new(),
                (Some(field), None) => self.checked(name, field, default)?,
                (Some(_), Some(_)) => {
                    return Err(Exit::DataErr.because(format!("the header has several {name} fields")));
                }
            });
        }
        Ok(written)
    }

    /// Returns a field as it is, if every mail program will see just its permitted addresses. Any other field is
    /// written anew from those addresses, so it does not matter how else it could be read.
    fn checked(&self, name: &str, field: &Field<'_>, default: &Mailbox) -> Result<Vec<u8>, Failure> {
        let value = field.text();
        let texts = |all: &[address::Mailbox]| all.iter().map(ToString::to_string).collect();
        let (named, is_plain): (Vec<String>, _) = match address::parse(&value) {
            Ok(list) => (texts(&list.mailboxes), list.is_plain),
            Err(_) if value.contains('@') => (texts(&address::recover(&value)), false),
            Err(_) => {
                // Several bare words are a display name, as in `From: Nightly backup`.
                let mut words = address_list::addresses(&value);
                let is_address = matches!(&words[..], [one] if self.site.qualify(one).is_ok());
                words.retain(|_| is_address);
                (words, false)
            }
        };
        let mut authors = named.iter().map(|address| self.permit(address)).collect::<Result<Vec<_>, _>>()?;
        let is_unchanged = authors.iter().map(Mailbox::as_given).eq(&named);
        let shows_no_other =
            |text: &str| text.matches(AT_SIGNS).count() == named.len() && !text.contains(char::is_control);
        let decoded = decode_field_text(value.as_bytes());
        let is_clear = shows_no_other(&value) && shows_no_other(&decoded) && !decoded.contains("=?");
        if is_plain && is_unchanged && is_clear && !authors.is_empty() {
            return Ok(field.raw().to_vec());
        }
        if authors.is_empty() {
            authors.push(default.clone());
        }
        let display_name = match named.len() {
            0 => Some(decoded),
            1 => display_name(&value),
            _ => None,
        };
        Ok(write(name, display_name.as_deref(), &authors))
    }
}

/// Returns the text before the angle brackets or, without them, the comment.
fn display_name(value: &str) -> Option<String> {
    let name = match value.rsplit_once('<') {
        Some((name, _)) => name,
        None => value.split_once('(')?.1.rsplit_once(')')?.0,
    };
    let name = name.trim();
    let unquoted = name.strip_prefix('"').and_then(|n| n.strip_suffix('"'));
    Some(decode_field_text(unquoted.unwrap_or(name).replace("\\\"", "\"").as_bytes()))
}

/// Writes a field. A display name that could be shown as an address is left out.
fn write(field: &str, display_name: Option<&str>, authors: &[Mailbox]) -> Vec<u8> {
    let name = displayable(display_name.unwrap_or_default());
    let characters: Vec<char> = name.trim().chars().take(MAX_NAME_CHARS).collect();
    let name = String::from_iter(&characters);
    let phrase = if name.is_empty() || name.contains(AT_SIGNS) || name.contains("=?") {
        String::new()
    } else if name.is_ascii() {
        format!("\"{}\" ", name.replace('\\', "\\\\").replace('"', "\\\""))
    } else {
        let mut words = String::new();
        for word in characters.chunks(WORD_CHARS) {
            let encoded = BASE64.encode(String::from_iter(word).as_bytes());
            words.extend(["=?UTF-8?B?", &encoded, "?=\r\n "]);
        }
        words
    };
    let addresses: Vec<&str> = authors.iter().map(Mailbox::as_given).collect();
    format!("{field}: {phrase}<{}>\r\n", addresses.join(">,\r\n <")).into_bytes()
}
