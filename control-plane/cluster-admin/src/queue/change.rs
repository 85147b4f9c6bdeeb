//! Holds, releases, retries, bounces, deletes or extends messages in all shards.
use super::{
    list::{MAX_PAGE_SIZE, ShardReader},
    parse_id,
};
use crate::{CallError, Cluster, NODE_TIMEOUT, cluster::within, states::RecipientState};
use sealane_types::MessageId;
use sealane_wire::{
    domain_of,
    v1::{
        self,
        admin_client::AdminClient,
        change_messages_request::Action,
        queued_recipient::{HoldCause, Reason},
    },
};
use std::collections::BTreeMap;

/// An action on queued messages.
#[derive(Debug, Clone, Default)]
pub struct Change {
    pub action: Action,
    /// Why the messages are held.
    pub reason: String,
    /// The domain whose recipients are changed, in lower case. Empty: all recipients.
    pub destination: String,
    /// The Submitter whose messages are selected. Empty: all messages.
    pub submitter: String,
    /// The login whose messages are selected, as far as its brake holds them.
    pub braked_login: Option<v1::SenderLogin>,
    /// The earliest time of acceptance of a selected message, and the time before which it must lie, in Unix milliseconds.
    pub since_ms: u64,
    pub until_ms: Option<u64>,
    /// Whether only what a restore or `force-new-cluster` has held is released.
    pub only_recovered: bool,
    /// Whether only messages are released that nothing but a person has held.
    pub only_manual: bool,
    /// Whether only messages are selected whose pending recipients in `destination` are all held.
    pub only_held: bool,
    /// How long from now an extension keeps the messages queued, in milliseconds.
    pub extend_for_ms: u64,
}

/// The messages that a [`Change`] applies to. They are all selected before any is changed, so that
/// mail which arrives meanwhile, such as the resulting bounces, is left alone.
#[derive(Debug, Default)]
pub struct Selection {
    ids: BTreeMap<Scope, Vec<MessageId>>,
    /// Whether somebody has named each message.
    is_by_ids: bool,
    /// The number of messages that a rule or a hook has held, and that a release selects or `only_manual` leaves out.
    pub held_by_rules: usize,
    /// The shards in which nothing could be selected.
    pub gaps: v1::Gaps,
}

/// What the messages of one request have in common.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Scope {
    shard: u32,
    /// Whether they also have pending recipients in other domains, which are not changed.
    is_partial: bool,
}

/// As many selected messages as one request can change.
#[derive(Debug)]
pub struct Batch {
    scope: Scope,
    ids: Vec<MessageId>,
    is_by_ids: bool,
}

impl Selection {
    /// Selects messages by their ids.
    pub fn of_ids(ids: &[String]) -> Result<Self, CallError> {
        let mut selection = Self { is_by_ids: true, ..Self::default() };
        for id in ids {
            selection.add(parse_id("ids", id)?, false);
        }
        Ok(selection)
    }

    /// Returns the ids of all selected messages.
    pub fn ids(&self) -> impl Iterator<Item = &MessageId> {
        self.ids.values().flatten()
    }

    /// Keeps only the messages for which `keep` is true, such as those that somebody has confirmed.
    pub fn retain(&mut self, keep: impl Fn(&MessageId) -> bool) {
        for ids in self.ids.values_mut() {
            ids.retain(&keep);
        }
    }

    /// Splits the selection into the batches for [`Cluster::change`].
    pub fn batches(&self) -> Vec<Batch> {
        let mut batches = Vec::new();
        for (&scope, ids) in &self.ids {
            let chunks = ids.chunks(MAX_PAGE_SIZE).map(<[_]>::to_vec);
            batches.extend(chunks.map(|ids| Batch { scope, ids, is_by_ids: self.is_by_ids }));
        }
        batches
    }

    fn add(&mut self, id: MessageId, is_partial: bool) {
        let shard = id.shard().get();
        self.ids.entry(Scope { shard, is_partial }).or_default().push(id);
    }
}

impl Cluster {
    /// Selects all messages in which `change` would change something. It keeps only their ids, and
    /// reads one page at a time.
    pub async fn select(&self, change: &Change) -> Result<Selection, CallError> {
        let survey = self.reach().await?;
        let holders = survey.shard_holders(&[]);
        let mut selection = Selection { gaps: survey.gaps(&[], holders.keys().copied()), ..Selection::default() };
        let filter = v1::ListQueueRequest {
            destination: change.destination.clone(),
            submitter: change.braked_login.as_ref().map_or(&change.submitter, |login| &login.submitter).clone(),
            ..Default::default()
        };
        for (shard, node) in holders {
            let mut reader = ShardReader::new(node, shard, &filter, MAX_PAGE_SIZE);
            while let Some(messages) = reader.next_page().await? {
                for message in messages {
                    if !change.selects(&message) {
                        continue;
                    }
                    let mut held = change.held_recipients(&message);
                    selection.held_by_rules += usize::from(held.clone().any(|r| r.is_held_by_rule));
                    if !change.only_manual || held.all(|r| r.is_held_by_person) {
                        let is_partial = has_pending_in_other_domain(&message, &change.destination);
                        selection.add(parse_id("id", &message.id)?, is_partial);
                    }
                }
            }
        }
        Ok(selection)
    }

