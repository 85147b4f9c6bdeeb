//! The header field `Relay-Trace`: what a relay says of the message that it took in, signed.
use crate::{Hash, SigningKey, hex, plain, record, sha256};
use data_encoding::{BASE64, HEXLOWER};
use memchr::{memchr, memmem};
use sealane_records::v1;
use std::{borrow::Cow, fmt, sync::Arc};

/// Its name.
pub const NAME: &str = "Relay-Trace";

/// Fields of the way, which later relays only add to at the top.
const WAY: [&str; 2] = ["received", "relay-trace"];
/// Fields that a reader sees, or that decide what the body means.
const CONTENT: [&str; 13] = [
    "from",
    "sender",
    "reply-to",
    "to",
    "cc",
    "subject",
    "date",
    "message-id",
    "in-reply-to",
    "references",
    "mime-version",
    "content-type",
    "content-transfer-encoding",
];

/// How much of the message a field covers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reach {
    /// All of it.
    All,
    /// The header, and so many octets of the body: the rest came after the field had left.
    First(u64),
    /// Nothing: the field had left before the header ended.
    Nothing,
}

impl fmt::Display for Reach {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Reach::All => f.write_str("all"),
            Reach::First(octets) => octets.fmt(f),
            Reach::Nothing => f.write_str("none"),
        }
    }
}

impl Reach {
    /// What can be covered of a message that begins with `below`; `whole`: nothing follows.
    fn of(below: &[u8], whole: bool) -> Self {
        match split(below) {
            _ if whole => Reach::All,
            (_, Some(body)) => Reach::First(body.len() as u64),
            (_, None) => Reach::Nothing,
        }
    }

    pub(crate) fn parse(text: &str) -> Option<Self> {
        match text {
            "all" => Some(Reach::All),
            "none" => Some(Reach::Nothing),
            octets => octets.parse().ok().map(Reach::First),
        }
    }
}

/// Hashes of what stands below a field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Covered {
    reach: Reach,
    pub(crate) way: Hash,
    pub(crate) content: Hash,
    pub(crate) body: Hash,
}

impl Covered {
    /// As it is kept beside a message.
    fn kept(trace: &v1::RelayTrace) -> Option<Self> {
        let mut hashes = trace.hashes.chunks_exact(32).skip(1);
        let mut hash = || hashes.next()?.try_into().ok();
        Some(Self {
            reach: Reach::parse(&trace.covers)?,
            way: hash()?,
            content: hash()?,
            body: hash()?,
        })
    }

    /// Of a message whose octets from here on begin with `below`.
    pub fn new(below: &[u8], whole: bool) -> Self {
        Self::within(below, Reach::of(below, whole))
    }

    /// What a field with this reach covers of a message.
    pub(crate) fn within(below: &[u8], reach: Reach) -> Self {
        let (header, body) = split(below);
        let body = body.unwrap_or_default();
        let (header, body) = match reach {
            // Mail programs save empty lines at the end, or do not.
            Reach::All => (header, without_last_line_ends(body)),
            Reach::First(octets) => {
                let octets = usize::try_from(octets).unwrap_or(usize::MAX);
                (header, body.get(..octets).unwrap_or(body))
            }
            Reach::Nothing => Default::default(),
        };
        let fields = fields(header);
        let hash = |names: &[&str]| {
            let mut text = Vec::with_capacity(header.len());
            for field in fields.iter().filter(|f| names.contains(&f.name.as_str())) {
                field.canonical(&mut text);
            }
            sha256(&text)
        };
        Self {
            reach,
            way: hash(&WAY),
            content: hash(&CONTENT),
            body: sha256(body),
        }
    }
}

fn without_last_line_ends(body: &[u8]) -> &[u8] {
    let end = body.iter().rposition(|b| !matches!(b, b'\r' | b'\n'));
    body.get(..end.map_or(0, |n| n + 1)).unwrap_or_default()
}

