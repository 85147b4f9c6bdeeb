//! The commands of a day in service. Senders, clients and destinations never repeat, so that a row
//! that is not deleted shows as growth.
use crate::{
    DEDUPE_WINDOW_MS,
    cluster_version::CLUSTER_VERSION,
    tests::{
        groups::{DAY, Groups, HOUR, ORIGIN, bytes_of},
        *,
    },
};
use v1::{login_step::Step, throttle_question::About};

const SHARDS: u32 = 2;
const ROUNDS_PER_SWEEP: u64 = 6;

/// The settings `history.keep`, `history.messages` (for one shard) and `trace.retention`.
pub(super) struct Retention {
    pub(super) history_days: u64,
    pub(super) history_messages: u64,
    pub(super) trace_days: Option<u64>,
}

/// How often the events have happened that leave a row for ever.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Counts {
    pub(super) rounds: u64,
    pub(super) audited_actions: u64,
    pub(super) certified_deliveries: u64,
    pub(super) key_rotations: u64,
}

fn webhook() -> v1::Document {
    let webhook = v1::WebhookDocument { name: "app".into(), ..Default::default() };
    let kind = Some(v1::document::Kind::Webhook(webhook));
    v1::Document { kind }
}

pub(super) struct Workload {
    pub(super) groups: Groups,
    pub(super) counts: Counts,
    retention: Retention,
    /// The message that was deferred yesterday.
    deferred: Option<MessageId>,
    /// The number of log entries that carried a body.
    bodies: usize,
}

impl Workload {
    pub(super) fn new(retention: Retention) -> Self {
        let mut groups = Groups::new(SHARDS as usize);
        let first = v1::NodeRecord { id: 1, name: "control-plane-1".into(), ..Default::default() };
        let bootstrap = v1::InitClusterOp {
            cluster_id: "c".into(),
            shards: SHARDS,
            replicas: 1,
            first: Some(first),
            ..Default::default()
        };
        groups.commit(0, Op::InitCluster(bootstrap));
        for group in 0..=SHARDS {
            let version = CLUSTER_VERSION;
            let op = v1::RecordClusterVersionOp { version };
            groups.commit(group, Op::RecordClusterVersion(op));
        }
        Self { groups, counts: Counts::default(), retention, deferred: None, bodies: 0 }
    }

    pub(super) fn run_day(&mut self) {
        for hour in 1..=24 {
            for shard in 1..=SHARDS {
                let id = self.enqueue(shard);
                self.attempt(id, Outcome::Delivered);
            }
            match hour {
                9 => self.administer(),
                12 => self.throttle_clients(),
                13 => self.refuse_mail(),
                14 => self.submit_with_key(),
                15 => self.report_tls(),
                16 => self.suppress(),
                18 => self.deliver_certified(),
                24 => self.troubled_mail(),
                _ => {}
            }
            self.groups.log_traces();
            self.counts.rounds += 1;
            if hour % ROUNDS_PER_SWEEP == 0 {
                self.sweep();
            }
            self.groups.now += HOUR - self.groups.now % HOUR;
        }
    }

    /// Asserts that all bodies are released, except those of the last day's deferred message and
    /// abandoned upload.
    pub(super) fn check_bodies(&self) {
        let released: usize = self.groups.tables.iter().map(|t| t.released.len()).sum();
        assert_eq!(self.bodies - released, 2);
    }

    fn today(&self) -> u32 {
        u32::try_from(self.groups.now / DAY).unwrap()
    }

    /// Returns a name that has not been used before.
    fn new_name(&self) -> String {
        format!("d{}.example", self.groups.index)
    }

    fn commit_with_body(&mut self, shard: u32, op: Op) {
        self.bodies += 1;
        self.groups.commit_with(shard, op, 5);
    }

    fn enqueue(&mut self, shard: u32) -> MessageId {
        self.bodies += 1;
        self.groups.enqueue(shard)
    }

