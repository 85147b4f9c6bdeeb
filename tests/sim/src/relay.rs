//! A relay node in the simulation: the product's clients of the control plane, with simulated SMTP
//! on both sides.
mod slots;

use crate::{
    ledger::{Answer, HeldLease, Key, Ledger},
    node, note,
    plan::Plan,
    probes::{self, Probes},
    sink::{EXPIRING_DOMAIN, Sink, Verdict},
    witness::Witness,
    zombie,
};
use bytes::{Bytes, BytesMut};
use futures_util::StreamExt;
use rand::{Rng, SeedableRng, rngs::StdRng};
use sealane_client::{
    DeliverClient, LeasedWork, Members, PolicyWatch, Renewal, Submission, SubmitClient, SubmitError, mtls,
};
use sealane_runtime::identity::Identity;
use sealane_types::{CHUNK_SIZE, MessageId, ShardId, TraceContext};
use sealane_wire::v1;
use sha2::{Digest, Sha256};
use std::{
    cell::{Cell, RefCell},
    rc::Rc,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::{
    task::spawn_local,
    time::{Instant, sleep, timeout_at},
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

/// The minimum time that a lease must have left when it is checked before the final dot.
const MARGIN: Duration = Duration::from_millis(500);
/// The credit that a relay gives each node, in leases.
const CREDITS: u32 = 40;

/// Simulated time, milliseconds: the same on all hosts.
pub(crate) fn now_ms() -> u64 {
    let elapsed = turmoil::sim_elapsed().unwrap_or_default();
    u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX)
}

/// The state that all relays share, and that outlives their processes.
#[derive(Debug, Clone)]
pub(crate) struct Outside {
    /// The ledger that checks all mail.
    pub(crate) ledger: Arc<Mutex<Ledger>>,
    /// The other mail servers.
    pub(crate) sink: Arc<Mutex<Sink>>,
    /// The observer of all disk writes.
    pub(crate) witness: Witness,
    /// The open requests to the clients.
    pub(crate) probes: Arc<Mutex<Probes>>,
    /// Whether clients are submitting mail.
    pub(crate) busy: Arc<std::sync::atomic::AtomicBool>,
}

impl Outside {
    /// Locks the ledger.
    pub(crate) fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().unwrap_or_else(PoisonError::into_inner)
    }
    /// Locks the open requests.
    pub(crate) fn probes(&self) -> MutexGuard<'_, Probes> {
        self.probes.lock().unwrap_or_else(PoisonError::into_inner)
    }
    fn sink(&self) -> MutexGuard<'_, Sink> {
        self.sink.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The nth relay of a plan.
#[derive(Debug, Clone)]
pub(crate) struct Relay {
    /// The relay's index.
    pub(crate) n: usize,
    /// The plan.
    pub(crate) plan: Rc<Plan>,
    /// Its certificate.
    pub(crate) identity: Identity,
    /// The identity used to send delivery results for leases that are no longer held.
    pub(crate) zombie: Identity,
    /// The state shared with the other relays.
    pub(crate) outside: Outside,
    /// How often the relay's process has been started.
    pub(crate) lives: Rc<Cell<u64>>,
}

/// The name of the nth relay.
pub(crate) fn name(n: usize) -> String {
    format!("relay-{}", n + 1)
}

/// A message that a client is about to send.
#[derive(Clone)]
struct Draft {
    shard: ShardId,
    /// The idempotency key, whose home is `shard`.
    key: Option<Key>,
    /// The domain of each recipient.
    destinations: Vec<&'static str>,
    /// The size of the body, in bytes.
    size: usize,
    timeout: Duration,
}

struct Process {
    relay: Relay,
    life: u64,
    submit: SubmitClient,
    deliver: DeliverClient,
    rng: RefCell<StdRng>,
    serial: Cell<u64>,
    /// Until when the relay has a connection slot.
    slot_until: Cell<Instant>,
}

