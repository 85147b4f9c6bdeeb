//! The metrics that name a submitter. The label's values are names in the policy.
use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{counter::Counter, family::Family, gauge::Gauge},
};
use sealane_wire::v1::BookAccount;

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct SubmitterLabel {
    submitter: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct OutcomeLabel {
    submitter: String,
    outcome: &'static str,
}

sealane_runtime::metric_set! {
    /// The mail of each submitter in the shards that this node leads.
    #[derive(Debug)]
    pub(crate) struct SubmitterMetrics {
        /// Recipients of a submitter that were accepted, delivered, bounced or deleted
        "sealane_submitter_recipients" => recipients: Family<OutcomeLabel, Counter>,
        /// Recipients of a submitter without a final result, in shards that this node leads
        "sealane_submitter_waiting_recipients" => waiting_recipients: Family<SubmitterLabel, Gauge>,
        /// Queued messages of a submitter, in shards that this node leads
        "sealane_submitter_waiting_messages" => waiting_messages: Family<SubmitterLabel, Gauge>,
        /// Size of the queued messages of a submitter, in shards that this node leads
        "sealane_submitter_waiting_bytes" => waiting_bytes: Family<SubmitterLabel, Gauge>,
    }
}

fn outcomes(name: &str, account: &BookAccount) -> [(OutcomeLabel, u64); 4] {
    let counts = [
        ("accepted", account.accepted),
        ("delivered", account.delivered),
        ("bounced", account.bounced),
        ("deleted", account.deleted),
    ];
    counts.map(|(outcome, count)| {
        let submitter = name.to_owned();
        (OutcomeLabel { submitter, outcome }, count)
    })
}

impl SubmitterMetrics {
    /// Adds the outcomes in `account` to the submitter's counters, and sets its waiting mail.
    pub(crate) fn update(&self, name: &str, account: &BookAccount) {
        for (label, count) in outcomes(name, account) {
            self.recipients.get_or_create(&label).inc_by(count);
        }
        let submitter = name.to_owned();
        let label = SubmitterLabel { submitter };
        for (gauges, value) in [
            (&self.waiting_recipients, account.waiting_after),
            (&self.waiting_messages, account.waiting_messages),
            (&self.waiting_bytes, account.waiting_bytes),
        ] {
            let value = i64::try_from(value).unwrap_or(i64::MAX);
            gauges.get_or_create(&label).set(value);
        }
    }

    /// Removes all series of a submitter.
    pub(crate) fn remove(&self, name: &str) {
        for (label, _) in outcomes(name, &BookAccount::default()) {
            self.recipients.remove(&label);
        }
        let submitter = name.to_owned();
        let label = SubmitterLabel { submitter };
        self.waiting_recipients.remove(&label);
        self.waiting_messages.remove(&label);
        self.waiting_bytes.remove(&label);
    }
}
