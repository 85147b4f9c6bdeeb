use super::{
    authority::{self, Authority},
    identity_at,
    key_pair::KeyPairFiles,
};
use crate::{
    atomic_file::beside,
    commands::protect_and_prove::pki::{CertificateAuthority, Subject},
    output::now_ms,
};
use sealane_runtime::identity::{Identity, IdentityConfig, Role};
use sealane_types::{AccessScope, DAY_MS};
use sealane_wire::v1;
use std::fs;
use tempfile::TempDir;

/// A CA on day 250 of its identities, whose cluster has the node 2 and has had the node 3.
struct Site {
    folder: TempDir,
    authority: Authority,
}

impl Site {
    fn new() -> Self {
        let state = v1::AttendRenewalsReply {
            members: vec!["control-plane-2".into()],
            former_members: vec!["control-plane-2".into(), "control-plane-3".into()],
            ..Default::default()
        };
        let authority =
            Authority { ca: CertificateAuthority::make("c").unwrap(), state, now_ms: now_ms() + 250 * DAY_MS };
        Self { folder: tempfile::tempdir().unwrap(), authority }
    }

    fn issue(&self, role: Role, name: &str) -> (IdentityConfig, KeyPairFiles) {
        let scope = AccessScope::UNLIMITED;
        let subject = Subject { name: name.into(), role: Some(role), scope, dns: vec![], ip: vec![], days: 365 };
        let made = self.authority.ca.issue(&subject).unwrap();
        let stem = self.folder.path().join(name);
        let files = IdentityConfig { ca: beside(&stem, "ca"), ..identity_at(stem.to_str().unwrap()) };
        fs::write(&files.certificate, made.certificate).unwrap();
        fs::write(&files.key, made.key).unwrap();
        fs::write(&files.ca, &self.authority.ca.pair.certificate).unwrap();
        let pair = KeyPairFiles::open(&files).unwrap();
        (files, pair)
    }

    fn request(&self, pair: &KeyPairFiles) -> v1::RenewalRequest {
        pair.request_if_due(self.authority.now_ms).unwrap().unwrap()
    }

    fn answer(&self, request: v1::RenewalRequest) -> v1::Renewal {
        let renewal = v1::Renewal { request: Some(request), expires_ms: u64::MAX, ..Default::default() };
        self.authority.answer(&renewal).unwrap()
    }

    fn revoke(&mut self, pair: &KeyPairFiles, is_accepted: bool) -> v1::RevocationList {
        let facts = pair.present().unwrap().facts;
        let revocation = v1::Revocation {
            identity: facts.identity,
            at_ms: self.authority.now_ms - 5000,
            accepted_keys: Vec::from_iter(is_accepted.then_some(facts.key)),
            ..Default::default()
        };
        self.authority
            .state
            .revocations
            .insert(v1::RevocationList { revision: 1, revocations: vec![revocation] })
            .clone()
    }
}

#[test]
fn only_the_identities_of_present_machines_are_renewed_with_new_keys() {
    let site = Site::new();
    for (role, name, refusal) in [
        (Role::Control, "control-plane-2", ""),
        (Role::Relay, "relay-node-2", ""),
        (Role::Viewer, "sealane-doctor-2", ""),
        (Role::Relay, "relay-node-alone", ""),
        (Role::Control, "control-plane-3", "control-plane-3 is no member"),
        (Role::Relay, "relay-node-3", "control-plane-3 is no member"),
        (Role::Control, "control-plane-4", "control-plane-4 is no member"),
        (Role::Admin, "sealane-doctor-5", "only the identities of machines"),
        (Role::Viewer, "ann", "only the identities of machines"),
    ] {
        let (files, pair) = site.issue(role, name);
        let old = pair.present().unwrap();
        let answer = site.answer(site.request(&pair));
        assert!(answer.refusal.starts_with(refusal), "{name}: {}", answer.refusal);
        assert_eq!(pair.install(&answer, site.authority.now_ms).is_ok(), refusal.is_empty(), "{name}");
        let new = Identity::load(&files).unwrap();
        assert_eq!((new.workload(), new.certificate().key != old.facts.key), (&old.workload, refusal.is_empty()));
        assert!(pair.present().unwrap().validity.covers(now_ms()), "the clock may return to its earlier time");
        assert_eq!(site.authority.answer(&answer), None);
    }
}

#[test]
fn a_forged_early_expired_or_foreign_request_is_refused() {
    let mut site = Site::new();
    let (_, pair) = site.issue(Role::Control, "control-plane-2");
    let (_, other) = site.issue(Role::Relay, "relay-node-2");
    let (request, of_other) = (site.request(&pair), site.request(&other));
    for forged in [
        v1::RenewalRequest { csr: of_other.csr.clone(), ..request.clone() },
        v1::RenewalRequest { certificate: request.certificate.clone(), ..of_other.clone() },
    ] {
        assert!(site.answer(forged).refusal.contains("has not signed"));
    }
    assert!(pair.install(&site.answer(of_other), site.authority.now_ms).is_err());
    assert!(Site::new().answer(request.clone()).refusal.contains("not from this CA"));
    for (day, refusal) in [(200, "more than a third"), (366, "has expired")] {
        site.authority.now_ms = now_ms() + day * DAY_MS;
        assert!(site.answer(request.clone()).refusal.contains(refusal), "{day}");
    }
}

#[test]
fn a_revoked_certificate_stays_revoked_and_a_reinstated_one_renews() {
    let mut site = Site::new();
    let (_, pair) = site.issue(Role::Relay, "relay-node-2");
    let revocations = site.revoke(&pair, false);
    assert!(site.answer(site.request(&pair)).refusal.contains("revoked"));
    let late_ms = now_ms() + 400 * DAY_MS;
    assert!(authority::extend(&site.authority.ca, &pair, late_ms).unwrap());
    let extended = pair.present().unwrap();
    assert!(extended.validity.covers(late_ms) && revocations.refuses(&extended.facts));

    let (_, pair) = site.issue(Role::Relay, "relay-node-2");
    let revocations = site.revoke(&pair, true);
    pair.install(&site.answer(site.request(&pair)), site.authority.now_ms).unwrap();
    assert!(!revocations.refuses(&pair.present().unwrap().facts));
}

#[test]
fn an_interrupted_installation_is_completed() {
    let site = Site::new();
    let (files, pair) = site.issue(Role::Relay, "relay-node-2");
    let old = fs::read(&files.certificate).unwrap();
    pair.install(&site.answer(site.request(&pair)), site.authority.now_ms).unwrap();
    fs::rename(&files.certificate, beside(&files.certificate, "next")).unwrap();
    fs::write(&files.certificate, old).unwrap();
    assert!(Identity::load(&files).is_err());
    KeyPairFiles::open(&files).unwrap();
    Identity::load(&files).unwrap();
}

#[test]
fn a_request_keeps_its_key_through_a_wrong_clock_but_not_past_a_new_identity() {
    let site = Site::new();
    let (files, pair) = site.issue(Role::Relay, "relay-node-2");
    let next_key = || {
        site.request(&pair);
        fs::read(beside(&files.key, "next")).unwrap()
    };
    let first = next_key();
    assert_eq!(pair.request_if_due(now_ms()).unwrap(), None);
    assert_eq!(next_key(), first);
    site.issue(Role::Relay, "relay-node-2");
    assert_ne!(next_key(), first);
}
