use super::*;
use crate::dovecot::{read_handshake, read_reply};
use sealane_test_kit::dovecot::Dovecot;

#[tokio::test]
async fn dovecot_judges_the_password_and_names_the_user() {
    let dovecot = Dovecot::auth();
    let fixture = Fixture::new(&dovecot.document(&["auth-client"]));
    for (name, password, expected) in [
        ("ANN@clinic.example", "ann-pw", "ann@clinic.example"),
        ("ANN@clinic.example", "bob-pw", "Rejected"),
        ("nobody", "x", "Rejected"),
        ("gone", "gone-pw", "Rejected"),
        ("bob", "", "Rejected"),
        ("bob", "bob-pw\tx\nAUTH\t9\tPLAIN\n", "Rejected"),
        ("bob\0bob-pw\0\\x", "x", "Rejected"),
        ("bob", &"x".repeat(20_000), "Rejected"),
        ("locked", "x", "Unavailable"),
        // None of those has taken the server out of use.
        ("bob", "bob-pw", "robert@clinic.example"),
    ] {
        assert_eq!(fixture.log_in(name, password).await, expected, "{name:?}");
    }
    assert_eq!(fixture.behind("ann").await, "Unavailable");
    assert_eq!(["request", "policy", "connection"].map(|cause| fixture.failures(cause)), [1, 1, 0]);
}

#[tokio::test]
async fn a_cached_login_does_not_serve_a_network_that_dovecot_refuses() {
    let dovecot = Dovecot::auth();
    let mut fixture = Fixture::new(&dovecot.document(&["auth-client"]));
    assert_eq!(fixture.log_in("near", "near-pw").await, "near");
    fixture.client = IpAddr::from([198, 51, 100, 1]);
    assert_eq!(fixture.log_in("near", "near-pw").await, "Rejected");
}

#[tokio::test]
async fn dovecot_is_reached_by_failover_and_over_verified_tls() {
    let dovecot = Dovecot::auth();
    let fixture = Fixture::new(&dovecot.document(&["none", "auth-userdb", "auth-client"]));
    assert_eq!(fixture.log_in("near", "near-pw").await, "near");
    assert_eq!(fixture.directories.failures(&fixture.policy).len(), 2);

    let yaml = dovecot.document(&["auth-client"]);
    let documents = behind_tls(&yaml, dovecot.socket("auth-client")).await;
    for (yaml, expected) in documents.iter().zip(["Unavailable", "near"]) {
        assert_eq!(Fixture::new(yaml).log_in("near", "near-pw").await, expected);
    }
}

#[tokio::test]
async fn an_odd_or_endless_reply_is_a_failure() {
    let endless = format!("VERSION\t1\t2\n{}DONE\n", "MECH\tPLAIN\n".repeat(64));
    for (handshake, expected) in [
        ("220 ready\r\n", "Malformed"),
        ("VERSION\t2\t0\nMECH\tPLAIN\nDONE\n", "Malformed"),
        ("VERSION\t1\t2\nMECH\tLOGIN\nDONE\n", "NoMechanism"),
        (&endless, "Malformed"),
    ] {
        let failure = read_handshake(&mut handshake.as_bytes()).await.unwrap_err();
        assert_eq!(format!("{failure:?}"), expected);
    }
    let long = format!("OK\t1\tuser={}\n", "a".repeat(16 << 10));
    for (reply, cause) in [
        ("OK\t2\tuser=ann\n", "protocol"),
        ("OK\t1\n", "protocol"),
        ("OK\t1\tuser=ann", "connection"),
        ("CONT\t1\t\n", "protocol"),
        ("FAIL\t1\ttemp\n", "request"),
        (&long, "protocol"),
    ] {
        let failure = read_reply(&mut reply.as_bytes(), 1).await.unwrap_err();
        assert_eq!(failure.cause(), cause, "{reply:?}");
    }
}
