//! The metrics of the states that `sealane doctor` reports, for sites that are watched by alerts.
use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{family::Family, gauge::Gauge},
};
use sealane_types::classifier::Cause;
use sealane_wire::v1;
use std::collections::BTreeMap;

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct CauseLabel {
    cause: &'static str,
}

sealane_runtime::metric_set! {
    /// The gauges that `monitoring` updates.
    #[derive(Debug)]
    pub(crate) struct FindingMetrics {
        /// Messages that are deferred for longer than the grace period, unless a stranger is the cause, in shards that
        /// this node leads
        "sealane_queue_overdue_messages" => overdue: Family<CauseLabel, Gauge>,
        /// Held messages that need an administrator, in shards that this node leads, by cause: cluster, bounce or
        /// expiring
        "sealane_queue_held_messages" => held: Family<CauseLabel, Gauge>,
        /// Logins whose brake is on
        "sealane_brakes_on" => brakes: Gauge,
        /// Messages that brakes hold, in shards that this node leads
        "sealane_brake_held_messages" => braked: Gauge,
        /// Entries of routes at which the latest attempt or probe has failed
        "sealane_routes_failing" => failing_routes: Gauge,
        /// Entries of routes that need a certificate of their server which is about to expire
        "sealane_routes_expiring" => expiring_routes: Gauge,
        /// Identities of people and programs that are in use, and expired or about to expire
        "sealane_identities_expiring" => expiring_identities: Gauge,
        /// 1 if the latest backup has failed, or the newest is older than `maxBackupAge`
        "sealane_backup_overdue" => backup_overdue: Gauge,
    }
}

fn number(count: impl TryInto<i64>) -> i64 {
    count.try_into().unwrap_or(i64::MAX)
}

impl FindingMetrics {
    /// Sets the numbers of overdue and of held messages, by the names of their causes.
    pub(crate) fn set_queue(&self, overdue: &BTreeMap<&str, u64>, held: [(&'static str, u64); 3]) {
        for cause in Cause::NAMES.iter().copied() {
            match overdue.get(cause) {
                Some(count) => drop(self.overdue.get_or_create(&CauseLabel { cause }).set(number(*count))),
                None => drop(self.overdue.remove(&CauseLabel { cause })),
            }
        }
        for (cause, count) in held {
            self.held.get_or_create(&CauseLabel { cause }).set(number(count));
        }
    }

    pub(crate) fn set_brakes(&self, logins: usize, messages: u64) {
        self.brakes.set(number(logins));
        self.braked.set(number(messages));
    }

    pub(crate) fn set_observed(&self, all: &v1::Observations, settings: &v1::NoticesDocument, now_ms: u64) {
        let routes = || all.routes().map(|(_, route)| route);
        self.failing_routes.set(number(routes().filter(|route| route.has_failed()).count()));
        self.expiring_routes.set(number(routes().filter(|route| route.is_about_to_expire(now_ms)).count()));
        let expiring = all.identities().filter(|(_, validity)| validity.is_overdue(now_ms));
        self.expiring_identities.set(number(expiring.count()));
        self.backup_overdue.set((all.failed_backup().is_some() || all.lacks_recent_backup(settings, now_ms)).into());
    }
}
