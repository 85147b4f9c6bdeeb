//! Finds the messages and refusals of a shard that name a person.
//!
//! It reads the tables and not the search index, because those also hold the messages that are
//! retained only for their trace records.
use super::{Granularity, Person};
use crate::{
    history::mail_records::{ID_BYTES, PAGE, next_start},
    records::{decode, get, texts},
    tables::{ReadTables, Table, TableError},
};
use bytes::Bytes;
use sealane_records::v1;

/// The tables that are read. The queue comes first, so that a message that finishes meanwhile is not
/// missed.
const WALKED: [Table; 3] = [Table::Message, Table::History, Table::Refusal];

/// What a walk over a shard's records has found so far.
#[derive(Debug, Default)]
pub struct FoundRecords {
    /// The records to delete.
    pub ids: Vec<Bytes>,
    /// The rows to redact. A message's record follows those of its steps that were read with it.
    pub redactions: Vec<v1::HistoryRedaction>,
    /// The number of messages whose redactions remove a recipient.
    pub shared: u64,
    /// The number of messages whose redactions remove only texts.
    pub mentions: u64,
    /// The number of queued messages from or to the person, or whose author or subject names them.
    pub queued: u64,
}

/// The part that a person has in a message.
#[derive(Debug, PartialEq, Eq)]
enum Role {
    /// Nobody else has a claim to the record: the person sent it, or is all its recipients.
    Owner,
    /// The person is the recipients with these numbers, and there are others.
    Recipient(Vec<u32>),
    Outsider,
}

fn role(person: &impl Person, envelope: Option<&v1::Envelope>, entry: Option<&v1::EntryRecord>) -> Role {
    let logins = entry.into_iter().flat_map(|e| [&e.submitter, &e.user]);
    let letter = envelope.and_then(|e| e.letter.as_deref());
    let of_letter = letter.into_iter().flat_map(|l| [&l.sender, &l.submitter]);
    let senders = envelope.map(|e| &e.reverse_path).into_iter().chain(logins).chain(of_letter);
    let original = entry.and_then(v1::EntryRecord::original_sender);
    // The relay has written the From field of an answer, which stands for its writer.
    let answerer = entry.filter(|e| e.is_pickup_answer()).and_then(|e| Some(e.author_parts()?.1));
    if senders.map(String::as_str).chain(original).chain(answerer).any(|sender| person.has_address(sender)) {
        return Role::Owner;
    }
    let mut own = Vec::new();
    let mut has_others = false;
    for (number, recipient) in (0..).zip(envelope.iter().flat_map(|e| &e.recipients)) {
        if person.is_recipient(recipient) {
            own.push(number);
        } else {
            has_others |= !recipient.is_forgotten();
        }
    }
    match (own.is_empty(), has_others) {
        (true, _) => Role::Outsider,
        (false, true) => Role::Recipient(own),
        (false, false) => Role::Owner,
    }
}

impl FoundRecords {
    /// Reads the next few hundred rows, and returns the position at which to continue. The position
    /// is empty at the beginning, and after the end.
    pub fn read_page(
        &mut self,
        t: &impl ReadTables,
        position: &[u8],
        person: &impl Person,
        granularity: Granularity,
    ) -> Result<Vec<u8>, TableError> {
        let (&number, start) = position.split_first().unwrap_or((&0, &[]));
        let Some(&table) = WALKED.get(usize::from(number)) else {
            return Ok(Vec::new());
        };
        let rows = t.scan(table, start, b"", PAGE)?;
        for rows in rows.chunk_by(|a, b| a.0.get(..ID_BYTES) == b.0.get(..ID_BYTES)) {
            // A shorter key is that of the counts of refusals.
            let Some((key, value)) = rows.first().filter(|(key, _)| key.len() >= ID_BYTES) else {
                continue;
            };
            match table {
                Table::Message => {
                    let m: v1::MessageRecord = decode(table, value.clone())?;
                    let role = role(person, m.envelope.as_ref(), m.entry.as_ref());
                    let mut texts = m.entry.iter().flat_map(|entry| [&entry.author, &entry.subject]);
                    self.queued += u64::from(role != Role::Outsider || texts.any(|text| person.is_named_in(text)));
                }
                Table::History => {
                    self.read_history(t, &key.slice(..ID_BYTES), rows, person, granularity)?;
                }
                _ => self.read_refusal(key, decode(table, value.clone())?, person),
            }
        }
        Ok(match next_start(&rows, PAGE) {
            Some(key) => [vec![number], key].concat(),
            None if usize::from(number) + 1 < WALKED.len() => vec![number + 1],
            None => Vec::new(),
        })
    }

