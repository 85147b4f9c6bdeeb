//! The task that turns the bounces and complaints of the shards that this node leads into entries.
//!
//! A shard's consumer position moves only after group 0 has committed the entries before it, so no
//! crash loses one. Group 0 ignores what a shard feeds twice.
use super::{canonical, detail};
use crate::{
    members::proposer::Proposer,
    metrics::Metrics,
    policy_view::PolicyView,
    raft::{Group, Groups},
};
use anyhow::bail;
use bytes::Bytes;
use sealane_policy::PolicySnapshot;
use sealane_runtime::blocking;
use sealane_state_machine::history::events;
use sealane_types::{GroupId, classifier::Bounce};
use sealane_wire::v1::{
    self, command::Op, command_reply::Result as Answer, event::Kind, suppression::Reason, suppression_op::Change,
};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

/// The name of the position in each shard's event log.
const CONSUMER: &str = "suppression";
/// The pause between two rounds over the shards.
const INTERVAL: Duration = Duration::from_millis(500);
/// The same while no submitter has `suppress: true` and the policy does not change. Such a round only
/// finds a position that an earlier leader has left behind.
const IDLE_INTERVAL: Duration = Duration::from_secs(600);
/// Timeout for one shard's turn in a round.
const TURN_TIMEOUT: Duration = Duration::from_secs(30);
/// The number of events that are read at once, and of such pages in one turn.
const PAGE_EVENTS: usize = 1000;
const MAX_PAGES: usize = 50;
/// How often a position that has advanced is committed.
const COMMIT_INTERVAL: Duration = Duration::from_secs(10);
/// How far back a new position lies, in milliseconds. It covers the time that a leader needs to notice
/// the first `suppress: true`, and clocks that disagree.
const LOOK_BACK_MS: u64 = 600_000;

/// How far this node has fed one shard.
#[derive(Debug)]
struct Progress {
    position: u64,
    committed_at: Instant,
}

/// The task and what it needs.
#[derive(Debug)]
pub(crate) struct Feeder {
    pub(crate) groups: Arc<Groups>,
    pub(crate) proposer: Proposer,
    pub(crate) policy: PolicyView,
    pub(crate) metrics: Arc<Metrics>,
}

impl Feeder {
    /// Feeds the lists until `stop`. It reads no event while no submitter has `suppress: true`.
    pub(crate) async fn run(self, stop: CancellationToken) {
        stop.run_until_cancelled(Box::pin(self.rounds())).await;
    }

    async fn rounds(&self) {
        let mut progress: BTreeMap<GroupId, Progress> = BTreeMap::new();
        let mut policy_changes = self.policy.subscribe();
        loop {
            sleep(INTERVAL).await;
            let mut is_idle = !self.policy.current().parsed.submitters().has_suppression();
            let is_led = |g: &Group| g.id() != GroupId::META && g.leads().is_some();
            let led: Vec<Group> = self.groups.iter().filter(is_led).collect();
            for shard in led {
                let own = progress
                    .entry(shard.id())
                    .or_insert_with(|| Progress { position: 0, committed_at: Instant::now() });
                let turn = timeout(TURN_TIMEOUT, Box::pin(self.turn(&shard, own))).await;
                if let Err(e) = turn.unwrap_or_else(|elapsed| Err(elapsed.into())) {
                    tracing::warn!(
                        group = %shard.id(),
                        error = %format!("{e:#}"),
                        "bounces and complaints are not in the suppression lists yet"
                    );
                    is_idle = false;
                }
            }
            if is_idle {
                let _elapsed = timeout(IDLE_INTERVAL, policy_changes.changed()).await;
            }
        }
    }

    async fn turn(&self, shard: &Group, progress: &mut Progress) -> anyhow::Result<()> {
        let stored = blocking::in_place(|| events::consumer(&shard.store().reader(), CONSUMER))?;
        let policy = self.policy.current().parsed;
        // A restore brings the position back before the policy that needs it.
        if policy.revision() == 0 {
            return Ok(());
        }
        let is_used = policy.submitters().has_suppression();
        let stored = match (stored, is_used) {
            (Some(stored), true) => stored,
            (None, true) => return self.begin(shard).await,
            (Some(_), false) => return move_consumer(shard, None).await,
            (None, false) => return Ok(()),
        };
        progress.position = progress.position.max(stored);
        for _ in 0..MAX_PAGES {
            let position = self.feed_page(shard, progress.position).await?;
            if position == progress.position {
                break;
            }
            progress.position = position;
        }
        if progress.position > stored && progress.committed_at.elapsed() >= COMMIT_INTERVAL {
            move_consumer(shard, Some(progress.position)).await?;
            progress.committed_at = Instant::now();
        }
        Ok(())
    }

