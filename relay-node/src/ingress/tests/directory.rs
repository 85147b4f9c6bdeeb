//! Tests of recipients and logins that Debian's slapd, Dovecot or a socketmap knows.
use super::*;
use data_encoding::BASE64;
use sealane_test_kit::{
    dovecot::Dovecot,
    slapd::{Slapd, document},
    socketmap::Socketmap,
};

const POLICY: &str = "\
---
kind: Domain
name: clinic.example
recipients: { directory: corp }
recipientDelimiter: '+'
---
kind: Domain
name: served.example
---
kind: Submitter
name: staff
directory: corp
";

async fn relay(slapd: &Slapd, more: &str) -> Relay {
    let relay = Relay::start(Kind::Durable).await;
    let directory = slapd.document("schema: openldap");
    relay.obey(&format!("{directory}{POLICY}{more}"));
    relay
}

/// Logs in with PLAIN, and returns the client and the reply code.
async fn log_in(
    relay: &Relay,
    name: &str,
    password: &str,
) -> (Client<impl AsyncRead + AsyncWrite + Unpin + use<>>, u16) {
    let tcp = TcpStream::connect(relay.submissions).await.unwrap();
    let mut client = relay.encrypt(tcp).await;
    assert_eq!(client.reply().await.0, 220);
    assert_eq!(client.say("EHLO client.example").await, 250);
    let response = BASE64.encode(format!("\0{name}\0{password}").as_bytes());
    let code = client.say(&format!("AUTH PLAIN {response}")).await;
    (client, code)
}

