//! Decides whether a change of the policy keeps its Expectations.
use crate::PolicyKeys;
use prost::Message;
use sealane_policy::{Failure, MAX_CASES, PolicySnapshot, Trial};
use std::{cell::LazyCell, collections::HashSet};

/// Maximum number of cases that a refusal names, and that have a warning of their own.
const MAX_NAMED_IN_REFUSAL: usize = 5;
const MAX_WARNINGS: usize = 20;
/// Maximum bytes of what is said about one case. A refusal has to fit into the trailers of a gRPC call.
const MAX_TEXT_BYTES: usize = 700;

/// A change of the policy.
#[derive(Debug, Clone, Copy)]
pub struct Change<'a> {
    pub before: &'a PolicySnapshot,
    pub after: &'a PolicySnapshot,
    /// Whether the cases that `before` lacks come back from an earlier revision, and so are not new.
    pub is_rollback: bool,
}

/// The two halves of a change that removes Submitters.
#[derive(Debug)]
pub struct Halves {
    /// The policy after the removal alone.
    pub removal: PolicySnapshot,
    /// The policy after everything else.
    pub rest: PolicySnapshot,
}

impl Change<'_> {
    /// Tries every case at `now`, in seconds since 1970. Returns the warnings about those that fail without the change
    /// being at fault, or the reason to refuse it.
    ///
    /// `halves` splits the change if it removes Submitters. A failure that only the removal
    /// causes is no reason, because access must be revocable at once.
    pub fn check(self, now: u64, halves: impl FnOnce() -> Option<Halves>) -> Result<Vec<String>, String> {
        let count = self.after.trials().count();
        if count > MAX_CASES && count > self.before.trials().count() {
            return Err(format!(
                "documents: the policy would have {count} cases in its Expectations, and may have {MAX_CASES}"
            ));
        }
        let old_keys = PolicyKeys::at(now);
        let new_keys = PolicyKeys::at(now);
        let known = LazyCell::new(|| {
            HashSet::<Vec<u8>>::from_iter(self.before.trials().map(|trial| trial.case.encode_to_vec()))
        });
        let halves = LazyCell::new(halves);
        let mut refusals = Vec::new();
        let mut warnings = Vec::new();
        for trial in self.after.trials() {
            let Err(failure) = trial.run(self.after, &new_keys) else {
                continue;
            };
            let is_due_to_removal = |halves: &Halves| {
                trial.run(&halves.rest, &new_keys).is_ok()
                    && trial.run(&halves.removal, &old_keys).is_err_and(|other| other == failure)
            };
            // A case whose Submitter was missing has guarded nothing meanwhile, so it counts as new when that returns.
            let has_submitter = |policy: &PolicySnapshot| policy.submitters().called(&trial.case.submitter).is_some();
            let is_resumed = has_submitter(self.after) && !has_submitter(self.before);
            let is_known = known.contains(&trial.case.encode_to_vec()) && !is_resumed;
            if !is_known && !self.is_rollback {
                refusals.push(format!("{trial}: {failure}"));
            } else if is_known
                && trial.run(self.before, &old_keys).is_ok()
                && !halves.as_ref().is_some_and(is_due_to_removal)
            {
                refusals.push(self.broken(trial, failure, &old_keys));
            } else {
                warnings.push(warning(trial, &failure));
            }
        }
        if refusals.is_empty() {
            return Ok(limited(warnings, MAX_WARNINGS));
        }
        let cases = limited(refusals, MAX_NAMED_IN_REFUSAL).join("; ");
        Err(format!(
            "{cases}. Nothing was changed. If the policy is right, change or remove the case in the same apply"
        ))
    }

    /// Describes a case that holds before the change and fails after it.
    fn broken(self, trial: Trial<'_>, failure: Failure, old_keys: &PolicyKeys) -> String {
        let Failure::Differs { field, expected, found, by } = failure else {
            return format!("{trial}: holds now, but after this change it {failure}");
        };
        let was_by = trial.source(self.before, old_keys, field);
        format!("{trial}: gets {expected} now ({was_by}), but would get {found} ({by})")
    }
}

/// Returns a warning for each case that does not hold at `now`, in seconds since 1970.
pub fn failing_cases(policy: &PolicySnapshot, now: u64) -> Vec<String> {
    let keys = PolicyKeys::at(now);
    let failing = policy.trials().filter_map(|trial| Some(warning(trial, &trial.run(policy, &keys).err()?)));
    limited(failing.collect(), MAX_WARNINGS)
}

fn warning(trial: Trial<'_>, failure: &Failure) -> String {
    format!("{trial}: does not hold: it {failure}")
}

fn limited(mut texts: Vec<String>, max: usize) -> Vec<String> {
    let more = texts.len().saturating_sub(max);
    texts.truncate(max);
    texts.iter_mut().for_each(|text| text.truncate(text.floor_char_boundary(MAX_TEXT_BYTES)));
    texts.extend((more > 0).then(|| format!("and {more} more cases fail")));
    texts
}
