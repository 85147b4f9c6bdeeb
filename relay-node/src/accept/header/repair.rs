//! Decides which fields of a submitter's own mail count as missing, and writes the From field that it then lacks.
use crate::accept::checks::{completed_author, with_host_replaced};
use sealane_message::{Field, Fields, Line, VALUED_FIELDS, author};
use sealane_types::DomainName;

/// The maximum number of bytes of a field that are buffered to judge it. A longer field stays.
const MAX_FIELD_BYTES: usize = 4 << 10;

/// The repair of the fields of one message.
#[derive(Debug)]
pub(super) struct FieldRepair {
    /// The envelope sender, which is empty for `<>`.
    sender: String,
    default_domain: Option<DomainName>,
    has_author: bool,
    /// Whether a DKIM-Signature field has passed. The relay then adds neither Date nor Message-ID.
    is_signed: bool,
    /// The first From field that was dropped.
    replaced_author: Vec<u8>,
}

impl FieldRepair {
    pub(super) fn new(sender: String, default_domain: Option<DomainName>) -> Self {
        Self { sender, default_domain, has_author: false, is_signed: false, replaced_author: Vec::new() }
    }

    /// Returns whether the field that begins with `start` is dropped, or `None` if more of it is needed. Its name must
    /// be complete.
    pub(super) fn drops(&mut self, start: &[u8]) -> Option<bool> {
        let is = |name: &str| Line::begins_field(start, name) == Some(true);
        self.is_signed |= is("DKIM-Signature");
        let is_author = is("From");
        let can_replace = if is_author { !self.sender.is_empty() } else { !self.is_signed };
        if can_replace && VALUED_FIELDS.into_iter().any(is) && !begins_usable(start) {
            let start = start.get(..MAX_FIELD_BYTES).unwrap_or(start);
            let mut fields = Fields::new(start);
            let field = fields.next()?;
            // Only the first byte of the next line shows that a field has ended.
            let is_complete = !fields.rest().is_empty();
            if !is_complete && start.len() < MAX_FIELD_BYTES {
                return None;
            }
            if is_complete && !self.is_usable(&field) {
                if is_author && self.replaced_author.is_empty() {
                    self.replaced_author = field.raw().to_vec();
                }
                return Some(true);
            }
        }
        self.has_author |= is_author;
        Some(false)
    }

    fn is_usable(&self, field: &Field<'_>) -> bool {
        let completed = |domain| completed_author(&field.text(), domain).or(with_host_replaced(&field.text(), domain));
        let completes = |domain| field.is("From") && completed(domain).is_some();
        field.has_usable_value() || self.default_domain.as_ref().is_some_and(completes)
    }

    pub(super) fn lacks_author(&self) -> bool {
        !self.has_author && !self.sender.is_empty()
    }

    /// Returns the From field to add at the end of the header, or an empty text.
    pub(super) fn missing_author(&self) -> String {
        match Fields::new(&self.replaced_author).next() {
            _ if !self.lacks_author() => String::new(),
            Some(old) => author::field("From", &author::display_name(&old.text()), &[&self.sender]),
            None => format!("From: {}\r\n", self.sender),
        }
    }

    pub(super) fn replaced_author(&self) -> &[u8] {
        &self.replaced_author
    }
}

/// Whether the first line of a field is complete, and has a usable value. A message may end there.
fn begins_usable(start: &[u8]) -> bool {
    let end = start.iter().take(MAX_FIELD_BYTES).position(|byte| *byte == b'\n');
    end.and_then(|end| Fields::new(&start[..=end]).next()).is_some_and(|field| field.has_usable_value())
}
