//! Tracks what each relay can deliver: its cluster version, which of the policy's source addresses
//! it can send from, and which warming addresses have reached their daily limit.
use super::Dispatch;
use sealane_wire::{v1, versions::UNANNOUNCED_RELAY_VERSION};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// What the connected relays have reported about their versions and source addresses.
#[derive(Debug, Clone, Default)]
pub(super) struct Capabilities {
    /// For each relay, the number of the stream that reported them, and its source addresses.
    had: BTreeMap<String, (u64, BTreeSet<String>)>,
    was_any: bool,
    /// For each relay, the number of its stream and its cluster version.
    versions: BTreeMap<String, (u64, u32)>,
    /// For each relay, warming address and destination domain that has reached its daily limit, the
    /// time until which that holds.
    spent: BTreeMap<[String; 3], u64>,
}

impl Capabilities {
    pub(super) fn version(&self, relay: &str) -> u32 {
        let known = self.versions.get(relay);
        known.map_or(UNANNOUNCED_RELAY_VERSION, |(_, version)| *version)
    }

    /// Returns whether the relay can send from `address`. An older relay that reports no addresses
    /// is assumed to have it.
    pub(super) fn has(&self, relay: &str, address: &str) -> bool {
        let known = self.had.get(relay);
        known.is_none_or(|(_, addresses)| addresses.contains(address))
    }

    /// Returns whether the relay's release supports content protection and certified delivery.
    /// Older releases support neither, and are recognised by not reporting addresses.
    pub(super) fn is_current(&self, relay: &str) -> bool {
        self.had.contains_key(relay)
    }

    /// Returns whether a relay of such a release has connected since this node started. It may have
    /// accepted mail that older relays must not send.
    pub(super) fn was_any_current(&self) -> bool {
        self.was_any
    }

    /// Returns whether the relay has reported that this warming address is at its daily limit for
    /// `domain`, and that it has no fallback address.
    pub(super) fn is_spent(&self, relay: &str, address: &str, domain: &str, now_ms: u64) -> bool {
        if self.spent.is_empty() {
            return false;
        }
        let key = [relay, address, domain].map(str::to_owned);
        self.spent.get(&key).is_some_and(|until| now_ms < *until)
    }

    pub(super) fn learn(&mut self, relay: &str, session: u64, addresses: BTreeSet<String>) {
        self.was_any = true;
        self.had.insert(relay.to_owned(), (session, addresses));
    }

    pub(super) fn learn_version(&mut self, relay: &str, session: u64, version: u32) {
        self.versions.insert(relay.to_owned(), (session, version));
    }

    pub(super) fn spend(&mut self, relay: &str, address: &str, domain: &str, until_ms: u64) {
        let key = [relay, address, domain].map(str::to_owned);
        self.spent.insert(key, until_ms);
    }
}

impl Dispatch {
    pub(super) fn capabilities(&self) -> Arc<Capabilities> {
        let known = self.0.capabilities.lock().expect("no panic while held");
        known.clone()
    }

    fn change_capabilities(&self, change: impl FnOnce(&mut Capabilities)) {
        let mut known = self.0.capabilities.lock().expect("no panic while held");
        change(Arc::make_mut(&mut known));
        drop(known);
        // Some mail may have been waiting for a relay with these addresses.
        self.index().scheduler.limits_changed();
        self.0.work.notify_one();
    }

    /// Returns the cluster version of a connected relay.
    pub(crate) fn relay_version(&self, relay: &str) -> u32 {
        self.capabilities().version(relay)
    }

    /// Records the cluster version that a relay announced on stream `session`.
    pub(super) fn learn_version(&self, relay: &str, session: u64, version: u32) {
        self.change_capabilities(|known| known.learn_version(relay, session, version));
    }

    /// Records the source addresses that a relay reported on stream `session`.
    pub(crate) fn learn_addresses(&self, relay: &str, session: u64, addresses: Vec<String>) {
        let addresses = addresses.into_iter().collect();
        self.change_capabilities(|known| known.learn(relay, session, addresses));
    }

    /// Records that a relay returned a lease because a warming address reached its daily limit, so
    /// that such mail goes to other relays.
    pub(crate) fn learn_spent(&self, relay: &str, spent: &v1::SpentAddress) {
        let now = self.steady_ms();
        let until = now.saturating_add(spent.for_ms);
        self.change_capabilities(|known| {
            known.spent.retain(|_, until| now < *until);
            known.spend(relay, &spent.address, &spent.destination, until);
        });
    }

    /// Forgets a relay's version and addresses when its stream ends, unless another of its streams
    /// has reported them since.
    pub(super) fn forget_capabilities(&self, relay: &str, session: u64) {
        self.change_capabilities(|known| {
            if known.had.get(relay).is_some_and(|(of, _)| *of == session) {
                known.had.remove(relay);
            }
            known.versions.retain(|name, (of, _)| name != relay || *of != session);
        });
    }
}
