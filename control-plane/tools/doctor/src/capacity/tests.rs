use super::*;
use crate::Severity;

const HOUR: u64 = 3_600_000;
const DAY: u64 = DAY_MS;
const GIB: u64 = 1 << 30;
const MESSAGE_BYTES: u64 = 50_000;

fn limits(count: u64) -> Option<v1::RetentionLimits> {
    Some(v1::RetentionLimits { keep_ms: 7 * DAY, count, shard_count: count / 2, shard_count_if_full: count / 20 })
}

/// A leader that keeps `kept` messages, the oldest for `age_ms`, and has taken `today` in a day.
fn shard(shard: u32, kept: u64, age_ms: u64, today: u64) -> v1::ShardCapacity {
    let records = |count| v1::KeptRecords { count, oldest_age_ms: age_ms };
    v1::ShardCapacity {
        shard,
        is_leader: true,
        applied_index: 1,
        history: (kept > 0).then(|| records(kept)),
        events: (kept > 0).then(|| records(2 * kept)),
        oldest_trace_age_ms: (kept > 0).then_some(age_ms),
        recent: Some(v1::RecentMail {
            period_ms: DAY,
            messages: today,
            bytes: today * MESSAGE_BYTES,
            events: 2 * today,
        }),
    }
}

/// A node with the default limits, in a cluster of two shards.
fn node(name: &str, replicas: &[v1::ShardCapacity]) -> v1::NodeCapacity {
    v1::NodeCapacity {
        node: name.to_owned(),
        available_bytes: 1000 * GIB,
        volume_full: false,
        shards: 2,
        replicas: replicas.to_vec(),
        history: limits(1_000_000),
        events: limits(2_000_000),
        trace_retention_ms: None,
    }
}

/// A node whose two shards are alike.
fn even(kept: u64, age_ms: u64, today: u64) -> v1::NodeCapacity {
    node("n1", &[1, 2].map(|n| shard(n, kept, age_ms, today)))
}

fn about(nodes: &[v1::NodeCapacity], subject: &str) -> String {
    let found = evaluate(nodes).into_iter().filter(|f| f.subject == subject);
    let line = |f: Finding| format!("{}: {} → {}", f.severity.as_str(), f.text, f.help);
    found.map(line).collect()
}

#[track_caller]
fn assert_has(found: &str, parts: &[&str]) {
    assert!(parts.iter().all(|part| found.contains(part)), "{found}");
}

#[test]
fn the_default_counts_cut_a_million_messages_a_day_to_24_hours() {
    let nodes = [even(500_000, DAY, 500_000)];
    let cut = "warn: records go back 24h, although history.keep is 7d: history.messages (1000000) cuts them short";
    let raise = "raise history.messages to 8800000 ";
    assert_has(&about(&nodes, "history"), &[cut, raise]);
    assert_has(&about(&nodes, "proofs"), &[cut, "set trace.retention"]);
    let events = ["events.count (2000000) cuts", "events.count to 18000000 "];
    assert_has(&about(&nodes, "events"), &events);
}

#[test]
fn following_the_advice_ends_the_warnings_at_once() {
    let mut raised = even(500_000, DAY, 500_000);
    raised.history = limits(8_800_000);
    raised.events = limits(18_000_000);
    let nodes = [raised];
    assert_eq!(Severity::worst(&evaluate(&nodes)), Severity::Ok);
    assert_has(&about(&nodes, "history"), &["records go back 24h;"]);
}

#[test]
fn a_count_that_todays_rate_will_reach_is_named_before_it_cuts() {
    let expected = "warn: records go back 24h; at today's rate history.messages (1000000) will cut them to 5d";
    let found = about(&[even(100_000, DAY, 100_000)], "history");
    assert_has(&found, &[expected, "That begins in about 4d", "to 1800000 "]);
}

#[test]
fn neither_youth_nor_a_first_burst_nor_expiry_by_age_is_a_warning() {
    let mut burst = even(20_000, 60_000, 20_000);
    for replica in &mut burst.replicas {
        replica.recent.iter_mut().for_each(|m| m.period_ms = 60_000);
    }
    let mut private = even(400, 60_000, 500_000);
    for limits in private.history.iter_mut().chain(&mut private.events) {
        limits.keep_ms = 0;
    }
    for (node, expected) in [
        (even(0, 0, 0), "there are no records; history.keep is 7d"),
        (burst, "records go back 60s; history.keep is 7d"),
        (even(500_000, 7 * DAY, 70_000), "records go back 7d;"),
        (private, "records go back 60s; history.keep is 0s"),
    ] {
        let nodes = [node];
        assert_eq!(Severity::worst(&evaluate(&nodes)), Severity::Ok, "{expected}");
        assert_has(&about(&nodes, "history"), &[expected]);
    }
}

