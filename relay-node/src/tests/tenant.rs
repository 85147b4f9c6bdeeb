//! The mail of a tenant, and of the other customers of its provider.
mod published;

use super::*;
use crate::{auth::provider_cas::PublicCertificate, queue::lease::OutcomeKind};
use sealane_dkim::{Algorithm, Key};
use sealane_policy::TENANT_SECRET_FIELD;

const ID: &str = "X-MS-Exchange-CrossTenant-Id: 3f2c1b7e-0a4d-4c58-9e61-7b2d8f0c5a13\r\n";
const OTHER_ID: &str = "X-MS-Exchange-CrossTenant-Id: 9a1e5c20-77b3-4f0e-8d42-1c6b3e9f7d08\r\n";
const WRITTEN_THERE: &str =
    "X-MS-Exchange-CrossTenant-AuthAs: Internal\r\nX-MS-Exchange-CrossTenant-FromEntityHeader: Hosted\r\n";
const SECRET: &str = "5d41402abc4b2a76b9719d911017c592aa";
const MICROSOFT: &str = "mail.protection.outlook.com";
const CEO: &str = "ceo@clinic.example";
const FAR: &str = "pat@far.example";
const SITE: &str = "\
kind: Domain
name: clinic.example
recipients: [ceo]
route: { host: tenant.example, tenant: true }
---
kind: Submitter
name: microsoft
tenant: { provider: microsoft-365, id: 3f2c1b7e-0a4d-4c58-9e61-7b2d8f0c5a13 }
senders: '@clinic.example'
---
kind: Submitter
name: google
tenant: { provider: google-workspace, secret: 5d41402abc4b2a76b9719d911017c592aa }
senders: '@clinic.example'
---
kind: Access
name: a
rules:
  - { name: users, listener: submission, to: ['@banned.example'], then: reject }
  - { name: strangers, from: [spam@far.example], then: reject }
";

async fn site() -> Relay {
    site_with("").await
}

/// Returns the site whose tenant at Microsoft has these further `settings`. With any, it may send only as the CEO.
async fn site_with(settings: &str) -> Relay {
    let key = v1::DkimKey {
        selector: "s1".into(),
        private_key: Key::generate(Algorithm::Ed25519).unwrap().to_pem().unwrap(),
        ..Default::default()
    };
    let dkim = v1::DkimKeyDocument { name: "clinic.example".into(), keys: vec![key], ..Default::default() };
    let relay = Relay::start(|_| {}).await;
    let mut yaml = SITE.replace("provider: microsoft-365,", &format!("provider: microsoft-365, {settings}"));
    if !settings.is_empty() {
        yaml = yaml.replace("senders: '@clinic.example'", &format!("senders: {CEO}"));
    }
    let mut all = documents(&yaml);
    all.push(v1::Document { kind: Some(v1::document::Kind::DkimKey(dkim)) });
    relay.apply_documents(all);
    relay
}

/// Returns a client whose certificate has the name `provider`.
fn client(provider: &str) -> Client {
    let public_certificate = PublicCertificate::Verified(vec![provider.to_owned()]);
    Client { public_certificate, ..Client::clone(&accept::tests::mx_client()) }
}

/// Sends a message from the CEO with these further `fields`, by a client of `provider`.
async fn send(relay: &Relay, provider: &str, sender: &str, recipients: &[&str], fields: &str) -> Replies {
    let recipients: Vec<_> = recipients.iter().map(|to| ((*to).to_owned(), "")).collect();
    let content = format!("From: {CEO}\r\n{fields}\r\nHello\r\n");
    Box::pin(relay.send(Arc::new(client(provider)), sender, &recipients, &content)).await
}

/// Returns the code and the stage of the refusal, or the Submitter and whether the message leaves signed.
async fn outcome(relay: &Relay, replies: Replies) -> String {
    let Some(queued) = replies.queued else {
        return match (replies.end, &replies.recipients[..]) {
            (Some(end), _) => format!("{} after the content", end.code),
            (None, [Some(refusal)]) => format!("{} at RCPT", refusal.code),
            _ => panic!("{:?}", replies.mail),
        };
    };
    assert!(!String::from_utf8_lossy(&queued.body).contains(SECRET));
    let is_signed = relay.deliver(&queued).await.0[0].content.contains("DKIM-Signature");
    let submitter = queued.enqueue.entry.unwrap().submitter;
    format!(
        "{}, {}",
        if submitter.is_empty() { "incoming" } else { &submitter },
        if is_signed { "signed" } else { "unsigned" }
    )
}

