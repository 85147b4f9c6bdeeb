#![allow(clippy::unwrap_used, reason = "tests")]
use super::*;
use proptest::prelude::*;

const DAY: u64 = 86_400;

/// A model of the Secrets and the pods that mount them, with a simulated clock.
#[derive(Debug, Clone)]
struct World {
    now: u64,
    issuer: Issuer,
    made: u32,
    authority: AuthorityFacts,
    identities: Vec<IdentityFacts>,
    /// The leaf certificate and the trusted CAs that each pod has loaded.
    mounted: Vec<Option<(LeafFacts, Vec<String>)>>,
}

impl World {
    fn new(ordinals: u32) -> Self {
        let mut w = Self {
            now: 1_000_000_000,
            issuer: Issuer::Operator,
            made: 0,
            authority: AuthorityFacts::default(),
            identities: Vec::new(),
            mounted: Vec::new(),
        };
        w.scale(ordinals);
        w
    }

    fn scale(&mut self, ordinals: u32) {
        let mut identities = Vec::new();
        let mut mounted = Vec::new();
        for workload in workloads(&Names::new("ns", "mail"), ordinals) {
            let at = self.identities.iter().position(|i| i.workload == workload);
            identities.push(at.map_or_else(
                || IdentityFacts {
                    workload,
                    leaf: None,
                    bundle: Vec::new(),
                    offered: None,
                    cert_manager_cas: Vec::new(),
                },
                |n| self.identities[n].clone(),
            ));
            mounted.push(at.and_then(|n| self.mounted[n].clone()));
        }
        self.identities = identities;
        self.mounted = mounted;
    }

    fn facts(&self) -> CertInput {
        CertInput {
            now: self.now,
            issuer: self.issuer,
            validity: 30 * DAY,
            ca_validity: 3650 * DAY,
            mount: SECRET_PROPAGATION_SECS,
            authority: self.authority.clone(),
            identities: self.identities.clone(),
        }
    }

    fn cert(&mut self, until: u64) -> CertFacts {
        self.made += 1;
        CertFacts { fingerprint: format!("c{}", self.made), not_before: self.now - 3600, not_after: until }
    }

    fn known(&self, fingerprint: &str) -> Option<CertFacts> {
        let a = &self.authority;
        let own = a.signing.iter().chain(&a.next).chain(&a.bundle);
        let others = self.identities.iter().flat_map(|i| i.bundle.iter().chain(&i.cert_manager_cas));
        own.chain(others).find(|c| c.fingerprint == fingerprint).cloned()
    }

    /// Runs one pass as the operator would, but dies after `max_actions` actions or before writing
    /// the bundles.
    fn pass(&mut self, max_actions: usize) -> CertPlan {
        let plan = decide(&self.facts());
        let mut trusted = plan.trusted.clone();
        let mut fresh = Vec::new();
        for action in plan.actions.iter().take(max_actions) {
            self.act(action, &mut trusted, &mut fresh);
        }
        if max_actions <= plan.actions.len() {
            return plan;
        }
        let bundle: Vec<CertFacts> = trusted
            .iter()
            .map(|t| {
                let made = fresh.iter().find(|c: &&CertFacts| c.fingerprint == t.fingerprint);
                made.cloned().or_else(|| self.known(&t.fingerprint)).unwrap()
            })
            .collect();
        self.authority.bundle.clone_from(&bundle);
        self.authority.trusted = trusted;
        for i in &mut self.identities {
            if i.leaf.is_some() {
                i.bundle.clone_from(&bundle);
            }
        }
        plan
    }

    fn act(&mut self, action: &CertAction, trusted: &mut Vec<Trust>, fresh: &mut Vec<CertFacts>) {
        let mut trust = |c: &CertFacts| {
            fresh.push(c.clone());
            trusted.push(Trust { fingerprint: c.fingerprint.clone(), since: None, unused_since: None });
        };
        match action {
            CertAction::CreateAuthority { until } => {
                let c = self.cert(*until);
                trust(&c);
                self.authority.bundle.push(c.clone());
                self.authority.signing = Some(c);
            }
            CertAction::PrepareNext { until } => {
                let c = self.cert(*until);
                trust(&c);
                self.authority.bundle.push(c.clone());
                self.authority.next = Some(c);
            }
            CertAction::PromoteNext => self.authority.signing = self.authority.next.take(),
            CertAction::Issue { workload, until } => {
                let ca = self.authority.signing.clone().expect("somebody signs");
                assert!(*until <= ca.not_after, "a leaf outlives its CA");
                let cert = self.cert(*until);
                let issuer = Some(ca.fingerprint.clone());
                let i = self.identities.iter_mut().find(|i| i.workload == *workload).unwrap();
                i.leaf = Some(LeafFacts { cert, issuer, fits: true });
                // A Secret's certificate and bundle are written atomically.
                if !i.bundle.iter().any(|c| c.fingerprint == ca.fingerprint) {
                    i.bundle.clone_from(&self.authority.bundle);
                }
            }
            CertAction::Copy { workload } => {
                let i = self.identities.iter_mut().find(|i| i.workload == *workload).unwrap();
                i.leaf.clone_from(&i.offered);
            }
        }
    }

