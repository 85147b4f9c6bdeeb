//! Tests of which answers to a certified-delivery offer are valid.
use super::{
    certifier::compose_offer,
    keys::{accept, is_of_domain},
    receipt::summary,
    reply::{Reply, ReplyMeaning},
};
use sealane_content::{SigningKey, sign};
use sealane_dkim::{Algorithm, Key};
use sealane_evidence::certified::{DomainAnswer, Offer, ReplyText, read_offer};
use sealane_next_hop::{Resolver, ResolverOptions};
use sealane_policy::PolicySnapshot;
use sealane_wire::v1::{self, content_document, dkim_key::State, document::Kind};
use sealane_wording::{AnswerFault, ComposedMail, Heading};

fn policy(kind: Kind) -> PolicySnapshot {
    let documents = vec![v1::Document { kind: Some(kind) }];
    PolicySnapshot::from_wire(&v1::PolicySet { revision: 1, documents }).unwrap()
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
            published_until: if state == State::Retired { "2026-12-31".into() } else { String::new() },
        };
        policy(Kind::DkimKey(v1::DkimKeyDocument { name: "b.example".into(), subdomains: true, keys: vec![key] }))
    };
    let active = with(State::Active);
    let retired = with(State::Retired);
    let answer = accept(&active, "x.b.example", [7; 32]).unwrap();
    let answer = DomainAnswer::parse(&answer).unwrap();
    assert!(answer.speaks_for("bob@x.b.example"));
    // The name server is never queried, because the policy has the domain's keys.
    let options = ResolverOptions { nameservers: vec!["127.0.0.1:9".parse().unwrap()], ..ResolverOptions::default() };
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

const NOW: u64 = 1_795_435_200;
const BOB: &str = "From: bob@b.example";

fn offer() -> Offer {
    Offer {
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
    }
}

fn offer_mail(policy: &PolicySnapshot) -> ComposedMail {
    let link = Some("https://mx.a.example/p/x");
    compose_offer(&offer(), "note\n".into(), vec![7; 5000], link, (NOW - 60) * 1000, policy)
}

/// Returns an unsigned reply with these header fields, and `words` above the quoted offer.
fn reply(fields: &str, words: &str) -> String {
    let quoted = offer_mail(&PolicySnapshot::default()).text();
    let quoted = quoted.replace('\n', "\r\n> ");
    format!("{fields}\r\nTo: alice@a.example\r\n\r\n{words}\r\n\r\n> {quoted}\r\n")
}

fn meaning(mail: &[u8], policy: &PolicySnapshot) -> ReplyMeaning {
    let reply = Reply { mail, is_whole: true, has_null_sender: false };
    reply.meaning(&offer(), policy, NOW)
}

/// The recipient of the offer, as the result of [`identity`].
struct Bob([String; 3]);

impl Bob {
    fn new() -> Self {
        Self(identity("bob@b.example"))
    }

    fn sign(&self, mail: &str) -> Vec<u8> {
        let [certificate, key, _] = &self.0;
        let key = SigningKey::from_pem(certificate.as_bytes(), key.as_bytes()).unwrap();
        sign(mail.as_bytes(), &key, NOW).unwrap()
    }

    fn trusted_unless(&self, revocations_pem: &str) -> PolicySnapshot {
        policy(Kind::Content(v1::ContentDocument {
            name: "partners".into(),
            from: vec!["@b.example".into()],
            signed: vec![content_document::Protection::Smime.into()],
            roots_pem: self.0[0].clone(),
            revocations_pem: revocations_pem.into(),
            otherwise: content_document::Otherwise::Tag.into(),
            ..Default::default()
        }))
    }
}

#[test]
fn a_clear_signed_reply_is_an_answer_in_plain_text_and_in_html() {
    let bob = Bob::new();
    let trusted = bob.trusted_unless("");
    let html = offer_mail(&trusted).html().replace('\n', "\r\n");
    let html = format!("{BOB}\r\nContent-Type: text/html\r\n\r\n<p>I accept.</p><blockquote>{html}</blockquote>\r\n");
    let by_program = format!("{BOB}\r\nAuto-Submitted: auto-replied");
    for (mail, accepts) in [
        (reply(BOB, "Accept"), true),
        (reply(BOB, "REFUSE."), false),
        (reply(BOB, "Ich nehme die Nachricht an."), true),
        (reply(&by_program, "ACCEPT"), true),
        (html, true),
    ] {
        let mail = bob.sign(&mail);
        let text = String::from_utf8(mail.clone()).unwrap();
        let expected = ReplyMeaning::Answer { accepts, text };
        assert_eq!(meaning(&mail, &trusted), expected);
    }
}