impl Relay {
    /// Runs one process of the relay.
    pub(crate) async fn run(self) {
        let life = self.lives.get() + 1;
        self.lives.set(life);
        note!("{} starts", name(self.n));
        let seeds = (0..self.plan.nodes).map(node::address).collect();
        let members = Members::new(seeds, mtls(self.identity.clone()));
        let tasks = TaskTracker::new();
        let stop = CancellationToken::new();
        let name = name(self.n);
        let submit = SubmitClient::start(&name, members.clone(), &tasks, stop.clone());
        let deliver = DeliverClient::start(&name, members.clone(), submit.clone(), CREDITS, &tasks, stop.clone());
        let policy = PolicyWatch::start(&name, members.clone(), &tasks, stop.clone());
        let seed = self.plan.seed ^ ((self.n as u64 + 1) << 40) ^ (life << 48);
        let clients = self.plan.clients;
        let process = Rc::new(Process {
            relay: self,
            life,
            submit,
            deliver,
            rng: RefCell::new(StdRng::seed_from_u64(seed)),
            serial: Cell::new(0),
            slot_until: Cell::new(Instant::now()),
        });
        spawn_local(process.clone().keep_slot(members));
        spawn_local(process.clone().show_revision(policy));
        spawn_local(process.clone().trickle());
        for _ in 0..clients {
            spawn_local(process.clone().client());
        }
        if process.relay.n == 0 {
            for shard in (1..=process.relay.plan.shards).filter_map(ShardId::new) {
                spawn_local(process.clone().probe(shard));
            }
        }
        while let Some(work) = process.deliver.lease().await {
            process.clone().hold(&work);
            spawn_local(process.clone().attempt(work));
        }
    }
}

impl Process {
    fn pick(&self, from: u64, to: u64) -> u64 {
        self.rng.borrow_mut().random_range(from..=to.max(from))
    }

    /// Returns true in one of `every` calls, or never if that is 0.
    fn is_one_in(&self, every: u32) -> bool {
        every > 0 && self.pick(1, every.into()) == 1
    }

    fn outside(&self) -> &Outside {
        &self.relay.outside
    }

    fn who(&self) -> (usize, u64) {
        (self.relay.n, self.life)
    }

    /// Keeps this relay's entry in [`Probes::revisions_in_force`] up to date.
    async fn show_revision(self: Rc<Self>, mut watch: PolicyWatch) {
        watch.policy.mark_changed();
        while watch.policy.changed().await.is_ok() {
            let revision = watch.policy.borrow_and_update().as_ref().map_or(0, |policy| policy.revision());
            self.outside().probes().revisions_in_force.insert(self.relay.n, revision);
        }
    }

    // ---- mail in

    async fn client(self: Rc<Self>) {
        let (least, most) = self.relay.plan.think_ms;
        loop {
            sleep(Duration::from_millis(self.pick(least, most))).await;
            if self.outside().busy.load(std::sync::atomic::Ordering::Relaxed)
                && let Some(shard) = self.submit.choose_shard()
            {
                let draft = self.random_draft(shard);
                if draft.key.is_some() {
                    // One repetition tends to overlap with the first request, and the other follows it.
                    for delay_ms in [self.pick(0, 100), self.pick(100, 6000)] {
                        spawn_local(self.clone().repeat(draft.clone(), Duration::from_millis(delay_ms)));
                    }
                }
                self.transaction(draft).await;
            }
        }
    }

    async fn repeat(self: Rc<Self>, draft: Draft, delay: Duration) {
        sleep(delay).await;
        self.transaction(draft).await;
    }

    /// Sends the messages that [`Probes`] requests for one shard.
    async fn probe(self: Rc<Self>, shard: ShardId) {
        loop {
            sleep(probes::POLL_INTERVAL).await;
            let is_requested = self.outside().probes().messages.get(&shard.get()) > Some(&0);
            if !is_requested || self.submit.leader(shard).is_none() {
                continue;
            }
            let draft = self.small_draft(shard, "good.example");
            if self.transaction(draft).await == Answer::Accepted
                && let Some(left) = self.outside().probes().messages.get_mut(&shard.get())
            {
                *left -= 1;
            }
        }
    }

    /// Sends a message twice a second while [`Probes::trickle_to`] asks for that, to any shard that takes mail.
    async fn trickle(self: Rc<Self>) {
        loop {
            sleep(Duration::from_millis(500)).await;
            let wanted = self.outside().probes().trickle_to;
            let Some((domain, shard)) = wanted.and_then(|domain| Some((domain, self.submit.choose_shard()?))) else {
                continue;
            };
            let draft = self.small_draft(shard, domain);
            let process = self.clone();
            spawn_local(async move {
                if process.transaction(draft).await == Answer::Accepted {
                    *process.outside().probes().trickled.entry(domain).or_default() += 1;
                }
            });
        }
    }