    /// Leases a message and records the outcome. A failure is bounced, and the bounce delivered.
    fn attempt(&mut self, id: MessageId, outcome: Outcome) {
        let shard = id.shard().group().0;
        let lease = v1::LeaseOp {
            holder: "relay-1".into(),
            until_ms: self.groups.now + HOUR,
            items: vec![v1::LeaseItem { id: bytes_of(id), recipients: vec![0] }],
        };
        self.groups.commit(shard, Op::Lease(lease));
        let mut results = v1::ResultsOp {
            id: bytes_of(id),
            epoch: self.groups.index,
            results: vec![v1::RecipientResult {
                outcome: outcome.into(),
                retry_at_ms: self.groups.now,
                ..Default::default()
            }],
            dsn: None,
        };
        if outcome == Outcome::Failed {
            let (bounce, op) = self.groups.new_message(shard);
            results.dsn = Some(op);
            self.commit_with_body(shard, Op::Results(results));
            self.attempt(bounce, Outcome::Delivered);
        } else {
            self.groups.commit(shard, Op::Results(results));
        }
    }

    /// Bounces yesterday's deferred message and defers another, which gets a delay DSN. Withdraws a
    /// message, and abandons an upload.
    fn troubled_mail(&mut self) {
        if let Some(id) = self.deferred.take() {
            self.attempt(id, Outcome::Failed);
        }
        let withdrawn = bytes_of(self.enqueue(1));
        self.groups.commit(1, Op::Abort(v1::AbortOp { id: withdrawn }));
        let chunk = v1::BodyChunkOp { id: self.groups.new_message(1).1.id, seq: 0, length: 5 };
        self.commit_with_body(1, Op::Chunk(chunk));

        let id = self.enqueue(2);
        self.attempt(id, Outcome::Deferred);
        self.deferred = Some(id);
        self.groups.now += crate::MIN_DELAY_DSN_AGE_MS;
        let (dsn, report) = self.groups.new_message(2);
        let notice = v1::NoticeOp { id: bytes_of(id), recipients: vec![0], report: Some(report) };
        self.commit_with_body(2, Op::Notice(notice));
        self.attempt(dsn, Outcome::Delivered);
    }

    /// Delivers a message that has an idempotency key.
    fn submit_with_key(&mut self) {
        let (id, mut op) = self.groups.new_message(1);
        op.idempotency_key = Some(Box::new(v1::IdempotencyKey { digest: bytes_of(id), ..Default::default() }));
        self.commit_with_body(1, Op::Enqueue(op));
        self.attempt(id, Outcome::Delivered);
    }

    fn deliver_certified(&mut self) {
        let message = self.groups.new_message(1).1.id;
        let offer = v1::OfferMessageOp {
            message: message.clone(),
            offer: "to: bob@b.example".into(),
            key: vec![1; 32].into(),
            offer_id: vec![2; 32].into(),
            answer_by_ms: self.groups.now + 3 * DAY,
            ..Default::default()
        };
        let link = v1::PickupOp {
            message: message.clone(),
            recipient: 0,
            kind: v1::PickupKind::Offer.into(),
            step: Some(v1::pickup_op::Step::Register(v1::PickupRegistration {
                secret: vec![3; 16].into(),
                deadline_ms: offer.answer_by_ms,
                ..Default::default()
            })),
        };
        let answer =
            v1::AnswerOfferOp { message, offer_id: offer.offer_id.clone(), accepts: true, ..Default::default() };
        self.groups.commit(0, Op::OfferMessage(offer));
        self.groups.commit(0, Op::Pickup(Box::new(link)));
        self.groups.commit(0, Op::AnswerOffer(answer));
        self.counts.certified_deliveries += 1;
    }

    fn refuse_mail(&mut self) {
        let refusal = v1::RefusalRecord { id: self.groups.new_message(1).1.id, ..Default::default() };
        let batch = v1::RecordRefusalsOp { refusals: vec![refusal], dropped: 0, max_records: 20 };
        self.groups.commit(1, Op::RecordRefusals(batch));
    }

    /// Records a complaint, lists its address and another, and removes the first one again.
    fn suppress(&mut self) {
        use v1::{event::Kind, suppression::Reason, suppression_op::Change};
        let (id, _) = self.groups.new_message(1);
        let complaint = suppressions::report(id, Kind::Complained);
        self.groups.commit(1, complaint);
        let new = format!("ann@{}", self.new_name());
        let list = |address: &str| v1::SuppressionEntries {
            entries: vec![suppressions::entry("shop", address, Reason::Complaint)],
        };
        for change in [Change::Add(list(&new)), Change::Add(list("bob@b.example")), Change::Remove(list(&new))] {
            let change = Some(change);
            let actor = String::new();
            let op = v1::SuppressionOp { change, actor };
            self.groups.commit(0, Op::Suppression(op));
        }
        learnt_keys::learn(&mut self.groups, learnt_keys::certificate("bob@b.example", 1));
    }