/// The header, and the body if the empty line before it is there.
pub(crate) fn split(message: &[u8]) -> (&[u8], Option<&[u8]>) {
    if let Some(body) = message.strip_prefix(b"\r\n") {
        return (b"", Some(body));
    }
    let end = memmem::find(message, b"\r\n\r\n");
    match end.and_then(|end| message.split_at_checked(end + 2)) {
        Some((header, body)) => (header, body.get(2..)),
        None => (message, None),
    }
}

/// One field of a header.
#[derive(Debug)]
pub(crate) struct Field<'a> {
    /// In lower case.
    pub(crate) name: String,
    pub(crate) value: &'a [u8],
    /// Where the next one begins.
    pub(crate) end: usize,
}

impl Field<'_> {
    /// Writes words with one space between them: whoever folds a line anew changes nothing (as RFC
    /// 6376 section 3.4.2).
    fn canonical(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self.name.as_bytes());
        let words = self.value.split(|b| b" \t\r\n".contains(b));
        let mut between = b':';
        for word in words.filter(|word| !word.is_empty()) {
            out.push(between);
            out.extend_from_slice(word);
            between = b' ';
        }
        if between == b':' {
            out.push(between);
        }
        out.push(b'\n');
    }

    /// The value without white space.
    pub(crate) fn squeezed(&self) -> String {
        squeeze(&String::from_utf8_lossy(self.value))
    }
}

fn squeeze(value: &str) -> String {
    let mut squeezed = value.to_owned();
    squeezed.retain(|c| !matches!(c, ' ' | '\t' | '\r' | '\n'));
    squeezed
}

/// All fields, from the top. Lines that are none are passed over.
pub(crate) fn fields(header: &[u8]) -> Vec<Field<'_>> {
    let (mut fields, mut start) = (Vec::new(), 0);
    while start < header.len() {
        let mut end = start;
        loop {
            let rest = header.get(end..).unwrap_or_default();
            end += memchr(b'\n', rest).map_or(rest.len(), |n| n + 1);
            if !matches!(header.get(end), Some(b' ' | b'\t')) {
                break;
            }
        }
        let line = header.get(start..end).unwrap_or_default();
        let colon = line.iter().position(|b| *b == b':');
        if let Some((name, value)) = colon.and_then(|at| line.split_at_checked(at)) {
            fields.push(Field {
                name: String::from_utf8_lossy(name.trim_ascii()).to_ascii_lowercase(),
                value: value.get(1..).unwrap_or_default(),
                end,
            });
        }
        start = end;
    }
    fields
}

/// What is signed of a field's value, which has no white space: all before the signature, with the
/// field's name.
pub(crate) fn signed(value: &str) -> Option<(Vec<u8>, &str)> {
    let at = value.rfind(";s=")? + 3;
    let (text, signature) = value.split_at_checked(at)?;
    Some((format!("relay-trace:{text}").into_bytes(), signature))
}

/// Writes the field of one message.
#[derive(Debug, Clone)]
pub struct Seal {
    key: Arc<SigningKey>,
    entry: v1::EntryRecord,
    envelope: v1::Envelope,
    /// What the field has in front of the message's id, and behind it.
    parts: [String; 2],
}

impl Seal {
    /// Of the envelope, sender and mailboxes are used.
    pub fn new(key: Arc<SigningKey>, entry: v1::EntryRecord, envelope: v1::Envelope) -> Self {
        let parts = parts(&key, &entry);
        Self {
            key,
            entry,
            envelope,
            parts,
        }
    }

    /// Octets that the field has at most.
    pub fn room(&self, id: &str) -> usize {
        let covered = Covered {
            reach: Reach::First(u64::MAX),
            way: [0; 32],
            content: [0; 32],
            body: [0; 32],
        };
        let longest = BASE64.encode(&[0; 64]);
        self.unsigned(id, &[0; 32], &covered).len() + longest.len() + 2
    }

    /// The field, folded, with its line end, and what is kept of it. Always as long for the same
    /// `covered`.
    pub fn write(&self, id: &str, covered: &Covered) -> (String, v1::RelayTrace) {
        let record = record::text(&self.key, id, &self.entry, &self.envelope);
        let record = sha256(record.as_bytes());
        let text = self.unsigned(id, &record, covered);
        let signed = format!("relay-trace:{}", value(&text));
        let signature = BASE64.encode(&self.key.sign(signed.as_bytes()));
        let hashes = [record, covered.way, covered.content, covered.body];
        let kept = v1::RelayTrace {
            key: self.key.public().number(),
            at_ms: self.entry.accepted_at_ms,
            hashes: hashes.concat().into(),
            covers: covered.reach.to_string(),
        };
        (format!("{text}{signature}\r\n"), kept)
    }

