//! The rule that an entry record names for a submitter's mail.
use crate::v1;

/// The end of the rule for a submitter that is identified by its network.
const BY_NETWORK: &str = " by network";

impl v1::EntryRecord {
    /// Returns the `rule` for the mail of a submitter, which has logged in or is known by its network.
    pub fn submitter_rule(name: &str, is_by_network: bool) -> String {
        let suffix = if is_by_network { BY_NETWORK } else { "" };
        format!("Submitter/{name}{suffix}")
    }

    /// Whether the submitter was identified by its network. Only the text of `rule` is stored.
    pub fn is_by_network(&self) -> bool {
        self.rule.ends_with(BY_NETWORK)
    }
}
