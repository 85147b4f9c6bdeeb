//! Messages that a forgotten address shares with other people.
use super::leader::{Exact, Totals, envelope};
use crate::{
    cluster_version::CLUSTER_VERSION,
    evidence::{
        self,
        outcomes::{self, OutcomeTime},
    },
    history::{events, forget::Granularity},
    records::texts::REMOVED,
    tests::{groups::Groups, *},
};
use sealane_types::classifier::Bounce;

const ANN: &str = "ann@a.example";
const BOB: &str = "bob@b.example";
const SHOP: &str = "shop@s.example";

fn cluster(version: u32) -> Groups {
    let mut groups = Groups::new(1);
    groups.version = version;
    let op = v1::RecordClusterVersionOp { version };
    groups.commit(1, Op::RecordClusterVersion(op));
    groups
}

fn history(groups: &Groups, id: MessageId) -> Option<v1::MessageHistory> {
    crate::history::message(groups.of(1), id).unwrap()
}

fn all_events(groups: &Groups) -> Vec<v1::Event> {
    events::read(groups.of(1), 0, usize::MAX).unwrap().events
}

/// Returns the recipients and the text of the reply of each part.
fn replies<'a>(parts: impl IntoIterator<Item = &'a v1::MessageHistoryPart>) -> Vec<(Vec<u32>, &'a str)> {
    let reply = |p: &'a v1::MessageHistoryPart| (p.recipients.clone(), p.reply.as_ref().unwrap());
    let replies = parts.into_iter().map(reply);
    replies.map(|(to, r)| (to, r.text.as_str())).collect()
}

#[test]
fn the_other_recipient_keeps_its_history_its_events_and_its_time_stamp() {
    let mut groups = cluster(CLUSTER_VERSION);
    let enabled = true;
    let salt_key = vec![1; 32].into();
    groups.commit(1, Op::LogOutcomes(v1::LogOutcomesOp { enabled, salt_key }));
    let id = groups.submit(envelope(SHOP, &[ANN, BOB]), |_| {});
    groups.answer(id, &[0], Outcome::Deferred, "she is away");
    groups.answer(id, &[0, 1], Outcome::Deferred, "busy");
    groups.answer(id, &[0, 1], Outcome::Delivered, "for ann@a.example and more");
    groups.log_traces();
    let size = evidence::size(groups.of(0)).unwrap();
    let token = "token".into();
    groups.commit(0, Op::AddTimestamp(v1::AddTimestampOp { size, token }));
    let time = |groups: &Groups, recipient| {
        let m = history(groups, id).unwrap();
        outcomes::time(groups.of(0), groups.of(1), id, &m, recipient).unwrap()
    };
    let stamped = time(&groups, 1);
    assert!(matches!(stamped, OutcomeTime::Stamped(_)));

    let expected = Totals { shared: 1, ..Totals::default() };
    assert_eq!(groups.forget(&Exact(ANN), Granularity::Parts), expected);
    assert_eq!(time(&groups, 1), stamped);
    assert_eq!(time(&groups, 0), OutcomeTime::NotLogged);
    let m = history(&groups, id).unwrap();
    assert_eq!(m.envelope, Some(envelope(SHOP, &["", BOB])));
    assert_eq!(replies(&m.recipients), [(vec![1], REMOVED)]);
    let steps = m.steps.iter().flat_map(|step| &step.parts);
    assert_eq!((m.steps.len(), replies(steps)), (1, vec![(vec![1], "busy")]));
    let left: Vec<_> = all_events(&groups).into_iter().map(|e| (e.kind().word(), e.recipients.join(" "))).collect();
    let expected = [("accepted", BOB), ("forgotten", ""), ("delayed", BOB), ("delivered", BOB)];
    assert_eq!(left, expected.map(|(kind, to)| (kind, to.to_owned())));

    let again = groups.forget(&Exact(ANN), Granularity::Parts);
    assert_eq!(again, Totals::default());
    assert_eq!(groups.forget(&Exact(BOB), Granularity::Parts).deleted, 1);
    assert!(all_events(&groups).iter().all(v1::Event::is_forgotten));
}

#[test]
fn a_bounce_that_named_the_forgotten_address_still_suppresses_nobody_else() {
    let mut groups = cluster(CLUSTER_VERSION);
    let id = groups.submit(envelope(SHOP, &[ANN, BOB]), |_| {});
    groups.answer(id, &[0, 1], Outcome::Failed, "<ann@a.example> is unknown");
    groups.forget(&Exact(ANN), Granularity::Parts);
    let bounce = all_events(&groups).pop().unwrap();
    assert_eq!(bounce.recipients, [BOB]);
    assert_eq!(bounce.bounce_of(BOB), Bounce::Transient);
}

#[test]
fn a_forgotten_alias_takes_its_mailbox_and_the_salt_of_the_trace_record_along() {
    let mut groups = cluster(CLUSTER_VERSION);
    let mut mail = envelope(SHOP, &["private@p.example", BOB]);
    mail.recipients[0].orcpt = format!("rfc822;{ANN}");
    let id = groups.submit(mail, |op| {
        let facts = op.entry.as_mut().unwrap().backup.get_or_insert_default();
        facts.record_salt = vec![1; 32].into();
    });
    groups.answer(id, &[0, 1], Outcome::Delivered, "for Private@p.example");
    groups.forget(&Exact(ANN), Granularity::Parts);
    let m = history(&groups, id).unwrap();
    assert_eq!(m.envelope, Some(envelope(SHOP, &["", BOB])));
    assert_eq!(replies(&m.recipients), [(vec![1], REMOVED)]);
    assert!(m.entry.unwrap().backup.unwrap().record_salt.is_empty());
}

#[test]
fn steps_beyond_a_page_lose_the_recipient_after_the_record_has() {
    let mut groups = cluster(CLUSTER_VERSION);
    let mut to = vec![BOB; 600];
    to[599] = ANN;
    let id = groups.submit(envelope(SHOP, &to), |_| {});
    for recipient in 0..600 {
        groups.answer(id, &[recipient], Outcome::Failed, "no");
    }
    let totals = groups.forget(&Exact(ANN), Granularity::Parts);
    assert_eq!((totals.shared, totals.mentions), (1, 0));
    assert_eq!(history(&groups, id).unwrap().steps.len(), 599);
}

#[test]
fn with_an_older_member_a_shared_record_goes_whole() {
    let mut groups = cluster(13);
    let shared = groups.submit(envelope(SHOP, &[ANN, BOB]), |_| {});
    groups.answer(shared, &[0, 1], Outcome::Delivered, "ok");
    let mentioning = groups.submit(envelope(SHOP, &[BOB]), |_| {});
    groups.answer(mentioning, &[0], Outcome::Delivered, ANN);
    let expected = Totals { deleted: 1, ..Totals::default() };
    assert_eq!(groups.forget(&Exact(ANN), Granularity::Whole), expected);
    assert!(history(&groups, shared).is_none() && history(&groups, mentioning).is_some());
    let forgotten = all_events(&groups).into_iter().map(|e| e.is_forgotten());
    assert!(forgotten.eq([true, true, false, false]));
}
