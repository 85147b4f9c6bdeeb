//! The header edits of all matching rules, combined so that they take one pass over the header.
use super::{author, subject, text};
use sealane_content::is_signed_field;
use sealane_message::{Field, Fields};
use sealane_policy::Action;
use sealane_types::MAX_SUBJECT_BYTES;
use sealane_wire::v1::HeaderField;
use std::collections::BTreeSet;

/// The field that names the recipients of a redirected message, and how many of them at most.
const REDIRECTED_FIELD: &str = "X-Original-Recipients";
const MAX_REDIRECTED: usize = 100;

/// The net effect of a sequence of actions. All texts are from validated policy, and so have no line
/// ends.
#[derive(Debug, Default)]
pub(super) struct HeaderEdits<'a> {
    /// The names of the fields to remove, in lower case.
    removed: BTreeSet<String>,
    added: Vec<&'a HeaderField>,
    prefixes: Vec<&'a str>,
    author: Option<&'a str>,
    keeps_reply_to: bool,
    /// The recipients that `redirectTo` replaces.
    redirected: Option<&'a [String]>,
}

impl<'a> HeaderEdits<'a> {
    pub(super) fn new(actions: impl Iterator<Item = Action<'a>>) -> Self {
        let mut edits = Self::default();
        for action in actions {
            match action {
                Action::RemoveHeaders(names) => names.iter().for_each(|name| edits.remove(name)),
                Action::AddHeaders(fields) => edits.added.extend(fields),
                Action::SubjectPrefix(prefix) => edits.prefixes.push(prefix),
                Action::RewriteFrom(address) => edits.author = Some(address),
                Action::KeepReplyTo => edits.keeps_reply_to = true,
                Action::RedirectTo(_) => {
                    edits.remove(REDIRECTED_FIELD);
                    edits.redirected = Some(&[]);
                }
                Action::HideClient
                | Action::Certified
                | Action::Encrypt(_)
                | Action::Sign
                | Action::CopyTo(_)
                | Action::Hold(_)
                | Action::Reject(_)
                | Action::Route(_) => {}
            }
        }
        edits
    }

    /// Removes a field, also if an earlier action wrote it.
    fn remove(&mut self, name: &str) {
        self.added.retain(|f| !f.name.eq_ignore_ascii_case(name));
        if name.eq_ignore_ascii_case("Subject") {
            self.prefixes.clear();
        }
        self.removed.insert(name.to_ascii_lowercase());
    }

    pub(super) fn is_empty(&self) -> bool {
        self.removed.is_empty() && self.added.is_empty() && self.prefixes.is_empty() && self.author.is_none()
    }

