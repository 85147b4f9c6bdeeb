//! Targets for parsers. Most only check that the parser does not panic. Where a value can be
//! serialized, it must also survive a round trip.
use prost::Message;
use sealane_content::{SignerRule, Trust};
use sealane_evidence::{Keys, SigningKey};
use sealane_next_hop::sts::StsPolicy;
use sealane_policy::ScramVerifier;
use sealane_records::v1;
use sealane_sasl::{Algorithm, Binding, ClientFirst, Issuer, KeySet};
use sealane_smtp::{proxy, xtext as text};
use sealane_types::{DomainName, Mailbox, Network, Notify, ReversePath, message_id_field, sanitize};
use std::sync::LazyLock;

/// An arbitrary fixed time, in seconds since the Unix epoch.
pub(crate) const NOW: u64 = 1_800_000_000;

/// Reads a PROXY header as the relay does, consuming only bytes that certainly belong to it.
pub(crate) fn proxy(bytes: &[u8]) {
    let mut known = 0;
    while let Ok(proxy::ParseStatus::Need(more)) = proxy::parse_header(&bytes[..known]) {
        assert!(more > 0);
        known += more;
        assert!(known <= proxy::MAX_V2_BYTES);
        if known > bytes.len() {
            return;
        }
    }
}

pub(crate) fn addresses(bytes: &[u8]) {
    let input_text = String::from_utf8_lossy(bytes);
    if let Ok(mailbox) = Mailbox::parse(&input_text) {
        assert_eq!(Mailbox::parse(mailbox.as_given()).as_ref(), Ok(&mailbox));
        assert_eq!(Mailbox::parse(&mailbox.to_string()).as_ref(), Ok(&mailbox));
        let is_hidden = |c: char| c.is_control();
        assert!(!mailbox.as_given().contains(is_hidden), "{mailbox:?}");
    }
    if let Ok(domain) = DomainName::parse(&input_text) {
        assert_eq!(DomainName::parse(domain.as_str()).as_ref(), Ok(&domain));
    }
    if let Some(notify) = Notify::parse(&input_text) {
        assert_eq!(Notify::parse(&notify.to_string()), Some(notify));
    }
    let _ = ReversePath::parse(&input_text);
    let _ = input_text.parse::<Network>();
    message_id_field(bytes);
    let clean = sanitize(bytes, 80);
    assert!(clean.len() <= 80 && clean.bytes().all(|b| matches!(b, b' '..=b'~')), "{clean:?}");
}

pub(crate) fn xtext(bytes: &[u8]) {
    let input_text = String::from_utf8_lossy(bytes);
    if let Some(decoded) = text::decode(&input_text) {
        assert_eq!(text::decode(&text::encode(&decoded)), Some(decoded));
    }
    let ascii = [text::in_ascii(&input_text), text::original_recipient(&input_text)];
    assert!(ascii.iter().all(|t| t.is_ascii()), "{ascii:?}");
}

pub(crate) fn scram(bytes: &[u8]) {
    static VERIFIER: LazyLock<ScramVerifier> = LazyLock::new(|| ScramVerifier::of("x", &[1; 16]));
    let end = bytes.iter().position(|b| *b == b'\n').unwrap_or(bytes.len());
    let (first, last) = bytes.split_at(end);
    let exported = Binding::Exporter(vec![7; 32]);
    for binding in [Binding::Absent(false), Binding::Absent(true), exported] {
        if let Ok(first) = ClientFirst::parse(first, &binding) {
            let (exchange, challenge) = first.challenge(VERIFIER.clone(), "xyz");
            assert!(challenge.starts_with("r="));
            assert!(exchange.finish(last.trim_ascii_start()).is_err());
        }
    }
}

pub(crate) fn tokens(bytes: &[u8]) {
    static KEYS: LazyLock<KeySet> = LazyLock::new(|| {
        let key = r#"{"keys":[{"kty":"OKP","crv":"Ed25519","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}]}"#;
        KeySet::parse(key.as_bytes()).unwrap()
    });
    let issuer = Issuer {
        issuer: "https://a".into(),
        audience: "mail".into(),
        algorithms: vec![Algorithm::EdDsa, Algorithm::Rs256],
        claim: "sub".into(),
        service_accounts: false,
    };
    let read = [sealane_sasl::oauthbearer(bytes), sealane_sasl::xoauth2(bytes)];
    for bearer in read.into_iter().flatten() {
        assert!(sealane_sasl::subject(&bearer.token, [(&issuer, &*KEYS)], NOW).is_err());
    }
    let _ = KeySet::parse(bytes);
}

pub(crate) fn content(bytes: &[u8]) {
    static TRUST: LazyLock<Trust> = LazyLock::new(|| {
        let keys = include_bytes!("../../../proto/mail/content/src/tests/openpgp/keys.asc");
        Trust::new(SignerRule::Domain).with_keys(keys).unwrap()
    });
    let message = sealane_content::as_sent(bytes);
    sealane_content::check(&message, &TRUST, NOW);
    sealane_content::is_encrypted(&message);
    sealane_content::is_protected(&message);
    sealane_content::Manifest::of(&message);
    sealane_content::sender(&message);
    sealane_content::visible_recipients(&message);
    let _ = Trust::default().with_keys(bytes);
}

