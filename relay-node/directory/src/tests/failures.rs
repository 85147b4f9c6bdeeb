use super::*;
use crate::{
    client::{MAX_ADMITTED, MAX_RUNNING},
    pool::BACKOFF,
};
use sealane_test_kit::pki::Authority;
use std::sync::Arc;
use tokio::{net::TcpListener, task::JoinSet};

#[tokio::test]
async fn a_wrong_setting_is_a_failure_with_its_cause_and_never_an_answer() {
    let slapd = Slapd::start("");
    let yaml = slapd.document(OPENLDAP);
    let other_ca = Authority::new().pem;
    let without = |field: &str| {
        let lines = yaml.lines().filter(|line| !line.starts_with(field));
        lines.collect::<Vec<_>>().join("\n")
    };
    for (yaml, cause) in [
        (yaml.replace("relay-pw", "wrong"), "bind"),
        (yaml.replace("base: ", "base: ou=wrong,"), "request"),
        (yaml.replace("base: ", "base: dc=branch,"), "request"),
        (without("bind"), "request"),
        (without("tls"), "tls"),
        (document("corp", &[&slapd.ldaps], &other_ca, OPENLDAP), "tls"),
        (document("corp", &[&slapd.ldap], &other_ca, OPENLDAP), "tls"),
        (yaml.replace("127.0.0.1", "localhost"), "tls"),
        (yaml.replace("ldaps:", "ldap:"), "connection"),
        (yaml.replace("name: corp", "name: other"), "policy"),
    ] {
        let fixture = Fixture::new(&yaml);
        assert_eq!(fixture.behind("nobody").await, "Unavailable", "{yaml}");
        assert_eq!(fixture.failures(cause), 1, "{cause}: {yaml}");
        assert_eq!(fixture.log_in("ann", "x").await, "Unavailable", "{yaml}");
    }
}

#[tokio::test]
async fn a_certificate_without_names_is_trusted_if_it_is_listed_or_its_key_is_pinned() {
    // Like that of Samba, it has only a common name.
    let authority = Authority::new();
    let issued = authority.issue(&[]);
    let own = issued.certificate.clone();
    let manual = "printf %s \"$0\" | openssl x509 -noout -pubkey | openssl pkey -pubin -outform DER | sha256sum";
    let pin = std::process::Command::new("sh").args(["-c", manual, &own]).output();
    let pin = String::from_utf8(pin.unwrap().stdout).unwrap()[..64].to_owned();
    let slapd = Slapd::presenting(issued, &authority, "");
    let ca = format!("rootsPem: {:?}", slapd.ca);
    for url in [&slapd.ldaps, &slapd.ldap] {
        for (tls, expected) in [
            (ca.clone(), "Unavailable"),
            (format!("rootsPem: {own:?}"), "ann"),
            (format!("pins: '{pin}'"), "ann"),
            (format!("pins: '{}'", "0".repeat(64)), "Unavailable"),
        ] {
            let yaml = document("corp", &[url], &slapd.ca, OPENLDAP).replace(&ca, &tls);
            assert_eq!(Fixture::new(&yaml).behind("ann").await, expected, "{yaml}");
        }
    }
}

#[tokio::test]
async fn an_entry_that_cannot_be_resolved_fails_alone() {
    let slapd = Slapd::start("");
    let fixture = Fixture::new(&slapd.document(OPENLDAP));
    // The group has a member on another server, and the user's addresses may not be read.
    for address in ["everywhere", "hidden"] {
        assert_eq!(fixture.behind(address).await, "Unavailable", "{address}");
    }
    assert_eq!(fixture.behind("ann").await, "ann");
}

#[tokio::test]
async fn a_failed_server_is_replaced_by_the_next_and_tried_again_after_the_backoff() {
    let mut first = Slapd::start("");
    let mut second = Slapd::start("");
    let cas = first.ca.clone() + &second.ca;
    let more = format!("{OPENLDAP}\ncache: 0s");
    let urls = [first.ldaps.as_str(), &second.ldap];
    let fixture = Fixture::new(&document("corp", &urls, &cas, &more));
    assert_eq!(fixture.behind("ann").await, "ann");
    first.restart();
    assert_eq!(fixture.behind("ann").await, "ann");
    assert_eq!(fixture.failures("connection"), 0, "an idle one was lost");

    first.stop();
    for _ in 0..3 {
        assert_eq!(fixture.behind("ann").await, "ann");
    }
    assert_eq!(fixture.failures("connection"), 1);
    second.stop();
    assert_eq!(fixture.behind("ann").await, "Unavailable");
    first.restart();
    advance(BACKOFF).await;
    for _ in 0..2 {
        assert_eq!(fixture.behind("ann").await, "ann");
    }
}

#[tokio::test]
async fn a_silent_directory_holds_a_bounded_number_of_sessions_and_delays_no_other() {
    let slapd = Slapd::start("");
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("ldaps://{}", silent.local_addr().unwrap());
    let slow = document("corp", &[&url], &slapd.ca, &format!("{OPENLDAP}\ntimeout: 20s"));
    let fast = document("fast", &[&slapd.ldaps], &slapd.ca, OPENLDAP);
    let fixture = Arc::new(Fixture::new(&format!("{slow}---\n{fast}")));
    let mut waiting = JoinSet::new();
    for n in 0..=MAX_ADMITTED {
        let fixture = fixture.clone();
        waiting.spawn(async move { fixture.behind(&format!("u{n}")).await });
    }
    assert_eq!(waiting.join_next().await.unwrap().unwrap(), "Unavailable");
    assert_eq!(fixture.failures("busy"), 1);
    let answer = fixture.ask("fast", "nobody@clinic.example").await;
    assert_eq!(answer, Ok(DirectoryAnswer::Unknown));
    assert!(waiting.try_join_next().is_none());

    advance(Duration::from_secs(20)).await;
    assert!(waiting.join_all().await.iter().all(|a| a == "Unavailable"));
    let timeouts = usize::try_from(fixture.failures("timeout")).unwrap();
    assert_eq!(timeouts, MAX_RUNNING, "the others did not try");
}

#[tokio::test]
async fn a_server_is_reported_from_its_failure_until_it_or_an_earlier_one_answers() {
    let mut first = Slapd::start("");
    let mut second = Slapd::start("");
    let cas = first.ca.clone() + &second.ca;
    let more = format!("{OPENLDAP}\ncache: 0s");
    let fixture = Fixture::new(&document("corp", &[&first.ldaps, &second.ldaps], &cas, &more));
    let failing_servers = async || {
        fixture.behind("ann").await;
        let failures = fixture.directories.failures(&fixture.policy);
        assert!(failures.iter().all(|f| f.server.is_some()), "{failures:?}");
        failures.len()
    };
    assert_eq!(failing_servers().await, 0);
    first.stop();
    assert_eq!(failing_servers().await, 1);
    second.stop();
    assert_eq!(failing_servers().await, 2);
    first.restart();
    advance(BACKOFF).await;
    assert_eq!(failing_servers().await, 0);
}

#[tokio::test]
async fn a_failed_look_up_is_reported_until_the_document_changes() {
    let slapd = Slapd::start("");
    let yaml = slapd.document(OPENLDAP);
    let fixture = Fixture::new(&yaml.replace("base: ", "base: ou=wrong,"));
    fixture.behind("ann").await;
    let failures = fixture.directories.failures(&fixture.policy);
    assert_eq!(failures.len(), 1, "{failures:?}");
    assert!(failures[0].cause.contains("Check `base`"), "{failures:?}");
    assert_eq!(fixture.directories.failures(&policy(&yaml)), []);
}
