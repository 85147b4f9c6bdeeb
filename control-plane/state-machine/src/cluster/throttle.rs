//! Cluster-wide throttling of SMTP clients: message rates, greylisting and delays after failed
//! logins. Relays send questions, and each answer is the time that the client must wait.
//!
//! ```text
//!  question ─► rates / greylist / logins (pure: wait and record changes) ─► memory (bounded table)
//! ```
//!
//! A question that changes no record needs no log entry, and any node can [`answer`] it.
mod evicted;
mod greylist;
mod logins;
mod memory;
mod rates;

use crate::{
    cluster_version::reached,
    step::{ApplyContext, refused},
    tables::{ReadTables, TableError, WriteTables},
};
use memory::{EvictedRecord, RecordKind, ThrottleRecords};
use sealane_records::v1::{self, command_reply::Result as Answer, throttle_question::About};

/// Maximum number of questions in one command.
const MAX_QUESTIONS: usize = 1_000;
/// Maximum length of a key, in bytes.
const MAX_KEY_BYTES: usize = 64;
/// The cluster version from which evicted greylist records are remembered.
const REMEMBERS_EVICTED: u32 = 4;

/// A change to one throttle record: its type, its key, and the new record or `None` to delete it.
type Change = (RecordKind, Vec<u8>, Option<v1::ThrottleRecord>);

/// The answer to a question: the wait in milliseconds, and the resulting record changes.
type Verdict = (u64, Vec<Change>);

fn judge<T: ReadTables>(memory: &ThrottleRecords<'_, T>, about: &About) -> Result<Verdict, TableError> {
    match about {
        About::Rate(asked) => rates::judge(memory, asked),
        About::Greylisted(mail) => greylist::judge(memory, mail),
        About::Login(step) => logins::judge(memory, step),
    }
}

/// Answers the questions in order. Each one sees the changes made by those before it.
pub(crate) fn throttle<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    o: &v1::ThrottleRequest,
) -> Result<Answer, TableError> {
    if o.questions.len() > MAX_QUESTIONS {
        return Ok(refused("questions", format!("more than {MAX_QUESTIONS}")));
    }
    if let Some(why) = o.questions.iter().find_map(fault) {
        return Ok(refused("questions", why));
    }
    let mut wait_ms = Vec::with_capacity(o.questions.len());
    for about in o.questions.iter().filter_map(|q| q.about.as_ref()) {
        // Use the entry's own time, not the group's, so that clients are not kept waiting after a
        // clock was wrongly ahead.
        let (wait, changes) = judge(&ThrottleRecords::new(s.tables, s.now), about)?;
        for change in changes {
            store(s.tables, s.now, change)?;
        }
        wait_ms.push(wait);
    }
    Ok(Answer::Throttle(v1::ThrottleReply { wait_ms }))
}

/// Writes a change. Greylist records that are evicted to make room are remembered in [`evicted`].
fn store(t: &mut impl WriteTables, now: u64, change: Change) -> Result<(), TableError> {
    let (kind, key, record) = change;
    let lost = memory::keep(t, now, kind, &key, record)?;
    if kind != RecordKind::Greylisted || lost.is_empty() || reached(t)? < REMEMBERS_EVICTED {
        return Ok(());
    }
    for EvictedRecord { key, until_ms } in lost {
        let (kind, key, filter) = evicted::add(&ThrottleRecords::new(t, now), &key, until_ms)?;
        memory::keep(t, now, kind, &key, filter)?;
    }
    Ok(())
}

fn fault(question: &v1::ThrottleQuestion) -> Option<&'static str> {
    let keys = match &question.about {
        None => return Some("one is about nothing"),
        Some(About::Rate(o)) if o.most == 0 || o.per_ms == 0 => return Some("a rate is zero"),
        Some(About::Rate(o)) => [&o.key, &o.key],
        Some(About::Greylisted(o)) => [&o.sender, &o.message],
        Some(About::Login(o)) => [&o.network, &o.name],
    };
    let good = keys.iter().all(|k| (1..=MAX_KEY_BYTES).contains(&k.len()));
    (!good).then_some("a key needs 1 to 64 bytes")
}

/// Returns the wait in milliseconds if the question can be answered without a write, and otherwise
/// `None`.
pub(crate) fn answer(
    t: &impl ReadTables,
    question: &v1::ThrottleQuestion,
    now_ms: u64,
) -> Result<Option<u64>, TableError> {
    match &question.about {
        Some(about) if fault(question).is_none() => {
            let (wait, changes) = judge(&ThrottleRecords::new(t, now_ms), about)?;
            Ok(changes.is_empty().then_some(wait))
        }
        _ => Ok(None),
    }
}
