//! How long clients have to wait, counted over all relays: rates of mail, greylisting and failed
//! logins.
//!
//! ```text
//!  question ─► rates / greylist / logins: pure, says the wait and what to remember ─► memory: bounded
//! ```
//!
//! Where nothing has to be remembered, any node answers and nothing is written: [`answer`].
mod greylist;
mod logins;
mod memory;
mod rates;

use crate::{
    step::{Step, refused},
    tables::{ReadTables, TableError, WriteTables},
};
use memory::{Kind, Memory};
use sealane_records::v1::{self, command_reply::Result as Answer, throttle_question::About};

/// Questions of one command.
const AT_ONCE: usize = 1_000;
/// Octets of a key.
const LONGEST: usize = 64;

/// What to remember of somebody; `None`: nothing any more.
type Change = (Kind, Vec<u8>, Option<v1::ThrottleRecord>);

/// The wait in milliseconds, and what changes by the question.
type Verdict = (u64, Vec<Change>);

fn judge<T: ReadTables>(memory: &Memory<'_, T>, about: &About) -> Result<Verdict, TableError> {
    match about {
        About::Rate(asked) => rates::judge(memory, asked),
        About::Greylisted(mail) => greylist::judge(memory, mail),
        About::Login(step) => logins::judge(memory, step),
    }
}

/// Answers all questions, each with what the ones before it changed.
pub(crate) fn throttle<T: WriteTables>(
    s: &mut Step<'_, T>,
    o: &v1::ThrottleRequest,
) -> Result<Answer, TableError> {
    if o.questions.len() > AT_ONCE {
        return Ok(refused("questions", format!("more than {AT_ONCE}")));
    }
    if let Some(why) = o.questions.iter().find_map(fault) {
        return Ok(refused("questions", why));
    }
    let mut wait_ms = Vec::with_capacity(o.questions.len());
    for about in o.questions.iter().filter_map(|q| q.about.as_ref()) {
        // By the entry's own time: after a clock that was ahead, nobody waits for that time to
        // come.
        let (wait, changes) = judge(&Memory::new(s.tables, s.now), about)?;
        for (kind, key, record) in changes {
            memory::keep(s.tables, s.now, (kind, &key), record)?;
        }
        wait_ms.push(wait);
    }
    Ok(Answer::Throttle(v1::ThrottleReply { wait_ms }))
}

fn fault(question: &v1::ThrottleQuestion) -> Option<&'static str> {
    let keys = match &question.about {
        None => return Some("one is about nothing"),
        Some(About::Rate(o)) if o.most == 0 || o.per_ms == 0 => return Some("a rate is zero"),
        Some(About::Rate(o)) => [&o.key, &o.key],
        Some(About::Greylisted(o)) => [&o.sender, &o.message],
        Some(About::Login(o)) => [&o.network, &o.name],
    };
    let good = keys.iter().all(|k| (1..=LONGEST).contains(&k.len()));
    (!good).then_some("a key needs 1 to 64 octets")
}

/// The answer, if nothing has to be written for it.
pub(crate) fn answer(
    t: &impl ReadTables,
    question: &v1::ThrottleQuestion,
    now_ms: u64,
) -> Result<Option<u64>, TableError> {
    match &question.about {
        Some(about) if fault(question).is_none() => {
            let (wait, changes) = judge(&Memory::new(t, now_ms), about)?;
            Ok(changes.is_empty().then_some(wait))
        }
        _ => Ok(None),
    }
}