    fn throttle_clients(&mut self) {
        let key = |role: &str| Bytes::from(format!("{role} {}", self.groups.index));
        let greylisted =
            |role, delay_ms| About::Greylisted(v1::GreylistedMail { sender: key(role), message: key(role), delay_ms });
        let login =
            |role, step: Step| About::Login(v1::LoginStep { network: key(role), name: key(role), step: step.into() });
        let rate = About::Rate(v1::MailRate { key: key("rate"), most: 10, per_ms: HOUR });
        let questions = [
            rate,
            greylisted("never retries", 300_000),
            greylisted("retries", 0),
            greylisted("retries", 0),
            login("guesses", Step::Failed),
            login("logs in", Step::Succeeded),
        ];
        let questions = questions.map(|about| v1::ThrottleQuestion { about: Some(about) });
        let questions = questions.into();
        let refusal = v1::TlsRefusal { network: self.new_name(), ..Default::default() };
        let clients = vec![refusal];
        let backup = v1::observation::About::Backup(v1::BackupObservation::default());
        let observation = Some(v1::Observation::new(&self.new_name(), backup));
        for op in [
            Op::PutObservation(Box::new(v1::PutObservationOp { observation, expected_revision: None })),
            Op::Throttle(v1::ThrottleRequest { questions }),
            Op::NoteTlsRefusals(v1::NoteTlsRefusalsRequest { clients }),
        ] {
            self.groups.commit(0, op);
        }
    }

    /// Sends yesterday's reports and receives some, and delivers to a new domain that has an
    /// MTA-STS policy, from an address that is being warmed up.
    fn report_tls(&mut self) {
        for kind in [v1::ReportKind::Tls, v1::ReportKind::Dmarc].map(i32::from) {
            let take = Op::TakeReport(v1::TakeReportOp { kind, ..Default::default() });
            while let Answer::TakenReport(v1::TakeTlsReportReply { report: Some(report) }) =
                self.groups.commit(0, take.clone())
            {
                let day = report.day;
                let domain = report.domain().to_owned();
                let finish = v1::FinishReportOp { day, domain, kind };
                self.groups.commit(0, Op::FinishReport(finish));
            }
        }
        let day = self.today();
        let domain = self.new_name();
        let sessions = |domain: &str| v1::TlsSessions { domain: domain.into(), ..Default::default() };
        let counted = v1::AddReportDataOp {
            relay: "relay-1".into(),
            sessions: Some(v1::CountTlsSessionsRequest {
                session: 1,
                sequence: 1,
                day,
                domains: vec![sessions(&domain)],
                dmarc: Vec::new(),
            }),
            ..Default::default()
        };
        let mut dmarc = counted.clone();
        dmarc.sessions.as_mut().unwrap().dmarc = vec![v1::DmarcCounts { domain: domain.clone(), ..Default::default() }];
        self.groups.commit(0, Op::AddReportData(dmarc));
        let mut unread =
            v1::ReceivedDmarcDay { domain: "served.example".into(), reporter: domain.clone(), ..Default::default() };
        unread.add_unread(v1::unread_reports::Cause::Invalid, 1);
        let unread = v1::AddReportDataOp { received_dmarc: Some(unread.into()), ..Default::default() };
        self.groups.commit(0, Op::AddReportData(unread));
        let received = v1::AddReportDataOp {
            received: Some(v1::ReceivedTlsReport {
                day,
                organization: domain.clone(),
                sessions: Some(sessions("served.example")),
                ..Default::default()
            }),
            ..Default::default()
        };
        let policy = v1::StsPolicyOp {
            domain: domain.clone(),
            policy: Some(v1::StsPolicyRecord {
                mode: v1::sts_policy_record::Mode::Enforce.into(),
                max_age_s: 7 * DAY / 1000,
                fetched_at_ms: self.groups.now,
                ..Default::default()
            }),
        };
        let warm_up = v1::CountWarmUpRequest { address: "192.0.2.1".into(), destination: domain, day, most: 10 };
        for op in
            [Op::AddReportData(counted), Op::AddReportData(received), Op::StsPolicy(policy), Op::CountWarmUp(warm_up)]
        {
            self.groups.commit(0, op);
        }
    }