    /// Picks the timeout of the next client. The relay withdraws an enqueue five seconds before it
    /// expires.
    fn timeout(&self) -> Duration {
        if self.is_one_in(self.relay.plan.short_timeout_every) {
            return Duration::from_millis(self.pick(5001, 5300));
        }
        self.relay.plan.timeout
    }

    fn small_draft(&self, shard: ShardId, domain: &'static str) -> Draft {
        Draft { shard, key: None, destinations: vec![domain], size: 60, timeout: self.relay.plan.timeout }
    }

    fn random_draft(&self, shard: ShardId) -> Draft {
        let size = if self.is_one_in(self.relay.plan.large_every) {
            // Usually all chunks travel with the envelope. Every fourth message is larger, so that
            // chunks are uploaded first.
            CHUNK_SIZE * (1 + usize::from(self.serial.get().is_multiple_of(4))) + 200_000
        } else {
            usize::try_from(self.pick(60, self.relay.plan.body as u64)).unwrap_or(60)
        };
        let recipients = 0..self.pick(1, 3);
        // A message has the longest lifetime of its recipients, so these get no company.
        let expires = self.relay.plan.has_expiry() && self.is_one_in(8);
        let destination = |_| if expires { EXPIRING_DOMAIN } else { Sink::destination(self.pick(0, 99)) };
        Draft {
            shard,
            key: self.is_one_in(self.relay.plan.keyed_every).then(|| self.rng.borrow_mut().random()),
            destinations: recipients.map(destination).collect(),
            size,
            timeout: self.timeout(),
        }
    }

    /// Sends one message, and returns the reply that an SMTP client would get.
    async fn transaction(&self, draft: Draft) -> Answer {
        let deadline = Instant::now() + draft.timeout;
        let id = self.submit.new_id(draft.shard);
        let raw = *id.as_bytes();
        let serial = self.serial.get();
        self.serial.set(serial + 1);
        let mailboxes: Vec<String> = draft
            .destinations
            .iter()
            .enumerate()
            .map(|(k, domain)| format!("u{}-{}-{serial}-{k}@{domain}", self.relay.n, self.life))
            .collect();
        let mut body = format!("Subject: {serial}\r\nMessage-ID: <{id}@sim>\r\n\r\n").into_bytes();
        body.resize(body.len() + draft.size, b'x');
        let digest: [u8; 32] = Sha256::digest(&body).into();
        self.outside().ledger().offer(raw, draft.key, digest, mailboxes.clone(), now_ms());
        let total = body.len() as u64;
        let mut hasher = self.submit.body_hasher(id.shard());
        hasher.update(&body);
        let Ok(content) = self.submit.upload(id, body.into(), deadline).await else {
            // Only chunks were sent, so nothing was proposed that could be delivered.
            self.outside().ledger().answer(raw, Answer::Refused, "upload");
            return Answer::Refused;
        };
        let submission = Submission {
            id,
            envelope: v1::Envelope {
                reverse_path: format!("s{}-{}-{serial}@senders.example", self.relay.n, self.life),
                recipients: mailboxes
                    .iter()
                    .map(|m| v1::Recipient { mailbox: m.clone(), orcpt: String::new(), ..Default::default() })
                    .collect(),
                body_type: v1::BodyType::BodyType7bit.into(),
                envid: String::new(),
                long_lines: false,
                ..Default::default()
            },
            entry: v1::EntryRecord { listener: "submission".into(), relay: name(self.relay.n), ..Default::default() },
            trace: TraceContext::default(),
            size: total,
            check: hasher.finish(),
            content,
            lease: self.pick(0, 1) == 1,
        };
        let envelope = submission.envelope.clone();
        let again = (self.pick(0, 7) == 0).then(|| submission.clone());
        let key = draft.key.map(|key| v1::IdempotencyKey { digest: key.to_vec().into(), ..Default::default() });
        let outcome = self.submit.submit_with_key(submission, key.as_ref(), deadline).await;
        if let Some(again) = again.filter(|_| outcome.is_ok()) {
            // Repeat the request as if its reply had been lost. That must change nothing.
            let repeated = self.submit.submit_with_key(again, key.as_ref(), deadline + self.relay.plan.timeout).await;
            if let Err(e @ (SubmitError::Transient(_) | SubmitError::Rejected(_))) = repeated {
                let what = format!("INV-5 (accepted): {id} was accepted, and asked again it is not: {e}");
                self.outside().ledger().violate(what);
            }
        }
        let (answer, why) = match &outcome {
            Ok(_) => {
                self.check_stored(id);
                (Answer::Accepted, String::new())
            }
            Err(e @ SubmitError::Repeated(first)) => {
                self.check_stored(*first);
                self.outside().ledger().repeated(raw, *first.as_bytes());
                (if *first == id { Answer::Accepted } else { Answer::Refused }, e.to_string())
            }
            Err(SubmitError::Unknown) => (Answer::Silence, String::new()),
            Err(e @ SubmitError::Transient(_)) => (Answer::Withdrawn, e.to_string()),
            Err(e) => (Answer::Refused, e.to_string()),
        };
        self.outside().ledger().answer(raw, answer, &why);
        // Deliver immediately under the lease that came with the enqueue, as the real relay does
        // (`relay-node/src/memory/body_cache.rs`).
        if let Ok(durable) = outcome
            && let Some(grant) = durable.grant()
        {
            let destination = envelope
                .recipients
                .first()
                .and_then(|r| r.mailbox.rsplit_once('@'))
                .map_or("", |(_, d)| d)
                .to_ascii_lowercase();
            let lease = v1::Lease {
                id: Bytes::copy_from_slice(&raw),
                epoch: grant.epoch,
                lease_ms: u64::try_from(grant.length.as_millis()).unwrap_or(u64::MAX),
                destination,
                reverse_path: envelope.reverse_path,
                recipients: envelope
                    .recipients
                    .into_iter()
                    .zip(0u32..)
                    .map(|(r, n)| v1::LeasedRecipient { recipient: n, mailbox: r.mailbox, ..Default::default() })
                    .collect(),
                size: total,
                ..Default::default()
            };
            self.deliver.granted(lease, grant.node, grant.since);
        }
        answer
    }

