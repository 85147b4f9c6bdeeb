//! Tests of which frames the lease table sends, and when.
use super::*;
use crate::members::Members;
use std::sync::Arc;
use tokio_util::{sync::CancellationToken, task::TaskTracker};

const NODE: NodeId = NodeId(7);
const EPOCH: u64 = 5;

type Sent = mpsc::Receiver<v1::DeliverRequest>;

/// Creates a table with one stream that has `credits` credits. Returns the table, the stream's
/// generation and the receiver of its frames.
fn table(credits: u32) -> (LeaseTable, u64, Sent) {
    let dial = |_: &str| {
        let nobody = tonic::transport::Endpoint::from_static("http://127.0.0.1:1");
        Ok(nobody.connect_lazy())
    };
    let members = Members::new(Vec::new(), Arc::new(dial));
    let client = QueueClient::new(members.dial("nobody").unwrap());
    let stop = CancellationToken::new();
    let submit = SubmitClient::start("relay-1", members, &TaskTracker::new(), stop);
    let table = LeaseTable::new(submit);
    let (frames, sent) = mpsc::channel(64);
    let link = Link {
        node: NODE,
        generation: 0,
        frames,
        client,
        credits,
        counted: Instant::now(),
        credit: 0,
        last_sent: Instant::now(),
        hello_sent: false,
    };
    let generation = table.join(link).unwrap();
    table.grant(NODE, generation);
    (table, generation, sent)
}

fn id() -> Bytes {
    Bytes::from_static(&[1; 16])
}

fn lease(recipients: u32) -> v1::Lease {
    let recipients = (0..recipients).map(|recipient| v1::LeasedRecipient { recipient, ..Default::default() });
    v1::Lease { id: id(), epoch: EPOCH, lease_ms: 600_000, recipients: recipients.collect(), ..Default::default() }
}

/// Drains the frames sent so far, and returns those that `interest` selects.
fn drain_frames<T>(sent: &mut Sent, interest: impl Fn(Frame) -> Option<T>) -> Vec<T> {
    let frames = std::iter::from_fn(|| sent.try_recv().ok());
    frames.filter_map(|r| interest(r.frame?)).collect()
}

fn credits(sent: &mut Sent) -> Vec<u32> {
    drain_frames(sent, |frame| match frame {
        Frame::Credit(c) => Some(c.leases),
        _ => None,
    })
}

#[tokio::test(start_paused = true)]
async fn credits_that_were_lost_on_the_way_come_back_when_they_are_counted() {
    let (table, generation, mut sent) = table(7);
    assert_eq!(credits(&mut sent), [7]);
    // One lease arrives. The node may have spent the other credits on leases that were lost in
    // transit.
    let now = Instant::now();
    table.leased(&lease(1), NODE, generation, now).unwrap();
    table.scan();
    assert!(credits(&mut sent).is_empty());
    tokio::time::advance(CREDIT_RESET_INTERVAL).await;
    table.scan();
    assert_eq!(credits(&mut sent), [0, 6]);
    table.scan();
    assert!(credits(&mut sent).is_empty());
    // A paused relay returns no credits.
    table.pause();
    tokio::time::advance(CREDIT_RESET_INTERVAL).await;
    table.scan();
    assert_eq!(credits(&mut sent), [0]);
}

#[tokio::test(start_paused = true)]
async fn a_long_running_lease_returns_its_credit_early_unless_there_are_too_many() {
    let (table, generation, mut sent) = table(1);
    assert_eq!(credits(&mut sent), [1]);
    let max = u64::from(LONG_RUNNING_PER_CREDIT);
    for epoch in 0..=max {
        let lease = v1::Lease { epoch, ..lease(1) };
        let now = Instant::now();
        table.leased(&lease, NODE, generation, now).unwrap();
        for _ in 0..2 {
            table.renewed(&v1::RenewAck { id: id(), epoch, lease_ms: 600_000, since_ms: 0 });
        }
        table.scan();
        let given = if epoch < max { vec![1] } else { vec![] };
        assert_eq!(credits(&mut sent), given, "lease {epoch}");
    }
    for (epoch, given) in [(0, vec![]), (max, vec![1])] {
        table.give_back(vec![v1::LeaseRef { id: id(), epoch, until_ms: 0 }], None);
        table.scan();
        assert_eq!(credits(&mut sent), given, "end of lease {epoch}");
    }
    tokio::time::advance(CREDIT_RESET_INTERVAL).await;
    table.scan();
    assert_eq!(credits(&mut sent), [0, 1], "those that last do not count");
}

#[tokio::test(start_paused = true)]
async fn a_result_for_a_dropped_lease_is_sent_and_returns_no_credit() {
    let (table, generation, mut sent) = table(2);
    let began = Instant::now();
    table.leased(&lease(1), NODE, generation, began).unwrap();
    let length = Duration::from_millis(lease(1).lease_ms);
    tokio::time::advance(length + GRACE + SCAN_INTERVAL).await;
    table.scan();
    // All credits have been returned.
    assert_eq!(credits(&mut sent).last(), Some(&2));
    table.report(v1::Report {
        id: id(),
        epoch: EPOCH,
        recipients: vec![v1::RecipientReport::default()],
        ..Default::default()
    });
    assert_eq!(table.unacknowledged(), 1);
    tokio::time::advance(UNACKNOWLEDGED_GRACE + SCAN_INTERVAL).await;
    table.scan();
    assert_eq!(table.unacknowledged(), 0);
    assert_eq!(credits(&mut sent), [0, 2]);
}

