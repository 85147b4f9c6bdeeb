//! Tests that the ledger detects each kind of violation.

use super::*;

fn offer(content: &[u8]) -> Offer {
    Offer::of("t1", "a@b.example", &["c@d.example".to_owned()], content)
}

fn sink_with(files: &[(&str, &[u8])]) -> (tempfile::TempDir, Store) {
    let folder = tempfile::tempdir().unwrap();
    let store = Store::open(folder.path().to_owned()).unwrap();
    for (from, bytes) in files {
        let envelope = crate::sink::Envelope {
            reverse_path: (*from).to_owned(),
            mail_parameters: Vec::new(),
            recipient_parameters: Vec::new(),
            // A DSN is addressed to the sender of the original message.
            recipients: vec![if from.is_empty() { "a@b.example" } else { "c@d.example" }.to_owned()],
            helo: String::new(),
            peer: String::new(),
            tls_version: "TLSv1_3".to_owned(),
            tls_cipher: String::new(),
            received_at_ms: 1,
            bytes: bytes.len() as u64,
            bare_line_ends: false,
        };
        store.keep(&envelope, bytes).unwrap();
    }
    (folder, store)
}

const CONTENT: &[u8] = b"X-Ledger: t1\r\n\r\nhello\r\n";
const ARRIVED: &[u8] = b"Received: from x\r\n\tby y\r\nX-Ledger: t1\r\n\r\nhello\r\n";

#[test]
fn only_trace_fields_may_precede_the_unchanged_content() {
    check_content_after_trace(ARRIVED, &offer(CONTENT)).unwrap();
    check_content_after_trace(b"Received: x\r\nX-Ledger: t1\r\n\r\nhellO\r\n", &offer(CONTENT)).unwrap_err();
    check_content_after_trace(b"Received: x\r\nBcc: y\r\nX-Ledger: t1\r\n\r\nhello\r\n", &offer(CONTENT)).unwrap_err();
    check_content_after_trace(CONTENT, &offer(CONTENT)).unwrap_err();
}

#[test]
fn a_250_without_a_file_is_a_loss() {
    let (_folder, store) = sink_with(&[]);
    let ledger = Ledger::default();
    ledger.offer(offer(CONTENT));
    ledger.outcome("t1", Outcome::Accepted);
    assert!(ledger.judge(&store).unwrap().holds().is_err());
}

#[test]
fn two_files_for_one_250_are_one_duplicate() {
    let (_folder, store) = sink_with(&[("a@b.example", ARRIVED), ("a@b.example", ARRIVED)]);
    let ledger = Ledger::default();
    ledger.offer(offer(CONTENT));
    ledger.outcome("t1", Outcome::Accepted);
    let verdict = ledger.judge(&store).unwrap();
    verdict.holds().unwrap();
    assert_eq!((verdict.delivered, verdict.duplicates), (1, 1));
}

/// The client gets 451, retries and gets 250, but both copies were queued.
#[test]
fn delivery_of_a_refused_copy_is_detected_despite_a_retry() {
    let of = |id: &str| format!("Received: from x\r\n\tid {id};\r\n\tx\r\nX-Ledger: t1\r\n\r\nhello\r\n");
    let one = of("m1");
    let other = of("m2");
    let judged = |second: &str, outcomes: &[Outcome]| {
        let arrived = [("a@b.example", one.as_bytes()), ("a@b.example", second.as_bytes())];
        let (_folder, store) = sink_with(&arrived);
        let ledger = Ledger::default();
        ledger.offer(offer(CONTENT));
        for outcome in outcomes {
            ledger.outcome("t1", outcome.clone());
        }
        ledger.judge(&store).unwrap()
    };
    let refused = Outcome::Temporary("451 not now".to_owned());
    let unknown = Outcome::Unknown("reset".to_owned());
    let verdict = judged(&other, &[refused.clone(), Outcome::Accepted]);
    assert_eq!(verdict.refused_arrivals, ["t1"], "{verdict}");
    // The same queue id twice is only a duplicate. After an unknown outcome, two ids are allowed.
    judged(&one, &[refused, Outcome::Accepted]).holds().unwrap();
    judged(&other, &[unknown, Outcome::Accepted]).holds().unwrap();
}

#[test]
fn a_dsn_for_an_unknown_message_or_to_the_wrong_address_is_false() {
    let stray = dsn("X-Ledger: t1", "X-Other: t1");
    let stray = String::from_utf8_lossy(&stray).replace("r1@x", "r2@x");
    let (_folder, store) = sink_with(&[("", DSN), ("", stray.as_bytes())]);
    let verdict = accepted(true).judge(&store).unwrap();
    assert_eq!(verdict.false_dsns.len(), 1, "{verdict}");
    let (_folder, store) = sink_with(&[("", DSN)]);
    let ledger = Ledger::default();
    let mut of_another = offer(CONTENT).failing(&["c@d.example".to_owned()]);
    of_another.reverse_path = "other@b.example".to_owned();
    ledger.offer(of_another);
    ledger.outcome("t1", Outcome::Accepted);
    let verdict = ledger.judge(&store).unwrap();
    assert_eq!(verdict.false_dsns.len(), 1, "{verdict}");
}