    /// Returns the target of the last `rewriteFrom`.
    pub(super) fn author(&self) -> Option<&'a str> {
        self.author
    }

    /// Returns the text in front of a subject that has none of the prefixes yet.
    pub(super) fn subject_prefix(&self) -> String {
        let mut prefix = subject::missing_prefixes("", &self.prefixes);
        prefix.truncate(prefix.floor_char_boundary(MAX_SUBJECT_BYTES));
        prefix
    }

    /// Sets the address that the target of `rewriteFrom` stands for. With `None`, the From field is left alone.
    pub(super) fn set_author(&mut self, address: Option<&'a str>) {
        self.author = address;
    }

    /// Sets the recipients as the client has named them, which matter if the message is redirected.
    pub(super) fn set_recipients(&mut self, named: &'a [String]) {
        self.redirected = self.redirected.and(Some(named));
    }

    /// Leaves alone the other fields that a signature over the header covers. Returns the names of
    /// the actions that this cancels, wholly or in part. No rule can add such a field.
    pub(super) fn spare_signed_fields(&mut self) -> impl Iterator<Item = &'static str> {
        let before = self.removed.len();
        self.removed.retain(|name| !is_signed_field(name));
        let removal = (self.removed.len() < before).then_some(Action::RemoveHeaders(&[]));
        let prefix = self.prefixes.drain(..).next().map(Action::SubjectPrefix);
        removal.into_iter().chain(prefix).map(Action::name)
    }

    /// Drops all edits but those of the fields that decryption takes from the encrypted content.
    pub(super) fn keep_only_inner_fields(&mut self) {
        let is_added = |name: &str| self.added.iter().any(|f| f.name.eq_ignore_ascii_case(name));
        self.removed.retain(|name| name == "subject" || (name.starts_with("content-") && !is_added(name)));
        self.added.clear();
        self.author = None;
        self.redirected = None;
    }

    /// Whether fields with this name, which must be in lower case, are removed.
    pub(super) fn removes_name(&self, name: &str) -> bool {
        self.removed.contains(name)
    }

    fn removes(&self, field: &Field<'_>) -> bool {
        if field.is_malformed() {
            let resembles = |name: &String| field.value_if_resembles(name).is_some();
            return self.removed.iter().any(resembles);
        }
        let name = String::from_utf8_lossy(field.name()).to_ascii_lowercase();
        self.removes_name(&name)
    }

    /// Returns the edited message, or `None` if it stays as it is. `message` must begin with the
    /// whole header. New fields go on top, where no malformed line can hide them.
    pub(super) fn apply(&self, message: &[u8]) -> Option<Vec<u8>> {
        let mut kept = Vec::new();
        let mut fields = Fields::new(message);
        let mut has_subject = false;
        let mut has_author = false;
        let mut has_reply_to = self.added.iter().any(|field| field.name.eq_ignore_ascii_case("Reply-To"));
        let mut old_author = None;
        for field in fields.by_ref().filter(|field| !self.removes(field)) {
            let from = field.value_if_resembles("From");
            let subject = field.value_if_resembles("Subject");
            let replacement = match (from.zip(self.author), subject) {
                // A second From field is dropped, because it would name the old author.
                (Some(_), _) if has_author => Some(Vec::new()),
                (Some((old, address)), _) => Some(author::field(old, address)),
                (None, Some(old)) if !self.prefixes.is_empty() => subject::prefixed(old, &self.prefixes),
                (None, _) => None,
            };
            old_author = old_author.or(from);
            has_reply_to |= field.value_if_resembles("Reply-To").is_some();
            has_author |= from.is_some();
            has_subject |= subject.is_some();
            kept.extend_from_slice(replacement.as_deref().unwrap_or(field.raw()));
        }
        let mut edited = Vec::new();
        for HeaderField { name, value } in &self.added {
            let value = text::encode(value.trim());
            edited.extend_from_slice(format!("{name}: {value}\r\n").as_bytes());
        }
        if let Some(all) = self.redirected {
            let (named, others) = all.split_at(all.len().min(MAX_REDIRECTED));
            let more = if others.is_empty() { String::new() } else { format!(" (and {} more)", others.len()) };
            edited.extend_from_slice(format!("{REDIRECTED_FIELD}: {}{more}\r\n", named.join(",\r\n ")).as_bytes());
        }
        if let Some(address) = self.author.filter(|_| !has_author) {
            edited.extend(author::field(b"", address));
        }
        if let (Some(old), Some(new), true) = (old_author, self.author, self.keeps_reply_to && !has_reply_to) {
            edited.extend(author::reply_to(old, new).unwrap_or_default());
        }
        if !has_subject {
            edited.extend(subject::prefixed(b"", &self.prefixes).unwrap_or_default());
        }
        edited.append(&mut kept);
        let (header, rest) = message.split_at(message.len() - fields.rest().len());
        (edited != header).then(|| [&edited, rest].concat())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn edited(actions: &[Action<'_>], message: &str) -> Option<String> {
        let edited = HeaderEdits::new(actions.iter().copied()).apply(message.as_bytes());
        edited.map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
    }

    #[test]
    fn missing_fields_are_added_and_repeated_ones_are_all_edited() {
        let actions = [Action::SubjectPrefix("[X] "), Action::RewriteFrom("it@a.example")];
        let added = "From: it@a.example\r\nSubject: [X]\r\n";
        for rest in ["", "\r\nSubject: text\r\n", "no field\r\n"] {
            assert_eq!(edited(&actions, rest), Some(format!("{added}{rest}")));
        }
        let twice = "subject: a\r\nFrom: a@h\r\nSubject\x0b: b\r\nFROM : b@h\r\n\r\n";
        let expected = "Subject: [X] a\r\nFrom: it@a.example\r\nSubject: [X] b\r\n\r\n";
        assert_eq!(edited(&actions, twice).as_deref(), Some(expected));
        assert_eq!(edited(&actions, expected), None);
    }

    #[test]
    fn the_old_author_becomes_reply_to_if_it_is_an_address_and_there_is_no_such_field() {
        let actions = [Action::RewriteFrom("it@a.example"), Action::KeepReplyTo];
        for (header, expected) in [
            ("From: Ann <ann@b.example>", "Reply-To: Ann <ann@b.example>\r\nFrom: Ann <it@a.example>"),
            ("From: ann@b.example\r\nReply-To: x@b.example", "From: it@a.example\r\nReply-To: x@b.example"),
            ("From: A\rBcc: x <ann@b.example>", "Reply-To: ann@b.example\r\nFrom: it@a.example"),
            ("From: root", "From: it@a.example"),
            ("From: IT@a.example", "From: it@a.example"),
        ] {
            assert_eq!(edited(&actions, &format!("{header}\r\n")), Some(format!("{expected}\r\n")));
        }
    }

    #[test]
    fn actions_take_effect_in_their_order() {
        let names = ["x-a".to_owned()];
        let fields = [HeaderField { name: "X-A".into(), value: "new".into() }];
        let remove = Action::RemoveHeaders(&names);
        let add = Action::AddHeaders(&fields);
        let message = "X-A: 1\r\n 2\r\nX-Ab: 3\r\nx-a : 4\r\n\r\nX-A: 5\r\n";
        let rest = "X-Ab: 3\r\n\r\nX-A: 5\r\n";
        assert_eq!(edited(&[add, remove], message).as_deref(), Some(rest));
        assert_eq!(edited(&[remove, add], message), Some(format!("X-A: new\r\n{rest}")));
    }
}
