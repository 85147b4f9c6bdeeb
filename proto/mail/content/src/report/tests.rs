use super::*;
use sealane_types::classifier::{Bounce, Cause, Facts, Stage};
use std::{collections::BTreeMap, env, fs, path::PathBuf};

const FAILED: &str = "Reporting-MTA: dns; mx.b.example\n\n\
    Final-Recipient: rfc822; <Ann@b.example>\nAction: Failed (bad mailbox)\nStatus: 5.0.0\n\
    Remote-MTA: dns; inner.b.example\nDiagnostic-Code: smtp; 550-5.1.1 User\n\tunknown\n\n\
    Final-Recipient: rfc822;bob@b.example\nAction: delayed\nStatus: 4.4.1\n";

/// Returns a report whose second part has this subtype and these fields.
fn report(subtype: &str, fields: &str) -> String {
    let text = format!(
        "Subject: Undelivered\ncontent-type: Multipart/Report;\n report-type=x; boundary=\"b 1\"\n\
         X-Last: 1\n\n--b 1\n\nSorry.\n--b 1\nContent-Type: message/{subtype}\n\n{fields}\n\
         --b 1\nContent-Type: message/rfc822\n\nRelay-Trace: v=1\n\nHello\n--b 1--\n"
    );
    text.replace('\n', "\r\n")
}

fn collect(message: &[u8], chunk_bytes: usize) -> Collector {
    let mut collector = Collector::default();
    for chunk in message.chunks(chunk_bytes) {
        collector.push(chunk);
    }
    collector
}

fn read(message: &str) -> Option<Report> {
    collect(message.as_bytes(), 4096).finish()
}

#[test]
fn a_dsn_yields_its_failures_and_the_returned_header_in_chunks_of_any_size() {
    let dsn = report("delivery-status", FAILED);
    let expected = Failure {
        recipient: Mailbox::parse("Ann@b.example").unwrap(),
        code: 550,
        enhanced: "5.1.1".into(),
        text: "User unknown".into(),
        remote: "inner.b.example".into(),
    };
    for size in 1..=dsn.len() {
        let found = collect(dsn.as_bytes(), size).finish().unwrap();
        assert_eq!(found.failures, std::slice::from_ref(&expected), "{size}");
        assert_eq!(found.returned_header.trim_ascii(), b"Relay-Trace: v=1");
    }
}

#[test]
fn a_quoted_status_does_not_hide_a_policy_or_a_full_mailbox() {
    for status in ["5.7.1", "5.2.2"] {
        let found = read(&report("delivery-status", &FAILED.replace("5.0.0", status)));
        assert_eq!(found.unwrap().failures[0].enhanced, status);
    }
}

#[test]
fn a_dsn_whose_text_blames_a_full_mailbox_does_not_say_that_the_address_is_unknown() {
    for (explanation, expected) in [("Sorry.", true), ("Not enough Disk Space", false)] {
        let dsn = report("delivery-status", FAILED).replace("Sorry.", explanation);
        let f = read(&dsn).unwrap().failures.remove(0);
        assert_eq!(is_unknown(&f), expected);
    }
}

/// Whether a failure puts its recipient on the suppression list.
fn is_unknown(f: &Failure) -> bool {
    let facts =
        Facts { host: &f.remote, code: f.code, status: f.enhanced.parse().ok(), text: &f.text, ..Facts::default() };
    facts.verdict().bounce == Bounce::Suppress
}

#[test]
fn a_recipient_who_is_called_quota_is_told_from_a_full_mailbox() {
    for (explanation, expected) in
        [("<quota@b.example>: unknown user: \"quota\"", true), ("<quota@b.example>: over quota", false)]
    {
        let dsn = report("delivery-status", &FAILED.replace("Ann@", "quota@"));
        let found = read(&dsn.replace("Sorry.", explanation)).unwrap();
        assert_eq!(is_unknown(&found.failures[0]), expected, "{explanation}");
    }
}

#[test]
fn a_feedback_report_yields_its_type() {
    let found = read(&report("feedback-report", "Feedback-Type: Abuse\n")).unwrap();
    assert_eq!(found.feedback_type, "abuse");
    assert!(found.failures.is_empty() && !found.returned_header.is_empty());
}

#[test]
fn a_delay_a_read_receipt_and_other_mail_are_no_reports() {
    let delayed = report("delivery-status", &FAILED.replace("Failed", "delayed"));
    assert_eq!(read(&delayed), None);
    assert_eq!(read(&report("disposition-notification", FAILED)), None);
    let mixed = report("delivery-status", FAILED).replace("Multipart/Report", "multipart/mixed");
    let collector = collect(mixed.as_bytes(), 7);
    assert_eq!(collector.kept_bytes(), 0);
    assert_eq!(collector.finish(), None);
}