    /// Changes the policy often enough to fill its history, erases the replaced passwords, holds
    /// another destination instead of yesterday's, and replaces the trace key.
    fn administer(&mut self) {
        let actor = || "admin/ann".to_owned();
        for _ in 0..12 {
            let login = v1::RouteLogin { username: "relay".into(), password: self.new_name(), oauth: None };
            let domain = v1::DomainDocument {
                name: "served.example".into(),
                recipients: vec![self.new_name()],
                route: Some(v1::Route { login: Some(login), ..Default::default() }),
                ..Default::default()
            };
            let kind = Some(v1::document::Kind::Domain(domain));
            self.audited(Op::ApplyPolicy(v1::ApplyPolicyOp {
                documents: vec![v1::Document { kind }, webhook()],
                actor: actor(),
                note: Some(v1::PolicyNote::default()),
                ..Default::default()
            }));
        }
        let (policy, key) = crate::tests::refresh_tokens::policy_with("first");
        self.groups.commit(0, policy);
        self.groups.commit(0, crate::tests::brakes::trip("ann", 1));
        let step = Some(v1::refresh_token_op::Step::Lease(1));
        self.groups.commit(0, Op::RefreshToken(v1::RefreshTokenOp { key, step }));
        let progress = v1::RecordWebhookProgressOp {
            name: "app".into(),
            progress: Some(v1::WebhookProgress { position: u64::MAX, ..Default::default() }),
        };
        self.groups.commit(1, Op::RecordWebhookProgress(progress));
        let through = u64::MAX;
        self.audited(Op::ErasePolicySecrets(v1::ErasePolicySecretsOp { through }));
        for (destination, reason) in [(String::new(), ""), (self.new_name(), "maintenance")] {
            self.audited(Op::HoldDestination(v1::HoldDestinationOp {
                destination,
                reason: reason.into(),
                actor: actor(),
            }));
        }
        self.audited(Op::MakeTraceKey(v1::MakeTraceKeyOp {
            name: ORIGIN.into(),
            seed: self.groups.index.to_be_bytes().repeat(4).into(),
            actor: actor(),
            ..Default::default()
        }));
        self.counts.key_rotations += 1;
        let revocation = v1::Revocation {
            identity: "admin/bob".into(),
            at_ms: self.groups.now,
            stolen_keys: vec![self.groups.index.to_be_bytes().repeat(4).into()],
            ..Default::default()
        };
        self.audited(Op::ChangeRevocations(v1::ChangeRevocationsOp {
            change: Some(v1::change_revocations_op::Change::Revoke(revocation)),
            actor: actor(),
            expected_revision: None,
        }));
    }

    fn audited(&mut self, op: Op) {
        self.groups.commit(0, op);
        self.counts.audited_actions += 1;
    }

    /// Sweeps with the cut-offs that the leaders derive from the configuration.
    fn sweep(&mut self) {
        let now = self.groups.now;
        let retention = &self.retention;
        let days_ago = |days: u64| now - days * DAY;
        let op = v1::SweepOp {
            dedupe_before_ms: now - DEDUPE_WINDOW_MS,
            upload_before_ms: now - HOUR,
            limit: 1000,
            history_before_ms: days_ago(retention.history_days),
            history_messages: retention.history_messages,
            trace_before_ms: retention.trace_days.map_or(0, days_ago),
            last_logged_batch: None,
        };
        let before_ms = days_ago(retention.trace_days.unwrap_or(90));
        let links =
            v1::PickupOp { step: Some(v1::pickup_op::Step::ForgetBeforeMs(days_ago(14))), ..Default::default() };
        self.groups.commit(0, Op::Pickup(Box::new(links)));
        (1..=SHARDS).for_each(|shard| self.groups.sweep(shard, op));
        let consumer = v1::MoveEventConsumerOp { name: "reader".into(), position: u64::MAX, remove: false };
        let events = v1::SweepEventsOp {
            before_ms: op.history_before_ms,
            held_before_ms: 0,
            max_events: 2 * op.history_messages,
            limit: op.limit,
        };
        for shard in 1..=SHARDS {
            self.groups.commit(shard, Op::MoveEventConsumer(consumer.clone()));
            self.groups.commit(shard, Op::SweepEvents(events));
        }
        self.groups.commit(0, Op::ForgetCertified(v1::ForgetCertifiedOp { before_ms }));
    }
}
