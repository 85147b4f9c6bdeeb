//! One condition of a search, which holds if any of its alternatives does.
use crate::document::{Attributes, DELIMITER, Document, Field};
use memchr::memmem::Finder;
use sealane_types::{MessageId, Network};
use std::ops::Range;

#[derive(Debug, Clone, Default)]
pub(crate) struct Term {
    /// Substrings of fields, in canonical form.
    pub(crate) texts: Vec<(Field, Finder<'static>)>,
    pub(crate) id: Option<MessageId>,
    /// The hash of a Message-ID.
    pub(crate) message_id: Option<u64>,
    pub(crate) client: Option<Network>,
    /// The times of arrival, in milliseconds since the epoch.
    pub(crate) period: Range<u64>,
}

impl Term {
    /// Adds the alternative that one of the `fields` contains `part`.
    pub(crate) fn or_contains(&mut self, fields: &[Field], part: &str) {
        let finder = Finder::new(part).into_owned();
        self.texts.extend(fields.iter().map(|field| (*field, finder.clone())));
    }

    /// Adds the alternative that a value in one of the `fields` begins with `prefix`.
    pub(crate) fn or_starts_with(&mut self, fields: &[Field], prefix: &str) {
        self.or_contains(fields, &format!("{DELIMITER}{prefix}"));
    }

    /// Adds the alternative that a value in one of the `fields` ends with `suffix`.
    pub(crate) fn or_ends_with(&mut self, fields: &[Field], suffix: &str) {
        self.or_contains(fields, &format!("{suffix}{DELIMITER}"));
    }

    /// Adds the alternative that one of the `fields` has exactly this value.
    pub(crate) fn or_equals(&mut self, fields: &[Field], value: &str) {
        self.or_contains(fields, &format!("{DELIMITER}{value}{DELIMITER}"));
    }

    pub(crate) fn matches(&self, document: &Document) -> bool {
        let occurs = |(field, finder): &(Field, Finder<'_>)| {
            let text = &document.texts[*field as usize];
            finder.find(text.as_bytes()).is_some()
        };
        self.matches_attributes(&document.attributes) || self.texts.iter().any(occurs)
    }

    pub(crate) fn matches_attributes(&self, row: &Attributes) -> bool {
        let client = self.client.zip(row.client);
        self.id == Some(row.id)
            || self.message_id == Some(row.message_id)
            || self.period.contains(&row.id.time_ms())
            || client.is_some_and(|(network, address)| network.contains(address))
    }

    /// Whether the term matches the delimited addresses of one recipient.
    pub(crate) fn matches_recipient(&self, addresses: &str) -> bool {
        self.texts
            .iter()
            .any(|(field, finder)| *field == Field::Recipients && finder.find(addresses.as_bytes()).is_some())
    }
}
