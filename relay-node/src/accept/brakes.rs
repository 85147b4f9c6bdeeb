//! Counts the recipients of each login that has a brake.
//!
//! A transaction only reads and changes memory. A task shares the counts with the nodes: once a second, and at once
//! when a twentieth of a limit is unreported. While no node answers, this relay counts alone.
mod login;

use futures_util::{StreamExt, stream::FuturesUnordered};
use login::LoginCount;
use sealane_client::BrakeClient;
use sealane_runtime::world::now_ms;
use sealane_wire::v1;
use std::{
    collections::{HashMap, HashSet},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::{sync::Notify, time::MissedTickBehavior};
use tokio_util::sync::CancellationToken;

const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of logins whose counts have not run out. Further ones are counted message by message.
const MAX_LOGINS: usize = 1 << 17;

#[derive(Debug, Default)]
struct Logins {
    counts: HashMap<v1::SenderLogin, LoginCount>,
    /// Those that are to be reported.
    due: HashSet<v1::SenderLogin>,
}

#[derive(Debug)]
pub(crate) struct Brakes {
    cluster: BrakeClient,
    logins: Mutex<Logins>,
    urgent: Notify,
}

impl Brakes {
    pub(super) fn new(cluster: BrakeClient) -> Arc<Self> {
        Arc::new(Self { cluster, logins: Mutex::default(), urgent: Notify::new() })
    }

    fn logins(&self) -> MutexGuard<'_, Logins> {
        self.logins.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the number of a login's messages that its brake holds.
    pub(super) fn held(&self, login: &v1::SenderLogin) -> u64 {
        self.logins().counts.get(login).map_or(0, LoginCount::held)
    }

    /// Counts a message, and returns its `over_limit_since_ms`.
    pub(super) fn count(&self, login: v1::SenderLogin, limit: v1::BrakeLimit, recipients: u32) -> u64 {
        let Logins { counts, due } = &mut *self.logins();
        if counts.len() >= MAX_LOGINS && !counts.contains_key(&login) {
            return LoginCount::default().add(limit, recipients, now_ms());
        }
        let count = counts.entry(login.clone()).or_default();
        let mark = count.add(limit, recipients, now_ms());
        if count.is_urgent() {
            due.insert(login);
            self.urgent.notify_one();
        }
        mark
    }

    /// Forgets the logins whose counts have run out, and notes which of the others are due.
    fn sweep(&self) {
        let (Logins { counts, due }, now_ms) = (&mut *self.logins(), now_ms());
        counts.retain(|_, count| !count.has_run_out(now_ms));
        due.extend(counts.iter().filter(|(_, count)| count.is_due()).map(|(login, _)| login.clone()));
    }

    fn take_due(&self) -> Vec<v1::CountedLogin> {
        let Logins { counts, due } = &mut *self.logins();
        let report = |login| Some(counts.get_mut(&login)?.report(login, now_ms()));
        due.drain().filter_map(report).collect()
    }

    fn learn(&self, asked: &[v1::CountedLogin], states: Vec<v1::LoginState>) {
        let mut logins = self.logins();
        for (asked, state) in asked.iter().zip(states) {
            if let Some(count) = asked.login.as_ref().and_then(|login| logins.counts.get_mut(login)) {
                count.learn(state, now_ms());
            }
        }
    }

    /// Shares the counts until `stop`. It waits for no node, so a silent one delays nothing.
    pub(crate) async fn share(self: Arc<Self>, stop: CancellationToken) {
        let mut ticks = tokio::time::interval(REPORT_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut calls = FuturesUnordered::new();
        loop {
            tokio::select! {
                () = stop.cancelled() => return,
                Some(()) = calls.next() => continue,
                () = self.urgent.notified() => {}
                _ = ticks.tick() => self.sweep(),
            }
            for part in self.take_due().chunks(v1::CountRecipientsRequest::MAX_LOGINS) {
                let asked: Arc<[_]> = part.into();
                for call in self.cluster.count(part) {
                    let (asked, brakes) = (asked.clone(), &self);
                    calls.push(async move { brakes.learn(&asked, call.await.unwrap_or_default()) });
                }
            }
        }
    }
}