#[test]
fn a_cut_after_a_busy_day_gets_a_higher_count_however_quiet_today_is() {
    let found = about(&[even(500_000, 2 * DAY, 10)], "history");
    assert_has(&found, &["cuts them short", "to 4400000 "]);
}

#[test]
fn the_busiest_shard_decides_and_one_with_little_mail_shortens_nothing() {
    let uneven = [shard(1, 500_000, 2 * DAY, 250_000), shard(2, 9, 6 * DAY, 1)];
    let found = about(&[node("n1", &uneven)], "history");
    assert_has(&found, &["go back 2d,", "to 4400000 "]);
    let quiet = [shard(1, 1, HOUR, 1), shard(2, 9, 6 * DAY, 1)];
    assert_has(&about(&[node("n1", &quiet)], "history"), &["go back 6d;"]);
}

#[test]
fn a_full_volume_cuts_only_the_shards_that_its_node_leads() {
    let mut full = even(50_000, 2 * DAY, 25_000);
    full.volume_full = true;
    full.available_bytes = 0;
    let found = about(std::slice::from_ref(&full), "history");
    let cut = "the full volume of n1 cuts them short → enlarge the volume of n1";
    assert!(found.ends_with(cut), "{found}");

    let leader = node("n2", &full.replicas);
    full.replicas.iter_mut().for_each(|r| r.is_leader = false);
    let nodes = [full, leader];
    assert_has(&about(&nodes, "history"), &["ok: "]);
    let space = ["warn: n1: none above", "enlarge the volume of n1, which"];
    assert_has(&about(&nodes, "free space"), &space);
}

#[test]
fn no_count_cuts_proofs_that_have_a_retention_of_their_own() {
    let mut node = even(500_000, DAY, 500_000);
    node.trace_retention_ms = Some(30 * DAY);
    node.replicas[0].oldest_trace_age_ms = Some(20 * DAY);
    let expected = "ok: records go back 20d; trace.retention is 30d";
    assert_has(&about(&[node], "proofs"), &[expected]);
}

#[test]
fn free_space_lasts_by_the_mail_of_the_shards_that_a_node_holds() {
    let mut both = even(1, HOUR, 500_000);
    let mut one = node("n2", &both.replicas[..1]);
    both.available_bytes = 10 * GIB;
    one.available_bytes = 30 * GIB;
    let nodes = [node("spare", &[]), one, both.clone(), both];
    let expected = "warn: \
        n1: 10.0 GiB above the reserve would last 5h without deliveries, at about 46.6 GiB a day\n\
        n2: 30.0 GiB above the reserve would last 30h without deliveries, at about 23.3 GiB a day\n\
        spare: 1000.0 GiB above the reserve; it has stored no mail in the last day \
        → enlarge the volume of n1, which";
    assert_has(&about(&nodes, "free space"), &[expected]);
}

#[test]
fn a_young_cluster_gets_the_rate_of_its_first_hours_and_no_warning_from_it() {
    for (period_ms, expected) in [(2 * HOUR, "last 21h "), (HOUR / 12, "last 53m ")] {
        let mut young = even(10_000, period_ms, 10_000);
        young.available_bytes = 10 * GIB;
        for replica in &mut young.replicas {
            replica.recent.iter_mut().for_each(|m| m.period_ms = period_ms);
        }
        assert_has(&about(&[young], "free space"), &["ok: ", expected]);
    }
}

#[test]
fn what_was_not_measured_gets_no_figure() {
    assert!(evaluate(&[]).is_empty());
    assert_eq!(about(&[node("spare", &[])], "history"), "");
    let uncounted = v1::ShardCapacity { recent: None, ..shard(1, 9, DAY, 0) };
    let nodes = [node("n1", &[uncounted])];
    assert_has(&about(&nodes, "free space"), &["is not known"]);
    assert_has(&about(&nodes, "events"), &["ok: ", "only 1 of 2 shards"]);
}
