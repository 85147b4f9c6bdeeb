//! Tests of the autoresponder for CRL requests.
use super::*;
use crate::{accept::crl_answers::run as answer, tests::fakes};
use sealane_test_kit::pki::{self, Authority};
use x509_parser::prelude::FromDer;

/// Returns a CRL of `Test CA` that revokes serial number 7, the CA's certificate, and its name in
/// DER.
fn authority() -> (String, String, Vec<u8>) {
    let ca = Authority::with(|params| {
        pki::set_common_name(params, "Test CA");
        params.key_usages = vec![rcgen::KeyUsagePurpose::KeyCertSign, rcgen::KeyUsagePurpose::CrlSign];
    });
    let day = |day| rcgen::date_time_ymd(2026, 1, day);
    let list = rcgen::CertificateRevocationListParams {
        this_update: day(1),
        next_update: day(9),
        crl_number: 1u64.into(),
        issuing_distribution_point: None,
        revoked_certs: vec![rcgen::RevokedCertParams {
            serial_number: 7u64.into(),
            revocation_time: day(1),
            reason_code: None,
            invalidity_date: None,
        }],
        key_identifier_method: rcgen::KeyIdMethod::Sha256,
    };
    let list = list.signed_by(&ca.issuer).unwrap().pem().unwrap();
    let (_, parsed) = x509_parser::certificate::X509Certificate::from_der(&ca.der).unwrap();
    let name = parsed.subject().as_raw().to_vec();
    (list, ca.pem.clone(), name)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_for_revocation_lists_is_answered_and_an_automatic_message_is_not() {
    let mut relay = Relay::start(Kind::Durable).await;
    let (list, root, issuer) = authority();
    relay.follow([
        Document::Domain(v1::DomainDocument { name: "ca.example".into(), ..Default::default() }),
        Document::Content(v1::ContentDocument {
            name: "ca".into(),
            to: vec!["@elsewhere.example".into()],
            signed: vec![v1::content_document::Protection::Smime.into()],
            roots_pem: root,
            revocations_pem: list,
            revocations_address: "crl@ca.example".into(),
            ..Default::default()
        }),
    ]);
    let stop = CancellationToken::new();
    let outbox = fakes::outbox(relay.submit.clone(), watch::channel(None).1);
    let requests = relay.requests.take().unwrap();
    let answering = tokio::spawn(answer(outbox, requests, stop.clone()));
    let issuer = data_encoding::BASE64.encode(&issuer);
    let request = |fields: &str| {
        format!(
            "From: bob@b.example\r\nMessage-ID: <7@b.example>\r\n{fields}\r\nHello,\r\n\
             -----BEGIN PRIVACY-ENHANCED MESSAGE-----\r\nProc-Type: 4,CRL-RETRIEVAL-REQUEST\r\nIssuer: {issuer}\r\n\
             -----END PRIVACY-ENHANCED MESSAGE-----\r\n-- \r\nBob\r\n"
        )
        .into_bytes()
    };
    let mut client = relay.mx().await;
    for (from, fields) in [("", ""), ("robot@b.example", "Auto-Submitted: auto-replied\r\n"), ("bob@b.example", "")] {
        let (code, text) = client.mail(from, "crl@ca.example", &request(fields)).await;
        assert_eq!(code, 250, "{text}");
    }
    let all = async {
        while relay.kept.lock().unwrap().len() < 4 {
            tokio::task::yield_now().await;
        }
    };
    timeout(TIMEOUT, all).await.unwrap();
    stop.cancel();
    answering.await.unwrap();
    let kept = relay.kept.lock().unwrap();
    assert_eq!(kept.len(), 4, "the requests themselves go on");
    let (answer, text) = &kept[3];
    let envelope = answer.envelope.as_ref().unwrap();
    assert_eq!(envelope.reverse_path, "");
    assert_eq!(envelope.recipients[0].mailbox, "bob@b.example");
    let text = String::from_utf8(text.clone()).unwrap();
    for part in [
        "Auto-Submitted: auto-replied\r\n",
        "In-Reply-To: <7@b.example>\r\n",
        "\r\nProc-Type: 4,CRL\r\nCRL:\r\n ",
        "\r\nOriginator-Certificate:\r\n ",
    ] {
        assert!(text.contains(part), "{part:?} in {text}");
    }
}
