//! The resolve stage of delivery: turns one entry of a route into hops with their TLS requirements.
//! A route that is not a list has one entry, and so has a domain without a route: its MX records.
use super::{DeliveryEngine, progress::Progress, waits::AttemptContext};
use crate::{
    delivery::{report::route_log::Opening, send::connect::Requirements},
    queue::lease::{ControlPlane, Envelope, HopFailure, OutcomeKind},
    resolve::{Endpoint, Hop, HopSource, ResolveError, Resolved, StaticRoute, sts::Mode},
};
use sealane_policy::Destination;
use sealane_tls_policy::Row;
use sealane_types::sanitize;

/// The maximum length of the reason for a failed DNS look-up, in bytes.
const MAX_DNS_REASON_BYTES: usize = 200;

/// The hops of one entry of a route, and what each has to prove.
pub(super) struct ResolvedEntry {
    resolved: Resolved,
    requirements: Requirements,
}

impl ResolvedEntry {
    /// Returns the host name of each hop.
    pub(super) fn hosts(&self) -> impl Iterator<Item = &str> {
        self.resolved.hops.iter().map(|hop| hop.host.as_str())
    }
}

/// What an attempt has learnt about the domain's MTA-STS policy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum StsState {
    NotEnforced,
    Enforced,
    /// A host did not meet the policy, which may therefore be out of date.
    Doubted,
}

impl StsState {
    pub(super) fn after_tls_failure(self, hop: &Hop) -> Self {
        match (self, hop.source) {
            (Self::Enforced, HopSource::Exchange) => Self::Doubted,
            _ => self,
        }
    }
}

impl<C: ControlPlane> DeliveryEngine<C> {
    /// Resolves the entry at `position` of the destination's route. An error applies to all hosts
    /// of that entry.
    pub(super) async fn resolve_entry(
        &self,
        envelope: &Envelope,
        destination: &Destination,
        position: usize,
    ) -> Result<ResolvedEntry, Box<HopFailure>> {
        let entry = destination.entries().nth(position);
        let entry = entry.expect("an attempt counts the entries of this destination");
        let resolved = self.resolve_hosts(envelope, entry, position).await;
        resolved.inspect_err(|failure| self.note_opening(envelope, destination, position, Opening::Unresolved(failure)))
    }

    async fn resolve_hosts(
        &self,
        envelope: &Envelope,
        entry: &Destination,
        position: usize,
    ) -> Result<ResolvedEntry, Box<HopFailure>> {
        let mut resolved = match entry.socket() {
            Some(path) => Resolved::unix_socket(path),
            None => {
                let route = entry.route.as_ref().map(StaticRoute::of);
                // The future is boxed, so that DNS state does not enlarge the future of every
                // attempt.
                let found = self.resolver.resolve(&envelope.destination, route.as_ref());
                let found = Box::pin(found).await;
                if route.is_none() {
                    self.count_look_up(envelope, &found);
                }
                found.map_err(|error| resolve_failure(&error))?
            }
        };
        if let Some(family) = self.options.address_family {
            let is_other = |hop: &Hop| matches!(hop.address, Endpoint::Tcp(address) if !family.has(address.ip()));
            resolved.hops.retain(|hop| !is_other(hop));
            if resolved.hops.is_empty() {
                let text = "no host has an address of the family in delivery.addressFamily";
                return Err(Box::new(HopFailure::own((4, 4, 4), text)));
            }
        }
        for hop in &mut resolved.hops {
            hop.entry = position;
        }
        let requirements = match entry.socket() {
            Some(_) => Requirements::default(),
            None => Requirements::new(entry, envelope, &resolved)?,
        };
        Ok(ResolvedEntry { resolved, requirements })
    }

