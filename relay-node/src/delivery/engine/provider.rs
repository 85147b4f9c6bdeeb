//! Finds the provider whose limits apply to an attempt, from the hosts that it is about to use.
use super::{DeliveryEngine, Ended, entries::ResolvedEntry};
use crate::queue::lease::{ControlPlane, Envelope, HopFailure};
use sealane_policy::{Destination, PolicySnapshot};

/// What is known of an attempt before it waits for its turn.
#[derive(Default)]
pub(super) struct Grouping<'a> {
    /// The provider whose connection slots and rate tokens the attempt uses instead of the domain's.
    pub(super) provider: Option<&'a str>,
    /// The first entry of the route, if it had to be resolved for that.
    pub(super) first: Option<Result<Box<ResolvedEntry>, Box<HopFailure>>>,
}

impl<C: ControlPlane> DeliveryEngine<C> {
    /// Looks up the provider of the envelope's domain, if it may have one.
    ///
    /// Fails if the control plane has `assumed` another one. It would then send more mail than the
    /// provider's limits let through, or mail for a provider that is paused or held.
    pub(super) async fn group<'a>(
        &self,
        envelope: &Envelope,
        assumed: Option<&str>,
        policy: &'a PolicySnapshot,
        destination: &Destination,
    ) -> Result<Grouping<'a>, Ended> {
        if destination.route.is_some() || !policy.may_have_provider(envelope.destination.as_str()) {
            return Ok(Grouping::default());
        }
        let first = Box::pin(self.resolve_entry(envelope, destination, 0)).await;
        let mut provider = None;
        if let Ok(entry) = &first {
            provider = policy.destinations().provider_of_hosts(entry.hosts());
            let found = provider.unwrap_or("");
            if assumed.is_some_and(|assumed| assumed != found) {
                return Err(Ended::OtherProvider(found.to_owned()));
            }
        }
        Ok(Grouping { provider, first: Some(first.map(Box::new)) })
    }
}