    fn check_stored(&self, acknowledged: MessageId) {
        if let Err(what) = self.outside().witness.acknowledged(*acknowledged.as_bytes()) {
            self.outside().ledger().violate(what);
        }
    }

    // ---- mail out

    fn holding(&self, work: &LeasedWork) -> HeldLease {
        let left =
            (work.received + Duration::from_millis(work.lease.lease_ms)).saturating_duration_since(Instant::now());
        HeldLease {
            relay: self.who(),
            epoch: work.lease.epoch,
            until_ms: now_ms() + u64::try_from(left.as_millis()).unwrap_or(0),
        }
    }

    fn hold(self: Rc<Self>, work: &LeasedWork) {
        let Ok(id) = MessageId::from_slice(&work.lease.id) else {
            return;
        };
        let holding = self.holding(work);
        note!("{} leases {id} epoch {}", name(self.relay.n), holding.epoch);
        let mut stale = Vec::new();
        {
            let mut ledger = self.outside().ledger();
            for r in &work.lease.recipients {
                let before = ledger.leased(*id.as_bytes(), r.recipient, holding);
                stale.extend(before.map(|epoch| (r.recipient, epoch)));
            }
        }
        for (recipient, epoch) in stale {
            spawn_local(self.clone().send_stale_result(id, recipient, epoch));
        }
    }

    /// Reports a delivery under a stale epoch, like a relay that was suspended past the end of its
    /// lease. The cluster must refuse the result.
    async fn send_stale_result(self: Rc<Self>, id: MessageId, recipient: u32, epoch: u64) {
        let node = usize::try_from(self.pick(0, 1000)).unwrap_or(0) % self.relay.plan.nodes;
        let report = v1::Report {
            id: Bytes::copy_from_slice(id.as_bytes()),
            epoch,
            recipients: vec![v1::RecipientReport {
                recipient,
                outcome: v1::Outcome::Delivered.into(),
                dsn_passed_on: true,
                ..Default::default()
            }],
            ..Default::default()
        };
        let identity = self.relay.zombie.clone();
        let response = zombie::tell(identity, node::address(node), report);
        if let Ok(Some(believed)) = tokio::time::timeout(Duration::from_secs(5), response).await {
            let mut ledger = self.outside().ledger();
            ledger.stale_result_answered(believed, epoch, id);
        }
    }

    fn end_lease(&self, id: MessageId, work: &LeasedWork) {
        let mut ledger = self.outside().ledger();
        for r in &work.lease.recipients {
            ledger.ended(*id.as_bytes(), r.recipient, self.who(), work.lease.epoch);
        }
    }

