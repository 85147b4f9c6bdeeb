//! Decides whether a record matches a query, and makes its line of the result.
use crate::{
    address::original,
    document::{self, Document, States, push_recipient},
    query::Query,
    record::{Outcome, Record},
};
use sealane_records::v1::{self, MailEncryption, MailState};

/// Maximum number of recipients in a summary.
const MAX_RECIPIENTS: usize = 10;
/// Maximum bytes of the text of a reply, and of an address or a reason that a peer may have written.
/// They keep a page within one gRPC message.
const MAX_TEXT_BYTES: usize = 512;
const MAX_ADDRESS_BYTES: usize = 100;

/// Returns the summary of a record, or `None` if it does not match.
pub(crate) fn summarize(record: &Record, query: &Query) -> Option<v1::MessageSummary> {
    let document = Document::new(record);
    let is_wanted = |state| query.states.intersects(States::new([state]));
    if !query.terms.iter().all(|term| term.matches(&document)) {
        return None;
    }
    let encryption = |recipient: &v1::Recipient, outcome: &Outcome| {
        let is_served = query.policy.as_ref().is_some_and(|policy| policy.is_in_served_domain(&recipient.mailbox));
        if is_served || record.entry.origin().is_some() {
            MailEncryption::Unspecified
        } else {
            MailEncryption::of(outcome.state, outcome.reply.as_ref())
        }
    };
    let mut ranked = Vec::new();
    for (number, recipient, outcome) in record.recipients() {
        let mut addresses = String::new();
        push_recipient(&mut addresses, recipient);
        let is_selected = is_wanted(outcome.state)
            && query.encryption.is_none_or(|wanted| wanted == encryption(recipient, outcome))
            && query.recipient.iter().all(|term| term.matches_recipient(&addresses));
        let is_mentioned = query.words.iter().any(|word| word.matches_recipient(&addresses));
        let rank = (!is_selected, !is_mentioned, outcome.state, number);
        ranked.push((rank, is_selected, recipient, outcome));
    }
    ranked.sort_unstable_by_key(|(rank, ..)| *rank);
    let outcome = match ranked.first() {
        Some((_, is_selected, _, outcome)) => is_selected.then_some(*outcome)?,
        None => record.outcomes.first().filter(|o| is_wanted(o.state) && query.encryption.is_none())?,
    };
    // Whoever asks for a form wants to know who has got the mail in it.
    ranked.retain(|(_, is_selected, ..)| *is_selected || query.encryption.is_none());
    let mut encryptions = Vec::new();
    for one in ranked.iter().map(|(_, _, recipient, outcome)| encryption(recipient, outcome)) {
        if one != MailEncryption::Unspecified && !encryptions.contains(&one.into()) {
            encryptions.push(one.into());
        }
    }
    let shown = ranked.iter().take(MAX_RECIPIENTS);
    let numbers = shown.clone().map(|((.., number), ..)| *number);
    let reception = query.with_reception.then(|| reception(record, numbers));
    let recipients = shown.map(|(_, _, recipient, outcome)| v1::RecipientSummary {
        mailbox: recipient.mailbox.clone(),
        state: outcome.state.into(),
        original: cut(&original(recipient).unwrap_or_default(), MAX_ADDRESS_BYTES),
        letter: letter(outcome.reply.as_ref()).map_or(0, |letter| letter.state),
        encryption: encryption(recipient, outcome).into(),
    });
    let reply = outcome.reply.as_ref().map(|reply| v1::Reply {
        text: cut(&reply.text, MAX_TEXT_BYTES),
        letter: letter(Some(reply)).map(Box::new),
        ..reply.clone()
    });
    let entry = &record.entry;
    let client = document::client(&record.entry);
    Some(v1::MessageSummary {
        id: record.id.to_string(),
        at_ms: record.id.time_ms(),
        reverse_path: record.envelope.reverse_path.clone(),
        recipients: recipients.collect(),
        recipient_count: u32::try_from(ranked.len()).unwrap_or(u32::MAX),
        state: outcome.state.into(),
        reply,
        letter_mail: record.envelope.letter.as_deref().cloned(),
        author: entry.author.clone(),
        subject: entry.subject.clone(),
        message_id: entry.message_id.clone(),
        submitter: entry.submitter.clone(),
        user: entry.user.clone(),
        client: client.as_ref().map(ToString::to_string).unwrap_or_default(),
        size: record.size,
        reception,
        encryptions,
        rule: entry.rule.clone(),
        reason: match outcome.state {
            MailState::Held | MailState::Refused => cut(&record.reason, MAX_TEXT_BYTES),
            _ => String::new(),
        },
    })
}

/// Returns how a record's mail arrived. `numbers` are those of the recipients in its summary.
fn reception(record: &Record, numbers: impl Iterator<Item = u32>) -> v1::Reception {
    let entry = &record.entry;
    let result = |check: &v1::MailCheck| v1::MailCheck {
        method: check.method.clone(),
        result: check.result.clone(),
        ..Default::default()
    };
    let copies = (0..).zip(numbers).filter(|(_, number)| record.envelope.is_copy(*number));
    v1::Reception {
        listener: entry.listener.clone(),
        helo: entry.helo.clone(),
        tls_version: entry.tls.as_ref().map(|tls| tls.version.clone()).unwrap_or_default(),
        original_sender: entry.flow.as_ref().map(|flow| flow.original_sender.clone()).unwrap_or_default(),
        checks: entry.checks.iter().map(result).collect(),
        copies: copies.map(|(index, _)| index).collect(),
        access_rules: entry.access_rules.clone(),
    }
}

/// Returns a recipient's letter without its steps, which would not fit into a page.
fn letter(reply: Option<&v1::Reply>) -> Option<v1::Letter> {
    let mut letter = reply?.to_letter()?;
    letter.steps.clear();
    Some(letter)
}

fn cut(text: &str, max_bytes: usize) -> String {
    text[..text.floor_char_boundary(max_bytes)].to_owned()
}
