//! Tests of how commands are reduced or refused for members with an older cluster version.
use super::*;
use crate::cluster_version::{CLUSTER_VERSION, NeedsUpgrade, for_version, needed_by, reached};
use prost::encoding::bytes::encode;
use prost_types::{DescriptorProto, FileDescriptorSet};
use sealane_records::v1::document::Kind;

fn encoded(op: Op) -> Vec<u8> {
    let command = v1::Command { now_ms: 7, op: Some(op), ..Default::default() };
    command.encode_to_vec()
}

/// Returns the operation that a leader proposes if a member has cluster version 1.
fn cut(op: Op) -> Result<Op, NeedsUpgrade> {
    cut_for(1, op)
}

fn cut_for(version: u32, op: Op) -> Result<Op, NeedsUpgrade> {
    let header = encoded(op);
    let header = for_version(version, &header)?.unwrap_or(header);
    assert!(needed_by(&header) <= version);
    let command = v1::Command::decode(header.as_slice()).unwrap();
    assert_eq!(command.now_ms, 7);
    Ok(command.op.unwrap())
}

fn apply_policy(kind: Kind) -> Op {
    Op::ApplyPolicy(v1::ApplyPolicyOp {
        documents: vec![v1::Document { kind: Some(kind) }],
        actor: "a".into(),
        ..Default::default()
    })
}

/// Returns one encoded message of the type `name` for each field in and below it, which sets only
/// that field.
fn with_each_field(types: &[&DescriptorProto], name: &str) -> Vec<Vec<u8>> {
    let Some(message) = types.iter().find(|m| m.name() == name) else {
        return Vec::new();
    };
    // Some types contain themselves, and are entered only where they first occur on a path.
    let types: Vec<_> = types.iter().copied().filter(|m| m.name() != name).collect();
    let mut all = Vec::new();
    for field in &message.field {
        let name = field.type_name().trim_start_matches(".sealane.v1.");
        for content in [vec![Vec::new()], with_each_field(&types, name)].concat() {
            let mut encoded = Vec::new();
            encode(field.number().try_into().unwrap(), &content, &mut encoded);
            all.push(encoded);
        }
    }
    all
}

fn commands_with_each_field() -> Vec<Vec<u8>> {
    let set = FileDescriptorSet::decode(sealane_records::DESCRIPTORS).unwrap();
    let types: Vec<_> = set.file.iter().flat_map(|f| &f.message_type).collect();
    with_each_field(&types, "Command")
}

#[test]
fn no_field_is_added_to_a_command_without_a_new_cluster_version() {
    let mut counts = [0; CLUSTER_VERSION as usize];
    for command in commands_with_each_field() {
        counts[needed_by(&command) as usize - 1] += 1;
    }
    assert_eq!(
        counts,
        [372, 667, 10, 31, 215, 296, 235, 226, 13, 12, 74, 162, 123, 182, 11, 460, 56, 780, 236],
        "give the new field the option `since`, with an unreleased version: no other count ever changes"
    );
}

#[test]
fn any_cluster_version_can_be_recorded_but_only_for_members_that_have_it() {
    let mut log = Log::default();
    for version in 4..CLUSTER_VERSION + 3 {
        let op = Op::RecordClusterVersion(v1::RecordClusterVersionOp { version });
        for older in 1..version {
            assert_eq!(cut_for(older, op.clone()), Err(NeedsUpgrade));
        }
        assert_eq!(cut_for(version, op.clone()), Ok(op.clone()));
        log.commit(op, 0);
        assert_eq!(reached(&log.tables).unwrap(), version);
    }
}

#[test]
fn what_an_older_node_would_leave_out_is_left_out_for_all() {
    let Op::Enqueue(old) = enqueue(1, 2, 5, 0) else { panic!() };
    assert_eq!(for_version(1, &encoded(Op::Enqueue(old.clone()))), Ok(None));
    let mut new = old.clone();
    let envelope = new.envelope.as_mut().unwrap();
    envelope.long_lines = true;
    envelope.recipients[1].notify = 16;
    assert_eq!(cut(Op::Enqueue(new)), Ok(Op::Enqueue(old)));

    let old = v1::SweepOp { limit: 3, ..Default::default() };
    let new = v1::SweepOp { history_messages: 9, ..old };
    assert_eq!(cut(Op::Sweep(new)), Ok(Op::Sweep(old)));
}

