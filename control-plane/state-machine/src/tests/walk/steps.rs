//! The steps of the random walk, and the commands that they propose.
use super::*;

#[derive(Debug, Clone)]
pub(super) enum Do {
    Enqueue { n: u8, recipients: usize, leased: bool },
    EnqueueChunks { n: u8, chunks: u32, size: u64 },
    Chunk { n: u8, seq: u32 },
    Abort { n: u8 },
    Lease { items: Vec<(u8, Vec<u32>)> },
    Renew { n: u8, stale: bool, other: bool },
    Report { n: u8, stale: bool, results: Vec<(u32, u8)>, dsn: bool },
    Expire { n: u8, recipients: Vec<u32>, dsn: bool },
    Release { n: u8, stale: bool, expired: bool },
    Hold { n: u8, on: bool },
    Retry { n: u8 },
    Sweep { age: u64 },
    Repeat,
}

pub(super) fn step() -> impl Strategy<Value = Do> {
    let n = || 1u8..5;
    let r = || 0u32..4;
    let rs = || prop::collection::vec(r(), 1..4);
    prop_oneof![
        3 => (n(), 1usize..4, any::<bool>()).prop_map(|(n, recipients, leased)| Do::Enqueue { n, recipients, leased }),
        1 => (n(), 1u32..4, 0u64..14).prop_map(|(n, chunks, size)| Do::EnqueueChunks { n, chunks, size }),
        1 => (n(), 1u32..4).prop_map(|(n, c)| Do::EnqueueChunks { n, chunks: c, size: u64::from(c) * 4 }),
        3 => (n(), 0u32..3).prop_map(|(n, seq)| Do::Chunk { n, seq }),
        1 => n().prop_map(|n| Do::Abort { n }),
        4 => prop::collection::vec((n(), rs()), 1..3).prop_map(|items| Do::Lease { items }),
        1 => (n(), any::<bool>(), any::<bool>()).prop_map(|(n, stale, other)| Do::Renew { n, stale, other }),
        4 => (n(), prop::bool::weighted(0.2), prop::collection::vec((r(), 0u8..3), 1..4), any::<bool>())
            .prop_map(|(n, stale, results, dsn)| Do::Report { n, stale, results, dsn }),
        1 => (n(), rs(), any::<bool>()).prop_map(|(n, recipients, dsn)| Do::Expire { n, recipients, dsn }),
        2 => (n(), prop::bool::weighted(0.2), any::<bool>())
            .prop_map(|(n, stale, expired)| Do::Release { n, stale, expired }),
        1 => (n(), any::<bool>()).prop_map(|(n, on)| Do::Hold { n, on }),
        1 => n().prop_map(|n| Do::Retry { n }),
        1 => (0u64..3_000).prop_map(|age| Do::Sweep { age }),
        1 => Just(Do::Repeat),
    ]
}

/// Returns the command for a step, and the size of its body in bytes.
pub(super) fn op(s: &Do, model: &Model, dsn_id: &mut u8) -> (Op, usize) {
    let epoch = |n: u8, stale: bool| if stale { 7_000_000 } else { model.epoch(n) };
    let reference = |n, stale| vec![v1::LeaseRef { id: raw(n), epoch: epoch(n, stale), until_ms: 0 }];
    let mut report = |wanted: bool| {
        let Op::Enqueue(o) = enqueue(*dsn_id, 1, 7, 0) else { panic!() };
        *dsn_id += u8::from(wanted);
        wanted.then_some(o)
    };
    match s {
        Do::Enqueue { n, recipients, leased } => {
            let Op::Enqueue(mut o) = enqueue(*n, *recipients, 5, 0) else { panic!() };
            if *leased {
                o.holder = "r".into();
                o.lease_until_ms = model.now + 500;
            }
            (Op::Enqueue(o), 5)
        }
        Do::EnqueueChunks { n, chunks, size } => (enqueue(*n, 1, *size, *chunks), 0),
        Do::Chunk { n, seq } => (Op::Chunk(v1::BodyChunkOp { id: raw(*n), seq: *seq, length: 4 }), 4),
        Do::Abort { n } => (Op::Abort(v1::AbortOp { id: raw(*n) }), 0),
        Do::Lease { items } => {
            let items = items.iter().map(|(n, r)| v1::LeaseItem { id: raw(*n), recipients: r.clone() }).collect();
            (Op::Lease(v1::LeaseOp { holder: "r".into(), until_ms: model.now + 500, items }), 0)
        }
        Do::Renew { n, stale, other } => {
            let holder = if *other { "q" } else { "r" };
            let leases = reference(*n, *stale);
            (Op::Renew(v1::RenewOp { holder: holder.into(), until_ms: model.now + 900, leases }), 0)
        }
        Do::Release { n, stale, expired } => {
            (Op::Release(v1::ReleaseOp { leases: reference(*n, *stale), expired: *expired, ..Default::default() }), 0)
        }
        Do::Retry { n } => (Op::Retry(v1::RetryOp { ids: vec![raw(*n)], actor: "someone".into() }), 0),
        Do::Hold { n, on } => (
            Op::Hold(v1::HoldOp {
                ids: vec![raw(*n)],
                reason: if *on { "why" } else { "" }.into(),
                actor: "someone".into(),
                ..Default::default()
            }),
            0,
        ),
        Do::Report { n, stale, results, dsn } => {
            let results = results
                .iter()
                .map(|(r, o)| v1::RecipientResult {
                    recipient: *r,
                    outcome: [Outcome::Delivered, Outcome::Failed, Outcome::Deferred][*o as usize].into(),
                    retry_at_ms: model.now + 200,
                    ..Default::default()
                })
                .collect();
            let dsn = report(*dsn);
            let body = if dsn.is_some() { 7 } else { 0 };
            (Op::Results(v1::ResultsOp { id: raw(*n), epoch: epoch(*n, *stale), results, dsn }), body)
        }
        Do::Expire { n, recipients, dsn } => {
            let results = recipients
                .iter()
                .map(|r| v1::RecipientResult {
                    recipient: *r,
                    outcome: Outcome::Failed.into(),
                    expired: true,
                    ..Default::default()
                })
                .collect();
            let dsn = report(*dsn);
            let body = if dsn.is_some() { 7 } else { 0 };
            (Op::Results(v1::ResultsOp { id: raw(*n), epoch: 0, results, dsn }), body)
        }
        Do::Sweep { age } => {
            let before = model.now.saturating_sub(*age);
            let sweep =
                v1::SweepOp { dedupe_before_ms: before, upload_before_ms: before, limit: 10_000, ..Default::default() };
            (Op::Sweep(sweep), 0)
        }
        Do::Repeat => panic!("resolved by the caller"),
    }
}
