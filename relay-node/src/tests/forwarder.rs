//! The mail of a Submitter with `onlyForwards`, as Dovecot hands it in for Sieve scripts.
use super::*;
use sealane_dkim::{Algorithm, Key};

const ANN: &str = "ann@firm.example";
const EVE: &str = "eve@evil.example";
const AUTOMATIC: &str = "Auto-Submitted: auto-replied (vacation)\r\n";

/// Starts a site that has DKIM keys for its served domain and for another one, and signs with S/MIME.
async fn site() -> Relay {
    let mut all = documents(&format!(
        "kind: Domain\nname: firm.example\nrecipients: [ann]\nsrs: true\nroute: {{ host: store.example }}\n---\n\
         kind: Submitter\nname: alice\nnetworks: 192.0.2.1\nsenders: '*'\nonlyForwards: true\n---\n\
         kind: Protection\nname: firm.example\n{}",
        Identity::new(ANN).sign_field()
    ));
    if let Some(v1::document::Kind::Domain(domain)) = &mut all[0].kind {
        domain.srs.get_or_insert_default().secret = "0".repeat(64);
    }
    for name in ["firm.example", "shop.example"] {
        let private_key = Key::generate(Algorithm::Ed25519).unwrap().to_pem().unwrap();
        let keys = vec![v1::DkimKey { selector: "s1".into(), private_key, ..Default::default() }];
        let dkim = v1::DkimKeyDocument { name: name.into(), keys, ..Default::default() };
        all.push(v1::Document { kind: Some(v1::document::Kind::DkimKey(dkim)) });
    }
    let relay = Relay::start(|_| {}).await;
    relay.apply_documents(all);
    relay
}

/// Returns the message as it leaves for another site. All its bytes must have stayed, so it has no S/MIME signature.
async fn pass_on(relay: &Relay, sender: &str, header: &str) -> Leaving {
    let content = format!("{header}Date:\r\nBcc: ann@firm.example\r\n\r\nHello\r\n");
    let recipients = [("ann@far.example".to_owned(), "")];
    let replies = Box::pin(relay.send(accept::tests::submitter(), sender, &recipients, &content)).await;
    let leaving = Box::pin(relay.deliver(&replies.queued.expect(header))).await.0.remove(0);
    assert!(leaving.content.ends_with(&content), "{}", leaving.content);
    leaving
}

#[tokio::test]
async fn only_a_forwarders_own_automatic_reply_is_signed_and_only_with_dkim() {
    let relay = site().await;
    for (sender, header, is_signed) in [
        ("", format!("From: Ann <{ANN}>\r\n{AUTOMATIC}"), true),
        (ANN, format!("From: {ANN}\r\n{AUTOMATIC}"), false),
        (EVE, format!("From: {ANN}\r\n{AUTOMATIC}"), false),
        ("", format!("From: {ANN}\r\n"), false),
        ("", format!("From: {ANN}\r\nAuto-Submitted: No\r\n"), false),
        ("", format!("From: {ANN}\r\n{AUTOMATIC}received : by mx\r\n"), false),
        ("", format!("From: {ANN}\r\n{AUTOMATIC}Received by mx\r\n"), false),
        ("", format!("From: {ANN}, sales@shop.example\r\n{AUTOMATIC}"), false),
        ("", format!("From: sales@shop.example\r\n{AUTOMATIC}"), false),
    ] {
        let leaving = pass_on(&relay, sender, &header).await;
        assert_eq!(leaving.content.contains("DKIM-Signature"), is_signed, "<{sender}> {header}");
    }
}

#[tokio::test]
async fn the_sender_of_a_forwarders_mail_never_passes_spf_for_a_from_field_of_ours() {
    let relay = site().await;
    for (sender, author, expected) in [
        (EVE, EVE, "SRS0="),
        (EVE, ANN, "as it was"),
        (ANN, EVE, "as it was"),
        (ANN, ANN, "<>"),
        (ANN, "ceo@hr.firm.example", "<>"),
        ("x@www.firm.example", ANN, "<>"),
        ("x@shop.example", "sales@shop.example", "<>"),
        (ANN, "Ann :-( <ann@firm.example", "<>"),
    ] {
        let leaving = pass_on(&relay, sender, &format!("From: {author}\r\n")).await;
        let found = match leaving.part.envelope.new_sender.as_deref() {
            None => "as it was",
            Some("") => "<>",
            Some(address) => &address[..5],
        };
        assert_eq!(found, expected, "<{sender}> {author}");
        assert_eq!(leaving.part.envelope.reverse_path.to_string(), sender, "our own bounces go there");
    }
}