#[tokio::test]
async fn only_the_tenant_relays_and_only_what_was_written_there_is_signed() {
    const REFUSED: &str = "550 after the content";
    let relay = site().await;
    let own = format!("{ID}{WRITTEN_THERE}");
    let other = format!("{OTHER_ID}{WRITTEN_THERE}");
    let secret = format!("{TENANT_SECRET_FIELD}: {SECRET}\r\n");
    let filler = format!("X-Filler: {}\r\n", "x".repeat(900)).repeat(300);
    for (provider, sender, recipient, fields, expected) in [
        (MICROSOFT, CEO, FAR, own.clone(), "microsoft, signed"),
        (MICROSOFT, CEO, CEO, own.clone(), "microsoft, signed"),
        (MICROSOFT, "", FAR, own.clone(), "microsoft, unsigned"),
        (MICROSOFT, "eve@far.example", FAR, ID.to_owned(), "microsoft, unsigned"),
        (MICROSOFT, CEO, FAR, ID.to_owned(), "microsoft, unsigned"),
        (MICROSOFT, "ann+SRS=44ldt=IX=far.example=eve@clinic.example", FAR, own.clone(), "microsoft, unsigned"),
        (MICROSOFT, CEO, FAR, other.clone(), REFUSED),
        (MICROSOFT, "eve@far.example", FAR, other.clone(), REFUSED),
        (MICROSOFT, "eve@far.example", CEO, other.clone(), "incoming, unsigned"),
        (MICROSOFT, "", CEO, other.clone(), "incoming, unsigned"),
        (MICROSOFT, "spam@far.example", CEO, other.clone(), "550 at RCPT"),
        (MICROSOFT, FAR, "nobody@clinic.example", other.clone(), "550 at RCPT"),
        (MICROSOFT, CEO, FAR, WRITTEN_THERE.to_owned(), REFUSED),
        (MICROSOFT, CEO, FAR, format!("{ID}{other}"), REFUSED),
        (MICROSOFT, CEO, FAR, format!("{ID}{own}"), REFUSED),
        (MICROSOFT, CEO, FAR, format!("{filler}{own}"), REFUSED),
        (MICROSOFT, CEO, FAR, format!("{own}{filler}{OTHER_ID}"), REFUSED),
        (MICROSOFT, CEO, FAR, format!("\r\n{own}"), REFUSED),
        (MICROSOFT, CEO, FAR, secret.clone(), REFUSED),
        (MICROSOFT, CEO, FAR, format!("Cc: a,\r\nb\r\n{own}"), REFUSED),
        (MICROSOFT, CEO, FAR, format!("{own}Cc: a,\r\nb\r\n"), "microsoft, signed"),
        ("smtp.gmail.com", CEO, FAR, format!("Cc: a,\r\nb\r\n{secret}"), REFUSED),
        ("smtp.gmail.com", CEO, FAR, format!("Received-SPF: fail\r\nb\r\n{secret}"), "google, unsigned"),
        (MICROSOFT, CEO, "a@banned.example", own.clone(), REFUSED),
        ("mail.example", CEO, FAR, own.clone(), "550 at RCPT"),
        ("mail.example", FAR, CEO, secret.clone(), "incoming, unsigned"),
        ("smtp.gmail.com", CEO, FAR, own.clone(), REFUSED),
        ("smtp.gmail.com", CEO, FAR, secret.clone(), "google, signed"),
        ("smtp.gmail.com", CEO, FAR, format!("Received-SPF: fail\r\n{secret}"), "google, unsigned"),
    ] {
        let replies = send(&relay, provider, sender, &[recipient], &fields).await;
        assert_eq!(outcome(&relay, replies).await, expected, "{provider} <{sender}> {recipient} {fields:.200}");
    }
    let mixed = send(&relay, MICROSOFT, FAR, &[CEO, FAR], &other).await;
    assert_eq!(outcome(&relay, mixed).await, REFUSED);
}

