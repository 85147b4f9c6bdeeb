//! The background tasks of a node.
use super::{
    parts::{Changes, MailPath, NodeHandles},
    tasks::Tasks,
};
use crate::{
    daily_accounts,
    destinations::tokens::TokenClient,
    evidence::{Cosigner, batches, outcomes, witnesses},
    members::{clock_jumps::ClockWatch, leadership, membership, peer_check, quorum, reclaim, report, zone},
    metrics::replicas,
    monitoring::Monitor,
    policy_view::expiry,
    queue::brakes::trips::Trips,
    suppression::feed::Feeder,
    volume::{compaction, conversion, disk, erasure, policy_secrets, scrub},
    webhooks,
};
use tokio_util::sync::CancellationToken;

/// Spawns all background tasks. They end when `stop` is cancelled.
pub(super) fn start(tasks: &Tasks, common: NodeHandles, mail: MailPath, changes: Changes, stop: &CancellationToken) {
    keep_members(tasks, &common, &mail, stop);
    keep_volume(tasks, &common, stop);
    let expiry = expiry::run(
        common.policy.clone(),
        common.groups.clone(),
        common.clock.clone(),
        common.metrics.clone(),
        stop.clone(),
    );
    tasks.spawn("expiry", expiry);
    let webhooks = webhooks::run(
        common.groups.clone(),
        common.policy.clone(),
        common.metrics.clone(),
        common.config.hostname.clone(),
        stop.clone(),
    );
    tasks.spawn("webhooks", webhooks);
    let feeder = Feeder {
        groups: common.groups.clone(),
        proposer: common.proposer.clone(),
        policy: common.policy.clone(),
        metrics: common.metrics.clone(),
    };
    tasks.spawn("suppression", feeder.run(stop.clone()));
    let submitter_metrics = daily_accounts::metrics::run(
        common.groups.clone(),
        common.policy.clone(),
        common.metrics.clone(),
        stop.clone(),
    );
    tasks.spawn("submitter metrics", submitter_metrics);
    tasks.spawn("search index", common.search.clone().run(stop.clone()));
    let MailPath { dispatch, recorder, coordinator, .. } = mail;
    let tokens = TokenClient::new(coordinator.clone());
    let stop = || stop.clone();
    tasks.spawn("quota coordinator", coordinator.follow_leadership(stop()));
    tasks.spawn("tokens", dispatch.clone().supply_tokens(tokens, stop()));
    tasks.spawn("watched destinations", dispatch.clone().count_watched(stop()));
    let trips = Trips {
        proposer: common.proposer.clone(),
        policy: common.policy.clone(),
        dispatch: dispatch.clone(),
        metrics: common.metrics.clone(),
    };
    tasks.spawn("brakes", trips.run(stop()));
    let monitor = Monitor {
        proposer: common.proposer,
        policy: common.policy,
        dispatch: dispatch.clone(),
        metrics: common.metrics,
    };
    tasks.spawn("monitor", monitor.run(stop()));
    tasks.spawn("watchdog", dispatch.clone().watch(recorder.clone(), stop()));
    tasks.spawn("delay notices", recorder.clone().send_delay_dsns(stop()));
    let Changes { effects, missed } = changes;
    tasks.spawn("dispatch", dispatch.run(recorder, effects, missed, stop()));
}

/// Spawns the tasks for membership, leadership and the evidence log.
fn keep_members(tasks: &Tasks, common: &NodeHandles, mail: &MailPath, stop: &CancellationToken) {
    let groups = || common.groups.clone();
    let proposer = || common.proposer.clone();
    let stop = || stop.clone();
    let reachability = || common.reachability.clone();
    let dispatch = mail.dispatch.clone();
    let leading = leadership::run(groups(), mail.advertisements.clone(), reachability(), stop());
    tasks.spawn("leadership", leading);
    tasks.spawn("membership", membership::run(groups(), reachability(), stop()));
    tasks.spawn("report", report::run(groups(), proposer(), stop()));
    let configured = common.config.zone.clone();
    tasks.spawn("zone", zone::run(configured, proposer(), stop()));
    tasks.spawn("reclaim", reclaim::run(groups(), proposer(), stop()));
    tasks.spawn("traces", batches::run(groups(), proposer(), stop()));
    let cosigner = Cosigner {
        groups: groups(),
        proposer: proposer(),
        store: common.store.clone(),
        name: format!("{}/{}", common.cluster_name, common.config.name),
    };
    tasks.spawn("cosigner", cosigner.run(stop()));
    let witnesses = common.witnesses.clone();
    let asked = witnesses::run(witnesses, groups(), proposer(), stop());
    tasks.spawn("witnesses", asked);
    let timestamper = common.timestamper.clone();
    let logs_outcomes = timestamper.is_enabled();
    tasks.spawn("outcomes", outcomes::run(groups(), logs_outcomes, stop()));
    tasks.spawn("time stamps", timestamper.run(groups(), proposer(), stop()));
    let peer_check = peer_check::run(
        common.config.clone(),
        common.identity.clone(),
        groups(),
        common.store.clone(),
        peer_check::Results {
            checked_peers: common.checked_peers.clone(),
            reachability: reachability(),
            metrics: common.metrics.clone(),
        },
        move || !dispatch.relays().is_empty(),
        stop(),
    );
    tasks.spawn("peer check", peer_check);
    let clock_watch = ClockWatch {
        proposer: proposer(),
        store: common.store.clone(),
        metrics: common.metrics.clone(),
        accept_after: common.config.accept_clock_jump_after.0,
    };
    tasks.spawn("clock", clock_watch.run(stop()));
    let election_max = common.config.raft.election_max.0;
    tasks.spawn("quorum", quorum::run(groups(), election_max, stop()));
    let replica_metrics = replicas::run(groups(), common.metrics.clone(), stop());
    tasks.spawn("replica metrics", replica_metrics);
}

fn keep_volume(tasks: &Tasks, common: &NodeHandles, stop: &CancellationToken) {
    let NodeHandles { config, groups, store, metrics, .. } = common;
    let history = config.history.clone();
    let trace = config.trace.clone();
    let compaction = compaction::run(groups.clone(), history, config.events, trace, stop.clone());
    tasks.spawn("compaction", compaction);
    let space = disk::Space::new(config.disk_reserve.0, config.disk_ballast.0);
    let disk = disk::run(groups.clone(), store.clone(), space, metrics.clone(), stop.clone());
    tasks.spawn("disk", disk);
    let scrub = scrub::run(store.clone(), config.scrub.clone(), metrics.clone(), stop.clone());
    tasks.spawn("scrub", scrub);
    let volume = erasure::Volume { groups: groups.clone(), store: store.clone(), space, metrics: metrics.clone() };
    let erasure = erasure::run(volume.clone(), config.erase_data_within(), stop.clone());
    tasks.spawn("erasure", erasure);
    let secrets = policy_secrets::run(groups.clone(), config.erase_secrets_within(), stop.clone());
    tasks.spawn("policy secrets", secrets);
    let rate = config.scrub.rate.0;
    let encryption = conversion::encrypt(volume.clone(), rate, stop.clone());
    tasks.spawn("encryption", encryption);
    let conversion = conversion::make_erasable(volume, rate, stop.clone());
    tasks.spawn("conversion", conversion);
}
