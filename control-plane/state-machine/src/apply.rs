//! Applying one log entry: decoding its command, advancing the group's clock, and dispatching to
//! the command's handler.
use crate::{
    backup::restore,
    cluster::{acme, brakes, holds, nodes, observations, reports, revocations, sts, throttle, tls_refusals, warm_up},
    cluster_version,
    evidence::{batches, checkpoints, keys, logged_batches, outcomes, timestamps},
    history::{
        daily_accounts::{self, DailyAccounts},
        events::{self, EventWriter},
        forget, refusals, reported, traffic, webhooks,
    },
    letters::{self, certified, copies, pickup},
    policy::{self, learnt_keys, owners, refresh_tokens, secrets, suppressions},
    queue::{body, hold, idempotency, leases, message, notices, replan, results, steer, sweep},
    records::{clock, put},
    step::{ApplyContext, Effect, HandlerResult, audit, refused},
    tables::{Table, TableError, WriteTables},
};
use prost::Message;
use sealane_mutants::mutant;
use sealane_records::v1::{self, command::Op, command_reply::Result as Answer};
use sealane_types::{GroupId, MessageId};

/// Applies the log entry at `index`. `header` is an encoded [`v1::Command`], and `body_len` is the
/// size in bytes of the body stored with the entry.
///
/// Invalid input yields a refusal in the reply; a [`TableError`] always means that storage failed.
/// A refused command changes only the group's clock and recorded cluster version, and an
/// undecodable one changes nothing.
pub fn apply(
    tables: &mut impl WriteTables,
    group: GroupId,
    index: u64,
    header: &[u8],
    body_len: usize,
    effects: &mut Vec<Effect>,
) -> Result<v1::CommandReply, TableError> {
    let (answer, keeps_body) = match v1::Command::decode(header) {
        Err(e) => (refused("command", e), false),
        Ok(v1::Command { op: None, .. }) => (refused("command.op", "missing or unknown"), false),
        Ok(v1::Command { now_ms, settled, op: Some(op) }) => {
            if settled > 0 {
                effects.push(Effect::Settled(settled));
            }
            let stored = clock(tables)?;
            let mut record = stored.clone();
            // Skip the version check on the hot path of mail. The shard still reaches cluster
            // version 2, because every sweep uses fields of that version.
            let mail = matches!(op, Op::Enqueue(_) | Op::Results(_) | Op::ResultsBatch(_));
            if !mail {
                cluster_version::reach(tables, cluster_version::needed_by(header))?;
                traffic::enable(tables, &mut record)?;
                events::enable(tables, group, &mut record)?;
            }
            advance_clock(&mut record, group, now_ms, witness(&op));
            let latest = record.now_ms;
            let mut step = ApplyContext {
                tables,
                group,
                index,
                now: if mutant!(RetriesByFastClock) { latest } else { now_ms.min(latest) },
                latest,
                bytes: header.len(),
                body_len,
                effects,
                traffic: v1::TrafficBucket::default(),
                accounts: record.books.take().map(DailyAccounts::new),
                outcomes: record.logs_outcomes.then(Vec::new),
                events: record.events.map(EventWriter::new),
                clock: record,
            };
            if !mail {
                daily_accounts::enable(&mut step)?;
            }
            daily_accounts::follow_time(&mut step)?;
            let result = run(&mut step, op)?;
            events::store(&mut step);
            traffic::store(&mut step)?;
            outcomes::add_to_batch(&mut step)?;
            store_clock(&mut step, &stored);
            result
        }
    };
    if body_len > 0 && !keeps_body {
        tables.release_body(index);
    }
    Ok(v1::CommandReply { result: Some(answer) })
}

/// Writes the clock record, unless it is still the one that was `stored` before the entry.
fn store_clock<T: WriteTables>(s: &mut ApplyContext<'_, T>, stored: &v1::ClockRecord) {
    s.clock.books = s.accounts.take().map(DailyAccounts::into_record);
    if s.clock != *stored {
        put(s.tables, Table::Clock, b"", &s.clock);
    }
}

/// How far a leader's timestamp may be ahead of a shard's time without confirmation, in
/// milliseconds.
const JUMP_MS: u64 = 3_600_000;