#[tokio::test]
async fn a_forged_author_that_the_tenant_forwards_leaves_with_the_original_sender_or_is_held() {
    const MICROSOFTS: &str = "ann+SRS=44ldt=IX=evil.example=eve+srs=x@clinic.example";
    let relay = site().await;
    for (sender, author, recipient, expected) in [
        (MICROSOFTS, CEO, FAR, "eve+srs=x@evil.example"),
        (MICROSOFTS, "ceo@hr.clinic.example", FAR, "eve+srs=x@evil.example"),
        (MICROSOFTS, "<ceo@clinic.example", FAR, "eve+srs=x@evil.example"),
        ("srs0=HH=TT=evil.example=eve@clinic.example", CEO, FAR, "eve@evil.example"),
        ("SRS1=HHH=list.example==x@clinic.example", CEO, FAR, "SRS0=x@list.example"),
        (MICROSOFTS, "eve@evil.example", FAR, MICROSOFTS),
        (MICROSOFTS, CEO, CEO, MICROSOFTS),
        ("bounces+SRS=44ldt=IX@clinic.example", CEO, FAR, "held"),
        ("ann+caf_=pat=far.example@clinic.example", CEO, FAR, "held"),
        ("ann+SRS=44ldt=IX=clinic.example=ceo@clinic.example", CEO, FAR, "held"),
    ] {
        let content = format!("From: {author}\r\n{ID}\r\nHello\r\n");
        let recipients = [(recipient.to_owned(), "")];
        let queued = Box::pin(relay.send(Arc::new(client(MICROSOFT)), sender, &recipients, &content)).await.queued;
        let queued = queued.unwrap();
        let outcome = if queued.enqueue.entry.as_ref().unwrap().hold.is_empty() {
            let envelope = &relay.deliver(&queued).await.0[0].part.envelope;
            assert_eq!(envelope.new_sender, None);
            envelope.reverse_path.to_string()
        } else {
            "held".to_owned()
        };
        assert_eq!(outcome, expected, "{sender} {author} {recipient}");
    }
}

#[tokio::test]
async fn a_recipient_that_is_refused_after_its_250_bounces_and_the_others_get_the_message() {
    let relay = site().await;
    let replies = send(&relay, MICROSOFT, CEO, &["a@banned.example", FAR], ID).await;
    assert_eq!(replies.recipients, [None, None]);
    let (leaving, others) = relay.deliver(&replies.queued.unwrap()).await;
    let ([left], [(mailbox, outcome)]) = (&leaving[..], &others[..]) else { panic!("{others:?}") };
    assert_eq!((left.part.envelope.recipients[0].mailbox.as_given(), mailbox.as_str()), (FAR, "a@banned.example"));
    assert_eq!(outcome.kind, OutcomeKind::Failed);
}

#[tokio::test]
async fn an_outsiders_mail_reaches_the_tenant_without_the_fields_that_it_trusts() {
    let relay = site().await;
    let forged = format!(
        "{ID}{WRITTEN_THERE}X-MS-Exchange-Organization-AuthAs: Internal\r\nx-ms-exchange-organization-SCL :\r\n -1\r\n\
         X-Kept: 1\r\n"
    );
    let queued = send(&relay, "mail.example", FAR, &[CEO], &forged).await.queued.unwrap();
    let body = String::from_utf8_lossy(&queued.body).to_ascii_lowercase();
    assert!(!body.contains("x-ms-") && !body.contains(" -1\r") && body.contains("x-kept"), "{body}");
}

#[tokio::test]
async fn a_message_that_ends_within_its_header_is_decided_at_its_end() {
    let relay = site().await;
    let recipients = [(FAR.to_owned(), "")];
    for (id, expected) in [(ID, "microsoft, signed"), (OTHER_ID, "550 after the content")] {
        let content = format!("From: {CEO}\r\n{id}{WRITTEN_THERE}");
        let replies = Box::pin(relay.send(Arc::new(client(MICROSOFT)), CEO, &recipients, &content)).await;
        assert_eq!(outcome(&relay, replies).await, expected);
    }
}

#[tokio::test]
async fn a_panic_defers_a_providers_message_before_and_after_its_tenant_is_proved() {
    let relay = site().await;
    let panicking_at = |step| Arc::new(Client { helo: format!("{step}.panic.example"), ..client(MICROSOFT) });
    let recipients = [FAR, "kim@far.example"].map(|to| (to.to_owned(), ""));
    let content = format!("From: {CEO}\r\n{ID}\r\nHello\r\n");
    for step in ["rcpt", "data", "stream", "finish"] {
        let replies = Box::pin(relay.send(panicking_at(step), CEO, &recipients, &content)).await;
        assert_eq!(outcome(&relay, replies).await, "451 after the content", "{step}");
    }

    let sender = ReversePath::parse(CEO).unwrap();
    let begun = TenantStage::mail(relay.acceptor.clone(), panicking_at("rcpt"), sender, MailParameters::default());
    let mut stage = begun.await.unwrap();
    for (to, expected) in [(CEO, Ok(())), (CEO, Err(451)), (FAR, Err(451))] {
        let added = stage.rcpt(Mailbox::parse(to).unwrap(), &RcptParameters::default()).await;
        assert_eq!(added.map_err(|refusal| refusal.refused.reply.code), expected, "{to}");
    }
    assert_eq!(stage.data("ESMTPS").await.unwrap_err().reply.code, 451);
}
