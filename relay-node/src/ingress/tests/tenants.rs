//! Bare line ends in the mail of a tenant's provider.
use super::*;

const SECRET: &str = "5d41402abc4b2a76b9719d911017c592aa";
const BARE_CR: &str = "550 5.5.2 Bare CR";

async fn relay() -> Relay {
    let relay = Relay::start(Kind::Durable).await;
    let yaml = format!(
        "kind: Domain\nname: served.example\n---\nkind: Submitter\nname: google\nsenders: '@served.example'\n\
         tenant: {{ provider: google-workspace, secret: {SECRET}, networks: 127.0.0.1 }}\n"
    );
    let (documents, _) = sealane_policy::parse_with_passwords(yaml, "t").unwrap();
    relay.policy.send_replace(Some(Arc::new(PolicySnapshot::new(2, documents).unwrap())));
    relay
}

/// Sends a message by DATA, or by BDAT in chunks of `length` bytes. Returns the submitter and the body as they are
/// queued, or else the refusal.
async fn send(
    relay: &Relay,
    client: &mut Client<impl AsyncRead + AsyncWrite + Unpin>,
    message: &str,
    length: Option<usize>,
) -> String {
    let (mut code, mut text) = (250, String::new());
    if let Some(length) = length {
        assert_eq!(client.say("MAIL FROM:<ann@served.example>").await, 250);
        assert_eq!(client.say("RCPT TO:<bob@served.example>").await, 250);
        let chunk = |bytes: &[u8]| [format!("BDAT {}\r\n", bytes.len()).as_bytes(), bytes].concat();
        for command in message.as_bytes().chunks(length).map(chunk).chain([b"BDAT 0 LAST\r\n".to_vec()]) {
            if code == 250 {
                client.send(&command).await;
                (code, text) = client.reply().await;
            }
        }
    } else {
        (code, text) = client.mail("ann@served.example", "bob@served.example", message.as_bytes()).await;
    }
    if code != 250 {
        return text;
    }
    let (enqueue, stored) = relay.kept.lock().unwrap().pop().unwrap();
    let stored = String::from_utf8(stored).unwrap();
    format!("{}: {}", enqueue.entry.unwrap().submitter, stored.split_once("\r\n\r\n").unwrap().1)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bare_cr_is_repaired_only_in_the_body_of_a_tenants_own_mail() {
    let relay = relay().await;
    let proof = format!("X-Sealane-Tenant-Secret: {SECRET}\r\n");
    for (message, expected) in [
        (format!("{proof}\r\n\r0%\r.\r\n50%\r\r\n"), "google:  0% .\r\n50%\r\n"),
        (format!("Subject: a\rb\r\n{proof}\r\ntext\r\n"), BARE_CR),
        (format!("{proof}\r\r\ntext\r\n"), BARE_CR),
        (format!("Received-SPF: pass\r\n{proof}\r\n0%\r50%\r\n"), BARE_CR),
        ("Subject: s\r\n\r\n50%\r\r\n".to_owned(), BARE_CR),
        ("Subject: s\r\n\r\ntext\r\n".to_owned(), ": text\r\n"),
    ] {
        let mut client = relay.mx().await;
        for length in [None, Some(1), Some(1000)] {
            let outcome = send(&relay, &mut client, &message, length).await;
            assert!(outcome.starts_with(expected), "{message:?} {length:?}: {outcome:?}");
        }
        assert_eq!(client.say("QUIT").await, 221);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bare_lf_in_the_header_proves_no_tenant() {
    let relay = relay().await;
    let mut client = relay.mx().await;
    let proof = format!("X-Sealane-Tenant-Secret: {SECRET}\r\n");
    for (message, expected) in [
        (format!("{proof}\r\na\nb\r\n"), "google: a\r\nb\r\n"),
        (format!("Subject: s\n{proof}\r\ntext\r\n"), ": text\r\n"),
        (format!("{proof}\nReceived-SPF: fail\r\n"), ": Received-SPF: fail\r\n"),
    ] {
        for length in [1, 1000] {
            assert_eq!(send(&relay, &mut client, &message, Some(length)).await, expected, "{message:?} {length}");
        }
    }
}