/// Advances the group's time for a command that the leader timestamped `stamp`.
///
/// The group's time is the upper bound for the time of commands. It never runs backwards, and a
/// single wrong timestamp cannot push a shard far ahead:
///
/// 1. The first command of a group sets the time. If it names a message, the later of the leader's
///    and the relay's timestamp counts, so that a leader whose clock is far behind does not make
///    mail expire once the clock is corrected.
/// 2. A timestamp up to one hour ahead becomes the new time. One that is behind changes nothing.
/// 3. A timestamp further ahead is an unconfirmed jump. Time advances only as far as a second
///    source agrees: the previous command's unconfirmed timestamp, or `witness`, the relay's time
///    in the message id. So `new = max(old, min(stamp, max(previous stamp, witness)))`.
///
/// No command is delayed. Until a jump is confirmed, commands run at the old time, and the second
/// of two such timestamps in a row always advances it. If the group's time has run ahead, a command
/// runs at its own earlier timestamp ([`ApplyContext::now`]). Group 0 accepts every later
/// timestamp, because it can be idle for days.
fn advance_clock(record: &mut v1::ClockRecord, group: GroupId, stamp: u64, witness: u64) {
    let before = record.now_ms;
    let unquestioned = group == GroupId::META || before == 0;
    let stamp = if before == 0 { stamp.max(witness) } else { stamp };
    if unquestioned || stamp <= before.saturating_add(JUMP_MS) {
        record.now_ms = before.max(stamp);
        record.claimed_ms = 0;
    } else {
        let agreed = stamp.min(record.claimed_ms.max(witness));
        record.now_ms = before.max(agreed);
        record.claimed_ms = if agreed == stamp { 0 } else { stamp };
    }
}

/// Returns the creation time of the message that `op` submits or aborts, by the relay's clock, in
/// Unix milliseconds. Returns 0 for other commands.
fn witness(op: &Op) -> u64 {
    let id = match op {
        Op::Enqueue(o) => &o.id,
        Op::Chunk(o) => &o.id,
        Op::Abort(o) => &o.id,
        _ => return 0,
    };
    MessageId::from_slice(id).map_or(0, MessageId::time_ms)
}

