//! The certificate decision. The parent module describes the rules of CA rotation.
use super::{AuthorityFacts, CertAction, CertFacts, CertInput, CertPlan, CertState, IdentityFacts, LeafFacts, Trust};
use sealane_crd::Issuer;

/// Decides which certificates to issue and which CAs to trust.
///
/// 1. Trust every known CA, except those that have been unused for `mount` seconds.
/// 2. Create the first CA, prepare the next one, or promote it.
/// 3. Issue or copy each leaf that is missing, wrong, from another CA, or past two thirds of its
///    validity.
pub fn decide(f: &CertInput) -> CertPlan {
    let trusted = trusted(f);
    let mut actions = Vec::new();
    let signer = match f.issuer {
        Issuer::Operator => authority(f, &trusted, &mut actions),
        Issuer::CertManager => Signer::None,
    };
    let mut missing = Vec::new();
    let mut waiting = Vec::new();
    for i in &f.identities {
        match leaf(f, &trusted, &signer, i) {
            LeafDecision::Good => {}
            LeafDecision::Make(action) => actions.push(action),
            LeafDecision::Wait(why) => {
                let name = &i.workload.name;
                let list = if i.leaf.as_ref().is_some_and(|l| in_use(f, l)) { &mut waiting } else { &mut missing };
                list.push(format!("{name}: {why}"));
            }
        }
    }
    let lost = f.issuer == Issuer::Operator && f.authority.signing.is_none() && uses_any(f);
    let state = if lost {
        CertState::Problem(
            "the CA's key is lost, because its Secret was deleted or damaged. A new CA is being introduced beside the \
             old one; new control-plane nodes get no certificate until it is trusted everywhere"
                .to_owned(),
        )
    } else if !missing.is_empty() {
        CertState::Missing(missing.join("; "))
    } else if f.authority.next.is_some() || trusted.len() > 1 || !waiting.is_empty() {
        waiting.push("a new CA is replacing the old one, and both are trusted during the rotation".to_owned());
        CertState::Rotating(waiting.join("; "))
    } else {
        CertState::Ready
    };
    let ends = f.identities.iter().filter_map(|i| i.leaf.as_ref());
    CertPlan {
        recheck_at: recheck_at(f, &trusted),
        ca_not_after: f.authority.signing.as_ref().map(|c| c.not_after),
        workload_not_after: ends.map(|l| l.cert.not_after).min(),
        actions,
        trusted,
        state,
    }
}

/// Whether a leaf certificate matches its workload and has not expired.
fn in_use(f: &CertInput, l: &LeafFacts) -> bool {
    l.fits && l.cert.not_after > f.now
}

fn uses_any(f: &CertInput) -> bool {
    let mut leaves = f.identities.iter().filter_map(|i| i.leaf.as_ref());
    leaves.any(|l| in_use(f, l))
}

/// Whether this CA has signed a workload's current certificate, or is going to sign one.
fn is_used(f: &CertInput, ca: &str) -> bool {
    let AuthorityFacts { signing, next, .. } = &f.authority;
    let signs = [signing, next].into_iter().flatten().any(|c| c.fingerprint == ca);
    let of = |l: &Option<LeafFacts>| l.as_ref().is_some_and(|l| l.issuer.as_deref() == Some(ca));
    let signs = signs && f.issuer == Issuer::Operator;
    let offers = f.issuer == Issuer::CertManager;
    signs || f.identities.iter().any(|i| of(&i.leaf) || (offers && of(&i.offered)))
}

/// Returns every known CA once, in a deterministic order.
fn known_cas(f: &CertInput) -> Vec<&CertFacts> {
    let a = &f.authority;
    let own = a.signing.iter().chain(&a.next).chain(&a.bundle);
    let bundles = f.identities.iter().flat_map(|i| &i.bundle);
    let offers = f.issuer == Issuer::CertManager;
    let offered = f.identities.iter().filter(|_| offers).flat_map(|i| &i.cert_manager_cas);
    let mut all: Vec<&CertFacts> = Vec::new();
    for ca in own.chain(bundles).chain(offered) {
        if !all.iter().any(|c| c.fingerprint == ca.fingerprint) {
            all.push(ca);
        }
    }
    all
}

fn trusted(f: &CertInput) -> Vec<Trust> {
    let holders = || f.identities.iter().filter(|i| i.leaf.is_some());
    let mut all = Vec::new();
    for ca in known_cas(f) {
        let fingerprint = &ca.fingerprint;
        let before = f.authority.trusted.iter().find(|t| t.fingerprint == *fingerprint);
        let everywhere =
            holders().all(|i| i.bundle.iter().any(|c| c.fingerprint == *fingerprint)) && holders().next().is_some();
        let since = match before.and_then(|t| t.since) {
            Some(since) if everywhere => Some(since),
            None if everywhere => Some(f.now),
            // Some workload's bundle lacks this CA, so the waiting period starts over.
            _ => None,
        };
        let unused_since =
            if is_used(f, fingerprint) { None } else { Some(before.and_then(|t| t.unused_since).unwrap_or(f.now)) };
        if unused_since.is_some_and(|at| at.saturating_add(f.mount) <= f.now) {
            continue;
        }
        all.push(Trust { fingerprint: fingerprint.clone(), since, unused_since });
    }
    all
}

