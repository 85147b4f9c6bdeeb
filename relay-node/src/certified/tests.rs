//! Tests of which answers to a certified-delivery offer are valid.
use super::{
    answers::{ReplyMeaning, of_person},
    keys::{accept, is_of_domain},
};
use sealane_content::{SigningKey, sign};
use sealane_dkim::{Algorithm, Key};
use sealane_evidence::{
    certified::{DomainAnswer, Letter, Offer},
    hex,
};
use sealane_next_hop::{Resolver, ResolverOptions};
use sealane_policy::PolicySnapshot;
use sealane_wire::v1::{self, content_document, dkim_key::State, document::Kind};

fn policy(kind: Kind) -> PolicySnapshot {
    let documents = vec![v1::Document { kind: Some(kind) }];
    PolicySnapshot::from_wire(&v1::PolicySet {
        revision: 1,
        documents,
    })
    .unwrap()
}

#[tokio::test]
async fn a_key_that_is_out_of_use_signs_no_answer() {
    let key = Key::generate(Algorithm::Ed25519).unwrap();
    let with = |state: State| {
        let key = v1::DkimKey {
            selector: "s1".into(),
            algorithm: v1::dkim_key::Algorithm::Ed25519.into(),
            state: state.into(),
            private_key: key.to_pem().unwrap(),
            public_key: key.public().unwrap().into(),
            published_until: if state == State::Retired {
                "2026-12-31".into()
            } else {
                String::new()
            },
        };
        policy(Kind::DkimKey(v1::DkimKeyDocument {
            name: "b.example".into(),
            subdomains: true,
            keys: vec![key],
        }))
    };
    let (active, retired) = (with(State::Active), with(State::Retired));
    let answer = accept(&active, "x.b.example", [7; 32]).unwrap();
    let answer = DomainAnswer::parse(&answer).unwrap();
    assert!(answer.speaks_for("bob@x.b.example"));
    // The name server is never queried, because the policy has the domain's keys.
    let options = ResolverOptions {
        nameservers: vec!["127.0.0.1:9".parse().unwrap()],
        ..ResolverOptions::default()
    };
    let dns = Resolver::new(options).unwrap();
    assert!(is_of_domain(&answer, &active, &dns).await.unwrap());
    assert!(!is_of_domain(&answer, &retired, &dns).await.unwrap());
    assert_eq!(accept(&retired, "b.example", [7; 32]), None);
}

/// Returns a certificate for `address`, its private key, and a CRL that revokes it, all in PEM.
fn identity(address: &str) -> [String; 3] {
    let key = rcgen::KeyPair::generate().unwrap();
    let mut parameters = rcgen::CertificateParams::default();
    parameters.subject_alt_names = vec![rcgen::SanType::Rfc822Name(address.try_into().unwrap())];
    parameters.serial_number = Some(7u64.into());
    let certificate = parameters.self_signed(&key).unwrap().pem();
    let day = rcgen::date_time_ymd(2026, 1, 1);
    let list = rcgen::CertificateRevocationListParams {
        this_update: day,
        next_update: rcgen::date_time_ymd(2027, 1, 1),
        crl_number: 1u64.into(),
        issuing_distribution_point: None,
        revoked_certs: vec![rcgen::RevokedCertParams {
            serial_number: 7u64.into(),
            revocation_time: day,
            reason_code: None,
            invalidity_date: None,
        }],
        key_identifier_method: rcgen::KeyIdMethod::Sha256,
    };
    let secret = key.serialize_pem();
    let list = list.signed_by(&rcgen::Issuer::new(parameters, key));
    [certificate, secret, list.unwrap().pem().unwrap()]
}

#[test]
fn a_signed_reply_with_the_keyword_is_an_answer_unless_its_signer_is_revoked() {
    const NOW: u64 = 1_795_435_200;
    let offer = Offer {
        tx: "0c3d-1".into(),
        from: "alice@a.example".into(),
        to: "bob@b.example".into(),
        sent: NOW,
        content: [1; 32],
        sealed: [2; 32],
        key: [3; 32],
        log: "mail.example/trace+1a2b3c4d".into(),
        answer_by: NOW,
        release_by: NOW,
    };
    let [certificate, key, list] = identity("bob@b.example");
    let trusting = |revocations_pem: &str| {
        policy(Kind::Content(v1::ContentDocument {
            name: "partners".into(),
            from: vec!["@b.example".into()],
            signed: vec![content_document::Protection::Smime.into()],
            roots_pem: certificate.clone(),
            revocations_pem: revocations_pem.into(),
            otherwise: content_document::Otherwise::Tag.into(),
            ..Default::default()
        }))
    };
    let trusted = trusting("");
    let quoted = Letter::offer(&offer, "note", Vec::new()).text;
    assert!(quoted.contains(&hex(&offer.id())));
    let quoted = quoted.replace('\n', "\r\n> ");
    let reply = |from: &str, word: &str| {
        format!("From: {from}\r\nTo: alice@a.example\r\n\r\n{word}\r\n\r\n> {quoted}\r\n")
    };
    let signed = |text: &str| {
        let key = SigningKey::from_pem(certificate.as_bytes(), key.as_bytes()).unwrap();
        sign(text.as_bytes(), &key, NOW).unwrap()
    };
    let judge = |mail: &[u8]| of_person(mail, &offer, &trusted, NOW);
    let bob = "bob@b.example";
    for (word, expected) in [("Accept", true), ("REFUSE.", false)] {
        let mail = signed(&reply(bob, word));
        let text = String::from_utf8(mail.clone()).unwrap();
        let accepts = expected;
        assert_eq!(judge(&mail), ReplyMeaning::Answer { accepts, text });
    }
    assert_eq!(
        judge(&signed(&reply(bob, "What is this?"))),
        ReplyMeaning::Nothing
    );
    for (mail, why) in [
        (reply(bob, "accept").into_bytes(), "not signed"),
        (
            signed(&format!("From: {bob}\r\n\r\nAccept\r\n")),
            "lacks the number",
        ),
        (signed(&reply("eve@b.example", "accept")), "not from bob"),
    ] {
        let meaning = judge(&mail);
        assert!(
            matches!(&meaning, ReplyMeaning::Invalid(w) if w.contains(why)),
            "{meaning:?}"
        );
    }
    let revoked = of_person(
        &signed(&reply(bob, "accept")),
        &offer,
        &trusting(&list),
        NOW,
    );
    assert!(
        matches!(&revoked, ReplyMeaning::Invalid(why) if why.contains("is revoked")),
        "{revoked:?}"
    );
    let damaged = String::from_utf8(signed(&reply(bob, "refuse"))).unwrap();
    let damaged = damaged.replace("\r\nrefuse\r\n", "\r\naccept\r\n");
    assert!(matches!(
        judge(damaged.as_bytes()),
        ReplyMeaning::Invalid(_)
    ));
}
