//! Shows what a change of the policy would do, by taking a sample of recent mail through the policy before and after
//! it.
//!
//! The two are compared with each other, and not with what happened to the mail. The sample comes from the search, as
//! the caller, so it has only mail that they may see.
mod brakes;
mod comparison;
mod mail;
mod sample;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;

use super::applied;
use crate::Count;
use sealane_cluster_admin::{CallError, Cluster};
use sealane_policy::{FieldError, PolicySnapshot};
use sealane_policy_check::{LearntKeys, PolicyKeys};
use sealane_runtime::{blocking, world::now_ms};
use sealane_wire::v1::{self, document::Kind};

/// How far back the sample reaches, in days.
pub const DAYS: u64 = 7;

/// What a change would have done to a sample of mail. All counts are of recipients as their senders named them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Replay {
    pub recipients: u64,
    /// Those that would be treated differently.
    pub changed: u64,
    /// Those for which that depends on something that the history lacks.
    pub undetermined: u64,
    /// The differences, the most frequent first. A recipient may have several.
    pub groups: Vec<Group>,
    /// What the undetermined recipients depend on, the most frequent first.
    pub unknowns: Vec<Unknown>,
    /// The number of further groups and unknowns, which are left out.
    pub omitted: usize,
    /// For each brake that the change sets or alters, a sentence that says whether it would have tripped.
    pub brakes: Vec<String>,
    /// The shards whose mail is missing from the sample.
    pub missing_shards: Vec<u32>,
}

/// One difference, and how many recipients have it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Group {
    pub count: u64,
    pub before: String,
    pub after: String,
    /// The document that makes the difference, as "Kind/name". It is empty if a default does.
    pub document: String,
    /// The rule, in an Access or Flow document.
    pub rule: Option<String>,
    pub example: Example,
}

/// One fact that the history lacks, and how many recipients depend on it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unknown {
    pub count: u64,
    pub fact: String,
    pub example: Example,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Example {
    /// The envelope sender, or `<>`.
    pub from: String,
    pub to: String,
}

/// Why there is no replay.
#[derive(Debug, thiserror::Error)]
pub enum ReplayError {
    #[error(transparent)]
    Search(#[from] CallError),
    /// The policy has something that this program does not know.
    #[error("the policy: {0}")]
    Policy(#[from] FieldError),
}

/// Replays recent mail through `base`, and through the policy that `request` makes of it.
///
/// # Cancel safety
/// Cancel safe: it only reads.
pub async fn replay(
    cluster: &Cluster,
    base: Vec<v1::Document>,
    request: &v1::PolicyApplyRequest,
) -> Result<Replay, ReplayError> {
    let sample = Box::pin(sample::take(cluster, now_ms())).await?;
    let after = blocking::in_place(|| applied(base.clone(), &request.documents, &request.remove));
    let learns = |document: &v1::Document| matches!(&document.kind, Some(Kind::Protection(x)) if x.learning.is_some());
    let mut learnt = LearntKeys::new();
    if base.iter().chain(&after).any(learns) {
        learnt = cluster.learnt_certificates(&sample.submitted_to()).await;
    }
    let brakes = Box::pin(brakes::replay(cluster, &base, &after, now_ms())).await;
    let replay = blocking::in_place(|| compare(base, after, &sample.messages, &learnt, now_ms() / 1000));
    Ok(Replay { brakes, missing_shards: sample.missing_shards.into_iter().collect(), ..replay? })
}

fn compare(
    before: Vec<v1::Document>,
    after: Vec<v1::Document>,
    messages: &[v1::MessageSummary],
    learnt: &LearntKeys,
    now: u64,
) -> Result<Replay, FieldError> {
    let changed = comparison::changed_parts(&before, &after);
    let with_fewer_logins = comparison::with_fewer_logins(&before, &after);
    let before = PolicySnapshot::new(0, before)?;
    let after = PolicySnapshot::new(0, after)?;
    let keys = std::array::from_fn(|_| PolicyKeys::at(now).with_learnt(learnt.clone()));
    let mut comparison = comparison::Comparison::new([&before, &after], keys, changed, with_fewer_logins);
    let mails = messages.iter().flat_map(|message| mail::of(message, &before));
    mails.take(sample::MAX_RECIPIENTS).for_each(|mail| comparison.add(&mail));
    Ok(comparison.finish())
}

impl Replay {
    /// Returns the sentence that sums the replay up.
    pub fn headline(&self) -> String {
        let recipients = if self.recipients == 1 { "recipient" } else { "recipients" };
        let changed = if self.changed == 0 { "none".to_owned() } else { Count(self.changed).to_string() };
        format!(
            "of {} {recipients} of the last {DAYS} days, {changed} would be treated differently",
            Count(self.recipients)
        )
    }

    /// Returns the sentence that introduces the unknowns, if there are any.
    pub fn undetermined_line(&self) -> Option<String> {
        (self.undetermined > 0)
            .then(|| format!("for {} more, that depends on something that the history lacks", Count(self.undetermined)))
    }
}

impl Group {
    /// Names the document and the rule.
    pub fn cause(&self) -> String {
        match (&self.rule, self.document.as_str()) {
            (Some(rule), document) => format!("{document}, rule {rule}"),
            (None, "") => "default".to_owned(),
            (None, document) => document.to_owned(),
        }
    }
}

impl std::fmt::Display for Example {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} -> {}", self.from, self.to)
    }
}