    /// Adds the next entry of the route to an attempt, without the hosts that the TLS decision
    /// rules out before connecting.
    pub(super) fn begin_entry(
        &self,
        cx: &mut AttemptContext<'_>,
        progress: &mut Progress<'_>,
        entry: Result<ResolvedEntry, Box<HopFailure>>,
    ) -> StsState {
        let (mut resolved, requirements) = match entry {
            Ok(entry) => (entry.resolved, entry.requirements),
            Err(failure) => {
                // A look-up that fails temporarily may hide DANE or MTA-STS.
                let is_mx = progress.next_entry().is_some_and(|position| {
                    let entry = cx.destination.entries().nth(position);
                    entry.is_some_and(|entry| entry.route.is_none())
                });
                let is_temporary = failure.kind == OutcomeKind::Deferred;
                if is_mx && is_temporary && !progress.envelope().parameters.tls_optional {
                    progress.require_verification();
                }
                progress.skip_entry(*failure);
                return StsState::NotEnforced;
            }
        };
        cx.requirements.add(requirements);
        for hop in &mut resolved.hops {
            hop.egress = hop.address.tcp().and(cx.egress.clone());
        }
        self.count_unused(progress.envelope(), cx, &resolved);
        let better_mx_failure = resolved.better_mx_failure.as_ref().map(resolve_failure);
        let worse_mx_failure = resolved.worse_mx_failure.as_ref().map(resolve_failure);
        let requirements = &cx.requirements;
        let must_verify = progress.requires_verification();
        if resolved.hops.iter().any(|h| is_protected(requirements, h)) {
            progress.require_verification();
        }
        let refusal = |hop: &Hop| match requirements.refusal(hop) {
            None if must_verify => refusal_if_unverified(requirements, hop),
            refusal => refusal,
        };
        let refused: Vec<_> = resolved.hops.iter().filter_map(|h| Some((h.clone(), refusal(h)?))).collect();
        let sts = if resolved.sts.is_none_or(|sts| sts.mode != Mode::Enforce) {
            StsState::NotEnforced
        } else if refused.is_empty() {
            StsState::Enforced
        } else {
            StsState::Doubted
        };
        // If an MX host could not be resolved, it might have accepted the message. Its DNS failure
        // then replaces a permanent failure of the hosts below.
        let other = better_mx_failure.clone().or_else(|| worse_mx_failure.clone());
        progress.begin_entry(resolved.hops, better_mx_failure, worse_mx_failure);
        for (hop, failure) in refused {
            let failure = match &other {
                Some(other) if failure.kind == OutcomeKind::Failed => other.clone(),
                _ => failure,
            };
            self.note_opening(progress.envelope(), cx.destination, hop.entry, Opening::Failed(&failure));
            progress.failed(&hop, failure);
        }
        sts
    }
}

/// Whether `hop` is an MX host to which DANE or an enforced MTA-STS policy applies, or whose TLSA
/// records could not be looked up.
fn is_protected(requirements: &Requirements, hop: &Hop) -> bool {
    hop.source == HopSource::Exchange
        && requirements.of(hop).is_some_and(|requirement| {
            let decision = requirement.decision;
            decision.checks.dane || decision.checks.webpki || matches!(decision.row, Row::D1 | Row::D8 | Row::D22)
        })
}

/// Returns the failure for a hop whose certificate would not be verified. A Unix socket needs none.
fn refusal_if_unverified(requirements: &Requirements, hop: &Hop) -> Option<HopFailure> {
    let text = "the MX hosts failed, and DANE or MTA-STS may apply to them, so this later entry of \
                the route needs a TLS level that verifies its certificate";
    let is_unverified = requirements.of(hop)?.decision.checks.is_empty();
    let failure = HopFailure::own((4, 7, 5), text).tls_caused();
    is_unverified.then(|| failure.at(&hop.remote()))
}

pub(super) fn resolve_failure(error: &ResolveError) -> HopFailure {
    let text = sanitize(error.to_string().as_bytes(), MAX_DNS_REASON_BYTES);
    let failure = HopFailure::own(error.status(), text);
    match error.row() {
        Some(row) => failure.by_row(row.into()),
        None => failure,
    }
}
