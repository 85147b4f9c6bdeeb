//! Reads the recipients of a call, and completes the local names in its header.
//!
//! Each entry is judged alone. One that is no address is kept as refused, and the others get the message.
use super::{
    Call, Site,
    aliases::{Aliases, Expanded},
    invalid_address,
};
use crate::{
    envelope::{Refusal, quoted},
    failure::{Exit, Failure},
};
use sealane_message::{
    Field,
    address::{self, Entry, EntryKind, LocalName, Source},
};
use sealane_types::MAX_RECIPIENTS;
use std::collections::HashSet;

const FIELDS: [&str; 3] = ["To", "Cc", "Bcc"];
const RESENT_FIELDS: [&str; 3] = ["Resent-To", "Resent-Cc", "Resent-Bcc"];
/// The length of a line from which a completed name begins the next one (RFC 5322 section 2.1.1).
const FOLD_AT_BYTES: usize = 78;

/// The address lists of one call.
pub(super) struct Recipients<'a> {
    pub(super) site: &'a Site<'a>,
    aliases: Aliases<'a>,
    reads_header: bool,
    arguments: Vec<Entry<'a>>,
    /// The recipients among the arguments. In the header, such a word is no part of a display name.
    given: HashSet<&'a str>,
}

impl<'a> Recipients<'a> {
    pub(super) fn new(site: &'a Site<'a>, call: &'a Call) -> Self {
        let arguments =
            Vec::from_iter(call.recipients.iter().flat_map(|list| address::recipients(list, Source::Arguments)));
        let given = arguments.iter().map(|entry| entry.text).collect();
        Self { site, aliases: Aliases::new(site), reads_header: call.reads_recipients, arguments, given }
    }

    fn in_header<'t>(&self, value: &'t str) -> Vec<Entry<'t>> {
        let look_up =
            |name: &str| if self.given.contains(name) { Some(LocalName::Alias) } else { self.aliases.look_up(name) };
        address::recipients(value, Source::Header(&look_up))
    }

    /// Returns who gets the message: the recipients in the arguments and, with `-t`, those in `fields`.
    pub(super) fn expand(&self, fields: &[Field<'_>]) -> Result<Expanded, Failure> {
        let values = |names: [&str; 3]| {
            let named = fields.iter().filter(|field| self.reads_header && names.iter().any(|name| field.is(name)));
            Vec::from_iter(named.filter(|field| field.has_usable_value()).map(Field::text))
        };
        // The earlier recipients of a resent message already have it (RFC 5322 section 3.6.6).
        let lists = Some(values(RESENT_FIELDS)).filter(|resent| !resent.is_empty()).unwrap_or_else(|| values(FIELDS));
        let mut entries = self.arguments.clone();
        entries.extend(lists.iter().flat_map(|list| self.in_header(list)));
        if entries.is_empty() && self.reads_header {
            return Err(Exit::DataErr.because("the header names no recipient"));
        } else if entries.is_empty() {
            return Err(Exit::Usage.because("name a recipient, or use -t"));
        }
        let too_many = || Exit::DataErr.because(format!("a message has at most {MAX_RECIPIENTS} recipients"));
        if entries.iter().filter(|entry| entry.kind != EntryKind::PartOfName).count() > MAX_RECIPIENTS {
            return Err(too_many());
        }
        let mut expansion = self.aliases.expansion();
        let mut faults = Vec::new();
        for Entry { kind, text, .. } in entries {
            let added = match kind {
                EntryKind::Recipient => expansion.recipient(text),
                EntryKind::PartOfName => {
                    expansion
                        .warn(format!("{} is read as a part of the name after it, and gets no mail", quoted(text)));
                    Ok(())
                }
                EntryKind::Target | EntryKind::Unreadable => Err(invalid_address(text)),
            };
            if let Err(fault) = added {
                expansion.warn(format!("{fault}, and gets no mail"));
                faults.push((Refusal::of_text(text, "this is not a valid address"), fault));
            }
        }
        let (refused, faults): (Vec<_>, Vec<_>) = faults.into_iter().unzip();
        let expanded = expansion.finish(refused);
        match (expanded.addresses.len(), &faults[..]) {
            (0, [only]) => Err(only.clone()),
            (0, [_, ..]) => Err(Exit::DataErr.because(expanded.warnings.join("; "))),
            (..=MAX_RECIPIENTS, _) => Ok(expanded),
            _ => Err(too_many()),
        }
    }

    /// Returns a field, with the local names completed if it lists recipients. All its other bytes stay.
    pub(super) fn completed(&self, field: &Field<'_>) -> Vec<u8> {
        let raw = field.raw();
        if !FIELDS.iter().chain(&RESENT_FIELDS).any(|name| field.is(name)) {
            return raw.to_vec();
        }
        let value = field.value();
        // Each byte that is not UTF-8 becomes one that no address has, so that the offsets stay valid.
        let text =
            String::from_iter(value.utf8_chunks().map(|c| c.valid().to_owned() + &"\0".repeat(c.invalid().len())));
        let (name, rest) = raw.split_at(field.without_line_end().len() - value.len());
        let mut written = name.to_vec();
        let mut done = 0;
        for entry in self.in_header(&text) {
            let is_local = entry.kind == EntryKind::Recipient && self.site.local_name(entry.text).is_some();
            let Some(address) = is_local.then(|| self.aliases.qualify(entry.text).ok()).flatten() else {
                continue;
            };
            let between = &rest[done..entry.offset];
            if done > 0 && between.trim_ascii().is_empty() {
                written.push(b',');
            }
            written.extend(between);
            let is_line_full = written.iter().rev().take_while(|byte| **byte != b'\n').nth(FOLD_AT_BYTES).is_some();
            if is_line_full && matches!(between.trim_ascii_end().last(), None | Some(b',')) {
                written.extend(b"\r\n ");
            }
            written.extend(address.as_given().bytes());
            done = entry.offset + entry.text.len();
        }
        written.extend(&rest[done..]);
        written
    }
}
