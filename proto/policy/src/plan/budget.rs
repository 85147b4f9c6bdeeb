//! The one budget of work and memory that all rules of a message share.
//!
//! Rules are applied to every address behind every recipient, and a client chooses how often it names a
//! large alias. So a recipient is charged for all that rules may do with it, before any of them runs. The
//! unit is the cost of comparing one address with the patterns of one rule.
use crate::{ListenerRole, PolicySnapshot};

/// What one message may cost.
const BUDGET: u64 = 10_000_000;
/// The cost of finding one address behind a recipient, and of making it canonical.
const EXPANSION_COST: u64 = 20;

/// What the rules of one message have cost so far.
#[derive(Debug, Clone, Copy, Default)]
pub struct RuleBudget {
    spent: u64,
}

impl RuleBudget {
    /// Charges a further recipient whose mail passes so many `addresses`, and returns whether the message
    /// can afford it. It can always afford its first one, whose cost only the policy determines.
    #[must_use]
    pub fn try_add(&mut self, policy: &PolicySnapshot, role: ListenerRole, addresses: usize) -> bool {
        let cost = (addresses as u64).saturating_mul(policy.address_costs().of(role));
        let spent = self.spent.saturating_add(cost);
        let is_affordable = self.spent == 0 || spent <= BUDGET;
        if is_affordable {
            self.spent = spent;
        }
        is_affordable
    }

    /// Whether a message can afford this much for conditions that are evaluated again, because its
    /// header repeats a field.
    pub(crate) fn covers_repetitions(cost: u64) -> bool {
        cost <= BUDGET
    }
}

/// What all rules of a policy cost for one address, on each kind of listener.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct AddressCosts {
    mx: u64,
    submission: u64,
}

impl AddressCosts {
    pub(crate) fn new(policy: &PolicySnapshot) -> Self {
        let cost = |role| {
            let access = policy.access_rules().iter().map(|rule| rule.address_cost(role));
            let flow = policy.flow_rules().iter().map(|rule| rule.selector().address_cost(role));
            access.chain(flow).sum::<u64>() + policy.contents().iter().len() as u64
        };
        Self { mx: cost(ListenerRole::Mx), submission: cost(ListenerRole::Submission) }
    }

    fn of(self, role: ListenerRole) -> u64 {
        EXPANSION_COST
            + match role {
                ListenerRole::Mx => self.mx,
                ListenerRole::Submission => self.submission,
            }
    }
}