    /// The field alone.
    pub fn field(&self, id: &str, covered: &Covered) -> String {
        self.write(id, covered).0
    }

    fn unsigned(&self, id: &str, record: &Hash, c: &Covered) -> String {
        let [before, behind] = &self.parts;
        let hashes = 4 * (64 + 8);
        let mut text = String::with_capacity(before.len() + id.len() + behind.len() + hashes + 32);
        text += before;
        text += &word(id);
        text += behind;
        HEXLOWER.encode_append(record, &mut text);
        text += ";\r\n\tc=";
        text += &c.reach.to_string();
        for (name, hash) in [("th", &c.way), ("hh", &c.content), ("bh", &c.body)] {
            text += ";\r\n\t";
            text += name;
            text += "=";
            HEXLOWER.encode_append(hash, &mut text);
        }
        text += ";\r\n\ts=";
        text
    }
}

/// A value that has no white space. Octets above 127 would need an extension on the way.
fn word(text: &str) -> Cow<'_, str> {
    match plain(text, &[' ', ';', '=']) {
        word if word.is_empty() => "-".into(),
        word if word.is_ascii() => word,
        word => word.replace(|c: char| !c.is_ascii(), "?").into(),
    }
}

/// What the field has in front of the message's id, and behind it.
fn parts(key: &SigningKey, e: &v1::EntryRecord) -> [String; 2] {
    let who = if e.submitter.is_empty() {
        "-".to_owned()
    } else {
        let hash = key.pseudonym("submitter", &e.submitter);
        hex(hash.get(..8).unwrap_or_default())
    };
    // The names of submitters are for no stranger.
    let rule = match e.rule.split_once('/') {
        Some((kind, _)) if kind != "Domain" => kind,
        _ => &e.rule,
    };
    let before = format!(
        "{NAME}: v=1; k={}; t={};\r\n\tid=",
        key.public().id(),
        e.accepted_at_ms / 1000
    );
    let behind = format!(
        "; in={}; tls={};\r\n\twho={who}; rule={}@{};\r\n\trec=",
        word(&e.listener),
        word(&record::tls(e.tls.as_ref(), "/")),
        word(rule),
        e.policy_revision
    );
    [before, behind]
}

/// The value of a field without white space.
fn value(field: &str) -> String {
    squeeze(field.split_once(':').map_or("", |(_, value)| value))
}

/// The value of the field that a message left with, without white space. `key` is the one that
/// signed it.
pub fn again(
    key: Arc<SigningKey>,
    id: &str,
    entry: &v1::EntryRecord,
    envelope: &v1::Envelope,
) -> Option<String> {
    let kept = entry.relay_trace.as_ref()?;
    let covered = Covered::kept(kept)?;
    let entry = v1::EntryRecord {
        accepted_at_ms: kept.at_ms,
        ..entry.clone()
    };
    let seal = Seal::new(key, entry, envelope.clone());
    Some(value(&seal.field(id, &covered)))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn a_field_is_written_again_from_what_is_kept() {
        let key = Arc::new(SigningKey::new("a", &[1; 32]).unwrap());
        let entry = v1::EntryRecord {
            accepted_at_ms: 5000,
            submitter: "ann".into(),
            ..Default::default()
        };
        let seal = Seal::new(key.clone(), entry.clone(), v1::Envelope::default());
        let covered = Covered::new(b"From: a\r\n\r\nx", false);
        let (field, kept) = seal.write("0abc", &covered);
        // The rest of the message took a while.
        let entry = v1::EntryRecord {
            accepted_at_ms: 9000,
            relay_trace: Some(kept),
            ..entry
        };
        let found = again(key, "0abc", &entry, &v1::Envelope::default());
        assert_eq!(found, Some(value(&field)));
    }
}