    fn mount(&mut self, n: usize) {
        let i = &self.identities[n];
        if let Some(leaf) = &i.leaf {
            let bundle = i.bundle.iter().map(|c| c.fingerprint.clone()).collect();
            self.mounted[n] = Some((leaf.clone(), bundle));
        }
    }

    fn mount_all(&mut self) {
        (0..self.identities.len()).for_each(|n| self.mount(n));
    }

    /// Asserts that every two running pods trust each other's certificates.
    fn check(&self) {
        for (a, x) in self.mounted.iter().enumerate() {
            for (b, y) in self.mounted.iter().enumerate() {
                let (Some((leaf, _)), Some((_, trust))) = (x, y) else {
                    continue;
                };
                let issuer = leaf.issuer.as_ref().unwrap();
                assert!(trust.contains(issuer), "{b} does not trust {a}, whose leaf is of {issuer}: {trust:?}");
                assert!(leaf.cert.not_after > self.now, "the leaf of {a} is over");
            }
        }
    }

    /// Whether no rotation is in progress, and no trace of an earlier one is left.
    fn is_at_rest(&self) -> bool {
        let ca = self.authority.signing.as_ref().map(|c| c.fingerprint.clone());
        self.authority.next.is_none()
            && self.authority.bundle.len() == 1
            && self.identities.iter().all(|i| i.leaf.as_ref().is_some_and(|l| l.issuer == ca))
    }
}

#[test]
fn the_first_pass_creates_the_ca_and_all_certificates() {
    let mut w = World::new(3);
    let plan = w.pass(usize::MAX);
    assert!(matches!(plan.actions[0], CertAction::CreateAuthority { .. }));
    assert_eq!(plan.actions.len(), 6);
    assert_eq!(plan.state, CertState::Ready);
    w.mount_all();
    w.check();
    let plan = w.pass(usize::MAX);
    assert_eq!((plan.actions, plan.state), (vec![], CertState::Ready));
    assert_eq!(w.authority.trusted[0].since, Some(w.now));
}

#[test]
fn a_leaf_is_renewed_after_two_thirds_of_its_life_and_a_new_node_gets_one_at_once() {
    let mut w = World::new(3);
    w.pass(usize::MAX);
    w.pass(usize::MAX);
    w.now += 19 * DAY;
    assert_eq!(decide(&w.facts()).actions, vec![]);
    w.scale(4);
    let plan = w.pass(usize::MAX);
    assert_eq!(plan.actions.len(), 1);
    w.now += 2 * DAY;
    let plan = w.pass(usize::MAX);
    assert_eq!(plan.actions.len(), 5, "all but the one that was issued two days ago");
}

#[test]
fn recheck_at_is_the_next_time_that_the_decision_can_change() {
    let mut w = World::new(1);
    w.pass(usize::MAX);
    w.pass(usize::MAX);
    let mut passes = 0;
    let end = w.now + 4000 * DAY;
    while w.now < end {
        let next = decide(&w.facts()).recheck_at;
        assert!(next > w.now);
        w.now = next;
        w.pass(usize::MAX);
        w.pass(usize::MAX);
        w.mount_all();
        w.check();
        passes += 1;
        assert!(passes < 1000, "time stands still");
    }
    assert!(w.is_at_rest());
    assert_ne!(w.authority.signing.unwrap().fingerprint, "c1", "the CA was replaced");
}

#[test]
fn a_ca_whose_key_is_lost_stays_trusted_until_it_is_replaced() {
    let mut w = World::new(3);
    w.pass(usize::MAX);
    w.pass(usize::MAX);
    w.mount_all();
    w.authority = AuthorityFacts::default();
    let plan = w.pass(usize::MAX);
    assert!(matches!(plan.state, CertState::Problem(_)));
    assert!(matches!(plan.actions[..], [CertAction::PrepareNext { .. }]));
    for _ in 0..6 {
        w.mount_all();
        w.check();
        w.now += SECRET_PROPAGATION_SECS;
        w.pass(usize::MAX);
    }
    w.mount_all();
    w.check();
    assert!(w.is_at_rest());
}

