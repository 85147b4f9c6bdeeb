//! DANE-TA(2) with anchors that the server does not send, and with common names.
use super::{checked, record};
use rcgen::{
    BasicConstraints, CertificateParams, CustomExtension, DnType, ExtendedKeyUsagePurpose, GeneralSubtree, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, NameConstraints,
};
use rustls::pki_types::CertificateDer;

const HOST: &str = "mx.dest.example";
const NO_MATCH: &str = "no TLSA record matches the certificate";

struct Made {
    der: CertificateDer<'static>,
    issuer: Issuer<'static, KeyPair>,
}

type Change = fn(&mut CertificateParams);

/// A certificate with only a common name; self-signed without a `parent`.
fn make(name: &str, parent: Option<&Made>, change: impl Fn(&mut CertificateParams)) -> Made {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    change(&mut params);
    let key = KeyPair::generate().unwrap();
    let certificate = match parent {
        Some(parent) => params.signed_by(&key, &parent.issuer),
        None => params.self_signed(&key),
    };
    Made { der: certificate.unwrap().der().clone(), issuer: Issuer::new(params, key) }
}

fn ca(params: &mut CertificateParams) {
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
}

fn dns_name(params: &mut CertificateParams, name: &str) {
    params.subject_alt_names = vec![rcgen::SanType::DnsName(name.try_into().unwrap())];
}

fn constrain(params: &mut CertificateParams, permitted: &[&str], excluded: &[&str]) {
    let subtrees = |names: &[&str]| {
        let subtree = |name: &&str| GeneralSubtree::DnsName((*name).to_owned());
        names.iter().map(subtree).collect()
    };
    params.name_constraints =
        Some(NameConstraints { permitted_subtrees: subtrees(permitted), excluded_subtrees: subtrees(excluded) });
}

fn verdict(sent: &[&Made], selector: u8, matching: u8, anchor: &Made) -> Result<(), String> {
    let sent: Vec<_> = sent.iter().map(|made| made.der.clone()).collect();
    checked(&sent, record(2, selector, matching, &anchor.der), 2025)
}

#[test]
fn a_record_with_the_whole_certificate_or_key_stands_in_for_an_anchor_that_is_not_sent() {
    let root = make("root", None, ca);
    let namesake = make("root", None, ca);
    let middle = make("middle", Some(&root), ca);
    // A leaf with a DNS name is validated by webpki, and one with only a common name by the
    // `legacy` module.
    let shapes: [Change; 2] = [|p| dns_name(p, HOST), |_| {}];
    for shape in shapes {
        let leaf = make(HOST, Some(&middle), shape);
        let forged = make(HOST, Some(&namesake), shape);
        for selector in [0, 1] {
            let full = |sent: &[&Made], anchor| verdict(sent, selector, 0, anchor);
            assert_eq!(full(&[&leaf], &middle), Ok(()));
            assert_eq!(full(&[&leaf, &middle], &root), Ok(()));
            assert_eq!(full(&[&leaf, &namesake, &middle], &root), Ok(()));
            assert_eq!(full(&[&leaf], &root), Err(NO_MATCH.into()));
            assert_eq!(full(&[&leaf, &middle], &namesake), Err(NO_MATCH.into()));
            // Appending the genuine chain must not validate a leaf that it did not sign.
            assert!(full(&[&forged, &middle], &root).is_err());
            assert!(full(&[&forged, &namesake, &middle, &root], &root).is_err());
            let digest = verdict(&[&leaf, &middle], selector, 1, &root);
            assert_eq!(digest, Err(NO_MATCH.into()));
        }
    }
}

#[test]
fn the_common_name_counts_only_without_a_dns_name() {
    let root = make("root", None, ca);
    let cases: [(&str, Change, bool); 12] = [
        (HOST, |_| {}, true),
        ("MX.Dest.Example", |_| {}, true),
        ("dest.example", |_| {}, true),
        ("*.dest.example", |_| {}, true),
        (HOST, ca, true),
        (HOST, |p| p.subject_alt_names = vec![rcgen::SanType::IpAddress([192, 0, 2, 1].into())], true),
        (HOST, |p| dns_name(p, "other.example"), false),
        ("other.example", |_| {}, false),
        ("*.example", |_| {}, false),
        ("m*.dest.example", |_| {}, false),
        ("*.mx.dest.example", |_| {}, false),
        ("mx.dest.example\0.other.example", |_| {}, false),
    ];
    for (name, change, matches) in cases {
        let leaf = make(name, Some(&root), change);
        match verdict(&[&leaf, &root], 0, 1, &root) {
            Ok(()) => assert!(matches, "{name}"),
            Err(why) => assert!(!matches && why.contains("; wanted: "), "{name}: {why}"),
        }
    }
}

#[test]
fn the_path_of_a_certificate_with_a_common_name_is_validated() {
    let good: [Change; 4] = [
        |_| {},
        |p| p.is_ca = IsCa::Ca(BasicConstraints::Constrained(0)),
        |p| constrain(p, &["dest.example"], &["x.dest.example"]),
        |p| constrain(p, &[".example"], &[]),
    ];
    let bad_anywhere: [Change; 4] = [
        |p| p.not_after = rcgen::date_time_ymd(2020, 1, 1),
        |p| p.not_before = rcgen::date_time_ymd(2030, 1, 1),
        |p| p.extended_key_usages = vec![ExtendedKeyUsagePurpose::EmailProtection],
        |p| {
            let mut unknown = CustomExtension::from_oid_content(&[2, 999, 1], vec![5, 0]);
            unknown.set_criticality(true);
            p.custom_extensions.push(unknown);
        },
    ];
    let bad_in_a_ca: [Change; 5] = [
        |p| p.is_ca = IsCa::NoCa,
        |p| p.key_usages = vec![KeyUsagePurpose::DigitalSignature],
        |p| constrain(p, &["other.example"], &[]),
        |p| constrain(p, &["est.example"], &[]),
        |p| constrain(p, &[], &["dest.example"]),
    ];
    let passes = |[of_root, of_middle, of_leaf]: [Change; 3]| {
        let changed_ca = |change: Change| {
            move |params: &mut CertificateParams| {
                ca(params);
                change(params);
            }
        };
        let root = make("root", None, changed_ca(of_root));
        let middle = make("middle", Some(&root), changed_ca(of_middle));
        let leaf = make(HOST, Some(&middle), of_leaf);
        verdict(&[&leaf, &root, &middle], 0, 1, &root).is_ok()
    };
    let same = good[0];
    for (n, change) in good.into_iter().enumerate() {
        assert!(passes([same, change, same]), "{n}");
    }
    for (n, change) in bad_anywhere.into_iter().chain(bad_in_a_ca).enumerate() {
        assert!(!passes([same, change, same]), "{n}");
    }
    for (n, change) in bad_anywhere.into_iter().enumerate() {
        assert!(!passes([same, same, change]), "{n}");
    }
    // The path length and the name constraints of the anchor apply too.
    assert!(!passes([good[1], same, same]));
    assert!(!passes([bad_in_a_ca[2], same, same]));
}