#[tokio::test(start_paused = true)]
async fn an_unacknowledged_result_outlives_its_lease_by_an_hour_and_holds_no_credit() {
    let (table, generation, mut sent) = table(2);
    assert_eq!(credits(&mut sent), [2]);
    for epoch in [EPOCH, EPOCH + 1] {
        let lease = v1::Lease { epoch, ..lease(1) };
        let now = Instant::now();
        table.leased(&lease, NODE, generation, now).unwrap();
    }
    table.report(v1::Report {
        id: id(),
        epoch: EPOCH,
        recipients: vec![v1::RecipientReport::default()],
        ..Default::default()
    });
    let length = Duration::from_millis(lease(1).lease_ms);
    tokio::time::advance(length + GRACE + SCAN_INTERVAL).await;
    table.scan();
    assert_eq!(table.unacknowledged(), 1);
    assert_eq!(credits(&mut sent), [0, 2]);
    tokio::time::advance(UNACKNOWLEDGED_GRACE).await;
    table.scan();
    assert_eq!(table.unacknowledged(), 0);
}

#[tokio::test]
async fn a_report_that_is_too_long_for_a_frame_goes_in_parts_one_after_the_other() {
    let reported = |sent: &mut Sent| {
        drain_frames(sent, |frame| match frame {
            Frame::Report(r) => Some(r.recipients.len()),
            _ => None,
        })
    };
    let (table, generation, mut sent) = table(1);
    let all = u32::try_from(MAX_RECIPIENTS_PER_FRAME).unwrap() + 1;
    let now = Instant::now();
    table.leased(&lease(all), NODE, generation, now).unwrap();
    let recipients = (0..all).map(|recipient| v1::RecipientReport { recipient, ..Default::default() });
    table.report(v1::Report { id: id(), epoch: EPOCH, recipients: recipients.collect(), ..Default::default() });
    let ack = v1::ReportAck { id: id(), epoch: EPOCH, accepted: true };
    assert_eq!(reported(&mut sent), [MAX_RECIPIENTS_PER_FRAME]);
    table.acknowledged(&ack);
    assert_eq!(reported(&mut sent), [1]);
    assert_eq!(table.unacknowledged(), 1);
    table.acknowledged(&ack);
    assert_eq!(table.unacknowledged(), 0);
}

#[tokio::test]
async fn a_lease_is_returned_only_after_its_earlier_results_are_acknowledged() {
    let returned = |sent: &mut Sent| {
        drain_frames(sent, |frame| match frame {
            Frame::GiveBack(r) => Some((r.leases.len(), r.provider?.provider)),
            _ => None,
        })
    };
    let (table, generation, mut sent) = table(1);
    let now = Instant::now();
    table.leased(&lease(2), NODE, generation, now).unwrap();
    table.report(v1::Report {
        id: id(),
        epoch: EPOCH,
        recipients: vec![v1::RecipientReport::default()],
        ..Default::default()
    });
    let reference = v1::LeaseRef { id: id(), epoch: EPOCH, until_ms: 0 };
    table.correct_provider(reference, "big".to_owned());
    assert!(returned(&mut sent).is_empty());
    table.acknowledged(&v1::ReportAck { id: id(), epoch: EPOCH, accepted: true });
    assert_eq!(returned(&mut sent), [(1, "big".to_owned())]);
    table.scan();
    assert_eq!(credits(&mut sent), [1]);
}

#[tokio::test]
async fn a_node_receives_our_source_addresses_when_they_are_known_or_change() {
    let (table, generation, mut sent) = table(8);
    let mut received = move || match sent.try_recv().map(|r| r.frame) {
        Ok(Some(Frame::Hello(hello))) => hello.egress.unwrap().addresses,
        Ok(Some(Frame::Credit(c))) => vec![c.leases.to_string()],
        other => panic!("{other:?}"),
    };
    // The source addresses are not known yet, so only credits are sent.
    assert_eq!(received(), ["8"]);
    table.set_source_addresses(vec!["192.0.2.5".into()]);
    assert_eq!(received(), ["192.0.2.5"]);
    table.set_source_addresses(Vec::new());
    assert!(received().is_empty());
    table.grant(NODE, generation);
    assert_eq!(received(), ["8"], "it knows them");
}

#[tokio::test]
async fn a_node_is_told_of_an_orderly_stop_by_the_incarnation_that_stops() {
    let (table, _, mut sent) = table(8);
    table.set_source_addresses(Vec::new());
    table.pause();
    let hellos = drain_frames(&mut sent, |frame| match frame {
        Frame::Hello(hello) => Some((hello.incarnation, hello.stopping)),
        _ => None,
    });
    let incarnation = table.incarnation();
    assert_eq!(hellos, [(incarnation, false), (incarnation, true)]);
}

#[tokio::test(start_paused = true)]
async fn a_lease_waits_while_too_many_outcomes_of_its_node_are_not_recorded() {
    use futures_util::FutureExt;
    let (table, generation, _sent) = table(7);
    for (epoch, node) in [(1, NODE), (2, NODE), (3, NODE), (4, NodeId(8))] {
        let lease = v1::Lease { epoch, ..lease(1) };
        table.leased(&lease, node, generation, Instant::now());
    }
    for epoch in [1, 2] {
        table.report(v1::Report {
            id: id(),
            epoch,
            recipients: vec![v1::RecipientReport::default()],
            ..Default::default()
        });
    }
    let message = message_id("id", &id()).unwrap();
    let of_another_node = table.until_recorded((message, 4), 2);
    assert!(of_another_node.now_or_never().is_some());
    let mut third = std::pin::pin!(table.until_recorded((message, 3), 2));
    assert!(third.as_mut().now_or_never().is_none());
    table.acknowledged(&v1::ReportAck { id: id(), epoch: 1, accepted: true });
    assert!(third.now_or_never().is_some());
}