    /// Changes one batch of messages. Any node can do that, except for a partial bounce, which the
    /// others decline until the leader is asked.
    pub async fn change(&self, change: &Change, batch: &Batch) -> Result<v1::ChangeMessagesReply, CallError> {
        // Omit the destination where the whole message changes, because older control planes
        // support only that.
        let destination = if batch.scope.is_partial { change.destination.as_str() } else { "" };
        let request = v1::ChangeMessagesRequest {
            ids: batch.ids.iter().map(MessageId::to_string).collect(),
            action: change.action.into(),
            reason: change.reason.clone(),
            destination: destination.to_owned(),
            // Releasing all mail, as after a restore, must not deliver the viruses among it.
            ends_quarantine: batch.is_by_ids && change.action == Action::Release,
            extend_for_ms: change.extend_for_ms,
            only_recovered: change.only_recovered,
            after_attempt: !batch.is_by_ids,
        };
        // Only a node with a replica sees that a message is a letter, and tells group 0.
        let nodes = match change.action {
            Action::Return | Action::Delete | Action::Hold | Action::Release => {
                self.holder_first(batch.scope.shard).await
            }
            _ => self.clone(),
        };
        nodes
            .ask_first(|channel| {
                let request = request.clone();
                async move { AdminClient::new(channel).change_messages(request).await }
            })
            .await
    }

    /// Withdraws a recipient's pick-up link, or has its notice mailed again. The nodes decline until the leader is asked.
    pub async fn change_link(&self, request: &v1::ChangeLinkRequest) -> Result<v1::ChangeLinkReply, CallError> {
        self.ask_first(|channel| async move { AdminClient::new(channel).change_link(request.clone()).await }).await
    }

    /// Returns the nodes with the first one that has a replica of `shard` in front.
    async fn holder_first(&self, shard: u32) -> Self {
        let mut nodes = self.nodes.clone();
        for (index, (_, channel)) in self.nodes.iter().enumerate() {
            let mut client = AdminClient::new(channel.clone());
            let status = client.cluster_status(v1::ClusterStatusRequest {});
            let groups = within(NODE_TIMEOUT, status).await.unwrap_or_default().groups;
            if groups.iter().any(|group| group.group == shard && group.held) {
                nodes.swap(0, index);
                break;
            }
        }
        Self::new(nodes)
    }
}

impl Change {
    /// Whether the change applies to a listed message. An older node lists those of all submitters.
    fn selects(&self, m: &v1::QueuedMessage) -> bool {
        (self.submitter.is_empty() || m.submitter == self.submitter)
            && (self.braked_login.is_none() || m.braked_login == self.braked_login)
            && (self.since_ms..self.until_ms.unwrap_or(u64::MAX)).contains(&m.accepted_at_ms)
            && (!self.only_recovered || m.recipients.iter().any(|r| r.is_held_by_recovery))
            && (!self.only_held || self.is_held(m))
            && applies_to(self.action, m)
    }

    /// Returns the recipients of a listed message whose holds the change would end.
    fn held_recipients<'a>(
        &'a self,
        m: &'a v1::QueuedMessage,
    ) -> impl Iterator<Item = &'a v1::QueuedRecipient> + Clone {
        m.recipients.iter().filter(|r| {
            self.action == Action::Release
                && can_be_released(r)
                && (self.destination.is_empty() || domain_of(&r.mailbox) == self.destination)
                && (!self.only_recovered || r.is_held_by_recovery)
        })
    }

    fn is_held(&self, m: &v1::QueuedMessage) -> bool {
        let is_spared =
            |r: &v1::QueuedRecipient| !self.destination.is_empty() && domain_of(&r.mailbox) != self.destination;
        m.recipients.iter().all(|r| {
            let state = RecipientState::of(r);
            is_spared(r) || !state.is_pending() || state == RecipientState::Held || r.is_held_after_attempt
        })
    }
}

/// Whether a recipient has a hold that a release lifts. That of a brake is none.
fn can_be_released(r: &v1::QueuedRecipient) -> bool {
    (RecipientState::of(r) == RecipientState::Held && r.hold_cause() != HoldCause::Brake) || r.is_held_after_attempt
}