pub(crate) fn seven_bit(bytes: &[u8]) {
    let message = clean(bytes);
    let mut survey = sealane_seven_bit::Survey::default();
    message.chunks(17).for_each(|piece| survey.push(piece));
    let Ok(plan) = survey.finish() else {
        return;
    };
    let size = plan.size();
    let mut out = Vec::new();
    let mut converter = sealane_seven_bit::Converter::new(plan);
    message.chunks(13).for_each(|piece| converter.push(piece, &mut out));
    converter.finish(&mut out);
    assert!(out.len() as u64 <= size && out.is_ascii());
    let mut lines = out.split(|b| *b == b'\n');
    assert!(lines.all(|line| line.len() <= 999));
}

/// Normalizes line endings to CRLF, and removes bare CR and NUL, so that the relay accepts the
/// text.
pub(crate) fn clean(bytes: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    for line in bytes.split_inclusive(|b| *b == b'\n') {
        out.extend(line.iter().filter(|b| !b"\r\n\0".contains(b)));
        if line.ends_with(b"\n") {
            out.extend_from_slice(b"\r\n");
        }
    }
    out
}

pub(crate) fn dkim(bytes: &[u8]) {
    let read = |cut: usize| {
        let mut reader = sealane_dkim::Reader::default();
        bytes.chunks(cut).for_each(|piece| reader.push(piece));
        format!("{:?}", reader.finish())
    };
    assert_eq!(read(7), read(bytes.len().max(1)));
}

pub(crate) fn signatures(input: &[u8]) {
    sealane_mail_checks::fuzzing::read_signatures(input);
}

pub(crate) fn trace(bytes: &[u8]) {
    static KEYS: LazyLock<Keys> = LazyLock::new(|| {
        let key = SigningKey::new("mail.example/trace", &[3; 32]).unwrap();
        Keys::from(key.public().clone())
    });
    sealane_evidence::verify(bytes, &KEYS);
    let input_text = String::from_utf8_lossy(bytes);
    assert!(sealane_evidence::note::open(&input_text, &KEYS).is_none());
    let _ = Keys::parse(&input_text);
    if let Ok(proof) = v1::TraceProof::decode(bytes) {
        assert!(sealane_evidence::proof::check(&input_text, &proof, &KEYS).is_none());
    }
}

pub(crate) fn tls_report(bytes: &[u8]) {
    let _ = sealane_reports::tls::read(bytes);
}

pub(crate) fn dmarc_report(bytes: &[u8]) {
    let results = sealane_reports::dmarc::read_file(bytes);
    assert!(!results.is_empty());
    for report in results.iter().flatten() {
        let mut texts = [&report.organization, &report.report_id].into_iter();
        assert!(texts.all(|text| !text.contains(char::is_control)));
        assert!(report.begin_s <= report.end_s);
        sealane_reports::registered_domain(&report.domain);
    }
}

pub(crate) fn txt_records(bytes: &[u8]) {
    let record = String::from_utf8_lossy(bytes).into_owned();
    sealane_mail_checks::fuzzing::read_record(bytes);
    assert!(!sealane_dkim::matches(&record, &[7; 32]));
    let destinations = sealane_reports::tls::destinations(&[record]);
    sealane_reports::addresses(&destinations);
}

pub(crate) fn sts_policy(bytes: &[u8]) {
    if let Ok(policy) = StsPolicy::parse(bytes, "1", 0) {
        policy.matches_host("mx.mail.example.");
        assert!(!policy.matches_host("a.b.mail.example") || policy.mx.iter().any(|mx| mx.contains("b.")));
    }
}

pub(crate) fn pem(bytes: &[u8]) {
    let _ = sealane_runtime::pem::certificates(bytes);
    let _ = sealane_runtime::pem::private_key(bytes);
}

pub(crate) fn policy(bytes: &[u8]) {
    let Ok(text) = sealane_yaml::text(bytes) else {
        return;
    };
    // Skip documents with passwords, because hashing one deliberately takes 100 ms.
    if !text.contains("password") {
        let _ = sealane_policy::parse_yaml(&text, "fuzz", &mut || [1; 16]);
    }
}

pub(crate) fn backup(bytes: &[u8]) {
    let read = sealane_backup::Catalog::read(&mut &*bytes, |_| ());
    assert!(read.is_err(), "it has digests of itself");
}

pub(crate) fn records(bytes: &[u8]) {
    if let Ok(request) = v1::SubmitRequest::decode(bytes)
        && let Some(v1::submit_request::Frame::Enqueue(enqueue)) = request.frame
    {
        let _ = sealane_records::message_id("id", &enqueue.id);
        let envelope = enqueue.envelope.unwrap_or_default();
        let _ = envelope.validate();
        envelope.destination();
    }
}
