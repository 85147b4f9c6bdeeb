//! The mail that brakes hold in the shards that this node leads.
use super::Dispatch;
use crate::queue::brakes::Brakes;
use sealane_state_machine::cluster::brakes;
use sealane_types::MessageId;
use sealane_wire::v1;
use std::{collections::HashMap, sync::Arc};

/// The held mail of one login.
#[derive(Debug, Clone, Copy)]
pub(crate) struct BrakedMail {
    pub(crate) messages: u64,
    /// The first message that was found, and its `over_limit_since_ms`.
    pub(crate) first: MessageId,
    pub(crate) since_ms: u64,
}

/// The held mail in one shard.
#[derive(Debug, Default)]
pub(super) struct BrakedMessages {
    logins: HashMap<MessageId, Arc<v1::SenderLogin>>,
    by_login: HashMap<Arc<v1::SenderLogin>, BrakedMail>,
}

impl BrakedMessages {
    pub(super) fn insert(&mut self, id: MessageId, login: v1::SenderLogin, since_ms: u64) {
        self.remove(id);
        let entry = self.by_login.entry(Arc::new(login));
        self.logins.insert(id, entry.key().clone());
        entry.or_insert(BrakedMail { messages: 0, first: id, since_ms }).messages += 1;
    }

    pub(super) fn remove(&mut self, id: MessageId) {
        if !self.logins.is_empty()
            && let Some(login) = self.logins.remove(&id)
            && let Some(mail) = self.by_login.get_mut(&login)
        {
            mail.messages -= 1;
            if mail.messages == 0 {
                self.by_login.remove(&login);
            }
        }
    }
}

impl Dispatch {
    pub(crate) fn brakes(&self) -> Arc<Brakes> {
        self.index().brakes.clone()
    }

    /// Reloads the brakes from group 0. If they hold other mail now, the indexes are dropped for a rebuild.
    pub(super) fn refresh_brakes(&self) {
        match brakes::all(&self.0.groups.meta().store().reader()) {
            Ok(records) => {
                let mut index = self.index();
                let old = std::mem::replace(&mut index.brakes, Arc::new(Brakes::new(records)));
                if !old.is_like(&index.brakes) {
                    index.led().into_iter().for_each(|shard| index.forget(shard));
                }
            }
            Err(e) => tracing::error!(error = %e, "brakes unreadable: those known before stay"),
        }
    }

    /// Returns the held mail of each login, in the shards whose index is complete.
    pub(crate) fn braked_mail(&self) -> HashMap<v1::SenderLogin, BrakedMail> {
        let mut all = HashMap::new();
        for (login, mail) in self.index().braked().flat_map(|(_, shard)| &shard.by_login) {
            let sum = all.entry((**login).clone()).or_insert(BrakedMail { messages: 0, ..*mail });
            sum.messages += mail.messages;
            if mail.first.time_ms() < sum.first.time_ms() {
                *sum = BrakedMail { messages: sum.messages, ..*mail };
            }
        }
        all
    }

    /// Returns the number of a login's held messages in each of those shards.
    pub(crate) fn braked_by_shard<T: FromIterator<(u32, u64)>>(&self, login: &v1::SenderLogin) -> T {
        let count = |shard: &BrakedMessages| shard.by_login.get(login).map_or(0, |mail| mail.messages);
        self.index().braked().map(|(group, shard)| (group.0, count(shard))).collect()
    }
}
