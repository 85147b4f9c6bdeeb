//! What hooks and rules make of mail that the relay decrypts.
use super::{fakes, judges::Judges, *};
use crate::accept::Inspector;
use data_encoding::BASE64;
use serde_json::{Value, json};
use tokio::net::TcpListener;

const BOB: &str = "bob@law.example";
const RULES: &str = "
kind: Flow
name: office
rules:
  - { name: external, subjectPrefix: '[EXTERN] ', addHeaders: { X-Origin: outside } }
  - { name: forged, if: \"subject.startsWith('[extern]')\", hold: forged tag }
  - { name: look, via: mx, if: \"subject.contains('wire transfer')\", hold: look first }
  - { name: lottery, if: \"subject.contains('lottery')\", reject: no games }
  - { name: partners, via: smtpsRelay, if: \"subject != 'hello'\", hold: other port }
  - { name: bills, if: \"subject.contains('invoice')\", copyTo: books@law.example }
  - { name: pay, to: finance@corp.example, if: \"subject == 'pay'\", hold: check it }
  - { name: news, if: \"subject.contains('news')\", addHeaders: { X-Class: news } }
";

/// Answers as a scanner that acts on words in the message.
async fn scan(request: String) -> String {
    let request: Value = serde_json::from_str(&request).unwrap();
    assert_eq!(request["client"], "192.0.2.1", "{request}");
    let message = BASE64.decode(request["content"].as_str().unwrap().as_bytes());
    let message = String::from_utf8(message.unwrap()).unwrap();
    let answer = match () {
        () if message.contains("a virus") => json!({ "action": "reject", "text": "virus found" }),
        () if message.contains("a puzzle") => {
            json!({ "action": "tempfail", "text": "puzzle found" })
        }
        () if message.contains("[EXTERN] Tea") => json!({ "action": "tag" }),
        () => json!({ "action": "accept" }),
    };
    answer.to_string()
}

struct Site {
    relay: Relay,
    identity: Identity,
}

impl Site {
    async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        let scanner = axum::Router::new().route("/", axum::routing::post(scan));
        tokio::spawn(axum::serve(listener, scanner).into_future());
        let hook = json!({ "name": "scan", "protocol": "json", "url": url, "send": "content" });
        let mut second = hook.clone();
        second["name"] = "second".into();
        second["afterFlow"] = true.into();
        second["trustedClients"] = true.into();
        let mut config = fakes::config();
        config.checks = serde_json::from_value(json!({ "senders": false, "hooks": [hook, second] })).unwrap();
        let inspector = Inspector::new(&config, fakes::resolver()).unwrap();
        let relay = Relay::start(|services| services.inspector = inspector).await;

        let identity = Identity::new(BOB);
        let yaml = format!(
            "kind: Domain\nname: law.example\n---\n\
             {DIRECTORY}\
             kind: Domain\nname: corp.example\nrecipients: {{ directory: corp }}\n---\n\
             kind: Protection\nname: law.example\ndecrypt: true\n{}---{RULES}",
            identity.sign_field()
        );
        relay.apply(&Arc::new(PolicySnapshot::new(1, documents(&yaml)).unwrap()));
        Self { relay, identity }
    }

    /// Accepts a stranger's encrypted message, whose subject outside is harmless.
    async fn accept(&self, inner_subject: Option<&str>, text: &str) -> (Lease, Bytes) {
        let subject = inner_subject.map_or(String::new(), |s| format!("Subject: {s}\r\n"));
        let inner = format!("{subject}Content-Type: text/plain\r\n\r\n{text}\r\n");
        let encrypted = Judges::new().encrypt(&inner, &[&self.identity]);
        let content = format!("From: eve@far.example\r\nSubject: Hello\r\n{encrypted}");
        let client = accept::tests::mx_client();
        let to = [(BOB.to_owned(), "")];
        let replies = Box::pin(self.relay.send(client, "eve@far.example", &to, &content)).await;
        let queued = replies.queued.unwrap();
        assert_eq!(queued.enqueue.entry.as_ref().unwrap().hold, "");
        let lease = queued.lease(queued.enqueue.envelope.as_ref().unwrap(), &[0]);
        (lease, queued.body)
    }

    /// Returns the content that leaves, or the outcome.
    async fn deliver(&self, (lease, body): &(Lease, Bytes)) -> Result<String, RecipientOutcome> {
        let (mut leaving, mut outcomes) = Box::pin(self.relay.delivery.deliver(lease, body)).await;
        leaving.pop().map(|left| left.content).ok_or_else(|| outcomes.remove(0))
    }
}

#[tokio::test]
async fn an_inner_subject_gets_the_edits_of_rules_once() {
    let site = Site::start().await;
    for (inner, subject, is_news) in
        [(None, "Hello", false), (Some("Lunch"), "Lunch", false), (Some("News"), "News", true)]
    {
        let content = site.deliver(&site.accept(inner, "text").await).await.unwrap();
        assert!(content.starts_with("Decrypted-By: "), "{content}");
        assert!(content.contains(&format!("\r\nSubject: [EXTERN] {subject}\r\n")), "{content}");
        assert_eq!(content.matches("X-Origin: outside").count(), 1, "{content}");
        assert_eq!(content.contains("X-Class: news"), is_news, "{content}");
        assert_eq!(content.matches("x-scan=pass").count(), 2, "{content}");
    }
}

#[tokio::test]
async fn what_hooks_and_rules_refuse_after_decryption_is_in_quarantine_until_released() {
    let site = Site::start().await;
    for (subject, text, reason) in [
        ("Lunch", "a virus", "hook scan: virus found; hook second: virus found"),
        ("Wire transfer", "text", "rule office/look: look first"),
        ("Lottery", "text", "rule office/lottery: no games"),
        ("Invoice", "text", "rule office/bills: copyTo cannot be applied any more"),
    ] {
        let mut message = site.accept(Some(subject), text).await;
        let outcome = site.deliver(&message).await.unwrap_err();
        assert_eq!(outcome.deferral, Deferral::Quarantine(reason.to_owned()));
        assert!(!outcome.reply.text.contains(reason), "{outcome:?}");

        message.0.envelope.recipients[0].is_released = true;
        let content = site.deliver(&message).await.unwrap();
        assert!(content.contains(&format!("Subject: [EXTERN] {subject}\r\n")), "{content}");
        let verdict = content.split("x-scan=").nth(1).unwrap();
        assert_eq!(verdict.starts_with("fail"), text == "a virus", "{content}");
        let (leaving, _) = Box::pin(site.relay.delivery.deliver(&message.0, &message.1)).await;
        let record = leaving[0].handling[0].decryption.as_ref().unwrap();
        assert_eq!(record.overruled, reason);
        assert_eq!(record.verdicts[0].result == "fail", text == "a virus");
    }
}

#[tokio::test]
async fn a_deferral_after_decryption_does_not_quote_the_hook() {
    let site = Site::start().await;
    let outcome = site.deliver(&site.accept(None, "a puzzle").await).await.unwrap_err();
    assert_eq!(outcome.deferral, Deferral::RetryInSecret);
    assert!(!outcome.reply.text.contains("puzzle"), "{outcome:?}");
}

#[tokio::test]
async fn a_rule_for_a_nested_group_sees_the_inner_subject() {
    let site = Site::start().await;
    let policy = site.relay.policy.borrow().clone().unwrap();
    let question = DirectoryQuestion { directory: "corp".into(), address: "all@corp.example".into() };
    let listing = DirectoryAnswer::Listed(Arc::new(Listing {
        mailboxes: vec![Mailbox::parse(BOB).unwrap()],
        groups: vec![Mailbox::parse("finance@corp.example").unwrap()],
        ..Listing::default()
    }));
    site.relay.acceptor.directories.assume(&policy, &question, &listing);

    let mut message = site.accept(Some("Pay"), "text").await;
    site.deliver(&message).await.unwrap();
    message.0.envelope.recipients[0].orcpt = "rfc822;all@corp.example".into();
    let outcome = site.deliver(&message).await.unwrap_err();
    assert_eq!(outcome.deferral, Deferral::Quarantine("rule office/pay: check it".into()));
}

#[tokio::test]
async fn hooks_keep_their_place_and_their_clients_after_decryption() {
    let site = Site::start().await;
    let mut message = site.accept(Some("Tea"), "text").await;
    let content = site.deliver(&message).await.unwrap();
    assert!(content.contains("x-second=fail") && !content.contains("x-scan=fail"));

    message.0.envelope.submitter = "lan".into();
    for (rule, is_asked) in [("Submitter/lan by network", true), ("Submitter/lan", false)] {
        let mut entry = Arc::unwrap_or_clone(message.0.arrival.take().unwrap());
        entry.listener = "submission".into();
        entry.rule = rule.into();
        message.0.arrival = Some(Arc::from(entry.arrival()));
        let content = site.deliver(&message).await.unwrap();
        assert_eq!(content.contains("x-second=fail"), is_asked, "{content}");
    }
}