/// Whether certificates from this CA may be deployed: it has been trusted everywhere for `mount`
/// seconds, or all certificates in use are already from it.
fn is_usable(f: &CertInput, trusted: &[Trust], ca: &str) -> bool {
    let Some(t) = trusted.iter().find(|t| t.fingerprint == ca) else {
        return false;
    };
    let waited = t.since.is_some_and(|at| at.saturating_add(f.mount) <= f.now);
    waited || signed_all_in_use(f, ca)
}

/// Whether all certificates in use are from this CA.
fn signed_all_in_use(f: &CertInput, ca: &str) -> bool {
    let leaves = f.identities.iter().filter_map(|i| i.leaf.as_ref());
    leaves.filter(|l| in_use(f, l)).all(|l| l.issuer.as_deref() == Some(ca))
}

/// The CA that signs certificates in this pass.
enum Signer<'a> {
    /// No CA can sign: cert-manager is the issuer, or the next CA is not trusted everywhere yet.
    None,
    /// A CA that is created in this pass.
    New { until: u64 },
    /// An existing CA.
    Existing(&'a CertFacts),
}

fn authority<'a>(f: &'a CertInput, trusted: &[Trust], actions: &mut Vec<CertAction>) -> Signer<'a> {
    let a = &f.authority;
    let until = f.now.saturating_add(f.ca_validity);
    if let Some(next) = &a.next
        && is_usable(f, trusted, &next.fingerprint)
    {
        actions.push(CertAction::PromoteNext);
        return Signer::Existing(next);
    }
    match &a.signing {
        Some(ca) => {
            if a.next.is_none() && ca.renew_at() <= f.now {
                actions.push(CertAction::PrepareNext { until });
            }
            Signer::Existing(ca)
        }
        None if a.next.is_some() => Signer::None,
        None if uses_any(f) => {
            actions.push(CertAction::PrepareNext { until });
            Signer::None
        }
        None => {
            actions.push(CertAction::CreateAuthority { until });
            Signer::New { until }
        }
    }
}

enum LeafDecision {
    Good,
    Make(CertAction),
    Wait(String),
}

fn leaf(f: &CertInput, trusted: &[Trust], signer: &Signer<'_>, i: &IdentityFacts) -> LeafDecision {
    match f.issuer {
        Issuer::Operator => issued(f, trusted, signer, i),
        Issuer::CertManager => copied(f, trusted, i),
    }
}

fn issued(f: &CertInput, trusted: &[Trust], signer: &Signer<'_>, i: &IdentityFacts) -> LeafDecision {
    let good = i.leaf.as_ref().filter(|l| in_use(f, l) && l.cert.renew_at() > f.now);
    let until = f.now.saturating_add(f.validity);
    let make = |ca_until: u64| {
        LeafDecision::Make(CertAction::Issue { workload: i.workload.clone(), until: until.min(ca_until) })
    };
    match signer {
        Signer::New { until } => make(*until),
        Signer::Existing(ca) => {
            if good.is_some_and(|l| l.issuer.as_deref() == Some(&ca.fingerprint)) {
                return LeafDecision::Good;
            }
            if is_usable(f, trusted, &ca.fingerprint) {
                return make(ca.not_after);
            }
            LeafDecision::Wait("the CA is not trusted everywhere yet".to_owned())
        }
        Signer::None if good.is_some() => LeafDecision::Good,
        Signer::None => LeafDecision::Wait("there is no CA that could sign yet".to_owned()),
    }
}

fn copied(f: &CertInput, trusted: &[Trust], i: &IdentityFacts) -> LeafDecision {
    let same = |l: &LeafFacts| i.leaf.as_ref().is_some_and(|own| own.cert.fingerprint == l.cert.fingerprint);
    let secret = &i.workload.issued;
    match &i.offered {
        Some(l) if same(l) && in_use(f, l) => LeafDecision::Good,
        Some(l) if !l.fits => LeafDecision::Wait(format!(
            "the Secret {secret} has no certificate with the name {} and its key: the issuer must support URI SANs",
            i.workload.uri
        )),
        Some(l) if l.cert.not_after <= f.now => {
            LeafDecision::Wait(format!("the certificate in the Secret {secret} has expired"))
        }
        Some(l) => match &l.issuer {
            None => LeafDecision::Wait(format!(
                "ca.crt of the Secret {secret} is not the CA that signed its certificate: \
                 the issuer must put its signing CA there"
            )),
            Some(ca) if is_usable(f, trusted, ca) => {
                LeafDecision::Make(CertAction::Copy { workload: i.workload.clone() })
            }
            Some(_) => LeafDecision::Wait("its new CA is not trusted everywhere yet".to_owned()),
        },
        None => LeafDecision::Wait(format!("cert-manager has not written the Secret {secret} yet")),
    }
}

/// Returns the next time at which the decision can change without any other event.
fn recheck_at(f: &CertInput, trusted: &[Trust]) -> u64 {
    let a = &f.authority;
    let leaves = f.identities.iter().filter_map(|i| i.leaf.as_ref());
    let renewals = leaves.map(|l| l.cert.renew_at()).chain(a.signing.as_ref().map(CertFacts::renew_at));
    let waits = trusted.iter().flat_map(|t| [t.since, t.unused_since]).flatten().map(|at| at.saturating_add(f.mount));
    renewals.chain(waits).filter(|at| *at > f.now).min().unwrap_or(f.now.saturating_add(f.mount))
}