/// Sends a message, and returns the mailboxes that it was queued for, or else the refusal.
async fn send(relay: &Relay, client: &mut Client<impl AsyncRead + AsyncWrite + Unpin>, from: &str, to: &str) -> String {
    assert_eq!(client.say("RSET").await, 250);
    assert_eq!(client.say(&format!("MAIL FROM:<{from}>")).await, 250);
    let domain = if to.contains('@') { "" } else { "@clinic.example" };
    client.send(format!("RCPT TO:<{to}{domain}>\r\n").as_bytes()).await;
    let (code, text) = client.reply().await;
    if code != 250 {
        return text[..9].to_owned();
    }
    assert_eq!(client.say("DATA").await, 354);
    match client.say(&format!("From: {from}\r\n\r\n.")).await {
        250 => {
            let (enqueue, _) = relay.kept.lock().unwrap().pop().unwrap();
            let mailboxes: Vec<_> = enqueue.envelope.unwrap().recipients.into_iter().map(|r| r.mailbox).collect();
            mailboxes.join(" ").replace("@clinic.example", "")
        }
        code => code.to_string(),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_decides_on_recipients_and_its_failure_defers_only_them() {
    let mut slapd = Slapd::start("");
    let relay = relay(&slapd, "").await;
    let mut client = relay.mx().await;
    for (to, expected) in [
        ("Ann+news", "Ann+news"),
        ("ann.smith", "ann"),
        ("staff", "ann bob"),
        ("nobody", "550 5.1.1"),
        ("*", "550 5.1.1"),
        ("ann+x%elsewhere.example", "550 5.7.1"),
    ] {
        let queued = send(&relay, &mut client, "x@b.example", to).await;
        assert_eq!(queued, expected, "{to}");
    }
    slapd.stop();
    for (to, expected) in [("staff", "ann bob"), ("other", "451 4.4.3"), ("x@served.example", "x@served.example")] {
        let queued = send(&relay, &mut client, "x@b.example", to).await;
        assert_eq!(queued, expected, "{to}");
    }
    relay.obey(POLICY);
    let queued = send(&relay, &mut client, "x@b.example", "staff").await;
    assert_eq!(queued, "451 4.4.3", "the Directory document is missing");
}

#[tokio::test(flavor = "multi_thread")]
async fn rules_for_a_recipient_cover_the_groups_and_other_addresses_that_expand_to_it() {
    let rules = "\
---
kind: Access
name: a
rules:
  - { name: board, from: '@press.example', to: board@clinic.example, then: reject }
---
kind: Content
name: c
from: '@lab.example'
to: ann@clinic.example
encrypted: smime
---
kind: Flow
name: f
rules:
  - { name: copy, from: '@b.example', to: bob@clinic.example, copyTo: vault@served.example }
";
    let slapd = Slapd::start("");
    let relay = relay(&slapd, rules).await;
    let mut client = relay.mx().await;
    for (from, to, expected) in [
        ("x@press.example", "staff", "550 5.7.1"),
        ("x@press.example", "bob", "bob"),
        ("x@lab.example", "ann.smith", "550"),
        ("x@lab.example", "bob", "bob"),
        ("x@b.example", "staff", "ann bob vault@served.example"),
        ("x@b.example", "ann", "ann"),
    ] {
        let queued = send(&relay, &mut client, from, to).await;
        assert_eq!(queued, expected, "from {from} to {to}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_user_logs_in_and_sends_from_own_addresses_only() {
    let slapd = Slapd::start("");
    let relay = relay(&slapd, "").await;
    let (mut client, code) = log_in(&relay, "CLINIC\\Ann", "ann-pw").await;
    assert_eq!(code, 235);
    assert_eq!(client.say("MAIL FROM:<bob@clinic.example>").await, 550);
    let from = "ann.smith@clinic.example";
    let to = "x@elsewhere.example";
    for (author, expected) in [("bob", 550), ("ann+x", 250)] {
        let message = format!("From: {author}@clinic.example\r\n\r\n");
        assert_eq!(client.mail(from, to, message.as_bytes()).await.0, expected);
    }
    let entry = relay.kept.lock().unwrap().pop().unwrap().0.entry.unwrap();
    assert_eq!([entry.submitter, entry.user], ["staff", "ann"]);
    assert_eq!(send(&relay, &mut client, from, "board").await, "bob ann");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_submitters_own_password_comes_first_and_a_failure_is_454() {
    let mut slapd = Slapd::start("");
    let bob = "---\nkind: Submitter\nname: bob\npassword: own\nsenders: '@served.example'\n";
    let relay = relay(&slapd, bob).await;
    assert_eq!(log_in(&relay, "bob", "bob-pw").await.1, 535);
    assert_eq!(log_in(&relay, "nobody", "x").await.1, 535);
    assert_eq!(log_in(&relay, "ann", "").await.1, 501, "malformed PLAIN");
    slapd.stop();
    assert_eq!(log_in(&relay, "ann", "ann-pw").await.1, 454);
    assert_eq!(log_in(&relay, "bob", "own").await.1, 235);
}

#[tokio::test(flavor = "multi_thread")]
async fn every_spelling_of_a_name_counts_in_the_throttle_even_if_another_directory_is_down() {
    let slapd = Slapd::start("");
    let down = document("down", &[&slapd.ldaps], "", "schema: openldap");
    let more = format!("---\n{down}---\nkind: Submitter\nname: guests\ndirectory: down\n");
    let relay = relay(&slapd, &more).await;
    assert_eq!(log_in(&relay, "bob", "bob-pw").await.1, 235);
    for name in ["ann", "ANN", "X\\ann"] {
        assert_eq!(log_in(&relay, name, "wrong").await.1, 454);
    }
    // One counter each is for the address, the name, and the pair of both.
    let counted = async {
        while relay.memory.failures() != [3, 3, 3] {
            tokio::task::yield_now().await;
        }
    };
    let counted = timeout(TIMEOUT, counted).await;
    assert!(counted.is_ok(), "{:?}", relay.memory.failures());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_that_only_checks_leaves_the_recipient_as_it_is() {
    let slapd = Slapd::start("");
    let relay = Relay::start(Kind::Durable).await;
    let directory = slapd.document(
        "schema: openldap\ntimeout: 20s\ndeliverTo: recipient\n\
         filters: { recipients: '(|(mail=%s)(mailLocalAddress=%s))' }",
    );
    relay.obey(&format!("{directory}{POLICY}"));
    let mut client = relay.mx().await;
    for (to, expected) in [("Ann.Smith+news", "Ann.Smith+news"), ("staff", "staff"), ("nobody", "550 5.1.1")] {
        assert_eq!(send(&relay, &mut client, "x@b.example", to).await, expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_socketmap_gets_whole_addresses_and_its_aliases_recurse() {
    let server = Socketmap::start(&[
        ("mailbox ann@clinic.example", "OK ann/"),
        ("alias bob@clinic.example", "OK bob@clinic.example,b@b.example"),
        ("alias bob+x@clinic.example", "OK bob@clinic.example"),
        ("alias team@clinic.example", "OK ann@clinic.example bob@clinic.example"),
        ("alias @clinic.example", "OK ann@clinic.example"),
        ("alias half@clinic.example", "OK ann@clinic.example,temp@clinic.example"),
        ("alias temp@clinic.example", "TEMP down"),
    ]);
    let relay = Relay::start(Kind::Durable).await;
    relay.obey(&format!("{}{POLICY}", server.document()));
    let mut client = relay.mx().await;
    for (to, expected) in [
        ("Ann", "Ann"),
        ("BOB", "bob b@b.example"),
        ("bob+x", "bob b@b.example"),
        ("team", "ann bob b@b.example"),
        ("ann+x", "550 5.1.1"),
        ("nobody", "550 5.1.1"),
        ("half", "451 4.4.3"),
    ] {
        let queued = send(&relay, &mut client, "x@b.example", to).await;
        assert_eq!(queued, expected, "{to}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_user_of_dovecot_sends_as_the_directory_allows() {
    let dovecot = Dovecot::auth();
    let relay = Relay::start(Kind::Durable).await;
    let directory = dovecot.document(&["auth-client"]);
    for (more, allowed, refused) in [
        ("", "robert", "bob"),
        ("userSenders: any\nowners: { boss@clinic.example: boss }\n", "ann", "boss"),
        ("userSenders: listed\nowners: { info@clinic.example: robert@clinic.example }\n", "info", "robert"),
    ] {
        relay.obey(&format!("{directory}{more}{POLICY}"));
        let (mut client, code) = log_in(&relay, "bob", "bob-pw").await;
        assert_eq!(code, 235);
        let mail = format!("MAIL FROM:<{refused}@clinic.example>");
        assert_eq!(client.say(&mail).await, 550, "{more}");
        let from = format!("{allowed}@clinic.example");
        let queued = send(&relay, &mut client, &from, "x@b.example").await;
        assert_eq!(queued, "x@b.example", "{more}");
    }
    assert_eq!(log_in(&relay, "locked", "x").await.1, 454);
    assert_eq!(log_in(&relay, "bob", "wrong").await.1, 535);
}
