use super::*;
use crate::testing::{self, Files};
use sealane_test_kit::pki::Issued;

const RELAY: &str = "spiffe://c/relay/mail-relay";

#[test]
fn an_instance_is_told_from_its_certificate_unless_it_is_called_like_it() {
    let workload: WorkloadId = RELAY.parse().unwrap();
    let known = |instance: &str| workload.of_instance(instance).map(|w| w.name);
    assert_eq!(known("mail-relay").unwrap(), "mail-relay");
    assert_eq!(known("a-1.B_2").unwrap(), "mail-relay/a-1.B_2");
    assert_eq!(known(&"x".repeat(128)).unwrap().len(), 11 + 128);
    let longer = "x".repeat(129);
    for bad in ["", "a/b", "a b", "-a", ".", "ä", "a\n", longer.as_str()] {
        assert!(known(bad).is_err(), "{bad:?}");
    }
    // A certificate's URI cannot name an instance.
    assert!("spiffe://c/relay/mail-relay/a".parse::<WorkloadId>().is_err());
}

#[test]
fn a_new_certificate_of_the_same_workload_is_taken_into_use() {
    let old = testing::authority();
    let new = testing::authority();
    let files = Files::new(&testing::issue(&old, RELAY, 2080), &old.pem);
    let identity = Identity::load(&files.config()).unwrap();
    let year = |y: i64| (y - 1970) * 31_556_952;
    let ends = |name| identity.figures().not_after(name);
    assert!((ends("identity") - year(2080)).abs() < 86_400 * 2);
    assert!((ends("ca") - year(2090)).abs() < 86_400 * 2);
    assert_eq!(identity.reload(), ReloadOutcome::Same);

    let server = identity.server_config();
    let client = identity.client_config();
    let clone = identity.clone();
    files.write(&testing::issue(&new, RELAY, 2085), &format!("{}{}", old.pem, new.pem));
    assert_eq!(identity.reload(), ReloadOutcome::Renewed);
    assert!(ends("identity") > year(2084));
    assert!(!Arc::ptr_eq(&server, &clone.server_config()), "clones too");
    assert!(!Arc::ptr_eq(&client, &clone.client_config()));
    assert_eq!(identity.figures().reload_counts("identity"), (1, 0));
}

#[test]
fn an_unusable_renewal_is_refused_and_the_old_certificate_stays() {
    let ca = testing::authority();
    let other = testing::authority();
    let good = testing::issue(&ca, RELAY, 2080);
    let files = Files::new(&good, &ca.pem);
    let identity = Identity::load(&files.config()).unwrap();
    let before = identity.server_config();
    let key = testing::issue(&ca, RELAY, 2080).key;
    let half = good.certificate.len() / 2;
    let of = |certificate: &str, key: &str| Issued {
        certificate: certificate.to_owned(),
        key: key.to_owned(),
        ..good.clone()
    };
    let bad: [(&str, Issued, &str); 9] = [
        ("the key of another certificate", of(&good.certificate, &key), &ca.pem),
        ("another workload", testing::issue(&ca, "spiffe://c/relay/other", 2080), &ca.pem),
        ("another role", testing::issue(&ca, "spiffe://c/control/mail-relay", 2080), &ca.pem),
        ("a certificate that is over", testing::issue(&ca, RELAY, 2001), &ca.pem),
        ("an authority that is not in the bundle", testing::issue(&other, RELAY, 2080), &ca.pem),
        ("the bundle without our authority", good.clone(), &other.pem),
        ("half a certificate", of(&good.certificate[..half], &good.key), &ca.pem),
        ("no key", of(&good.certificate, ""), &ca.pem),
        ("no authority", good.clone(), ""),
    ];
    for (what, issued, bundle) in &bad {
        files.write(issued, bundle);
        assert_eq!(identity.reload(), ReloadOutcome::Refused, "{what}");
    }
    let failures = bad.len() as u64;
    assert_eq!(identity.figures().reload_counts("identity"), (0, failures));
    assert!(Arc::ptr_eq(&before, &identity.server_config()));
    files.write(&good, &ca.pem);
    assert_eq!(identity.reload(), ReloadOutcome::Same);
}
