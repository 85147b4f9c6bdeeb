//! A parsed statement: the facts about a message, and those about each of its recipients.
use sealane_evidence::{Covered, Keys, statement::lines};
use sealane_wire::PICKUP_PROTECTION;

/// The "name: value" lines about the message or about one recipient.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Section(Vec<(String, String)>);

impl Section {
    /// Returns the value of the first line with this name, or an empty text.
    pub fn get(&self, name: &str) -> &str {
        let found = self.lines().find(|(n, _)| *n == name);
        found.map_or("", |(_, value)| value)
    }

    /// Whether the message was kept for this recipient to pick up, and not sent by mail.
    pub fn is_pickup(&self) -> bool {
        self.get("protection") == PICKUP_PROTECTION || self.get("letter-kind") == "pick-up" || self.has("letter-opened")
    }

    /// Whether there is a line with this name.
    pub fn has(&self, name: &str) -> bool {
        !self.get(name).is_empty()
    }

    /// Whether the lines about the last attempt add anything to those about a letter. Most of a letter's
    /// attempts only look for an answer, and their reply is out of date with the next step.
    pub fn has_attempt(&self) -> bool {
        let is_due = self.get("letter-state") == "accepted" && !self.is_pickup();
        !self.has("step") || self.has("taken-by") || (is_due && !self.get("reply").starts_with("4.7.0 "))
    }

    /// Returns the values of all lines with this name.
    pub fn all(&self, name: &str) -> Vec<&str> {
        let found = self.lines().filter(|(n, _)| *n == name);
        found.map(|(_, value)| value).collect()
    }

    pub(crate) fn lines(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(n, value)| (n.as_str(), value.as_str()))
    }
}

/// An attachment that a statement names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Attachment {
    /// The file name, or else the media type in parentheses.
    pub name: String,
    /// The size in bytes.
    pub size: u64,
    /// The SHA-256 of the file, in hexadecimal.
    pub sha256: String,
}

/// A delivery statement or the text of an outcome, as docs/evidence.md and docs/proofs.md define
/// them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Statement {
    /// The lines before the first recipient.
    pub message: Section,
    /// The lines of each recipient, beginning with `to`.
    pub recipients: Vec<Section>,
    /// The key that signed the statement, as a line of a key file. Empty until that has been verified.
    pub(crate) signer: String,
}

impl Statement {
    pub(crate) fn parse(text: &str) -> Self {
        let mut parsed = Self::default();
        for (name, value) in lines(text) {
            if name == "to" {
                parsed.recipients.push(Section::default());
            }
            let section = parsed.recipients.last_mut().unwrap_or(&mut parsed.message);
            section.0.push((name.to_owned(), value.to_owned()));
        }
        parsed
    }

    /// Whether the statement has hashes of the whole message, with which a copy can be compared.
    pub fn has_hashes(&self) -> bool {
        Covered::from_field(self.message.get("relay-trace")).is_some_and(|c| c.is_whole())
    }

    /// Returns the keys that may have signed the trace field of a copy.
    pub(crate) fn trace_keys(&self) -> Keys {
        let mut lines = self.message.all("trace-key");
        lines.push(&self.signer);
        Keys::parse(&lines.join("\n")).unwrap_or_default()
    }

    /// Returns the attachments that were recorded.
    pub fn attachments(&self) -> Vec<Attachment> {
        let parse = |line: &str| {
            let (sha256, rest) = line.split_once(' ')?;
            let (size, name) = rest.split_once(' ')?;
            Some(Attachment { name: name.to_owned(), size: size.parse().ok()?, sha256: sha256.to_owned() })
        };
        let all = self.message.all("attachment");
        all.into_iter().filter_map(parse).collect()
    }
}
