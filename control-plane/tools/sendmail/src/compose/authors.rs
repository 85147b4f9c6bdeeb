//! Limits the addresses under which an account sends: the envelope sender, From and Sender.
//!
//! A relay sees one Submitter for the whole machine, and signs for any of its addresses. So this is the only place
//! where the accounts can be told apart.
use super::{Call, Site, invalid_address};
use crate::{
    config::{SenderPattern, is_disguised},
    envelope::{Message, Uid, User},
    failure::{Exit, Failure},
};
use sealane_message::{
    Field, Fields,
    address::{self, Entry, EntryKind, Source},
    author::{self, AT_SIGNS},
    decode_field_text,
};
use sealane_types::Mailbox;

/// The fields that mail programs show as the author.
pub(super) const FIELDS: [&str; 2] = ["From", "Sender"];
/// The field that Dovecot adds to the mail that a Sieve script redirects.
const REDIRECT_FIELD: &str = "X-Sieve-Redirected-From";
/// Maximum number of replaced authors that Reply-To names.
const MAX_REPLY_ADDRESSES: usize = 10;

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

    /// Whether an address is the account's own, with or without an extension.
    fn is_own(&self, address: &Mailbox) -> bool {
        let local = address.local_part();
        let own = self.own.local_part();
        let is_extended = local.split_once('+').is_some_and(|(base, _)| base.eq_ignore_ascii_case(own));
        address.domain() == self.own.domain()
            && (local.eq_ignore_ascii_case(own) || (is_extended && !is_disguised(address)))
    }

    /// Returns the address that is used for one that the caller has written.
    fn permit(&self, written: &str) -> Result<Mailbox, Failure> {
        let address = self.site.qualify(written)?;
        if self.is_own(&address) || self.further.iter().any(|p| p.matches(&address)) {
            return Ok(address);
        }
        // cron writes `From: root` for the jobs of every account, and their output must not be lost.
        if self.site.local_name(written).is_some() {
            return Ok(self.own.clone());
        }
        Err(Exit::NoPerm.because(format!(
            "the account {} may not send as {}: see senders, rewriteSenders and forwarders in sendmail.yaml",
            self.user.name,
            address.as_given()
        )))
    }

    /// Returns the envelope sender that the call asks for, whoever that is, or `None` for `<>`.
    pub(super) fn any_reverse_path(&self, call: &Call) -> Result<Option<Mailbox>, Failure> {
        self.reverse_path(call, |written| self.site.qualify(written))
    }

    fn reverse_path(
        &self,
        call: &Call,
        admit: impl Fn(&str) -> Result<Mailbox, Failure>,
    ) -> Result<Option<Mailbox>, Failure> {
        match call.sender.as_deref().map(|option| address::recipients(option, Source::Arguments)).as_deref() {
            None => Ok(Some(self.own.clone())),
            Some([]) => Ok(None),
            Some([one]) if one.kind == EntryKind::Recipient => admit(one.text).map(Some),
            Some([one]) => Err(invalid_address(one.text)),
            Some(_) => Err(Exit::Usage.because("-f takes one address")),
        }
    }

    /// Returns the envelope sender, or `None` for `<>`, and the fields that name the authors.
    pub(super) fn decide(&self, call: &Call, fields: &[Field<'_>]) -> Result<(Option<Mailbox>, Vec<u8>), Failure> {
        let all = |name| Vec::from_iter(fields.iter().copied().filter(|field| field.is(name)));
        // A relay signs this account's mail, so it must not be a stranger's that is passed on or answered.
        if !all(REDIRECT_FIELD).is_empty() {
            let name = &self.user.name;
            return Err(
                Exit::NoPerm.because(format!("the account {name} redirects mail: see forwarders in sendmail.yaml"))
            );
        }
        let is_reply = matches!(self.any_reverse_path(call), Ok(None));
        let rewrites = self.site.config.rewrite_senders && !is_reply && all("Received").is_empty();
        let from = all("From");
        let mut name = call.full_name.clone().unwrap_or_default();
        let mut replaced = Vec::new();
        let sender = match self.reverse_path(call, |written| self.permit(written)) {
            Err(_) if rewrites => {
                // Beside an author, the envelope sender is only an address for bounces.
                if !from.iter().any(Field::has_usable_value) {
                    replaced.extend(self.any_reverse_path(call).ok().flatten());
                }
                Some(self.own.clone())
            }
            permitted => permitted?,
        };
        let default = sender.as_ref().unwrap_or(&self.own);
        let mut written = match self.only("From", &from, default) {
            Ok(Some(field)) => field,
            Ok(None) => write("From", &name, std::slice::from_ref(default)),
            Err(_) if rewrites => {
                name = from.first().map(|field| author::display_name(&field.text())).unwrap_or_default();
                replaced = self.addresses_in(&from);
                write("From", &name, std::slice::from_ref(&self.own))
            }
            Err(failure) => return Err(failure),
        };
        let agents = Vec::from_iter(all("Sender").into_iter().filter(Field::has_usable_value));
        written.extend(match self.only("Sender", &agents, default) {
            Err(_) if rewrites => Vec::new(),
            checked => checked?.unwrap_or_default(),
        });
        if !replaced.is_empty() && !all("Reply-To").iter().any(Field::has_usable_value) {
            written.extend(write("Reply-To", &name, &replaced));
        }
        Ok((sender, written))
    }

    /// Returns the first valid addresses in `fields`, each once.
    fn addresses_in(&self, fields: &[Field<'_>]) -> Vec<Mailbox> {
        let mut found = Vec::new();
        for written in fields.iter().flat_map(|field| self.named(field).0) {
            let is_new = |address: &Mailbox| found.len() < MAX_REPLY_ADDRESSES && !found.contains(address);
            found.extend(self.site.qualify(&written).ok().filter(is_new));
        }
        found
    }

    /// Checks the sender and the authors of a message that was composed earlier.
    pub(super) fn check_composed(&self, message: &Message) -> Result<(), Failure> {
        let fields = Fields::new(&message.content).filter(|field| FIELDS.iter().any(|name| field.is(name)));
        let sender = Some(message.envelope.sender.clone()).filter(|sender| !sender.is_empty());
        let mut all = sender.into_iter().chain(fields.flat_map(|field| self.named(&field).0));
        all.try_for_each(|address| self.permit(&address).map(drop))
    }

    /// Returns the one of `fields` that counts, as it is to be sent. Beside one with an address, the others are missing.
    fn only(&self, name: &str, fields: &[Field<'_>], default: &Mailbox) -> Result<Option<Vec<u8>>, Failure> {
        let mut usable = fields.iter().filter(|field| field.has_usable_value());
        match (usable.next().or(fields.first()), usable.next()) {
            (None, _) => Ok(None),
            (Some(field), None) => self.checked(name, field, default).map(Some),
            (Some(_), Some(_)) => Err(Exit::DataErr.because(format!("the header has several {name} fields"))),
        }
    }

    /// Returns the addresses or the bare name in a field, and whether its syntax is plain.
    fn named(&self, field: &Field<'_>) -> (Vec<String>, bool) {
        let value = field.text();
        let texts = |all: &[address::Mailbox]| all.iter().map(ToString::to_string).collect();
        if value.contains('@') && field.has_usable_value() {
            // In `Ann ann@a.example`, the obsolete syntax would join both words into one address.
            if let Some((name, last)) = value.rsplit_once(' ')
                && !name.contains(['@', '<', '(', '"', ',', ':'])
                && !name.ends_with('.')
                && Mailbox::parse(last).is_ok_and(|address| address.is_plain())
            {
                return (vec![last.to_owned()], false);
            }
            return match address::parse(&value) {
                Ok(list) => (texts(&list.mailboxes), list.is_plain),
                Err(_) => (texts(&address::recover(&value)), false),
            };
        }
        // Several bare words are a display name, as in `From: Nightly backup`.
        match address::recipients(&value, Source::Arguments)[..] {
            [Entry { kind: EntryKind::Recipient, text, .. }]
                if !value.contains('@') && text.is_ascii() && self.site.qualify(text).is_ok() =>
            {
                (vec![text.to_owned()], false)
            }
            _ => (Vec::new(), false),
        }
    }

    /// Returns a field as it is, if every mail program will see just its permitted addresses. Any other field is
    /// written anew from those addresses, so it does not matter how else it could be read.
    fn checked(&self, name: &str, field: &Field<'_>, default: &Mailbox) -> Result<Vec<u8>, Failure> {
        let value = field.text();
        let (named, is_plain) = self.named(field);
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
        let has_name = named.is_empty() || (named.len() == 1 && value.contains(['<', '(']));
        Ok(write(name, &if has_name { author::display_name(&value) } else { String::new() }, &authors))
    }
}

fn write(field: &str, display_name: &str, authors: &[Mailbox]) -> Vec<u8> {
    author::field(field, display_name, &Vec::from_iter(authors.iter().map(Mailbox::as_given))).into_bytes()
}
