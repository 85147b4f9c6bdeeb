//! The field `quota` of a Submitter, which limits how much of its mail may wait in the queue.
use crate::{
    document::{FieldError, err},
    yaml::{ConversionError, words::Word, wrong},
};
use schemars::JsonSchema;
use sealane_records::v1;
use sealane_yaml::ByteSize;
use serde::{Deserialize, Serialize};
use std::{fmt, num::NonZeroU64};

/// The most mail of a Submitter that may wait in the queue of the whole cluster.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct YamlQuota {
    /// The number of the submitter's messages that may wait in the whole cluster. A message counts
    /// until its last recipient has a final result.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    messages: Option<u64>,
    /// The total size of the messages that may wait, such as `500MB` or `2GiB`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    size: Option<Word>,
}

impl YamlQuota {
    pub(crate) fn into_wire(self) -> Result<v1::SubmitterQuota, ConversionError> {
        let size = self.size.map(|size| size.0.parse::<ByteSize>());
        let size = size.transpose().or_else(|e| wrong("quota.size", e))?;
        let limit = |field: &str, given: Option<u64>| match given {
            Some(0) => wrong(field, "0 would refuse all mail: leave it out for no limit"),
            _ => Ok(given.unwrap_or(0)),
        };
        Ok(v1::SubmitterQuota {
            messages: limit("quota.messages", self.messages)?,
            bytes: limit("quota.size", size.map(|size| size.0))?,
        })
    }

    pub(crate) fn readable(stored: &v1::SubmitterQuota) -> Self {
        let quota = Quota::new(stored);
        Self { messages: quota.messages.map(NonZeroU64::get), size: quota.bytes.map(|bytes| Word(size_text(bytes))) }
    }
}

pub(crate) fn check(submitter: &v1::SubmitterDocument) -> Result<(), FieldError> {
    if submitter.quota == Some(v1::SubmitterQuota::default()) {
        return err("quota", "sets no limit: write messages, size or both");
    }
    Ok(())
}

/// Formats a size in the largest unit that divides it, such as "2GiB".
fn size_text(bytes: NonZeroU64) -> String {
    let units = [("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10), ("GB", 1_000_000_000), ("MB", 1_000_000)];
    let fitting = units.into_iter().filter(|(_, size)| bytes.get().is_multiple_of(*size));
    let (unit, size) = fitting.max_by_key(|(_, size)| *size).unwrap_or(("B", 1));
    format!("{}{unit}", bytes.get() / size)
}

/// The limits on a submitter's waiting mail. `None` means no limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Quota {
    /// The number of messages.
    pub messages: Option<NonZeroU64>,
    /// Their total size in bytes.
    pub bytes: Option<NonZeroU64>,
}

impl Quota {
    pub(crate) fn new(stored: &v1::SubmitterQuota) -> Self {
        Self { messages: NonZeroU64::new(stored.messages), bytes: NonZeroU64::new(stored.bytes) }
    }

    /// Whether further mail must be deferred while this much is waiting. The size of the next
    /// message does not count, or one that is larger than the quota would be deferred for ever.
    pub fn is_reached(&self, messages: u64, bytes: u64) -> bool {
        let reaches = |used: u64, limit: Option<NonZeroU64>| limit.is_some_and(|l| used >= l.get());
        reaches(messages, self.messages) || reaches(bytes, self.bytes)
    }
}

/// Writes, for example, "1000 messages or 2GiB".
impl fmt::Display for Quota {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let messages = self.messages.map(|n| match n.get() {
            1 => "1 message".to_owned(),
            n => format!("{n} messages"),
        });
        let size = self.bytes.map(size_text);
        let limits: Vec<String> = messages.into_iter().chain(size).collect();
        f.write_str(&limits.join(" or "))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use crate::{PolicyError, PolicySnapshot, Question, explain, parse_with_passwords, to_yaml};
    use sealane_records::v1;
    use sealane_types::{Mailbox, ReversePath};

    fn documents(quota: &str) -> Result<Vec<v1::Document>, PolicyError> {
        let yaml = format!("kind: Submitter\nname: app\nnetworks: [10.0.0.0/24]\nsenders: '*'\nquota: {quota}\n");
        Ok(parse_with_passwords(yaml.as_str(), "test")?.0)
    }

    fn policy(quota: &str) -> PolicySnapshot {
        PolicySnapshot::new(1, documents(quota).unwrap()).unwrap()
    }

    #[test]
    fn a_quota_survives_being_written_and_read_again() {
        for (quota, text) in [
            ("{ messages: 1 }", "1 message"),
            ("{ size: 1025 }", "1025B"),
            ("{ messages: 50, size: 2048 MiB }", "50 messages or 2GiB"),
        ] {
            assert_eq!(policy(quota).submitters().quota("app").unwrap().to_string(), text);
            let stored = documents(quota).unwrap();
            let again = parse_with_passwords(to_yaml(&stored).as_str(), "test").unwrap();
            assert_eq!(again.0, stored);
        }
    }

    #[test]
    fn a_wrong_quota_is_refused_with_its_field() {
        for (quota, expected) in [
            ("{}", "sets no limit"),
            ("{ messages: 0 }", "quota.messages"),
            ("{ size: 0GiB }", "quota.size"),
            ("{ size: 2G }", "write 1024, 64KiB"),
        ] {
            let why = documents(quota).unwrap_err().to_string();
            assert!(why.contains(expected), "{quota}: {why}");
        }
    }

    #[test]
    fn either_limit_is_enough_to_reach_a_quota() {
        let quota = policy("{ messages: 3, size: 1KiB }").submitters().quota("app").unwrap();
        assert!(!quota.is_reached(2, 1023));
        assert!(quota.is_reached(3, 0) && quota.is_reached(1, 1024));
        let quota = policy("{ messages: 3 }").submitters().quota("app").unwrap();
        assert!(!quota.is_reached(2, u64::MAX));
    }

    #[test]
    fn explain_names_the_quota_that_could_defer_the_message() {
        let question = Question {
            from: ReversePath::parse("app@a.example").unwrap(),
            author: None,
            to: Mailbox::parse("bob@b.example").unwrap(),
            client: Some([10, 0, 0, 1].into()),
            client_name: None,
            helo: String::new(),
            user: None,
            listener: None,
        };
        let answer = explain(&policy("{ messages: 50 }"), &question);
        let expected = "the queue, for Submitter/app: quota of 50 messages";
        assert_eq!(answer.not_asked, [expected]);
    }
}
