//! The incarnations of a cluster, as its id names them.
use std::fmt;

/// A cluster between its bootstrap, or a `force-new-cluster`, and the next `force-new-cluster`.
///
/// The first incarnation has the id of the bootstrap. A later one appends its number and its start
/// in Unix milliseconds, as in `mail-0a1b2c3d4e5f6a7b~2.1798600000000`. Whatever compares cluster
/// ids thus keeps incarnations apart, even in a version that does not know them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClusterIncarnation<'a> {
    bootstrap_id: &'a str,
    number: u32,
    began_ms: u64,
}

/// Maximum number of characters of the cluster's name in that of a later trace log. Key names are
/// cut at 100, and the rest must survive that.
const MAX_NAME_CHARS: usize = 63;

impl<'a> ClusterIncarnation<'a> {
    /// Reads a cluster id. Any text without a valid suffix is that of a first incarnation.
    pub fn of(cluster_id: &'a str) -> Self {
        let later = || {
            let (bootstrap_id, suffix) = cluster_id.rsplit_once('~')?;
            let (number, began_ms) = suffix.split_once('.')?;
            Some(Self {
                bootstrap_id,
                number: number.parse().ok().filter(|number| *number > 1)?,
                began_ms: began_ms.parse().ok()?,
            })
        };
        later().unwrap_or(Self { bootstrap_id: cluster_id, number: 1, began_ms: 0 })
    }

    /// Returns whether this incarnation began with the bootstrap.
    pub fn is_first(self) -> bool {
        self.number == 1
    }

    /// Returns when `force-new-cluster` began this incarnation in Unix milliseconds, or 0 for the first.
    pub fn began_ms(self) -> u64 {
        self.began_ms
    }

    /// Returns whether `cluster_id` names any incarnation of the same cluster.
    pub fn is_related_to(self, cluster_id: &str) -> bool {
        self.bootstrap_id == ClusterIncarnation::of(cluster_id).bootstrap_id
    }

    /// Returns the incarnation that follows this one at `now_ms`.
    #[must_use]
    pub fn successor(self, now_ms: u64) -> Self {
        Self { number: self.number.saturating_add(1), began_ms: now_ms, ..self }
    }

    /// Returns whether `cluster_id` names an earlier incarnation of the same cluster. Of two
    /// successors of one incarnation, the one that began later wins.
    pub fn supersedes(self, cluster_id: &str) -> bool {
        let other = ClusterIncarnation::of(cluster_id);
        self.bootstrap_id == other.bootstrap_id && (self.number, self.began_ms) > (other.number, other.began_ms)
    }

    /// Returns one of the cluster ids `others` that [supersedes](Self::supersedes) `cluster_id`.
    pub fn superseding(cluster_id: &str, others: &'a [String]) -> Option<Self> {
        let mut others = others.iter().map(|id| Self::of(id));
        others.find(|other| other.supersedes(cluster_id))
    }

    /// Returns the name of this incarnation's trace log, and of the keys that sign it.
    pub fn trace_log(self, cluster_name: &str) -> String {
        if self.is_first() {
            return format!("{cluster_name}/trace");
        }
        let number = self.number;
        let began_ms = self.began_ms;
        format!("{cluster_name:.MAX_NAME_CHARS$}/trace/{number}.{began_ms}")
    }
}

/// Writes the cluster id.
impl fmt::Display for ClusterIncarnation<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.bootstrap_id)?;
        if !self.is_first() {
            write!(f, "~{}.{}", self.number, self.began_ms)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_later_incarnation_of_the_same_cluster_supersedes() {
        let ascending = ["c", "c~2.7", "c~2.10", "c~10.1"];
        for (i, a) in ascending.into_iter().enumerate() {
            let a = ClusterIncarnation::of(a);
            for (j, b) in ascending.into_iter().enumerate() {
                assert_eq!(a.supersedes(b), i > j, "{a} {b}");
            }
            for unrelated in ["", "d", "d~2.1", "c~2", "c~0.1", "c~x.1"] {
                assert!(!a.supersedes(unrelated), "{a} {unrelated}");
            }
        }
    }

    #[test]
    fn each_incarnation_has_its_own_id_and_trace_log() {
        let first = ClusterIncarnation::of("mail-0a");
        assert_eq!(first.trace_log("mail"), "mail/trace");
        let third = first.successor(5).successor(9);
        assert_eq!(third.to_string(), "mail-0a~3.9");
        assert_eq!(third.trace_log("mail"), "mail/trace/3.9");
        assert!(third.trace_log(&"m".repeat(200)).len() <= 100);
    }
}