#[test]
fn the_lease_of_a_dead_relay_is_taken_back_during_an_upgrade_too() {
    let release = |holder_died| {
        Op::Release(v1::ReleaseOp { leases: vec![v1::LeaseRef::default()], expired: true, holder_died, pause_ms: 0 })
    };
    assert_eq!(cut(release(true)), Ok(release(false)));
    assert_eq!(cut_for(2, release(true)), Ok(release(false)));
    assert_eq!(cut_for(3, release(true)), Ok(release(true)));
}

#[test]
fn a_sweep_keeps_its_old_rule_for_trace_batches_below_version_4() {
    let sweep = |last_logged_batch| Op::Sweep(v1::SweepOp { limit: 3, last_logged_batch, ..Default::default() });
    for version in 1..4 {
        assert_eq!(cut_for(version, sweep(Some(0))), Ok(sweep(None)));
    }
    assert_eq!(cut_for(4, sweep(Some(0))), Ok(sweep(Some(0))));
}

#[test]
fn trace_batches_are_neither_joined_nor_forgotten_below_version_4() {
    let batch = |padded_root: &'static [u8]| {
        Op::LogTraceBatch(v1::LogTraceBatchOp {
            root: vec![1; 32].into(),
            padded_root: padded_root.into(),
            ..Default::default()
        })
    };
    let forget = Op::ForgetTraceBatches(v1::ForgetTraceBatchesOp::default());
    for version in [2, 3] {
        assert_eq!(cut_for(version, batch(&[2; 32])), Ok(batch(&[])));
        assert_eq!(cut_for(version, forget.clone()), Err(NeedsUpgrade));
    }
    for op in [batch(&[2; 32]), forget] {
        assert_eq!(needed_by(&encoded(op.clone())), 4);
        assert_eq!(cut_for(4, op.clone()), Ok(op));
    }
}

#[test]
fn a_restored_message_loses_its_count_of_deaths_below_version_3() {
    let restore = |dead_holders| {
        let recipient = v1::RecipientRecord { dead_holders, last_attempt_ms: 5, ..Default::default() };
        Op::Restore(v1::RestoreOp {
            step: Some(v1::restore_op::Step::Message(v1::RestoredMessage {
                recipients: vec![recipient; 2],
                ..Default::default()
            })),
            ..Default::default()
        })
    };
    assert_eq!(cut_for(2, restore(1)), Ok(restore(0)));
}

#[test]
fn smime_keys_of_users_are_refused_below_version_3() {
    let protection = |users| {
        Kind::Protection(v1::ProtectionDocument {
            smime: Some(v1::SmimeKey::default()),
            smime_users: vec![v1::SmimeKey::default(); users],
            ..Default::default()
        })
    };
    let restore = |kind| {
        Op::RestoreCluster(v1::RestoreClusterOp {
            documents: vec![v1::Document { kind: Some(kind) }],
            ..Default::default()
        })
    };
    for op in [apply_policy(protection(1)), restore(protection(1))] {
        assert_eq!(cut_for(2, op.clone()), Err(NeedsUpgrade));
        assert_eq!(cut_for(3, op.clone()), Ok(op));
    }
    let single = apply_policy(protection(0));
    assert_eq!(cut_for(2, single.clone()), Ok(single));
}

#[test]
fn flow_documents_and_their_routes_are_refused_below_version_5() {
    let Op::Enqueue(mut routed) = enqueue(1, 1, 5, 0) else { panic!() };
    routed.envelope.as_mut().unwrap().flow = Some(Box::default());
    let document = apply_policy(Kind::Flow(v1::FlowDocument::default()));
    for op in [document, Op::Enqueue(routed)] {
        for version in 1..5 {
            assert_eq!(cut_for(version, op.clone()), Err(NeedsUpgrade));
        }
        assert_eq!(cut_for(5, op.clone()), Ok(op));
    }
}