    /// Creates the shard's position, once the shard has an event log.
    async fn begin(&self, shard: &Group) -> anyhow::Result<()> {
        let since_ms = self.groups.clock().wall_ms().saturating_sub(LOOK_BACK_MS);
        let position = blocking::in_place(|| {
            let tables = shard.store().reader();
            let range = events::range(&tables)?;
            range.map(|_| events::position_at(&tables, since_ms)).transpose()
        })?;
        match position {
            Some(_) => move_consumer(shard, position).await,
            None => Ok(()),
        }
    }

    /// Commits the entries for a page of events, and returns the position behind it.
    async fn feed_page(&self, shard: &Group, after: u64) -> anyhow::Result<u64> {
        let read = || events::read_stored(&shard.store().reader(), after, PAGE_EVENTS);
        let page = blocking::in_place(read)?;
        let policy = self.policy.current().parsed;
        let mut fed = Vec::new();
        for event in &page.events {
            fed.extend(entries(event, &policy));
        }
        for batch in fed.chunks(v1::Suppression::MAX_BATCH) {
            let op = Op::Suppression(v1::SuppressionOp {
                change: Some(Change::Feed(v1::SuppressionFeed { shard: shard.id().0, entries: batch.to_vec() })),
                actor: String::new(),
            });
            let done: v1::SuppressionsChanged = self.proposer.propose(GroupId::META, op).await?.answer()?;
            if done.dropped > 0 {
                let dropped = &self.metrics.suppressions_dropped;
                dropped.inc_by(u64::from(done.dropped));
                tracing::error!(addresses = done.dropped, "a suppression list is full: remove old entries from it");
            }
        }
        if page.missed > 0 {
            tracing::error!(
                group = %shard.id(),
                events = page.missed,
                "events expired before they reached the suppression lists"
            );
        }
        Ok(page.position)
    }
}

/// Commits the shard's position, or removes it.
async fn move_consumer(shard: &Group, position: Option<u64>) -> anyhow::Result<()> {
    let op = Op::MoveEventConsumer(v1::MoveEventConsumerOp {
        name: CONSUMER.to_owned(),
        position: position.unwrap_or_default(),
        remove: position.is_none(),
    });
    match shard.propose(op, Bytes::new()).await?.reply.result {
        Some(Answer::Refused(refusal)) => bail!("{}: {}", refusal.field, refusal.reason),
        _ => Ok(()),
    }
}

/// Returns the submitter on whose behalf a mail went to its recipient. That includes the mail which the cluster
/// writes to the recipient of a letter.
fn submitter(mail: &v1::EventMail) -> &str {
    let letter = mail.letter.as_deref();
    let letter = letter.filter(|letter| letter.kind() != v1::LetterMailKind::Receipt);
    letter.map_or(&mail.submitter, |letter| &letter.submitter)
}

