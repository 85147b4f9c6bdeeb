//! Runs random logs of all shard commands against a naive model, then drains the queue. Every
//! accepted recipient must reach exactly one final state, and no row may remain.
mod events;
mod model;
mod steps;

use super::*;
use crate::DEDUPE_WINDOW_MS;
use model::{Is, Mail, Model};
use sealane_records::v1::dedupe_record::Fate;
use steps::{Do, op, step};

fn number(raw: &[u8]) -> u8 {
    raw[15]
}

/// Checks that the tables agree with the model.
fn compare(log: &Log, model: &Model) -> Result<(), TestCaseError> {
    let mail: BTreeMap<u8, Mail> = queries::list(&log.tables, None, usize::MAX, None)
        .unwrap()
        .into_iter()
        .map(|m| {
            let recipients = m
                .recipients
                .iter()
                .map(|r| {
                    let is = match r.state() {
                        State::Waiting => Is::Waiting { due: r.due_ms },
                        State::Leased => Is::Leased { epoch: r.epoch, until: r.lease_until_ms },
                        State::Held => Is::Held,
                        _ => Is::Over,
                    };
                    (is, r.attempts, r.lost_holders)
                })
                .collect();
            let bodies = m.record.body.iter().map(|p| p.log_index).collect();
            let mail = Mail {
                recipients,
                bodies,
                hold: !m.record.hold.is_empty(),
                index: m.record.log_index,
                expires: m.record.expires_at_ms,
                kept: m.record.kept,
            };
            (number(m.id.as_bytes()), mail)
        })
        .collect();
    prop_assert_eq!(&mail, &model.mail);
    let fates: BTreeMap<u8, (Fate, u64)> = log
        .tables
        .scan(Table::Dedupe, b"", b"", usize::MAX)
        .unwrap()
        .into_iter()
        .map(|(k, v)| {
            let record = v1::DedupeRecord::decode(v).unwrap();
            (number(&k), (record.fate(), record.at_ms))
        })
        .collect();
    prop_assert_eq!(&fates, &model.fate);
    let uploads = log.tables.scan(Table::Upload, b"", b"", usize::MAX).unwrap().len();
    prop_assert_eq!(uploads, model.uploads.len());
    events::compare(log, model)
}

struct Pair {
    log: Log,
    twin: Log,
    model: Model,
}

impl Pair {
    fn commit(&mut self, s: &Do, op: Op, body: usize) -> Result<(), TestCaseError> {
        self.model.index += 1;
        self.log.now = self.model.now;
        self.twin.now = self.model.now;
        let answer = self.log.commit(op.clone(), body);
        prop_assert_eq!(&self.twin.commit(op.clone(), body), &answer);
        if let Some(expected) = self.model.step(s, &op) {
            match &answer {
                Answer::Counted(c) => prop_assert_eq!(c.effective, expected),
                other => prop_assert!(false, "{other:?}"),
            }
        }
        compare(&self.log, &self.model)
    }

    /// Releases all leases, delivers all mail, and advances time until the sweep has deleted
    /// everything.
    fn drain(&mut self) -> Result<(), TestCaseError> {
        for n in self.model.mail.keys().copied().collect::<Vec<_>>() {
            while self.model.epoch(n) != 1_000_000 {
                let s = Do::Release { n, stale: false, expired: false };
                let (op, body) = op(&s, &self.model, &mut 0);
                self.commit(&s, op, body)?;
            }
        }
        for n in self.model.mail.keys().copied().collect::<Vec<_>>() {
            let s = Do::Hold { n, on: false };
            let (op, body) = op(&s, &self.model, &mut 0);
            self.commit(&s, op, body)?;
        }
        self.model.now += 10_000;
        for n in self.model.mail.keys().copied().collect::<Vec<_>>() {
            let all: Vec<u32> = (0..4).collect();
            let lease = Do::Lease { items: vec![(n, all.clone())] };
            let (o, body) = op(&lease, &self.model, &mut 0);
            self.commit(&lease, o, body)?;
            let results = all.into_iter().map(|r| (r, 0)).collect();
            let report = Do::Report { n, stale: false, results, dsn: false };
            let (o, body) = op(&report, &self.model, &mut 0);
            self.commit(&report, o, body)?;
        }
        for _ in 0..6 {
            // Advance in half hours, because a jump of more than an hour would need confirmation.
            self.model.now += DEDUPE_WINDOW_MS / 2;
            let sweep = Do::Sweep { age: 1 };
            let (o, body) = op(&sweep, &self.model, &mut 0);
            self.commit(&sweep, o, body)?;
        }
        Ok(())
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, ..ProptestConfig::default() })]

    #[test]
    fn every_accepted_recipient_reaches_one_end_and_nothing_stays(
        steps in prop::collection::vec((step(), 0u64..400), 0..70),
        // The message ids are recent for the first start time, and too old to deduplicate for the
        // second.
        start in prop_oneof![Just(1_000), Just(DEDUPE_WINDOW_MS)],
    ) {
        let mut pair = Pair { log: Log::default(), twin: Log::default(), model: Model::default() };
        pair.model.now = start;
        events::begin(&mut pair.log);
        events::begin(&mut pair.twin);
        let mut dsn_id = 100;
        let mut last: Option<(Do, Op, usize)> = None;
        for (s, wait) in steps {
            pair.model.now += wait;
            let (s, o, body) = match s {
                // Commit the last proposal a second time. Results with a DSN are skipped, because
                // the model gives every DSN a new id.
                Do::Repeat => match last.take() {
                    Some((s, Op::Results(o), body)) if o.dsn.is_none() => (s, Op::Results(o), body),
                    Some((_, Op::Results(_), _)) | None => continue,
                    Some(other) => other,
                },
                s => {
                    let (o, body) = op(&s, &pair.model, &mut dsn_id);
                    (s, o, body)
                }
            };
            let s = match (&s, &o) {
                // A repeated sweep keeps its original cut-off time.
                (Do::Sweep { .. }, Op::Sweep(o)) => Do::Sweep { age: pair.model.now - o.dedupe_before_ms },
                // A repeated lease keeps its original deadline, which the model cannot express, so
                // skip it.
                (Do::Enqueue { .. }, Op::Enqueue(o)) if !o.holder.is_empty() && o.lease_until_ms != pair.model.now + 500 => continue,
                (Do::Lease { .. }, Op::Lease(o)) if o.until_ms != pair.model.now + 500 => continue,
                _ => s,
            };
            last = Some((s.clone(), o.clone(), body));
            pair.commit(&s, o, body)?;
        }
        pair.drain()?;
        prop_assert_eq!(pair.model.accepted, pair.model.ended);
        prop_assert!(pair.model.mail.is_empty() && pair.model.fate.is_empty());
        // Sweep the history too, and delete the sweep's cursor, the only row that it leaves.
        for log in [&mut pair.log, &mut pair.twin] {
            while let Answer::Counted(v1::Counted { effective: 1.., .. }) = log.commit(history::forget_all(3), 0) {}
            crate::WriteTables::delete(&mut log.tables, Table::HistoryIndex, b"");
        }
        let mut rows = 0;
        for t in Table::ALL.into_iter().filter(|t| !matches!(t, Table::Clock | Table::Audit | Table::Event)) {
            rows += pair.log.tables.scan(t, b"", b"", usize::MAX).unwrap().len();
        }
        prop_assert_eq!(rows, 0, "rows left");
        prop_assert_eq!(&pair.log.tables.released, &pair.log.bodies, "bodies left");
        prop_assert_eq!(&pair.log.tables, &pair.twin.tables);
    }
}