/// Whether an action would change anything about a message.
fn applies_to(action: Action, m: &v1::QueuedMessage) -> bool {
    let is = |state| m.recipients.iter().any(|r| RecipientState::of(r) == state);
    match action {
        Action::Release => m.recipients.iter().any(can_be_released),
        Action::Retry => {
            // The connections may be waiting for a silent host, and a retry replaces those.
            let is_blocked = |r: &v1::QueuedRecipient| matches!(r.reason_kind(), Reason::Paused | Reason::Connections);
            is(RecipientState::Deferred) || m.recipients.iter().any(is_blocked)
        }
        Action::Unprotect => m.recipients.iter().any(|r| r.owed.is_some()),
        _ => true,
    }
}

/// Whether the message has a pending recipient in a domain other than `destination`.
fn has_pending_in_other_domain(m: &v1::QueuedMessage, destination: &str) -> bool {
    !destination.is_empty()
        && m.recipients.iter().any(|r| RecipientState::of(r).is_pending() && domain_of(&r.mailbox) != destination)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::testing::{cluster, leader, queued};

    #[tokio::test]
    async fn changes_are_batched_by_shard_and_a_missing_shard_is_named() {
        let to = |shard, at_ms, mailbox: &str| v1::QueuedMessage {
            recipients: vec![v1::QueuedRecipient { mailbox: mailbox.into(), ..Default::default() }],
            ..queued(shard, at_ms)
        };
        let shard = |n| leader(n, vec![to(n, 1, "a@a"), to(n, 2, "b@b"), to(n, 3, "c@a")]);
        let change =
            Change { action: Action::Return, reason: String::new(), destination: "a".into(), ..Default::default() };
        let selection = cluster([shard(1), shard(2)]).select(&change).await.unwrap();
        let batches = selection.batches();
        let sizes: Vec<_> = batches.iter().map(|b| (b.ids.len(), b.scope.is_partial)).collect();
        assert_eq!(sizes, [(2, false), (1, true), (2, false), (1, true)]);
        assert_eq!(selection.gaps.missing_shards, [3]);
        let mut confirmed = selection;
        confirmed.retain(|id| id.time_ms() == 2);
        let batches = confirmed.batches();
        assert!(batches.len() == 2 && batches.iter().all(|b| b.scope.is_partial));
    }

    #[tokio::test]
    async fn a_deletion_goes_to_a_node_that_holds_the_shard() {
        let message = queued(2, 1);
        let cluster = cluster([leader(1, Vec::new()), leader(2, vec![message.clone()])]);
        let change = Change { action: Action::Delete, ..Default::default() };
        let ids = vec![message.id];
        let batches = Selection::of_ids(&ids).unwrap().batches();
        let reply = cluster.change(&change, &batches[0]).await.unwrap();
        assert_eq!(reply.changed, ids);
    }

    #[test]
    fn only_pending_recipients_in_other_domains_make_a_change_partial() {
        let recipient = |mailbox: &str, state: &str| v1::QueuedRecipient {
            mailbox: mailbox.into(),
            state: state.into(),
            ..Default::default()
        };
        let mut m = v1::QueuedMessage {
            recipients: vec![recipient("a@A.example", "due"), recipient("b@b.example", "failed")],
            ..Default::default()
        };
        assert!(!has_pending_in_other_domain(&m, "a.example"));
        m.recipients.push(recipient("c@b.example", "held"));
        assert!(has_pending_in_other_domain(&m, "a.example"));
        assert!(!has_pending_in_other_domain(&m, ""));
    }

    #[test]
    fn a_retry_applies_to_mail_for_a_paused_destination() {
        let message = |reason: Reason| v1::QueuedMessage {
            recipients: vec![v1::QueuedRecipient {
                state: "due".into(),
                reason_kind: reason.into(),
                ..Default::default()
            }],
            ..Default::default()
        };
        assert!(applies_to(Action::Retry, &message(Reason::Paused)));
        assert!(!applies_to(Action::Retry, &message(Reason::Rate)));
    }

    #[test]
    fn a_message_with_a_released_recipient_does_not_count_as_held() {
        let is_selected = |destination: &str, states: [&str; 2]| {
            let recipient = |(mailbox, state): (&str, &str)| v1::QueuedRecipient {
                mailbox: mailbox.into(),
                state: state.into(),
                ..Default::default()
            };
            let message = v1::QueuedMessage {
                recipients: ["x@a", "x@b"].into_iter().zip(states).map(recipient).collect(),
                ..Default::default()
            };
            let change = Change {
                action: Action::Delete,
                destination: destination.into(),
                only_held: true,
                ..Default::default()
            };
            change.selects(&message)
        };
        assert!(is_selected("", ["held", "delivered"]));
        assert!(is_selected("a", ["held", "deferred"]));
        assert!(!is_selected("", ["held", "deferred"]));
    }
}