#[test]
fn the_recipient_is_told_why_a_reply_does_not_count() {
    let bob = Bob::new();
    let trusted = bob.trusted_unless("");
    let accepted = bob.sign(&reply(BOB, "accept"));
    for (mail, fault) in [
        (reply(BOB, "accept").into_bytes(), AnswerFault::Unsigned),
        (bob.sign(&reply(BOB, "I do not accept")), AnswerFault::Unclear),
        (bob.sign(&format!("{BOB}\r\n\r\nAccept\r\n")), AnswerFault::NoNumber),
        (bob.sign(&reply("From: eve@b.example", "accept")), AnswerFault::OtherAuthor),
    ] {
        assert_eq!(meaning(&mail, &trusted), ReplyMeaning::Invalid(fault));
    }
    let untrusted = meaning(&accepted, &PolicySnapshot::default());
    assert_eq!(untrusted, ReplyMeaning::Invalid(AnswerFault::NoTrust));
    let large = Reply { mail: &accepted, is_whole: false, has_null_sender: false };
    let large = large.meaning(&offer(), &trusted, NOW);
    assert_eq!(large, ReplyMeaning::Invalid(AnswerFault::Unreadable));
    let revoked = meaning(&accepted, &bob.trusted_unless(&bob.0[2]));
    assert!(
        matches!(&revoked, ReplyMeaning::Invalid(AnswerFault::BadSignature(why)) if why.contains("is revoked")),
        "{revoked:?}"
    );
    let damaged = String::from_utf8(bob.sign(&reply(BOB, "refuse"))).unwrap();
    let damaged = damaged.replace("\r\nrefuse\r\n", "\r\naccept\r\n");
    assert!(matches!(meaning(damaged.as_bytes(), &trusted), ReplyMeaning::Invalid(AnswerFault::BadSignature(_))));
}

#[test]
fn automatic_mail_and_the_remarks_of_others_get_no_response() {
    let bob = Bob::new();
    let trusted = bob.trusted_unless("");
    for mail in [
        reply(&format!("{BOB}\r\nAuto-Submitted: Auto-Replied"), "I accept"),
        reply(&format!("{BOB}\r\nPrecedence: bulk"), "I am on holiday."),
        reply("From: carol@b.example", "Bob has left the company."),
    ] {
        assert_eq!(meaning(&bob.sign(&mail), &trusted), ReplyMeaning::Nothing, "{mail}");
    }
    let read_receipt = format!("{BOB}\r\nContent-Type: multipart/report; boundary=b\r\n\r\n--b--\r\n");
    assert_eq!(meaning(read_receipt.as_bytes(), &trusted), ReplyMeaning::Nothing);
}

#[test]
fn an_offer_keeps_its_attachments_and_is_no_answer_whatever_the_domain_writes() {
    for language in [v1::letters::Language::English, v1::letters::Language::German] {
        let imitation = "name=\"offer.txt\" name=message.sealed";
        let letters = v1::Letters {
            organisation: imitation.into(),
            language: language.into(),
            texts: Some(v1::LetterTexts { offer: format!("ACCEPT\n\n--=_sealane\n{imitation}"), ..Default::default() }),
            ..Default::default()
        };
        let composed = offer_mail(&policy(Kind::Domain(v1::DomainDocument {
            name: "a.example".into(),
            letters: Some(Box::new(letters)),
            ..Default::default()
        })));
        let mail = composed.write(&Heading {
            from: "alice@a.example",
            to: "bob@b.example",
            message_id: "x@a.example",
            date: NOW,
            fields: &[],
        });
        assert_eq!(read_offer(&mail), Some(("note\n".to_owned(), vec![7; 5000])));
        // Some programs quote without any mark.
        assert_eq!(ReplyText::new(Some(composed.text()), None).intent(), None);
        assert_eq!(ReplyText::new(None, Some(composed.html())).intent(), None);
    }
}

#[test]
fn a_summary_is_decoded_and_bounded() {
    let found = summary(b"Subject: =?iso-8859-1?Q?K=FCndigung?=\r\nMessage-ID:\r\n <1@a>\r\n\r\n");
    assert_eq!((&*found.subject, &*found.message_id), ("K\u{fc}ndigung", "<1@a>"));
    let long = summary(format!("Subject: {}\r\n\r\n", "x".repeat(9000)).as_bytes());
    assert_eq!((long.subject.len(), long.message_id.len()), (250, 0));
}

#[test]
fn only_a_person_who_accepts_or_refuses_causes_a_search_for_offers() {
    let bob = Bob::new();
    let by_program = format!("{BOB}\r\nAuto-Submitted: auto-replied");
    for (fields, words, expected) in [
        (BOB, "I accept.", Some("bob@b.example")),
        (BOB, "See you on Monday.", None),
        (by_program.as_str(), "ACCEPT", None),
    ] {
        let mail = bob.sign(&reply(fields, words));
        let reply = Reply { mail: &mail, is_whole: true, has_null_sender: false };
        let author = reply.statement().map(|(author, _)| author);
        assert_eq!(author.as_deref(), expected, "{words}");
    }
}
