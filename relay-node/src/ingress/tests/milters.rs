//! Debian's clamav-milter, OpenDKIM, postgrey and Dovecot as hooks. rspamd's milter is tested in
//! `rspamd/edits.rs`.
pub(super) mod daemon;

use super::*;
use crate::resolve::testing::dns_server;
use daemon::{Daemon, VIRUS};
use data_encoding::BASE64;
use sealane_test_kit::dovecot::Dovecot;
use serde_json::{Value, json};
use std::{
    io::Write,
    process::{Command, Stdio},
};

async fn empty_dns() -> SocketAddr {
    dns_server(|_, _| Ok(Vec::new())).await
}

/// Starts a relay with these hooks. Its clients come by the PROXY protocol, because filters trust
/// loopback addresses.
pub(super) async fn relay_with(hooks: Value, nameserver: SocketAddr) -> Relay {
    let listeners = Listeners { proxy_protocol_from: vec!["127.0.0.0/8".parse().unwrap()], ..Listeners::default() };
    let checks = serde_json::from_value(json!({ "hooks": hooks })).unwrap();
    let nodes = vec![(Kind::Durable, 1..=8)];
    let login = LoginConfig::default();
    Relay::checking(nodes, listeners, login, Some((checks, nameserver))).await
}

fn hook(name: &str, milter: &Daemon) -> Value {
    json!({
        "name": name, "protocol": "milter", "url": milter.url(),
        "timeout": "30s", "onFailure": "tempfail", "submissions": true,
    })
}

/// A message as the queue got it, and the reason for which it is held.
pub(super) struct Queued {
    pub(super) content: String,
    pub(super) hold: String,
}

async fn send(
    relay: &Relay,
    mut client: Client<impl AsyncRead + AsyncWrite + Unpin>,
    from: &str,
    message: &str,
) -> Result<Queued, String> {
    let to = "bob@served.example";
    let (code, reply) = client.mail(from, to, message.as_bytes()).await;
    assert_eq!(client.say("QUIT").await, 221);
    let kept = relay.kept.lock().unwrap().pop();
    assert_eq!(kept.is_some(), code == 250, "{reply}");
    let (enqueue, stored) = kept.ok_or(reply)?;
    Ok(Queued { content: String::from_utf8(stored).unwrap(), hold: enqueue.entry.unwrap().hold })
}

/// Sends a message to port 25. The error is the reply that refuses it.
pub(super) async fn receive(relay: &Relay, message: &str) -> Result<Queued, String> {
    let client = relay.unauthenticated_client("192.0.2.1").await;
    send(relay, client, "ann@client.example", message).await
}

/// Submits a message as alice.
async fn submit(relay: &Relay, message: &str) -> Result<Queued, String> {
    let mut tcp = TcpStream::connect(relay.submissions).await.unwrap();
    let proxy = b"PROXY TCP4 192.0.2.2 198.51.100.2 40000 465\r\n";
    tcp.write_all(proxy).await.unwrap();
    let mut client = relay.encrypt(tcp).await;
    assert_eq!(client.reply().await.0, 220);
    assert_eq!(client.say("EHLO client.example").await, 250);
    let login = format!("AUTH PLAIN {}", BASE64.encode(b"\0alice\0secret"));
    assert_eq!(client.say(&login).await, 235);
    send(relay, client, "alice@own.example", message).await
}

