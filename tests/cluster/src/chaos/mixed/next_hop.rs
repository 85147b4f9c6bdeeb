//! Next hops that behave badly.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rand::seq::IndexedRandom;

use super::{NoEffect, RECOVERY_TIMEOUT, Run};
use crate::ledger::Offer;
use crate::load::{self, ListenerKind, Load};
use crate::policy::SERVED;
use crate::sink::{Action, Rule, Stage, now_ms};
use crate::{awake, wait};

/// The domain whose next hop is a black hole during the fault `BlackHole`.
pub(super) const HOLE: &str = "hole.example";
/// The maximum number of times that each scripted fault is applied.
const TIMES: u16 = 40;
/// How long other mail is measured, both before and during the black hole.
const MEASUREMENT_PERIOD: Duration = Duration::from_secs(12);
/// The limit on the 99th percentile of other mail's delay during a black hole, in milliseconds. It
/// is absolute, because the backlog's black hole is always present and there is no clean baseline.
const MAX_P99_MS: u64 = 3000;
/// The number of messages sent to the black hole, which exceeds what both relays can deliver
/// concurrently.
const BLACK_HOLE_MESSAGES: usize = 250;

impl Run {
    pub(super) async fn faulty_next_hop(&mut self) -> Result<String> {
        let reply = |text: &str| Action::Reply(text.to_owned());
        let acts = [
            (Stage::Greeting, reply("421 4.3.2 not now")),
            (Stage::Greeting, Action::Drop),
            (Stage::StartTls, reply("454 4.7.0 not now")),
            (Stage::StartTls, Action::Drop),
            (Stage::StartTls, Action::Alert),
            (Stage::Mail, reply("451 4.3.0 not now")),
            (Stage::Mail, Action::Drop),
            (Stage::Rcpt, reply("450 4.2.1 busy")),
            (Stage::Rcpt, Action::Drop),
            (Stage::Data, reply("451 4.3.0 not now")),
            (Stage::Data, Action::Drop),
            (Stage::Dot, reply("452 4.3.1 full")),
            (Stage::Dot, Action::Drop),
            (Stage::Dot, Action::KeepAndDrop),
            (Stage::Dot, Action::KeepAndDrop),
            (Stage::Mail, Action::Delay(Duration::from_secs(3))),
            (Stage::Dot, Action::Delay(Duration::from_secs(4))),
            // Longer than a lease, so the relay must renew it after the final dot.
            (Stage::Dot, Action::Delay(Duration::from_secs(15))),
            (Stage::Rcpt, Action::Drip(Duration::from_millis(100))),
            (Stage::Dot, Action::Drip(Duration::from_millis(100))),
        ];
        let mut done = Vec::new();
        // Try until three faults have taken effect. Connections are reused, so one for the start of
        // a connection may never apply.
        while done.len() < 3 {
            let (stage, act) = acts.choose(&mut self.rng).cloned().context("an act")?;
            let description = format!("{stage:?} {act:?}");
            let keeps = matches!(act, Action::KeepAndDrop);
            self.cluster.sink.script().add(Rule {
                stage,
                containing: String::new(),
                act,
                times: Some(u32::from(TIMES)),
            });
            self.pause(2000..4000).await;
            let times = self.cluster.sink.script().clear();
            if keeps {
                // Mail that the sink stored without replying will be delivered again.
                self.stats.kept_and_dropped += usize::try_from(times)?;
            }
            if times > 0 {
                done.push(format!("{description} {times} times"));
            }
        }
        Ok(done.join(", "))
    }

    /// Checks that a destination that never responds does not delay mail to others.
    pub(super) async fn black_hole(&mut self) -> Result<String> {
        let quiet = (Instant::now(), now_ms());
        tokio::time::sleep(MEASUREMENT_PERIOD).await;
        let closed = (Instant::now(), now_ms());
        let held = self.hole.held();
        self.hole.close();
        let swallowed =
            Load::new(self.cluster.targets(ListenerKind::Submission), 4).to_domain(HOLE).messages(BLACK_HOLE_MESSAGES);
        load::run(swallowed, &self.ledger).await;
        let full = now_ms();
        tokio::time::sleep(MEASUREMENT_PERIOD).await;
        let end = now_ms();
        let held = self.hole.held() - held;
        // Give the last messages of the measured period time to arrive.
        tokio::time::sleep(Duration::from_secs(2)).await;
        self.ledger.judge(self.cluster.sink.store())?;
        let ordinary = |offer: &Offer| {
            let to = offer.recipients.as_slice();
            let is = |one: &String| one.starts_with("user") && one.ends_with(SERVED);
            to.len() == 1 && to.iter().all(is) && offer.bytes < 10_000
        };
        let before = self.ledger.delays(quiet.1, closed.1, ordinary);
        let during = self.ledger.delays(full, end, ordinary);
        self.hole.open();
        ensure!(held > 0, NoEffect("the hole held no connection"));
        wait::until("what the hole held is delivered", RECOVERY_TIMEOUT, || async {
            // Poll slowly, because checking the ledger takes CPU time from the deliveries.
            tokio::time::sleep(Duration::from_secs(1)).await;
            self.ledger.judge(self.cluster.sink.store())?;
            let open = |offer: &Offer| {
                let to = offer.recipients.first();
                to.is_some_and(|one| one.ends_with(HOLE))
            };
            let far = u64::MAX;
            let waiting = self.ledger.delays(closed.1, far, open);
            let missing = waiting.iter().filter(|time| **time > far / 2).count();
            ensure!(missing == 0, "{missing} are missing");
            Ok(())
        })
        .await?;
        let p99 = percentile(&before);
        let p99_during = percentile(&during);
        let numbers = format!(
            "{held} connections held; p99 of the others {p99} ms before ({}), {p99_during} ms beside it ({})",
            before.len(),
            during.len()
        );
        if awake::frozen(quiet.0, Instant::now()).is_zero() {
            ensure!(before.len() > 50 && during.len() > 50, "hardly any mail: {numbers}");
            ensure!(p99_during <= MAX_P99_MS, "a black hole slows others: {numbers}");
        }
        Ok(numbers)
    }
}

/// Returns the 99th percentile of sorted numbers.
fn percentile(sorted: &[u64]) -> u64 {
    let at = (sorted.len() * 99 / 100).min(sorted.len().saturating_sub(1));
    sorted.get(at).copied().unwrap_or_default()
}
