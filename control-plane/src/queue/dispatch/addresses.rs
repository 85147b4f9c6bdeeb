//! The addresses of the policy that each relay can send from, and those that warm up and had their
//! messages of the day.
use super::Dispatch;
use sealane_wire::v1;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// What connected relays said.
#[derive(Debug, Clone, Default)]
pub(super) struct Addresses {
    /// By relay, with the number of its stream.
    had: BTreeMap<String, (u64, BTreeSet<String>)>,
    was_any: bool,
    /// Relay, address and domain, and until when.
    spent: BTreeMap<[String; 3], u64>,
}

impl Addresses {
    /// Who says nothing, as older relays, may have it.
    pub(super) fn has(&self, relay: &str, address: &str) -> bool {
        let known = self.had.get(relay);
        known.is_none_or(|(_, addresses)| addresses.contains(address))
    }

    /// Whether the relay protects content, and keeps certified mail back until it is accepted.
    /// Older ones say nothing of addresses, and do neither.
    pub(super) fn is_current(&self, relay: &str) -> bool {
        self.had.contains_key(relay)
    }

    /// Whether there was such a relay since this node started. It may have taken mail that older
    /// ones must not send.
    pub(super) fn was_any_current(&self) -> bool {
        self.was_any
    }

    /// Whether the relay has nothing else to send from, for now.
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

    pub(super) fn spend(&mut self, relay: &str, address: &str, domain: &str, until_ms: u64) {
        let key = [relay, address, domain].map(str::to_owned);
        self.spent.insert(key, until_ms);
    }
}

impl Dispatch {
    pub(super) fn addresses(&self) -> Arc<Addresses> {
        let addresses = self.0.addresses.lock().expect("no panic while held");
        addresses.clone()
    }

    fn change_addresses(&self, change: impl FnOnce(&mut Addresses)) {
        let mut known = self.0.addresses.lock().expect("no panic while held");
        change(Arc::make_mut(&mut known));
        drop(known);
        // Mail may have waited for this relay.
        self.index().scheduler.limits_changed();
        self.0.work.notify_one();
    }

    /// On this stream the relay said which addresses it has.
    pub(crate) fn learn_addresses(&self, relay: &str, session: u64, addresses: Vec<String>) {
        let addresses = addresses.into_iter().collect();
        self.change_addresses(|known| known.learn(relay, session, addresses));
    }

    /// The relay gave mail back that others can send.
    pub(crate) fn learn_spent(&self, relay: &str, spent: &v1::SpentAddress) {
        let now = self.steady_ms();
        let until = now.saturating_add(spent.for_ms);
        self.change_addresses(|known| {
            known.spent.retain(|_, until| now < *until);
            known.spend(relay, &spent.address, &spent.destination, until);
        });
    }

    /// The stream is over. The relay may have another one.
    pub(super) fn forget_addresses(&self, relay: &str, session: u64) {
        self.change_addresses(|known| {
            if known.had.get(relay).is_some_and(|(of, _)| *of == session) {
                known.had.remove(relay);
            }
        });
    }
}