#[test]
fn a_wrong_name_or_a_foreign_issuer_is_replaced() {
    for spoil in [
        |l: &mut LeafFacts| l.fits = false,
        |l: &mut LeafFacts| l.issuer = None,
        |l: &mut LeafFacts| l.cert.not_after = 1,
    ] {
        let mut w = World::new(1);
        w.pass(usize::MAX);
        w.pass(usize::MAX);
        w.now += SECRET_PROPAGATION_SECS;
        spoil(w.identities[0].leaf.as_mut().unwrap());
        let plan = decide(&w.facts());
        assert!(matches!(&plan.actions[..], [CertAction::Issue { workload, .. }] if workload.name == "mail-control-0"));
    }
}

#[test]
fn what_cert_manager_issues_is_copied_and_its_new_ca_is_trusted_first() {
    let mut w = World::new(1);
    w.issuer = Issuer::CertManager;
    assert!(matches!(decide(&w.facts()).state, CertState::Missing(_)));
    let offer = |w: &mut World, ca: &CertFacts| {
        for n in 0..w.identities.len() {
            let cert = w.cert(w.now + 30 * DAY);
            let leaf = LeafFacts { cert, issuer: Some(ca.fingerprint.clone()), fits: true };
            w.identities[n].offered = Some(leaf);
            w.identities[n].cert_manager_cas = vec![ca.clone()];
        }
    };
    let old = w.cert(w.now + 900 * DAY);
    offer(&mut w, &old);
    assert_eq!(w.pass(usize::MAX).actions.len(), 3, "the first ones at once");
    w.pass(usize::MAX);
    w.mount_all();
    w.check();
    let new = w.cert(w.now + 900 * DAY);
    offer(&mut w, &new);
    let plan = w.pass(usize::MAX);
    assert!(plan.actions.is_empty() && matches!(plan.state, CertState::Rotating(_)));
    for _ in 0..5 {
        w.mount_all();
        w.check();
        w.now += SECRET_PROPAGATION_SECS;
        w.pass(usize::MAX);
    }
    assert_eq!(w.identities[0].leaf, w.identities[0].offered);
    assert_eq!(w.authority.bundle, vec![new]);
}

#[derive(Debug, Clone)]
enum Event {
    /// Time passes, and every pod loads what its Secrets held `SECRET_PROPAGATION_SECS` seconds
    /// earlier.
    Hours(u64),
    Pass(usize),
    /// A pod reads its Secret.
    Mount(usize),
    Scale(u32),
}

fn events() -> impl Strategy<Value = Vec<Event>> {
    let one = prop_oneof![
        2 => (1..2000u64).prop_map(Event::Hours),
        4 => Just(Event::Pass(usize::MAX)),
        2 => (0..8usize).prop_map(Event::Pass),
        2 => (0..9usize).prop_map(Event::Mount),
        1 => (1..6u32).prop_map(Event::Scale),
    ];
    proptest::collection::vec(one, 1..120)
}

proptest! {
    /// No two pods ever reject each other, even if the operator dies at any point of a pass. This
    /// only requires that some pass runs in the last third of each certificate's validity.
    #[test]
    fn pods_always_trust_each_other(events in events()) {
        let mut w = World::new(3);
        w.pass(usize::MAX);
        w.mount_all();
        for e in events {
            match e {
                Event::Hours(n) => {
                    for _ in 0..n.div_ceil(24) {
                        // Assume that Secrets are mounted within `SECRET_PROPAGATION_SECS`, and
                        // that a pass runs once a day.
                        w.now += SECRET_PROPAGATION_SECS;
                        w.mount_all();
                        w.check();
                        w.now += DAY - SECRET_PROPAGATION_SECS;
                        w.pass(usize::MAX);
                    }
                }
                Event::Pass(max_actions) => {
                    w.pass(max_actions);
                }
                Event::Mount(n) if n < w.identities.len() => w.mount(n),
                Event::Mount(_) => {}
                Event::Scale(n) => w.scale(n),
            }
            w.check();
        }
        for _ in 0..12 {
            w.now += SECRET_PROPAGATION_SECS;
            w.mount_all();
            w.pass(usize::MAX);
            w.check();
        }
        prop_assert!(w.is_at_rest() || w.authority.next.is_some());
    }
}
