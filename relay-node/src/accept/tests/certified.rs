//! The size limit of certified mail holds for staged messages too.
use super::*;
use crate::letters::certified::MAX_CERTIFIED_BYTES as MAX_SIZE;

const HEADER: &str = "From: alice@served.example\r\nDate: x\r\nMessage-ID: <x@x>\r\n\
    Certified-Delivery: request\r\n\r\n";

/// Submits a request for certified delivery with this body, and returns the final reply's code.
async fn request(fixture: &Fixture, body: String) -> u16 {
    let mut transaction = fixture.data(submitter(), "bob@elsewhere.example").await;
    write(&mut transaction, HEADER).await;
    write(&mut transaction, body).await;
    finish(transaction).await
}

#[tokio::test]
async fn certified_mail_above_10_mib_is_552_behind_a_protection_document() {
    let key = rcgen::KeyPair::generate().unwrap();
    let mut parameters = rcgen::CertificateParams::default();
    let address = "alice@served.example".try_into().unwrap();
    parameters.subject_alt_names = vec![rcgen::SanType::Rfc822Name(address)];
    let protection = v1::ProtectionDocument {
        name: "served.example".into(),
        smime: Some(v1::SmimeKey {
            certificate_pem: parameters.self_signed(&key).unwrap().pem(),
            key_pem: key.serialize_pem(),
        }),
        ..Default::default()
    };
    let fixture = Fixture::start(vec![Kind::Protection(protection)]).await;
    assert_eq!(request(&fixture, lines(1 << 10)).await, 250);
    assert_eq!(request(&fixture, lines(usize::try_from(MAX_SIZE).unwrap())).await, 552);
    assert_eq!(fixture.kept.lock().unwrap().len(), 1);
}

#[tokio::test]
async fn certified_mail_that_an_edit_takes_above_10_mib_is_552() {
    let fixture = Fixture::start(vec![tagging_rule()]).await;
    // Date and Message-ID are omitted, so the relay keeps its own, and the size that the checks see
    // equals the stored size.
    let send = async |body: String| {
        let mut transaction = fixture.data(submitter(), "bob@elsewhere.example").await;
        let header = "From: alice@served.example\r\nCertified-Delivery: request\r\n\r\n";
        write(&mut transaction, format!("{header}{body}\r\n")).await;
        finish(transaction).await
    };
    assert_eq!(send(String::new()).await, 250);
    let empty = fixture.kept.lock().unwrap().pop().unwrap().1;
    assert!(String::from_utf8_lossy(&empty).contains("Authentication-Results: relay.example"));

    // The message that is one byte too large exceeds the limit only because of the added
    // Authentication-Results field.
    let room = usize::try_from(MAX_SIZE).unwrap() - empty.len();
    let body = |bytes: usize| lines(bytes) + &"x".repeat(bytes % 64);
    assert_eq!(send(body(room + 1)).await, 552);
    assert_eq!(send(body(room)).await, 250);
}