#[test]
fn directories_and_references_to_them_are_refused_below_version_6() {
    let domain = Kind::Domain(v1::DomainDocument { directory: "corp".into(), ..Default::default() });
    let submitter = Kind::Submitter(v1::SubmitterDocument { directory: "corp".into(), ..Default::default() });
    for op in [Kind::Directory(Default::default()), domain, submitter].map(apply_policy) {
        for version in 1..6 {
            assert_eq!(cut_for(version, op.clone()), Err(NeedsUpgrade));
        }
        assert_eq!(cut_for(6, op.clone()), Ok(op));
    }
}

#[test]
fn providers_and_bulk_mail_are_refused_below_version_8() {
    let provider = Kind::Destination(v1::DestinationDocument { mx: vec![".big.example".into()], ..Default::default() });
    let submitter = Kind::Submitter(v1::SubmitterDocument { bulk: true, ..Default::default() });
    for op in [provider, submitter].map(apply_policy) {
        assert_eq!(cut_for(7, op.clone()), Err(NeedsUpgrade));
        assert_eq!(cut_for(8, op.clone()), Ok(op));
    }
}

#[test]
fn subdomains_and_the_catch_all_are_refused_below_version_6() {
    let domain = |name: &str, alias: &[&str]| {
        let alias = alias.iter().map(|name| v1::Alias { local_part: (*name).into(), ..Default::default() });
        Kind::Domain(v1::DomainDocument { name: name.into(), aliases: alias.collect(), ..Default::default() })
    };
    let submitter = |sender: &str| {
        Kind::Submitter(v1::SubmitterDocument {
            senders: vec!["a@a.example".into(), sender.into()],
            ..Default::default()
        })
    };
    for (kind, version) in [
        (domain(".a.example", &[]), 6),
        (domain("a.example", &["x", "*"]), 6),
        (submitter("@.a.example"), 6),
        (domain("a.example", &["*x"]), 2),
        (submitter("@a.example"), 1),
    ] {
        let restore = Op::RestoreCluster(v1::RestoreClusterOp {
            documents: vec![v1::Document { kind: Some(kind.clone()) }],
            ..Default::default()
        });
        for op in [apply_policy(kind), restore] {
            assert_eq!(needed_by(&encoded(op.clone())), version, "{op:?}");
            for older in 1..version {
                assert_eq!(cut_for(older, op.clone()), Err(NeedsUpgrade));
            }
            assert_eq!(cut_for(version, op.clone()), Ok(op));
        }
    }
}

#[test]
fn route_lists_mx_lmtp_and_oauth_are_refused_below_version_6_wherever_they_stand() {
    let places = |route: v1::Route| {
        let route = Some(route);
        let Op::Enqueue(mut routed) = enqueue(1, 1, 5, 0) else { panic!() };
        routed.envelope.as_mut().unwrap().flow = Some(Box::new(v1::FlowDelivery {
            routes: vec![v1::FlowRoute { route: route.clone(), ..Default::default() }],
            ..Default::default()
        }));
        let domain = v1::DomainDocument { route: route.clone(), ..Default::default() };
        let flow = v1::FlowDocument { rules: vec![v1::FlowRule { route, ..Default::default() }], ..Default::default() };
        let [domain, flow] = [Kind::Domain(domain), Kind::Flow(flow)].map(apply_policy);
        [domain, flow, Op::Enqueue(routed)]
    };
    let old = v1::Route { login: Some(v1::RouteLogin::default()), ..Default::default() };
    let changes: [fn(&mut v1::Route); 5] = [
        |r| r.fallbacks.push(v1::Route::default()),
        |r| r.mx = true,
        |r| r.lmtp = true,
        |r| r.socket = "/run/lmtp".into(),
        |r| r.login.as_mut().unwrap().oauth = Some(v1::OauthClient::default()),
    ];
    for change in changes {
        let mut new = old.clone();
        change(&mut new);
        for op in places(new) {
            assert_eq!(cut_for(5, op.clone()), Err(NeedsUpgrade));
            assert_eq!(cut_for(6, op.clone()), Ok(op));
        }
    }
    for op in places(old) {
        assert_eq!(cut_for(5, op.clone()), Ok(op));
    }
}