/// Returns a message that claims to be clean, with `text` in an attachment behind `padding` bytes.
fn attachment(text: &str, padding: usize) -> String {
    let padding = format!("{:x<62}\r\n", "").repeat(padding / 64);
    let encoded = BASE64.encode(text.as_bytes());
    format!(
        "X-Virus-Status: forged\r\nFrom: alice@own.example\r\nx-virus-status: forged\r\n\
         MIME-Version: 1.0\r\nContent-Type: multipart/mixed;\r\n boundary=b\r\n\r\n\
         --b\r\n\r\n{padding}\r\n--b\r\nContent-Type: application/octet-stream\r\n\
         Content-Transfer-Encoding: base64\r\n\r\n{encoded}\r\n--b--\r\n"
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn clamav_marks_clean_mail_and_quarantines_or_rejects_a_virus() {
    let clamd = Daemon::clamd().await;
    let milter = Daemon::clamav_milter(&clamd, "").await;
    let relay = relay_with(json!([hook("clamav", &milter)]), empty_dns().await).await;
    // The larger message is beyond what an HTTP hook is shown with this relay's `bodyBudget`.
    for padding in [0, 1 << 20] {
        let clean = receive(&relay, &attachment("Hello", padding)).await.unwrap();
        assert_eq!(clean.hold, "");
        assert!(clean.content.contains("\r\nX-Virus-Status: Clean\r\n"));
        assert!(clean.content.contains("x-clamav=pass") && !clean.content.contains("forged"));

        let infected = attachment(VIRUS, padding);
        for queued in [receive(&relay, &infected).await, submit(&relay, &infected).await] {
            let Queued { content, hold } = queued.unwrap();
            assert_eq!(hold, "hook clamav: quarantined by clamav-milter");
            assert!(content.contains("\r\nX-Virus-Status: Infected (Sealane.Test"));
        }
    }
    let in_header = format!("Subject: a\r\n{VIRUS}\r\n\r\nHello\r\n");
    assert_ne!(receive(&relay, &in_header).await.unwrap().hold, "");

    let milter = Daemon::clamav_milter(&clamd, "OnInfected Reject\nRejectMsg \"100% %v\"").await;
    let relay = relay_with(json!([hook("clamav", &milter)]), empty_dns().await).await;
    let infected = attachment(VIRUS, 0);
    let reply = receive(&relay, &infected).await.err().unwrap();
    assert!(reply.starts_with("550 5.7.1 100% Sealane.Test"), "{reply}");

    drop(milter);
    let reply = receive(&relay, &infected).await.err().unwrap();
    assert!(reply.starts_with("451 4.3.0 "), "{reply}");
}

/// Returns the output of `command` for `input`.
fn pipe(command: &[&str], input: &[u8]) -> Vec<u8> {
    let mut process = Command::new(command[0]);
    process.args(&command[1..]).stdin(Stdio::piped());
    let mut process = process.stdout(Stdio::piped()).spawn().unwrap();
    process.stdin.take().unwrap().write_all(input).unwrap();
    let output = process.wait_with_output().unwrap();
    assert!(output.status.success(), "{command:?}");
    output.stdout
}

/// Returns a new private key, and its TXT record.
fn dkim_key() -> (String, String) {
    let key = pipe(&["openssl", "genrsa", "2048"], b"");
    let public = pipe(&["openssl", "pkey", "-pubout", "-outform", "DER"], &key);
    let key = String::from_utf8(key).unwrap();
    let record = format!("v=DKIM1; k=rsa; p={}", BASE64.encode(&public));
    (key, record)
}

fn dkimpy_verifies(message: &str, record: &str) -> bool {
    let script = "import dkim, sys; \
        print(dkim.verify(sys.stdin.buffer.read(), dnsfunc=lambda *a, **k: sys.argv[1].encode()))";
    pipe(&["/usr/bin/python3", "-c", script, record], message.as_bytes()) == b"True\n"
}

#[tokio::test(flavor = "multi_thread")]
async fn opendkim_signs_submissions_and_its_results_for_incoming_mail_survive() {
    let (key, record) = dkim_key();
    let dns = empty_dns().await;
    let clamd = Daemon::clamd().await;
    let clamav = Daemon::clamav_milter(&clamd, "").await;
    // The message lacks Date and Message-ID, so the relay adds them.
    let message = format!(
        "From:Alice <alice@own.example>\r\nTo:  a@b.example,\r\n\tc@d.example \r\n\
         Subject: \r\n Folded\r\n\r\n{}\r\n",
        "Some  text \r\n".repeat(9000)
    );
    for settings in [
        // Debian's settings.
        "Canonicalization relaxed/simple\nOversignHeaders From",
        // Every byte counts, and so do the fields of the milter before and of the relay.
        "Canonicalization simple/simple\nOversignHeaders From,Date,Message-ID,X-Virus-Status\n\
         SignHeaders From,To,Subject,Date,Message-ID,X-Virus-Status",
    ] {
        let opendkim = Daemon::opendkim(&key, &record, dns, settings).await;
        let hooks = json!([hook("clamav", &clamav), hook("opendkim", &opendkim)]);
        let relay = relay_with(hooks, dns).await;
        let signed = submit(&relay, &message).await.unwrap().content;
        let header = signed.split("\r\n\r\n").next().unwrap();
        assert!(dkimpy_verifies(&signed, &record), "{header}");
        assert!(header.contains("\r\nDate: ") && header.contains("\r\nMessage-ID: "));
        assert!(header.contains("\r\nX-Virus-Status: Clean"), "{header}");
        let altered = signed.replace("Folded", "Altered");
        assert!(!dkimpy_verifies(&altered, &record));

        let outsider = receive(&relay, &message).await.unwrap().content;
        assert!(!outsider.contains("DKIM-Signature"), "only submitters");

        let relay = relay_with(json!([hook("opendkim", &opendkim)]), dns).await;
        let forged = "Authentication-Results: relay.example; dkim=pass header.d=forged.example\r\n";
        for (message, result) in [(&signed, "pass"), (&altered, "fail")] {
            let received = receive(&relay, &format!("{forged}{forged}{message}")).await;
            let content = received.unwrap().content;
            let header = sealane_message::Header::parse(content.as_bytes());
            let results = header.all("Authentication-Results");
            let results: Vec<_> = results.map(|field| field.text()).collect();
            let [ours, theirs] = &results[..] else {
                panic!("{results:?}");
            };
            assert!(ours.contains("x-opendkim=pass"), "{ours}");
            let expected = format!("relay.example;\tdkim={result} ");
            assert!(theirs.starts_with(&expected), "{theirs}");
            assert!(theirs.contains("header.d=own.example"), "{theirs}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn opendkim_can_sign_after_flow_rules_and_only_for_logins() {
    let (key, record) = dkim_key();
    let dns = empty_dns().await;
    let opendkim = Daemon::opendkim(&key, &record, dns, "MTA ORIGINATING").await;
    let yaml = "kind: Domain\nname: served.example\n---\n\
        kind: Submitter\nname: alice\npassword: secret\nsenders: [alice@own.example]\n---\n\
        kind: Submitter\nname: gateway\nnetworks: [192.0.2.1]\nlistener: mx\nforwards: true\n\
        senders: ['@own.example']\n---\n\
        kind: Flow\nname: f\nrules:\n\
        - { name: r, submitter: alice, rewriteFrom: it@own.example, subjectPrefix: '[IT] ' }\n";
    let documents = sealane_policy::parse_yaml(yaml, "t", &mut || [1; 16]).unwrap();
    let documents = documents.iter().map(|document| document.wire().clone());
    let policy = Arc::new(PolicySnapshot::new(2, documents).unwrap());
    let message = "From: boss@own.example\r\nSubject: Pay\r\n\r\ntext\r\n";
    for (mut settings, signs_for_gateway, survives_edits) in [
        (json!({}), true, false),
        (json!({ "trustIsLogin": false, "afterFlow": true, "atRcpt": true }), false, true),
        (json!({ "trustIsLogin": false, "daemonName": "ORIGINATING" }), true, false),
    ] {
        for (field, value) in hook("opendkim", &opendkim).as_object().unwrap() {
            settings[field] = value.clone();
        }
        let relay = relay_with(json!([settings]), dns).await;
        relay.policy.send_replace(Some(policy.clone()));
        let forged = receive(&relay, message).await.unwrap().content;
        assert_eq!(forged.contains("DKIM-Signature"), signs_for_gateway, "{settings}");
        let own = submit(&relay, message).await.unwrap().content;
        assert!(own.contains("DKIM-Signature") && own.contains("[IT] Pay"), "{own}");
        assert_eq!(dkimpy_verifies(&own, &record), survives_edits, "{settings}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn postgrey_and_dovecots_quota_status_refuse_single_recipients() {
    let mut examples = include_str!("../../../../docs/filters.md").split("```");
    let settings = examples.find(|example| example.contains("quota_status_nouser")).unwrap();
    let postgrey = Daemon::postgrey().await;
    let quota = Dovecot::quota_status(settings);
    let quota_url = format!("unix:{}", quota.socket("quota-status"));
    let hooks = [("postgrey", postgrey.url()), ("quota", quota_url)]
        .map(|(name, url)| json!({ "name": name, "protocol": "policy", "url": url, "timeout": "60s" }));
    let relay = relay_with(json!(hooks), empty_dns().await).await;
    let mut client = relay.unauthenticated_client("192.0.2.1").await;
    for (command, expected) in [
        ("MAIL FROM:<ann@client.example> SIZE=1000", 250),
        ("RCPT TO:<kim@served.example>", 450),
        ("RCPT TO:<bob@served.example>", 250),
        ("RSET", 250),
        ("MAIL FROM:<ann@client.example> SIZE=200000", 250),
        ("RCPT TO:<kim@served.example>", 554),
    ] {
        assert_eq!(client.say(command).await, expected, "{command}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn policyd_spf_adds_its_field_once_however_many_recipients_and_clients_there_are() {
    const CLIENTS: usize = 22;
    let folder = tempfile::tempdir().unwrap();
    let [socket, config] = ["socket", "config"].map(|name| folder.path().join(name));
    // For these clients it adds a field without asking DNS.
    std::fs::write(&config, "skip_addresses = 192.0.2.0/24\n").unwrap();
    let listener = tokio::net::UnixListener::bind(&socket).unwrap();
    // Like Postfix's spawn(8), this starts a process for each connection.
    let spawner = tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let stream = stream.into_std().unwrap();
            stream.set_nonblocking(false).unwrap();
            let [input, output] = [stream.try_clone().unwrap(), stream].map(std::os::fd::OwnedFd::from);
            tokio::process::Command::new("/usr/bin/policyd-spf")
                .arg(&config)
                .stdin(input)
                .stdout(output)
                .spawn()
                .unwrap();
        }
    });
    let url = format!("unix:{}", socket.display());
    let hook = json!({ "name": "spf", "protocol": "policy", "url": url, "timeout": "60s", "edit": true });
    let relay = relay_with(json!([hook]), empty_dns().await).await;
    let mut clients = Vec::new();
    for n in 1..=CLIENTS {
        let mut client = relay.unauthenticated_client(&format!("192.0.2.{n}")).await;
        for command in ["MAIL FROM:<a@client.example>", "RCPT TO:<kim@served.example>", "RCPT TO:<bob@served.example>"]
        {
            assert_eq!(client.say(command).await, 250, "{command}");
        }
        clients.push(client);
    }
    for mut client in clients {
        assert_eq!(client.say("DATA").await, 354);
        assert_eq!(client.say("Subject: s\r\n\r\n.").await, 250);
        let (_, stored) = relay.kept.lock().unwrap().pop().unwrap();
        assert_eq!(String::from_utf8(stored).unwrap().matches("X-Comment: SPF").count(), 1);
    }
    spawner.abort();
}
