use super::*;
use sealane_test_kit::pki::{self, Authority, Issued};

const NO_PINS: &[&[u8]] = &[];

fn accepts(trust: &ServerTrust, certificate: &str, host: &str) -> bool {
    let own = pem::certificates(certificate.as_bytes()).unwrap().remove(0);
    let host = server_name(host).unwrap();
    let verdict = trust.verify_server_cert(&own, &[], &host, &[], UnixTime::now());
    verdict.is_ok()
}

/// Returns a certificate as `openssl req -x509` makes it, with the CA flag and only a common name,
/// and the pin of its key.
fn self_signed(until: i32) -> (String, Vec<u8>) {
    let own = Issued::self_signed(&[], |params| {
        pki::mark_as_ca(params);
        params.not_after = rcgen::date_time_ymd(until, 1, 1);
    });
    (own.certificate, own.pin.to_vec())
}

#[test]
fn a_listed_certificate_needs_no_name_but_must_not_have_expired() {
    let [(own, _), (expired, _), (other, _)] = [2090, 2001, 2090].map(self_signed);
    let trust = ServerTrust::of_document(&format!("{own}{expired}"), None, &Roots::public());
    let verdicts = [own, expired, other].map(|c| accepts(&trust, &c, "dc.example"));
    assert_eq!(verdicts, [true, false, false]);
}

#[test]
fn a_pin_alone_decides() {
    let authority = Authority::new();
    let (own, pin) = self_signed(2001);
    let identity = v1::ServerIdentity { pins: vec![pin.into()], ..Default::default() };
    let trust = ServerTrust::of_document(&authority.pem, Some(&identity), &Roots::public());
    assert!(accepts(&trust, &own, "dc.example"));
    let issued = authority.issue(&["dc.example"]).certificate;
    assert!(!accepts(&trust, &issued, "dc.example"));
}

#[test]
fn names_replace_the_host_and_a_malformed_one_trusts_nobody() {
    let authority = Authority::new();
    let issued = authority.issue(&["dc.example"]).certificate;
    let roots = Roots::default().with(pem::certificates(authority.pem.as_bytes()).unwrap());
    let roots = roots.unwrap();
    for (names, host, expected) in [
        (&[][..], "dc.example", true),
        (&[], "192.0.2.1", false),
        (&["a.example", "dc.example"], "192.0.2.1", true),
        (&["a.example"], "dc.example", false),
        (&["no name"], "dc.example", false),
    ] {
        let names: Vec<String> = names.iter().map(ToString::to_string).collect();
        let trust = ServerTrust::new(roots.clone(), &names, NO_PINS);
        assert_eq!(accepts(&trust, &issued, host), expected, "{names:?} {host}");
    }
    assert!(!accepts(&Roots::public().into(), &issued, "dc.example"));
}

#[tokio::test(start_paused = true)]
async fn the_system_store_is_read_again_and_only_its_cas_count() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().to_owned();
    let store = system::SystemStore::new(move || rustls_native_certs::load_certs_from_paths(None, Some(&path)));
    assert!(store.current().is_empty());
    let authority = Authority::new();
    std::fs::write(folder.path().join("firm.pem"), &authority.pem).unwrap();
    std::fs::write(folder.path().join("own.pem"), Issued::self_signed(&["a.example"], |_| {}).certificate).unwrap();
    tokio::time::advance(std::time::Duration::from_secs(5)).await;
    assert_eq!(store.current().roots, authority.roots.roots);
    std::fs::remove_file(folder.path().join("firm.pem")).unwrap();
    tokio::time::advance(std::time::Duration::from_secs(5)).await;
    assert!(store.current().is_empty());
}

#[test]
fn the_own_relay_needs_its_role_and_the_clusters_ca_but_no_valid_dates() {
    let [cluster, other] = [(); 2].map(|()| Authority::new());
    let trust = ServerTrust::OwnRelay(cluster.roots.clone().into());
    for (authority, role, year, expected) in [
        (&cluster, "relay", 2001, true),
        (&cluster, "relay", 2090, true),
        (&cluster, "viewer", 2001, false),
        (&other, "relay", 2001, false),
    ] {
        let issued = authority.issue_with(&[], |params| {
            pki::add_workload(params, &format!("spiffe://mail/{role}/one"));
            params.not_before = rcgen::date_time_ymd(year, 1, 1);
            params.not_after = rcgen::date_time_ymd(year + 1, 1, 1);
        });
        assert_eq!(accepts(&trust, &issued.certificate, OWN_RELAY_NAME), expected, "{role} {year}");
    }
    assert!(!accepts(&trust, &cluster.issue(&[OWN_RELAY_NAME]).certificate, OWN_RELAY_NAME));
}