    /// A refusal proves nothing to anybody, so it goes whole wherever it names the person.
    fn read_refusal(&mut self, id: &Bytes, mut r: v1::RefusalRecord, person: &impl Person) {
        let is_party = role(person, r.envelope.as_ref(), r.entry.as_ref()) != Role::Outsider;
        let all = texts::of_mail(r.envelope.as_mut(), r.entry.as_mut());
        let mut all = all.into_iter().chain(texts::of_reply(r.reply.as_mut()));
        if is_party || all.any(|text| person.is_named_in(text)) {
            self.ids.push(id.clone());
        }
    }

    /// Examines consecutive `rows` of the history of message `id`. Its record is the first of them,
    /// unless an earlier page had that.
    fn read_history(
        &mut self,
        t: &impl ReadTables,
        id: &Bytes,
        rows: &[(Bytes, Bytes)],
        person: &impl Person,
        granularity: Granularity,
    ) -> Result<(), TableError> {
        let (record, steps): (Option<v1::MessageHistory>, _) = match rows {
            [(key, value), steps @ ..] if key == id => (Some(decode(Table::History, value.clone())?), steps),
            steps => (get(t, Table::History, id)?, steps),
        };
        let has_record = steps.len() < rows.len();
        // A queued message has steps, but no record yet.
        let Some(mut m) = record else {
            return Ok(());
        };
        let role = role(person, m.envelope.as_ref(), m.entry.as_ref());
        let own = match (role, granularity) {
            (Role::Owner, _) | (Role::Recipient(_), Granularity::Whole) => {
                self.ids.extend(has_record.then(|| id.clone()));
                return Ok(());
            }
            (Role::Outsider, Granularity::Whole) => return Ok(()),
            (Role::Outsider, Granularity::Parts) => Vec::new(),
            (Role::Recipient(own), Granularity::Parts) => own,
        };
        let redactor = Redactor::new(person, &m, &own);
        let before = self.redactions.len();
        for (key, value) in steps {
            let mut step: v1::MessageHistoryStep = decode(Table::History, value.clone())?;
            self.add(redactor.of_parts(key, &mut step.parts));
        }
        if has_record {
            let all = texts::of_mail(m.envelope.as_mut(), m.entry.as_mut());
            self.add(v1::HistoryRedaction {
                recipients: own.clone(),
                texts: texts::numbers(all, |text| redactor.must_remove(text)),
                ..redactor.of_parts(id, &mut m.recipients)
            });
        }
        if has_record && !own.is_empty() {
            self.shared += 1;
        } else if self.redactions.len() > before && (has_record || redactor.gone.is_empty()) {
            self.mentions += 1;
        }
        Ok(())
    }

    fn add(&mut self, o: v1::HistoryRedaction) {
        if !(o.recipients.is_empty() && o.replies.is_empty() && o.texts.is_empty()) {
            self.redactions.push(o);
        }
    }
}

/// What the rows of one message have to lose.
struct Redactor<'a, P> {
    person: &'a P,
    /// The numbers of the person's recipients, and of those that are forgotten already, in ascending
    /// order. The steps of the latter remain if the record was redacted before they were read.
    gone: Vec<u32>,
    /// The mailboxes to which the person's address led as an alias, in lower case. A proof for one
    /// recipient could no longer hide them, since the record will not list them.
    targets: Vec<String>,
}

impl<'a, P: Person> Redactor<'a, P> {
    fn new(person: &'a P, m: &v1::MessageHistory, own: &[u32]) -> Self {
        let mut gone = Vec::new();
        let mut targets = Vec::new();
        for (number, recipient) in (0..).zip(m.envelope.iter().flat_map(|e| &e.recipients)) {
            let is_own = own.binary_search(&number).is_ok();
            if is_own || recipient.is_forgotten() {
                gone.push(number);
            }
            if is_own && !person.has_address(&recipient.mailbox) {
                targets.push(recipient.mailbox.to_ascii_lowercase());
            }
        }
        Self { person, gone, targets }
    }

    fn must_remove(&self, text: &str) -> bool {
        let names_target = || {
            let text = text.to_ascii_lowercase();
            self.targets.iter().any(|target| text.contains(target))
        };
        text.contains('@') && (self.person.is_named_in(text) || names_target())
    }

    fn of_parts(&self, key: &Bytes, parts: &mut [v1::MessageHistoryPart]) -> v1::HistoryRedaction {
        let mut redaction = v1::HistoryRedaction { key: key.clone(), ..Default::default() };
        for part in parts {
            let is_named = texts::of_reply(part.reply.as_mut()).any(|text| self.must_remove(text));
            for &number in &part.recipients {
                if self.gone.binary_search(&number).is_ok() {
                    redaction.recipients.push(number);
                } else if is_named {
                    redaction.replies.push(number);
                }
            }
        }
        redaction
    }
}