#[test]
fn unsent_or_rejected_mail_that_arrives_is_a_phantom() {
    let (_folder, store) = sink_with(&[("a@b.example", ARRIVED)]);
    let ledger = Ledger::default();
    assert_eq!(ledger.judge(&store).unwrap().phantoms.len(), 1);
    let ledger = Ledger::default();
    ledger.offer(offer(CONTENT));
    ledger.outcome("t1", Outcome::Permanent("550 no".to_owned()));
    assert_eq!(ledger.judge(&store).unwrap().phantoms.len(), 1);
}

#[test]
fn an_arrival_is_wrong_after_451_but_not_after_an_unknown_outcome() {
    for (outcome, truthful) in [
        (Outcome::Temporary("451 no".to_owned()), false),
        (Outcome::Broken("reset".to_owned()), false),
        (Outcome::Unknown("closed".to_owned()), true),
    ] {
        let (_folder, store) = sink_with(&[("a@b.example", ARRIVED)]);
        let ledger = Ledger::default();
        ledger.offer(offer(CONTENT));
        ledger.outcome("t1", outcome);
        let verdict = ledger.judge(&store).unwrap();
        assert_eq!(verdict.refused_arrivals.is_empty(), truthful, "{verdict}");
        assert_eq!(verdict.unanswered_arrivals, usize::from(truthful));
    }
}

#[test]
fn a_changed_envelope_or_body_is_damage() {
    let (_folder, store) = sink_with(&[("other@b.example", ARRIVED)]);
    let ledger = Ledger::default();
    ledger.offer(offer(CONTENT));
    ledger.outcome("t1", Outcome::Accepted);
    assert_eq!(ledger.judge(&store).unwrap().damaged.len(), 1);
}

const DSN: &[u8] = b"Received: x\r\nMessage-ID: <r1@x>\r\n\r\nX-Sealane-Message-Id: m1\r\n\r\n\
    Final-Recipient: rfc822; c@d.example\r\n\r\nX-Ledger: t1\r\n";

fn dsn(from: &str, to: &str) -> Vec<u8> {
    String::from_utf8_lossy(DSN).replace(from, to).into_bytes()
}

fn accepted(failing: bool) -> Ledger {
    let ledger = Ledger::default();
    let to = "c@d.example".to_owned();
    let failing = if failing { vec![to] } else { Vec::new() };
    ledger.offer(offer(CONTENT).failing(&failing));
    ledger.outcome("t1", Outcome::Accepted);
    ledger
}

#[test]
fn a_rejected_recipient_needs_exactly_one_bounce() {
    let judged = |failing: bool, files: &[(&str, &[u8])]| {
        let (_folder, store) = sink_with(files);
        accepted(failing).judge(&store).unwrap()
    };
    assert_eq!(judged(true, &[]).lost, ["t1"]);
    let one = judged(true, &[("", DSN)]);
    one.holds().unwrap();
    assert_eq!((one.reported, one.delivered, one.duplicates), (1, 0, 0));
    // One DSN delivered twice is a duplicate, but two DSNs for one failure are an error.
    let again = judged(true, &[("", DSN), ("", DSN)]);
    again.holds().unwrap();
    assert_eq!(again.duplicates, 1);
    let second = dsn("r1@x", "r2@x");
    let twice = judged(true, &[("", DSN), ("", &second)]);
    assert_eq!(twice.false_dsns.len(), 1, "{twice}");
    let other = String::from_utf8_lossy(&second).replace("m1", "m2");
    let too_many = judged(true, &[("", DSN), ("", other.as_bytes())]);
    assert_eq!(too_many.false_dsns.len(), 1, "{too_many}");
    // A DSN for a recipient that did not fail is an error, and so is delivery to a rejected one.
    assert_eq!(judged(false, &[("a@b.example", ARRIVED), ("", DSN)]).false_dsns.len(), 1);
    assert_eq!(judged(true, &[("a@b.example", ARRIVED), ("", DSN)]).phantoms, ["t1"]);
}

#[test]
fn a_pruning_ledger_deletes_verified_files_and_counts_them_once() {
    let (_folder, store) = sink_with(&[("a@b.example", ARRIVED), ("other@b.example", ARRIVED)]);
    let ledger = Ledger::pruning();
    ledger.offer(offer(CONTENT));
    ledger.outcome("t1", Outcome::Accepted);
    for _ in 0..2 {
        let verdict = ledger.judge(&store).unwrap();
        assert_eq!((verdict.delivered, verdict.duplicates, verdict.damaged.len()), (1, 1, 1));
        assert_eq!(store.count().unwrap(), 1, "only what is wrong stays");
    }
}