#[test]
fn mail_flows_without_its_subject_below_version_7_and_refusals_wait() {
    let message = |subject: &str| {
        let Op::Enqueue(mut op) = enqueue(1, 1, 5, 0) else { panic!() };
        op.entry = Some(v1::EntryRecord { subject: subject.into(), ..Default::default() });
        Op::Enqueue(op)
    };
    for version in 1..7 {
        assert_eq!(cut_for(version, message("Lunch")), Ok(message("")));
        let refusals = Op::RecordRefusals(v1::RecordRefusalsOp::default());
        assert_eq!(cut_for(version, refusals), Err(NeedsUpgrade));
    }
    assert_eq!(cut_for(7, message("Lunch")), Ok(message("Lunch")));
}

#[test]
fn api_keys_are_refused_below_version_8_even_if_the_list_is_empty() {
    let submitter =
        Kind::Submitter(v1::SubmitterDocument { api_keys: Some(v1::ApiKeys::default()), ..Default::default() });
    let restore = Op::RestoreCluster(v1::RestoreClusterOp {
        documents: vec![v1::Document { kind: Some(submitter.clone()) }],
        ..Default::default()
    });
    for op in [apply_policy(submitter), restore] {
        assert_eq!(cut_for(7, op.clone()), Err(NeedsUpgrade));
        assert_eq!(cut_for(8, op.clone()), Ok(op));
    }
}

#[test]
fn from_strict_is_refused_below_version_3() {
    let strict = Kind::Submitter(v1::SubmitterDocument {
        author_check: v1::submitter_document::AuthorCheck::Strict.into(),
        ..Default::default()
    });
    let restore = Op::RestoreCluster(v1::RestoreClusterOp {
        documents: vec![v1::Document { kind: Some(strict.clone()) }],
        ..Default::default()
    });
    for op in [apply_policy(strict), restore] {
        assert_eq!(cut_for(2, op.clone()), Err(NeedsUpgrade));
        assert_eq!(cut_for(3, op.clone()), Ok(op));
    }
}

#[test]
fn mail_that_needs_verified_tls_waits_for_the_upgrade() {
    let Op::Enqueue(mut op) = enqueue(1, 1, 5, 0) else { panic!() };
    op.envelope.as_mut().unwrap().require_tls = true;
    assert_eq!(cut(Op::Enqueue(op)), Err(NeedsUpgrade));
}

#[test]
fn what_an_operator_wrote_is_taken_whole_or_refused() {
    let plain = v1::DomainDocument { name: "d.example".into(), ..Default::default() };
    let op = apply_policy(Kind::Domain(plain.clone()));
    assert_eq!(cut(op.clone()), Ok(op.clone()));
    let Op::ApplyPolicy(mut noted) = op.clone() else { panic!() };
    noted.note = Some(v1::PolicyNote::default());
    assert_eq!(cut(Op::ApplyPolicy(noted)), Ok(op), "only about history");

    let new_field = v1::DomainDocument { recipient_delimiter: "+".into(), ..plain };
    assert_eq!(cut(apply_policy(Kind::Domain(new_field))), Err(NeedsUpgrade));
    let new_kind = Kind::DkimKey(v1::DkimKeyDocument::default());
    assert_eq!(cut(apply_policy(new_kind)), Err(NeedsUpgrade));
    let new_command = Op::Steer(v1::SteerOp::default());
    assert_eq!(cut(new_command), Err(NeedsUpgrade));
}

#[test]
fn a_group_remembers_that_its_log_needs_version_2() {
    let mut log = Log::default();
    log.commit(Op::Sweep(v1::SweepOp::default()), 0);
    assert_eq!(reached(&log.tables).unwrap(), 1);
    let sweep = v1::SweepOp { history_messages: 9, ..Default::default() };
    log.commit(Op::Sweep(sweep), 0);
    log.commit(Op::Sweep(v1::SweepOp::default()), 0);
    assert_eq!(reached(&log.tables).unwrap(), 2);
}