    /// Simulates one delivery attempt, from receiving the lease to reporting the result.
    async fn attempt(self: Rc<Self>, mut work: LeasedWork) {
        let Ok(id) = MessageId::from_slice(&work.lease.id) else {
            return self.outside().ledger().violate("a lease without message id".into());
        };
        let epoch = work.lease.epoch;
        let reference = v1::LeaseRef { id: work.lease.id.clone(), epoch, until_ms: 0 };
        let until = |w: &LeasedWork| w.received + Duration::from_millis(w.lease.lease_ms);
        let body = async {
            self.slot().await?;
            self.body(id, epoch).await
        };
        let body = timeout_at(until(&work), body).await;
        let body = match body {
            Ok(Some(b)) => b,
            Ok(None) | Err(_) => {
                self.end_lease(id, &work);
                return self.deliver.give_back(vec![reference]);
            }
        };
        let digest: [u8; 32] = Sha256::digest(&body).into();
        let known = self.outside().ledger().knows(id.as_bytes());
        if known {
            self.outside().ledger().fetched(*id.as_bytes(), digest);
        }
        // The conversation up to the final dot.
        sleep(Duration::from_millis(self.pick(1, 60))).await;
        if self.pick(0, 9) == 0 {
            // Simulate a slow delivery, which must renew its lease.
            let asked = Instant::now();
            match self.deliver.renew(id, epoch).await {
                Renewal::Renewed(length) => {
                    work.received = asked;
                    work.lease.lease_ms = u64::try_from(length.as_millis()).unwrap_or(0);
                    self.clone().hold(&work);
                    sleep(Duration::from_millis(self.pick(100, 3000))).await;
                }
                Renewal::Lost => return self.end_lease(id, &work),
                Renewal::Unknown => {}
            }
        }
        if Instant::now() + MARGIN > until(&work) {
            self.end_lease(id, &work);
            return self.deliver.give_back(vec![reference]);
        }
        let holding = self.holding(&work);
        let mut replies = Vec::new();
        for r in &work.lease.recipients {
            let verdict = self.outside().sink().ask(&r.mailbox, known);
            let mut ledger = self.outside().ledger();
            match verdict {
                Verdict::Accepts if known => {
                    ledger.deliver(*id.as_bytes(), r.recipient, &r.mailbox, holding, now_ms());
                }
                Verdict::Accepts => self.bounce_arrived(&mut ledger, id, &work, &body, true),
                Verdict::Refuses => ledger.failed(*id.as_bytes(), r.recipient),
                Verdict::Defers => {}
            }
            replies.push((r.recipient, verdict));
        }
        // The remote server's answer is on its way.
        sleep(Duration::from_millis(self.pick(0, 40))).await;
        self.end_lease(id, &work);
        self.deliver.report(v1::Report {
            id: work.lease.id.clone(),
            epoch,
            recipients: replies
                .into_iter()
                .map(|(recipient, verdict)| v1::RecipientReport {
                    recipient,
                    outcome: verdict.outcome().into(),
                    reply: Some(verdict.reply()),
                    tls: Some(v1::TlsFacts::default()),
                    tls_caused: false,
                    // No sender here wants to hear of successes.
                    dsn_passed_on: true,
                    ..Default::default()
                })
                .collect(),
            destination: work.lease.destination.clone(),
            trace: None,
            is_ordinary: true,
        });
    }

    /// Checks a message that no client offered, which must be a bounce generated by the cluster.
    fn bounce_arrived(&self, ledger: &mut Ledger, id: MessageId, work: &LeasedWork, body: &[u8], delivered: bool) {
        if !work.lease.reverse_path.is_empty() {
            return ledger.violate(format!("{id} was never offered and is no report"));
        }
        let text = String::from_utf8_lossy(body);
        let failed = text.lines().filter_map(|l| l.strip_prefix("Final-Recipient: rfc822; "));
        for mailbox in failed {
            note!("report {id} returns {mailbox}");
            ledger.report(*id.as_bytes(), mailbox.trim(), delivered, now_ms());
        }
    }

    async fn body(&self, id: MessageId, epoch: u64) -> Option<Bytes> {
        let mut pieces = self.deliver.fetch_body(id, epoch, TraceContext::default()).await.ok()?;
        let mut body = BytesMut::new();
        while let Some(piece) = pieces.next().await {
            match piece {
                Ok(p) => body.extend_from_slice(&p),
                Err(e) => {
                    if e.0.contains("is missing") {
                        let what = format!("INV-33: the body of {id} is gone: {e}");
                        self.outside().ledger().violate(what);
                    }
                    return None;
                }
            }
        }
        Some(body.freeze())
    }
}
