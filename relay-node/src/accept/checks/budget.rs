//! Defers a recipient for whom the rules would exceed the budget of its message (INV-11).
use super::check::{Check, Context};
use crate::accept::{Refused, envelope::Recipient};
use sealane_policy::RuleBudget;

#[derive(Debug, Default)]
pub(super) struct Budget(RuleBudget);

impl Check for Budget {
    async fn rcpt(&mut self, cx: Context<'_>, to: &mut Recipient) -> Result<(), Refused> {
        let policy = &cx.envelope.policy;
        let role = cx.envelope.client.role();
        if self.0.try_add(policy, role, to.behind(policy).len()) {
            return Ok(());
        }
        Err(Refused::send_separately("Too many recipients to apply the rules to, send to this one separately"))
    }
}
