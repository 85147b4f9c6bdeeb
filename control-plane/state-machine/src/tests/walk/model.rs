//! The naive reference model of a shard.
use super::*;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Is {
    Waiting { due: u64 },
    Leased { epoch: u64, until: u64 },
    Held,
    Over,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Mail {
    /// For each recipient: its state, its attempts, and the number of lease holders that went
    /// silent.
    pub(super) recipients: Vec<(Is, u32, u32)>,
    pub(super) bodies: Vec<u64>,
    pub(super) hold: bool,
    pub(super) index: u64,
    pub(super) expires: u64,
    /// Whether an abort was answered with "enqueued", after which the message can no longer be
    /// aborted.
    pub(super) kept: bool,
}

impl Mail {
    fn wait(&mut self, r: usize, due: u64) {
        self.recipients[r].0 = if self.hold { Is::Held } else { Is::Waiting { due } };
    }
}

/// A simplified model of a shard's state.
#[derive(Debug, Default)]
pub(super) struct Model {
    pub(super) now: u64,
    pub(super) index: u64,
    pub(super) mail: BTreeMap<u8, Mail>,
    pub(super) fate: BTreeMap<u8, (Fate, u64)>,
    pub(super) uploads: BTreeMap<(u8, u32), (u64, u64)>,
    pub(super) accepted: u64,
    pub(super) ended: u64,
}

impl Model {
    fn accept(&mut self, n: u8, recipients: usize, bodies: Vec<u64>, leased: bool) {
        let one = if leased {
            let epoch = self.index;
            let until = self.now + 500;
            (Is::Leased { epoch, until }, 1, 0)
        } else {
            (Is::Waiting { due: self.now }, 0, 0)
        };
        self.accepted += recipients as u64;
        let mail = Mail {
            recipients: vec![one; recipients],
            bodies,
            hold: false,
            index: self.index,
            expires: self.now.max(1_000_000),
            kept: false,
        };
        self.mail.insert(n, mail);
    }

    fn known(&self, n: u8) -> bool {
        self.mail.contains_key(&n) || self.fate.contains_key(&n)
    }

    /// Records the fate of message `n`, unless its id is too old to be deduplicated.
    fn set_fate(&mut self, n: u8, fate: Fate) {
        if id(n).time_ms() + DEDUPE_WINDOW_MS >= self.now {
            self.fate.insert(n, (fate, self.now));
        }
    }

    fn recipient(&mut self, n: u8, r: u32) -> Option<&mut (Is, u32, u32)> {
        self.mail.get_mut(&n)?.recipients.get_mut(r as usize)
    }

    /// Returns the epoch of any lease on a recipient of message `n`.
    pub(super) fn epoch(&self, n: u8) -> u64 {
        let recipients = self.mail.get(&n).map(|m| m.recipients.as_slice()).unwrap_or_default();
        recipients
            .iter()
            .find_map(|(is, ..)| match is {
                Is::Leased { epoch, .. } => Some(*epoch),
                _ => None,
            })
            .unwrap_or(1_000_000)
    }

    fn finish(&mut self, n: u8) {
        if self.mail.get(&n).is_some_and(|m| m.recipients.iter().all(|(is, ..)| *is == Is::Over)) {
            self.mail.remove(&n);
            self.set_fate(n, Fate::Finished);
        }
    }

    /// Applies a step at the current `index`, and returns the count that the reply should have, if
    /// any.
    pub(super) fn step(&mut self, s: &Do, op: &Op) -> Option<u32> {
        match s {
            Do::Enqueue { n, recipients, leased } => {
                // Any uploaded chunks of this id are left for the sweep.
                if !self.known(*n) {
                    self.accept(*n, *recipients, vec![self.index], *leased);
                }
                None
            }
            Do::EnqueueChunks { n, chunks, size } => {
                let have: Vec<(u32, u64)> =
                    self.uploads.iter().filter(|((m, _), _)| m == n).map(|((_, s), (i, _))| (*s, *i)).collect();
                let complete = have.iter().map(|(s, _)| *s).eq(0..*chunks) && *size == have.len() as u64 * 4;
                if !self.known(*n) && complete {
                    self.uploads.retain(|(m, _), _| m != n);
                    self.accept(*n, 1, have.into_iter().map(|(_, i)| i).collect(), false);
                }
                None
            }
            Do::Chunk { n, seq } => {
                if !self.known(*n) {
                    self.uploads.entry((*n, *seq)).or_insert((self.index, self.now));
                }
                None
            }
            Do::Abort { n } => {
                let known = self.known(*n);
                let untouched = self.mail.get(n).is_some_and(|m| {
                    let all = &m.recipients;
                    if m.kept {
                        return false;
                    }
                    let first = |is: &Is| matches!(is, Is::Leased { epoch, .. } if *epoch == m.index);
                    all.iter().all(|(is, ..)| first(is)) && all[0].1 == 1
                        || all.iter().all(|(is, attempts, _)| matches!(is, Is::Waiting { .. }) && *attempts == 0)
                });
                if let Some(m) = self.mail.get_mut(n) {
                    m.kept = !untouched;
                }
                if untouched {
                    self.ended += self.mail.remove(n).map_or(0, |m| m.recipients.len() as u64);
                }
                if !known {
                    self.uploads.retain(|(m, _), _| m != n);
                }
                if untouched || !known {
                    self.set_fate(*n, Fate::Aborted);
                }
                None
            }
            Do::Lease { items } => {
                let now = self.now;
                let index = self.index;
                for (n, rs) in items {
                    for r in rs {
                        if let Some((is, attempts, _)) = self.recipient(*n, *r)
                            && matches!(is, Is::Waiting { .. })
                        {
                            *is = Is::Leased { epoch: index, until: now + 500 };
                            *attempts += 1;
                        }
                    }
                }
                None
            }
            Do::Renew { .. } | Do::Release { .. } => {
                let (leases, holder, until) = match op {
                    Op::Renew(o) => (&o.leases, o.holder.as_str(), Some(o.until_ms)),
                    Op::Release(o) => (&o.leases, "r", None),
                    other => panic!("{other:?}"),
                };
                let expired = matches!(op, Op::Release(o) if o.expired);
                let n = number(&leases[0].id);
                let at = leases[0].epoch;
                let now = self.now;
                let Some(m) = self.mail.get_mut(&n) else {
                    return Some(0);
                };
                let mut any = false;
                for r in 0..m.recipients.len() {
                    let Is::Leased { epoch, until: end } = m.recipients[r].0 else {
                        continue;
                    };
                    if epoch != at || holder != "r" {
                        continue;
                    }
                    if let Some(until) = until {
                        if m.expires > now {
                            any = true;
                            let until = until.max(end + 1);
                            m.recipients[r].0 = Is::Leased { epoch, until };
                        }
                        continue;
                    }
                    any = true;
                    let mut due = now;
                    if expired {
                        m.recipients[r].2 += 1;
                        if m.recipients[r].2 >= 5 {
                            due += 3_600_000;
                        }
                    } else {
                        m.recipients[r].1 -= 1;
                    }
                    m.wait(r, due);
                }
                Some(u32::from(any))
            }
            Do::Hold { n, on } => {
                let now = self.now;
                let Some(m) = self.mail.get_mut(n) else {
                    return Some(0);
                };
                m.hold = *on;
                for r in &mut m.recipients {
                    r.0 = match r.0 {
                        Is::Waiting { .. } if *on => Is::Held,
                        Is::Held if !*on => Is::Waiting { due: now },
                        other => other,
                    };
                    if !*on {
                        r.2 = 0;
                    }
                }
                Some(1)
            }
            Do::Retry { n } => {
                let now = self.now;
                let Some(m) = self.mail.get_mut(n) else {
                    return Some(0);
                };
                for r in &mut m.recipients {
                    if let Is::Waiting { due } = r.0 {
                        *r = (Is::Waiting { due: due.min(now) }, r.1, 0);
                    }
                }
                Some(1)
            }
            Do::Report { n, .. } | Do::Expire { n, .. } => {
                let Op::Results(o) = op else { panic!() };
                let mut changes: BTreeMap<u32, Outcome> = BTreeMap::new();
                let over = self.mail.get(n).is_some_and(|m| m.expires <= self.now);
                for result in &o.results {
                    let current = match self.recipient(*n, result.recipient) {
                        Some((Is::Leased { epoch, .. }, ..)) => *epoch == o.epoch,
                        Some((Is::Waiting { .. } | Is::Held, ..)) => o.epoch == 0 && over,
                        _ => false,
                    };
                    if current {
                        changes.entry(result.recipient).or_insert(result.outcome());
                    }
                }
                if o.epoch == 0 && changes.len() < o.results.len() {
                    return Some(0);
                }
                for (r, outcome) in &changes {
                    let due = self.now + 200;
                    if let Some(m) = self.mail.get_mut(n) {
                        let r = *r as usize;
                        m.recipients[r].2 = 0;
                        if *outcome == Outcome::Deferred {
                            m.wait(r, due);
                        } else {
                            m.recipients[r].0 = Is::Over;
                            self.ended += 1;
                        }
                    }
                }
                self.finish(*n);
                if let Some(dsn) = &o.dsn
                    && changes.values().any(|o| *o == Outcome::Failed)
                {
                    self.accept(number(&dsn.id), 1, vec![self.index], false);
                }
                Some(changes.len() as u32)
            }
            Do::Sweep { age } => {
                let before = self.now.saturating_sub(*age);
                let old: Vec<(u8, u32)> =
                    self.uploads.iter().filter(|(_, (_, at))| *at < before).map(|(k, _)| *k).collect();
                for key in &old {
                    self.uploads.remove(key);
                    if !self.known(key.0) {
                        self.set_fate(key.0, Fate::Aborted);
                    }
                }
                let fates = self.fate.len();
                let before = before.min(self.now.saturating_sub(DEDUPE_WINDOW_MS));
                self.fate.retain(|n, _| id(*n).time_ms() >= before);
                Some((old.len() + fates - self.fate.len()) as u32)
            }
            Do::Repeat => None,
        }
    }
}
