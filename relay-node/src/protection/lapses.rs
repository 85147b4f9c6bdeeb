//! Remembers which partners have had a key, and which of them have none now, so that none is downgraded in silence.
//!
//! Both facts are entries without a certificate in the table of learnt certificates. `sealane keys remove` therefore
//! ends them, and `message forget` deletes them. A fact holds while its entry is usable.
use super::{
    DiscoveredKeys, Lookup, OutboundMessage, Protector,
    addressee::{Addressee, Learnt},
    learning::{LearntKeys, entry},
};
use futures_util::future::join_all;
use sealane_policy::{PolicySnapshot, decision::KeyState, user_key_name};
use sealane_runtime::world;
use sealane_types::Mailbox;
use sealane_wire::v1::{LearntKey, learnt_key::State};
use std::collections::HashMap;

fn published(mailbox: &Mailbox) -> LearntKey {
    entry(LearntKey::PUBLISHED, user_key_name(&mailbox.to_string()).unwrap_or_default())
}

fn lapsed(recipient: &Addressee) -> LearntKey {
    entry(LearntKey::LAPSED, recipient.address.text())
}

impl LearntKeys {
    /// Whether any relay has ever found a valid key of `mailbox` in DNS or WKD.
    pub(super) async fn has_published(&self, mailbox: &Mailbox) -> anyhow::Result<bool> {
        let found = self.table.find(&[published(mailbox)]).await?;
        Ok(found.iter().any(|entry| entry.state() == State::Usable))
    }

    pub(super) async fn note_published(&self, mailbox: &Mailbox) {
        if matches!(self.has_published(mailbox).await, Ok(false)) {
            self.record(published(mailbox), State::Usable).await;
        }
    }

    /// Begins or ends a fact. After a failure, the next look-up tries again.
    async fn record(&self, fact: LearntKey, state: State) {
        let new = LearntKey { not_before_ms: world::now_ms(), not_after_ms: u64::MAX, state: state.into(), ..fact };
        if let Err(error) = self.table.learn(&new).await {
            tracing::warn!(address = new.address, fact = new.domain, %error, "a fact about a key is not recorded yet");
        }
    }
}

impl Protector {
    /// Finds out which of the recipients that `lookup` covers have published a key before, and records who has lost
    /// their key or has one again.
    pub(super) async fn follow_lapses(
        &self,
        policy: &PolicySnapshot,
        outbound: &mut OutboundMessage,
        discovered: &DiscoveredKeys,
        lookup: Lookup,
    ) {
        let (Some(keys), Some(service)) = (self.usable_keys(policy, outbound), &self.finder.learnt) else {
            return;
        };
        let is_covered = |r: &&mut Addressee| lookup.covers(r.owed.encryption) && policy.is_outsider(&r.mailbox);
        let recipients: Vec<_> = outbound.recipients.iter_mut().filter(is_covered).collect();
        let publications = |r: &Addressee| Vec::from_iter(r.lookup_addresses().iter().map(published));
        let wanted: Vec<_> = recipients.iter().flat_map(|r| publications(r).into_iter().chain([lapsed(r)])).collect();
        let found = service.table.find(&wanted).await;
        let states = found.iter().flatten().map(|fact| ((fact.domain.as_str(), fact.address.as_str()), fact.state()));
        let states: HashMap<_, _> = states.collect();
        let state_of = |fact: &LearntKey| states.get(&(fact.domain.as_str(), fact.address.as_str())).copied();
        let holds = |fact: &LearntKey| state_of(fact) == Some(State::Usable);
        let mut changes = Vec::new();
        for recipient in recipients {
            recipient.has_published = keys.looks_up(recipient) && publications(recipient).iter().any(holds);
            recipient.is_lapse_accepted = state_of(&lapsed(recipient)) == Some(State::Blocked);
            let state = keys.state(recipient, discovered, world::now_ms() / 1000);
            let lacks_key = matches!(state, KeyState::Missing(_) | KeyState::Unanswered(_));
            let has_lapsed = lacks_key && keys.has_had_key(recipient);
            if found.is_err() && lacks_key && policy.never_downgrades(&recipient.owed) {
                recipient.learnt = Learnt::Unreachable;
            } else if found.is_ok() && state != KeyState::Unreachable {
                let steps: &[State] = match (has_lapsed, holds(&lapsed(recipient))) {
                    (true, false) => &[State::Usable],
                    (false, true) => &[State::Revoked],
                    // With a new key, the next lapse counts again. Only a usable entry replaces a blocked one.
                    (false, false) if recipient.is_lapse_accepted && !lacks_key => &[State::Usable, State::Revoked],
                    _ => continue,
                };
                let fact = lapsed(recipient);
                changes.push(async move {
                    for step in steps {
                        service.record(fact.clone(), *step).await;
                    }
                });
            }
        }
        join_all(changes).await;
    }
}