/// Returns the entries that an event calls for.
fn entries(event: &v1::Event, policy: &PolicySnapshot) -> Vec<v1::FedSuppression> {
    // A submitter can read its list, and must not learn of the copies that Flow rules send.
    let is_wanted = |submitter: &&str| !event.copies && policy.submitters().suppresses(submitter);
    let Some(submitter) = event.mail.as_ref().map(submitter).filter(is_wanted) else {
        return Vec::new();
    };
    let (reason, text) = match (event.kind(), &event.reply) {
        (Kind::Complained, _) => (Reason::Complaint, event.reason.clone()),
        (Kind::Bounced, Some(reply)) => {
            let code = (reply.code != 0).then(|| reply.code.to_string());
            let code = code.unwrap_or_default();
            (Reason::Bounce, format!("{code} {} {}", reply.enhanced, reply.text))
        }
        _ => return Vec::new(),
    };
    let numbered = (0..).zip(&event.recipients);
    let meant =
        numbered.filter(|(_, address)| reason == Reason::Complaint || event.bounce_of(address) == Bounce::Suppress);
    let entry = |(recipient, address): (u32, &String)| {
        Some(v1::FedSuppression {
            position: Some(v1::FeedPosition { sequence: event.sequence, recipient }),
            entry: Some(v1::Suppression {
                submitter: submitter.to_owned(),
                address: canonical(address)?,
                reason: reason.into(),
                at_ms: event.at_ms,
                detail: detail(text.trim()),
                message: Bytes::copy_from_slice(&event.id),
            }),
        })
    };
    meant.filter_map(entry).collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    fn bounce(enhanced: &str, text: &str) -> v1::Event {
        v1::Event {
            kind: Kind::Bounced.into(),
            mail: Some(v1::EventMail { submitter: "shop".into(), ..Default::default() }),
            recipients: vec!["Ann@b.example".into(), "bob@b.example".into()],
            reply: Some(v1::Reply { code: 550, enhanced: enhanced.into(), text: text.into(), ..Default::default() }),
            ..Default::default()
        }
    }

    /// Returns a bounce in which each recipient got this reply to its own RCPT command.
    fn at_rcpt(enhanced: &str, text: &str) -> v1::Event {
        let mut event = bounce(enhanced, text);
        let reply = event.reply.as_mut().unwrap();
        reply.set_stage(v1::reply::Stage::Rcpt);
        event
    }

    /// Returns the entries for an event, each as "address reason detail".
    fn listed(event: &v1::Event) -> Vec<String> {
        let yaml = "{ kind: Submitter, name: shop, tokens: t, senders: '*', suppress: true }";
        let documents = sealane_policy::parse_with_passwords(yaml, "t").unwrap().0;
        let all = entries(event, &PolicySnapshot::new(1, documents).unwrap());
        let all = all.into_iter().filter_map(|fed| fed.entry);
        all.map(|e| format!("{} {} {}", e.address, e.reason().name(), e.detail)).collect()
    }

    #[test]
    fn a_bounce_lists_the_unknown_recipients_that_it_is_about() {
        assert_eq!(listed(&at_rcpt("5.1.1", "User unknown")).len(), 2);
        assert_eq!(
            listed(&bounce("5.1.1", "<ann@b.example> unknown")),
            ["ann@b.example bounce 550 5.1.1 <ann@b.example> unknown"]
        );
    }

    #[test]
    fn a_reply_for_several_recipients_that_names_none_of_them_lists_none() {
        let mut event = bounce("5.1.1", "User unknown");
        assert!(listed(&event).is_empty(), "the stage is unknown");
        let reply = event.reply.as_mut().unwrap();
        reply.set_stage(v1::reply::Stage::EndOfData);
        reply.is_shared = true;
        assert!(listed(&event).is_empty());
    }

    #[test]
    fn a_permanent_bounce_lists_nobody_unless_its_stored_verdict_says_so() {
        let mut event = at_rcpt("", "User unknown");
        assert!(listed(&event).is_empty());
        let reply = event.reply.as_mut().unwrap();
        reply.cause = "unknown-recipient".into();
        reply.set_bounce(v1::reply::Bounce::Suppress);
        assert_eq!(listed(&event).len(), 2);
    }

    #[test]
    fn a_respelt_address_counts_unless_it_fits_two_recipients() {
        let mut event = bounce("5.1.1", "<j??rg@b.example>: User unknown");
        event.recipients.push("j\u{f6}rg@b.example".into());
        assert_eq!(listed(&event).len(), 1);
        event.recipients.push("j\u{fc}rg@b.example".into());
        assert!(listed(&event).is_empty());
    }

    #[test]
    fn a_complaint_lists_its_recipient() {
        let complaint =
            v1::Event { kind: Kind::Complained.into(), reason: "abuse".into(), reply: None, ..bounce("", "") };
        assert_eq!(listed(&complaint)[0], "ann@b.example complaint abuse");
    }

    #[test]
    fn no_other_event_lists_anybody() {
        let changes: [fn(&mut v1::Event); 7] = [
            |e| e.reply = at_rcpt("5.7.1", "User unknown").reply,
            |e| e.reply.as_mut().unwrap().set_origin(v1::reply::Origin::Relay),
            |e| e.mail.as_mut().unwrap().submitter = "bank".into(),
            |e| e.expired = true,
            |e| e.copies = true,
            |e| e.set_kind(Kind::Delayed),
            |e| e.set_kind(Kind::Suppressed),
        ];
        for change in changes {
            let mut event = at_rcpt("5.1.1", "User unknown");
            change(&mut event);
            assert!(listed(&event).is_empty(), "{event:?}");
        }
    }
}