#[test]
fn a_report_that_returns_a_large_message_is_read_from_its_start() {
    let dsn = report("delivery-status", FAILED).replace("Hello", &"Hello\r\n".repeat(100_000));
    let collector = collect(dsn.as_bytes(), 4096);
    assert_eq!(collector.kept_bytes(), MAX_BODY_BYTES);
    assert!(!collector.finish().unwrap().returned_header.is_empty());
}

#[test]
fn the_number_of_failures_is_bounded() {
    let one = "Final-Recipient: rfc822; a@b.example\nAction: failed\n\n";
    let found = read(&report("delivery-status", &one.repeat(1000))).unwrap();
    assert_eq!(found.failures.len(), MAX_GROUPS);
}

#[test]
fn a_report_that_is_cut_anywhere_claims_no_more_than_the_whole() {
    let dsn = report("delivery-status", FAILED);
    for length in 0..dsn.len() {
        let found = read(&dsn[..length]).unwrap_or_default();
        assert!(found.failures.len() <= 1, "{length}");
    }
}

/// A line of `labels.tsv`.
struct Labelled<'a> {
    file: &'a str,
    recipient: &'a str,
    reason: &'a str,
    reply: Facts<'a>,
}

impl<'a> Labelled<'a> {
    fn parse(line: &'a str) -> Self {
        let columns: Vec<&str> = line.splitn(8, '\t').collect();
        Self {
            file: columns[0],
            recipient: columns[1],
            reason: columns[2],
            reply: Facts {
                stage: Stage::from_name(columns[3]).unwrap_or_default(),
                host: columns[4],
                code: columns[5].parse().unwrap_or(0),
                status: columns[6].parse().ok(),
                text: columns[7],
                ..Facts::default()
            },
        }
    }

    fn is_unknown_or_moved(&self) -> bool {
        matches!(self.reason, "userunknown" | "hasmoved")
    }
}

/// `SEALANE_BOUNCES` names a folder with mails of Sisimai's set-of-emails, and with `labels.tsv`. That
/// has a line for each recipient: the file, the address, Sisimai's reason, the stage, the host, the reply
/// code, the enhanced status and the text. Each is judged twice: as the reply of a next hop, and as a
/// late DSN.
#[test]
#[ignore = "needs a folder of labelled bounces in SEALANE_BOUNCES"]
fn real_bounces_suppress_only_unknown_and_moved_addresses() {
    let folder = PathBuf::from(env::var_os("SEALANE_BOUNCES").unwrap());
    let labels = fs::read_to_string(folder.join("labels.tsv")).unwrap();
    let labels: Vec<Labelled<'_>> = labels.lines().map(Labelled::parse).collect();
    // For each reason, the columns that are printed below.
    let mut counts: BTreeMap<&str, [usize; 5]> = BTreeMap::new();
    let mut wrong = Vec::new();
    let mut reports = 0;
    for rows in labels.chunk_by(|a, b| a.file == b.file) {
        let mail = fs::read(folder.join(rows[0].file)).unwrap();
        let mail = String::from_utf8_lossy(&mail).replace("\r\n", "\n");
        let found = read(&mail.replace('\n', "\r\n"));
        reports += usize::from(found.is_some());
        let mut failures = found.unwrap_or_default().failures;
        failures.retain(is_unknown);
        let is_of = |f: &Failure, row: &Labelled<'_>| f.recipient.as_given().eq_ignore_ascii_case(row.recipient);
        // A failure whose address has no label counts for every recipient of its mail.
        let has_unlabelled = failures.iter().any(|f| !rows.iter().any(|r| is_of(f, r)));
        for row in rows {
            let verdict = row.reply.verdict();
            let by_reply = verdict.bounce == Bounce::Suppress;
            let by_dsn = has_unlabelled || failures.iter().any(|f| is_of(f, row));
            let count = counts.entry(row.reason).or_default();
            count[0] += 1;
            count[1] += usize::from(verdict.cause == Cause::UnknownRecipient);
            count[2] += usize::from(verdict.bounce != Bounce::Transient);
            count[3] += usize::from(by_reply);
            count[4] += usize::from(by_dsn);
            if (by_reply || by_dsn) && !row.is_unknown_or_moved() {
                wrong.push(format!("{} ({}): {}", row.file, row.reason, row.reply.text));
            }
        }
    }
    println!("{} recipients; {reports} mails are reports", labels.len());
    println!("label              recipients  unknown  permanent  suppressed  by the DSN");
    for (reason, [all, unknown, permanent, by_reply, by_dsn]) in &counts {
        println!("{reason:<18} {all:>10} {unknown:>8} {permanent:>10} {by_reply:>11} {by_dsn:>11}");
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
    let unknown = counts["userunknown"];
    assert!(unknown[3] > 0 && unknown[4] > 0, "nothing is suppressed");
}
