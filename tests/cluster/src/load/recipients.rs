//! Recipient addresses that make the sink accept, defer or reject a message.

use rand::Rng;
use rand::seq::IndexedRandom;

use crate::sink::{Action, Rule, Script, Stage};

/// What the next hop does with a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Response {
    /// Accepts the message.
    Accepted,
    /// 550 to the only recipient.
    RefusedAtRcpt,
    /// Accepts one recipient, and replies 550 to the other.
    HalfRefused,
    /// 554 to DATA.
    RefusedAtData,
    /// 554 after the final dot.
    RefusedAtDot,
    /// 450 to the recipient, once.
    DeferredAtRcpt,
    /// 451 after the final dot, once.
    DeferredAtDot,
    /// Accepts one recipient, and replies 450 to the other, once.
    HalfDeferred,
}

impl Response {
    /// Returns a mix of mostly accepted mail and a little of every other kind.
    #[must_use]
    pub fn everything() -> Vec<Self> {
        let mut all = vec![Self::Accepted; 25];
        all.extend([
            Self::RefusedAtRcpt,
            Self::HalfRefused,
            Self::RefusedAtData,
            Self::RefusedAtDot,
            Self::DeferredAtRcpt,
            Self::DeferredAtDot,
            Self::HalfDeferred,
        ]);
        all
    }

    /// Picks a kind from `all`, and returns all recipients for it and those that will be rejected
    /// permanently.
    pub(super) fn recipients(all: &[Self], domain: &str) -> (Vec<String>, Vec<String>) {
        let mut rng = rand::rng();
        let user = format!("user{}@{domain}", rng.random_range(0..100));
        let mut own = |what: &str| format!("{what}{:016x}@{domain}", rng.random::<u64>());
        let (to, fails) = match all.choose(&mut rand::rng()).unwrap_or(&Self::Accepted) {
            Self::Accepted => (vec![user], false),
            Self::RefusedAtRcpt => (vec![own(NO_RCPT)], true),
            Self::HalfRefused => (vec![own(NO_RCPT), user], true),
            Self::RefusedAtData => (vec![own(NO_DATA)], true),
            Self::RefusedAtDot => (vec![own(NO_DOT)], true),
            Self::DeferredAtRcpt => (vec![own(LATER_RCPT)], false),
            Self::DeferredAtDot => (vec![own(LATER_DOT)], false),
            Self::HalfDeferred => (vec![own(LATER_RCPT), user], false),
        };
        let failing = to.iter().take(usize::from(fails)).cloned().collect();
        (to, failing)
    }

    /// Installs the permanent rules that make the sink respond to these recipients.
    pub fn add_standing(script: &Script) {
        let reply = |text: &str| Action::Reply(text.to_owned());
        let later = |text: &str| Action::Greylist(text.to_owned());
        for (stage, containing, act) in [
            (Stage::Rcpt, NO_RCPT, reply("550 5.1.1 no such user")),
            (Stage::Data, NO_DATA, reply("554 5.7.1 not from you")),
            (Stage::Dot, NO_DOT, reply("554 5.6.0 not this")),
            (Stage::Rcpt, LATER_RCPT, later("450 4.2.0 greylisted")),
            (Stage::Dot, LATER_DOT, later("451 4.7.1 greylisted")),
        ] {
            script.add_standing(Rule { stage, containing: containing.to_owned(), act, times: None });
        }
    }
}

const NO_RCPT: &str = "no-rcpt-";
const NO_DATA: &str = "no-data-";
const NO_DOT: &str = "no-dot-";
const LATER_RCPT: &str = "later-rcpt-";
const LATER_DOT: &str = "later-dot-";
