//! Flow rules for the fields that the repair of a header has displaced into the body.
use super::{Run, fields};
use crate::accept::{
    Refused,
    checks::{
        check::{Chunk, Context},
        repair::{TOO_MANY_FIELDS, refusal},
    },
    header::{DisplacedFields, Summary},
};
use sealane_policy::{Action, Candidate, FlowRule, Match};
use std::{collections::BTreeSet, mem::discriminant};

impl Run {
    pub(super) fn collect_displaced(&mut self, chunk: &Chunk<'_>) {
        if let Some(text) = chunk.summary.displaced(chunk.bytes) {
            let new = || DisplacedFields::new(guarded_names(&self.candidates).into_iter());
            self.displaced.get_or_insert_with(new).push(text);
        }
    }

    /// Refuses the message if the displaced fields would have made a rule protect or stop it, as none of the `matches`
    /// does. Conditions see those fields from now on.
    pub(super) fn check_displaced(
        &mut self,
        cx: Context<'_>,
        summary: &Summary,
        matches: &[Match],
        results: &[(&str, &str)],
        refusing_rule: &mut String,
    ) -> Result<(), Refused> {
        let Some(displaced) = self.displaced.take() else {
            return Ok(());
        };
        let too_many = || refusal(cx, summary, TOO_MANY_FIELDS);
        let wrapped = displaced.wrapped_text();
        let displaced = displaced.finish().ok_or_else(too_many)?;
        if displaced.is_empty() && wrapped.is_none() {
            return Ok(());
        }
        if let Some(text) = wrapped {
            self.message.continue_subject(&text);
        }
        let names = guarded_names(&self.candidates);
        self.field_bytes += fields::read(&displaced, &names, &mut self.message).map_err(|_| too_many())?;
        let unrepaired = self.matches(|rule| rule.actions().any(guards), results);
        let unrepaired = unrepaired.map_err(|refused| if refused.reply.code < 500 { refused } else { too_many() })?;
        let taken: Vec<_> = matches.iter().flat_map(|found| found.rule.actions()).filter(|a| guards(*a)).collect();
        let is_lost = |action: Action<'_>| guards(action) && !taken.iter().any(|taken| includes(*taken, action));
        let Some(Match { rule, .. }) = unrepaired.iter().find(|found| found.rule.actions().any(is_lost)) else {
            return Ok(());
        };
        rule.key().clone_into(refusing_rule);
        Err(refusal(cx, summary, &format!("a field that the rule {} reads", rule.key())))
    }
}

/// Whether an action protects a message or stops it.
fn guards(action: Action<'_>) -> bool {
    matches!(
        action,
        Action::Encrypt(_)
            | Action::Sign
            | Action::Certified
            | Action::Hold(_)
            | Action::Reject(_)
            | Action::RedirectTo(_)
    )
}

/// Whether `other` adds nothing to an action that is `taken`.
fn includes<'a>(taken: Action<'a>, other: Action<'a>) -> bool {
    match (taken, other) {
        (Action::Encrypt(taken), Action::Encrypt(other)) => taken >= other,
        _ => discriminant(&taken) == discriminant(&other),
    }
}

/// Returns the names of the fields that the rules with such an action read.
fn guarded_names(candidates: &[Candidate]) -> BTreeSet<&str> {
    let rules = candidates.iter().map(Candidate::rule).filter(|rule| rule.actions().any(guards));
    rules.flat_map(FlowRule::fields).map(String::as_str).collect()
}