/// Dispatches a command to its handler, or refuses it if it is not meant for this type of group.
fn run<T: WriteTables>(s: &mut ApplyContext<'_, T>, op: Op) -> HandlerResult {
    let without_body = |a| Ok((a, false));
    let group = s.group;
    let meta = group == GroupId::META;
    if s.clock.awaits_rows
        && let Some(answer) = restore::intercept(s, &op)?
    {
        return without_body(answer);
    }
    match op {
        // `apply` has already recorded the version, as it does for any command that needs one.
        Op::RecordClusterVersion(_) => without_body(Answer::Counted(v1::Counted::default())),
        Op::InitCluster(o) if meta => without_body(nodes::init_cluster(s, o)?),
        Op::AllocateNode(o) if meta => without_body(nodes::allocate(s, o)?),
        Op::ChangeNode(o) if meta => without_body(nodes::change(s, &o)?),
        Op::WantCopies(o) if meta => without_body(nodes::set_replication_factor(s, &o)?),
        Op::SetZone(o) if meta => without_body(nodes::set_zone(s, &o)?),
        Op::GroupReport(o) if meta => without_body(nodes::report(s, o)?),
        Op::ForgetReplica(o) if meta => without_body(nodes::forget_replica(s, &o)?),
        Op::ApplyPolicy(o) if meta => without_body(policy::apply_policy(s, o)?),
        Op::ErasePolicySecrets(o) if meta => without_body(secrets::erase(s, &o)?),
        Op::HoldDestination(o) if meta => without_body(holds::hold_destination(s, o)?),
        Op::Brake(o) if meta => without_body(brakes::apply(s, *o)?),
        Op::ChangeRevocations(o) if meta => without_body(revocations::change(s, &o)?),
        Op::RestoreCluster(o) if meta => without_body(restore::cluster::apply(s, o)?),
        Op::SetPolicyOwners(o) if meta => without_body(owners::set(s, o)?),
        Op::Acme(o) if meta => without_body(acme::apply(s, *o)?),
        Op::RefreshToken(o) if meta => without_body(refresh_tokens::apply(s, o)?),
        Op::StsPolicy(o) if meta => without_body(sts::sts_policy(s, o)?),
        Op::AddReportData(o) if meta => without_body(reports::count(s, o)?),
        Op::TakeReport(o) if meta => without_body(reports::take(s, o)?),
        Op::FinishReport(o) if meta => without_body(reports::finish(s, &o)?),
        Op::NoteTlsRefusals(o) if meta => without_body(tls_refusals::note(s, o)?),
        Op::PutObservation(o) if meta => without_body(observations::store(s, *o)?),
        Op::Throttle(o) if meta => without_body(throttle::throttle(s, &o)?),
        Op::CountWarmUp(o) if meta => without_body(warm_up::count(s, &o)?),
        Op::Audit(o) if meta => {
            // The command records an action that changes no state but must be audited.
            audit(s, &o.actor, &o.action, &o.detail);
            without_body(Answer::Audited(v1::Audited {}))
        }
        Op::MakeTraceKey(o) if meta => without_body(keys::make(s, o)?),
        Op::LogTraceBatch(o) if meta => without_body(logged_batches::add(s, o)?),
        Op::ForgetTraceBatches(o) if meta => without_body(checkpoints::forget_batches(s, &o)?),
        Op::OfferMessage(o) if meta => without_body(certified::offer(s, o)?),
        Op::FollowOffer(o) if meta => without_body(certified::follow(s, &o)?),
        Op::AnswerOffer(o) if meta => without_body(certified::answer(s, o)?),
        Op::ForgetCertified(o) if meta => without_body(certified::forget(s, o.before_ms)?),
        Op::Pickup(o) if meta => without_body(pickup::apply(s, &o)?),
        Op::AdvanceLetters(o) if meta => without_body(letters::advance(s, o)?),
        Op::Suppression(o) if meta => without_body(suppressions::apply(s, o)?),
        Op::LearntKey(o) if meta => without_body(learnt_keys::apply(s, *o)?),
        Op::PublishCheckpoint(o) if meta => without_body(checkpoints::publish(s, &o.origin)?),
        Op::Cosign(o) if meta => without_body(checkpoints::cosign(s, o)?),
        Op::AddTimestamp(o) if meta => without_body(timestamps::add(s, o)?),
        Op::LogOutcomes(o) if !meta => without_body(outcomes::switch(s, &o)?),
        Op::RecordWebhookProgress(o) if !meta => without_body(webhooks::record_progress(s, o)?),
        Op::RemoveWebhookProgress(o) if !meta => without_body(webhooks::remove_progress(s, &o)?),
        Op::CloseTraceBatch(_) if !meta => without_body(batches::close(s)?),
        Op::Enqueue(o) if !meta => message::enqueue(s, o),
        Op::Chunk(o) if !meta => body::chunk(s, o),
        Op::Abort(o) if !meta => without_body(message::abort(s, o)?),
        Op::Recall(o) if !meta => without_body(idempotency::recall(s, o)?),
        Op::Lease(o) if !meta => without_body(leases::lease(s, o)?),
        Op::Renew(o) if !meta => without_body(leases::renew(s, o)?),
        Op::Results(o) if !meta => results::results(s, o),
        Op::ResultsBatch(o) if !meta => without_body(results::results_batch(s, o)?),
        Op::Hold(o) if !meta => without_body(hold::hold(s, o)?),
        Op::Expire(o) if !meta => without_body(hold::expire(s, o)?),
        Op::Retry(o) if !meta => without_body(hold::retry(s, o)?),
        Op::Notice(o) if !meta => notices::notice(s, o),
        Op::Steer(o) if !meta => without_body(steer::steer(s, o)?),
        Op::ReturnRecipients(o) if !meta => steer::return_recipients(s, o),
        Op::Replan(o) if !meta => without_body(replan::replan(s, o)?),
        Op::CopyLetters(o) if !meta => without_body(copies::copy(s, o)?),
        Op::RecordRefusals(o) if !meta => without_body(refusals::record(s, o)?),
        Op::RecordEvent(o) if !meta => without_body(reported::record(s, o)?),
        Op::ForgetRecords(o) if !meta || o.group_zero.is_some() => without_body(forget::forget(s, o)?),
        Op::SweepEvents(o) if !meta => without_body(events::sweep(s, o)?),
        Op::MoveEventConsumer(o) if !meta => without_body(events::move_consumer(s, &o)?),
        Op::ForgetEvents(o) if !meta => without_body(events::forget(s, &o)?),
        Op::Release(o) if !meta => without_body(leases::release(s, o)?),
        Op::Restore(o) if !meta => restore::shard::apply(s, o),
        Op::Sweep(o) if !meta => without_body(sweep::sweep(s, o)?),
        _ => without_body(refused("command.op", format!("does not belong to group {group}"))),
    }
}
