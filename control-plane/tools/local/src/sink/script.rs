//! Scripted faults of the sink, such as refusals, delays and dropped connections.

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

/// Where in a session a rule applies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// Instead of the greeting.
    Greeting,
    StartTls,
    Mail,
    Rcpt,
    Data,
    /// After the final dot.
    Dot,
}

/// What the sink does when a rule matches.
#[derive(Debug, Clone)]
pub enum Action {
    /// Send this reply, for example `450 4.2.1 busy`. At [`Stage::Dot`], the message is not stored.
    Reply(String),
    /// Close the connection without a reply.
    Drop,
    /// [`Stage::Dot`] only: keep the message, then close without a reply.
    KeepAndDrop,
    /// Send this reply the first time that a command line or set of recipients is seen, and accept
    /// it afterwards. Only for standing rules.
    Greylist(String),
    /// Wait, then continue as the standing rules say.
    Delay(Duration),
    /// Continue as the standing rules say, but send the next reply byte by byte, with this pause
    /// before each.
    Drip(Duration),
    /// [`Stage::StartTls`] only: answer the handshake with a fatal alert.
    Alert,
}

/// Applies `act` at `stage`, `times` times, to command lines that contain `containing`.
#[derive(Debug, Clone)]
pub struct Rule {
    pub stage: Stage,
    /// Part of the command line, or of the recipients at [`Stage::Data`] and [`Stage::Dot`]; empty:
    /// any.
    pub containing: String,
    pub act: Action,
    /// How often the rule applies. `None`: always.
    pub times: Option<u32>,
}

/// The sink's rules. The first that matches is applied.
#[derive(Debug)]
pub struct Script {
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    rules: Vec<Rule>,
    /// How often `rules` have been applied since the last [`Script::clear`].
    taken: u64,
    /// The standing rules, which are never cleared and are evaluated after `rules`.
    standing: Vec<Rule>,
    /// The greylisting replies already sent, with the lines that they answered.
    greylisted: BTreeSet<(String, String)>,
    offers_starttls: bool,
    /// Additional EHLO keywords to offer inside TLS.
    keywords: Vec<String>,
    /// Plaintext to send in the same write as the 220 reply to STARTTLS.
    injection: Option<String>,
}

impl Default for Script {
    fn default() -> Self {
        Self {
            state: Mutex::new(State {
                rules: Vec::new(),
                taken: 0,
                standing: Vec::new(),
                greylisted: BTreeSet::new(),
                offers_starttls: true,
                keywords: Vec::new(),
                injection: None,
            }),
        }
    }
}

impl Script {
    pub fn add(&self, rule: Rule) {
        self.lock().rules.push(rule);
    }

    /// Adds a rule that [`Self::clear`] leaves in force.
    pub fn add_standing(&self, rule: Rule) {
        self.lock().standing.push(rule);
    }

    /// Removes all rules except the standing ones, and returns how often they were applied.
    pub fn clear(&self) -> u64 {
        let mut state = self.lock();
        state.rules.clear();
        state.offers_starttls = true;
        state.injection = None;
        std::mem::take(&mut state.taken)
    }

    pub fn offer_starttls(&self, yes: bool) {
        self.lock().offers_starttls = yes;
    }

    /// Sets additional EHLO keywords for new sessions. [`Self::clear`] does not remove them.
    pub fn offer(&self, keywords: &[&str]) {
        self.lock().keywords = keywords.iter().map(ToString::to_string).collect();
    }

    pub(super) fn keywords(&self) -> Vec<String> {
        self.lock().keywords.clone()
    }

    pub fn inject_behind_starttls(&self, bytes: &str) {
        self.lock().injection = Some(bytes.to_owned());
    }

    pub(super) fn offers_starttls(&self) -> bool {
        self.lock().offers_starttls
    }

    pub(super) fn injection(&self) -> Option<String> {
        self.lock().injection.clone()
    }

    /// Returns the action of the first matching rule, and counts it against the rule's `times`.
    pub(super) fn take(&self, stage: Stage, line: &str) -> Option<Action> {
        let state = &mut *self.lock();
        let act = first_match(&mut state.rules, stage, line);
        state.taken += u64::from(act.is_some());
        // A standing refusal overrides `KeepAndDrop`, because a refused message must not be stored.
        let refused = match act {
            None | Some(Action::KeepAndDrop) => state.standing(stage, line),
            Some(_) => None,
        };
        refused.or(act)
    }

    /// Like [`Self::take`], but only for the standing rules. They still determine a reply that
    /// another rule has delayed.
    pub(super) fn standing(&self, stage: Stage, line: &str) -> Option<Action> {
        self.lock().standing(stage, line)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(|poisoned| poisoned.into_inner())
    }
}

impl State {
    fn standing(&mut self, stage: Stage, line: &str) -> Option<Action> {
        match first_match(&mut self.standing, stage, line)? {
            Action::Greylist(reply) => {
                let first = self.greylisted.insert((reply.clone(), line.to_owned()));
                first.then_some(Action::Reply(reply))
            }
            act => Some(act),
        }
    }
}

/// Returns the action of the first matching rule, and decrements its `times`.
fn first_match(rules: &mut [Rule], stage: Stage, line: &str) -> Option<Action> {
    let rule = rules
        .iter_mut()
        .find(|rule| rule.stage == stage && rule.times != Some(0) && line.contains(&rule.containing))?;
    if let Some(left) = &mut rule.times {
        *left -= 1;
    }
    Some(rule.act.clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rule(stage: Stage, containing: &str, act: Action) -> Rule {
        Rule { stage, containing: containing.to_owned(), act, times: None }
    }

    #[test]
    fn a_standing_refusal_overrides_keep_and_drop() {
        let script = Script::default();
        script.add_standing(rule(Stage::Dot, "no-", Action::Reply("554".to_owned())));
        script.add(rule(Stage::Dot, "", Action::KeepAndDrop));
        assert!(matches!(script.take(Stage::Dot, "no-1"), Some(Action::Reply(_))));
        assert!(matches!(script.take(Stage::Dot, "yes-1"), Some(Action::KeepAndDrop)));
    }

    #[test]
    fn standing_rules_survive_clear_and_are_evaluated_last() {
        let script = Script::default();
        script.add_standing(rule(Stage::Rcpt, "no-", Action::Reply("550".to_owned())));
        script.add(rule(Stage::Rcpt, "", Action::Drop));
        assert!(matches!(script.take(Stage::Rcpt, "no-1"), Some(Action::Drop)));
        assert_eq!(script.clear(), 1);
        assert!(matches!(script.take(Stage::Rcpt, "no-1"), Some(Action::Reply(_))));
        assert_eq!(script.clear(), 0, "it stands");
        assert!(script.take(Stage::Rcpt, "yes-1").is_none());
    }

    #[test]
    fn a_greylisted_line_is_refused_once() {
        let script = Script::default();
        script.add_standing(rule(Stage::Dot, "", Action::Greylist("451".to_owned())));
        for line in ["a", "b"] {
            assert!(matches!(script.take(Stage::Dot, line), Some(Action::Reply(_))));
            assert!(script.take(Stage::Dot, line).is_none());
        }
    }
}
