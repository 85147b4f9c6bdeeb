//! Every mail in both languages, compared with the files in `tests/golden`. `SEALANE_UPDATE=1`
//! rewrites them. English has the default style, and German a style with every field.

use sealane_wording::{
    AcceptedBy, AnswerFault, Code, ComposedMail, DomainAcceptance, Event, Heading, InvalidAnswer, Language,
    LetterEvent, Obstacle, Offer, PickupCause, PickupNotice, Problem, Receipt, Report, Style, Texts, TimeZone,
};
use std::{env, fs, path::Path};

const SENDER: &str = "ann@bank.example";
const RECIPIENT: &str = "bob@home.example";
const LINK: &str = "https://mail.bank.example/p/2f8kq7mz4t9xw3c6v5bn1h0jrd";
/// 2026-11-23T12:00:00Z.
const SENT: u64 = 1_795_435_200;
const DEADLINE: u64 = SENT + 72 * 3600;

fn styles() -> [Style; 2] {
    let german = Style {
        organisation: Some("Beispielbank München".into()),
        language: Language::German,
        time_zone: TimeZone::named("Europe/Berlin").unwrap(),
        texts: Texts {
            offer: "Fragen zu dieser Sendung beantwortet Ihre Filiale.".into(),
            receipt: "Legen Sie die Bestätigung in der Akte ab.".into(),
            pickup: "So schützen wir Ihre Daten.".into(),
            bounce: "Der Service Desk hilft unter Durchwahl 100.".into(),
            delay: "Eilige Post können Sie auch faxen.".into(),
            footer: "Beispielbank AG\nBankplatz 1, München\n\nAmtsgericht München, HRB 1".into(),
        },
    };
    [Style::default(), german]
}

fn compare(file: &str, actual: &str) {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden");
    if env::var_os("SEALANE_UPDATE").is_some() {
        fs::create_dir_all(&folder).unwrap();
        fs::write(folder.join(file), actual).unwrap();
    }
    let expected = fs::read_to_string(folder.join(file)).unwrap_or_default();
    assert_eq!(actual, expected, "{file}: if this is intended, run the test with SEALANE_UPDATE=1");
}

/// Compares the plain text of all variants of a mail, and the HTML of the first.
fn golden(name: &str, variants: impl Fn(&Style) -> Vec<ComposedMail>) {
    for style in styles() {
        let letters = variants(&style);
        let language = style.language.tag();
        let text = |mail: &ComposedMail| format!("Subject: {}\n\n{}", mail.subject(), mail.text());
        let texts: Vec<String> = letters.iter().map(text).collect();
        compare(&format!("{name}.{language}.txt"), &texts.join("\n========\n\n"));
        compare(&format!("{name}.{language}.html"), &letters[0].html());
    }
}

fn offer(style: &Style, link: Option<&str>, trusts_signatures: bool) -> ComposedMail {
    let offer = Offer {
        sender: SENDER,
        recipient: RECIPIENT,
        sent: SENT,
        answer_by: DEADLINE,
        latest_answer_by: SENT + 105 * 3600,
        number: "5dc9da79a70659a9ad559cb701ded9a2ab9d823aad2f4960cfe370eff4604328",
        link,
        trusts_signatures,
    };
    offer.compose(style)
}

#[test]
fn offers_match_their_golden_files() {
    let variants = [(Some(LINK), true), (Some(LINK), false), (None, true)];
    golden("offer", |style| variants.map(|(link, trusts)| offer(style, link, trusts)).into());
    for style in styles() {
        let mut mail = offer(&style, Some(LINK), true);
        mail.attach("offer.txt", b"a signed note\n".to_vec());
        mail.attach("message.sealed", vec![7; 100]);
        let mail = mail.write(&Heading {
            from: SENDER,
            to: RECIPIENT,
            message_id: "certified.0c3d-1@mail.bank.example",
            date: SENT,
            fields: &[("Certified-Offer", "0c3d-1".to_owned())],
        });
        let mail = String::from_utf8(mail).unwrap().replace("\r\n", "\n");
        compare(&format!("offer.{}.eml", style.language.tag()), &mail);
    }
}

#[test]
fn codes_notices_and_acceptances_match_their_golden_files() {
    let code = Code { sender: SENDER, code: "492817", valid_until: SENT + 900 };
    golden("code", |style| vec![code.compose(style)]);
    let notices = [PickupCause::NoKey, PickupCause::Undelivered].map(|cause| PickupNotice {
        cause,
        sender: SENDER,
        recipient: RECIPIENT,
        sent: SENT,
        available_until: DEADLINE,
        link: LINK,
    });
    golden("pickup-notice", |style| notices.map(|notice| notice.compose(style)).into());
    let acceptance = DomainAcceptance { domain: "home.example", recipient: RECIPIENT };
    golden("domain-acceptance", |style| vec![acceptance.compose(style)]);
}

#[test]
fn receipts_match_their_golden_files() {
    let signers = [
        AcceptedBy::Smime { roots: "" },
        AcceptedBy::Openpgp { keys: "" },
        AcceptedBy::Domain { name: "home.example" },
        AcceptedBy::Mailbox,
    ];
    let receipts = signers.map(|accepted_by| Receipt {
        recipient: RECIPIENT,
        subject: "Contract 17/2026",
        message_id: "<4711@bank.example>",
        sent: SENT,
        accepted: SENT + 4000,
        accepted_by,
        tx: "0c3dq2v7k5m1x8n4b6t9w0y2ra-1",
        proof: "{}",
    });
    golden("receipt", |style| receipts.map(|receipt| receipt.compose(style)).into());
}

#[test]
fn explanations_match_their_golden_files() {
    let cases = [
        (AnswerFault::NoTrust, Some(LINK)),
        (AnswerFault::NoTrust, None),
        (AnswerFault::Unclear, Some(LINK)),
        (AnswerFault::NoNumber, None),
        (AnswerFault::NotAReply, None),
        (AnswerFault::Unreadable, None),
        (AnswerFault::OtherAuthor, None),
        (AnswerFault::Unsigned, None),
        (AnswerFault::BadSignature("the certificate is revoked".into()), None),
        (AnswerFault::TooLate, Some(LINK)),
    ];
    golden("invalid-answer", |style| {
        let facts =
            cases.iter().map(|(fault, link)| InvalidAnswer { sender: SENDER, fault, answer_by: DEADLINE, link: *link });
        facts.map(|facts| facts.compose(style)).collect()
    });
}

/// Writes a report that has one recipient for each event.
fn report(style: &Style, events: &[Event], is_about_offer: bool) -> ComposedMail {
    let numbered = events.iter().zip(1..);
    let recipients: Vec<_> = numbered.map(|(event, n)| (format!("bob{n}@home.example"), *event)).collect();
    let report = Report {
        host: "mail.bank.example",
        recipients: &recipients,
        is_about_offer,
        diagnostics: &["message 0c3d", "<bob1@home.example>", "    the diagnostic"].map(str::to_owned),
    };
    report.compose(style)
}

#[test]
fn reports_match_their_golden_files() {
    let problems = [
        Problem::UnknownAddress,
        Problem::NoServer,
        Problem::MailboxDisabled,
        Problem::MailboxFull,
        Problem::TooLarge,
        Problem::TooLargeEncrypted,
        Problem::Unreachable,
        Problem::NoTls,
        Problem::RemotePolicy,
        Problem::RemoteRefusal,
        Problem::Local,
    ];
    let expired = |problem, attempts, deliver_by| Event::Expired {
        problem,
        attempts,
        since: SENT,
        waited: 5 * 86_400,
        deliver_by,
    };
    let ended = [
        expired(Problem::Unreachable, 17, None),
        expired(Problem::MailboxFull, 1, Some(DEADLINE)),
        expired(Problem::NotTried, 0, None),
        Event::Returned(Problem::MailboxFull),
        Event::Returned(Problem::NotTried),
    ];
    let failed = problems.map(Event::Failed);
    golden("bounce", |style| {
        let reports = [&failed[..1], &failed[1..], &ended[..], &[failed[0]; 21][..]];
        reports.map(|events| report(style, events, false)).into()
    });
    let delayed = [Event::Delayed { problem: Problem::NoTls, until: DEADLINE }];
    golden("delay", |style| vec![report(style, &delayed, false), report(style, &delayed, true)]);
    golden("relayed", |style| vec![report(style, &[Event::Relayed, Event::RelayedInTime], false)]);
}

#[test]
fn reports_about_letters_match_their_golden_files() {
    let unknown_address = Obstacle::Announcement(Some(Problem::UnknownAddress));
    let pickup = [
        LetterEvent::PickedUp(PickupCause::NoKey),
        LetterEvent::NotPickedUp,
        LetterEvent::NotOfferedForPickup(unknown_address),
        LetterEvent::PickupWithdrawn,
        LetterEvent::OpenedBeforeReturn(Some(SENT)),
        LetterEvent::Unknown,
    ];
    let certified = [
        LetterEvent::OfferRefused,
        LetterEvent::OfferUnanswered,
        LetterEvent::OfferOpen(Some(DEADLINE)),
        LetterEvent::OfferWithdrawn,
        LetterEvent::NotOffered(unknown_address),
        LetterEvent::NotOffered(Obstacle::Announcement(None)),
        LetterEvent::NotOffered(Obstacle::Code),
        LetterEvent::NotOffered(Obstacle::Hold),
        LetterEvent::NotOffered(Obstacle::TooLittleTime),
        LetterEvent::OfferDelayed,
        LetterEvent::AcceptedNotDelivered(Some(Problem::TooLarge)),
        LetterEvent::AcceptedNotPickedUp(PickupCause::Undelivered),
    ];
    for (name, events) in [("pickup-report", &pickup[..]), ("certified-report", &certified[..])] {
        golden(name, |style| {
            let alone = |event: &LetterEvent| report(style, &[Event::Letter(*event)], false);
            events.iter().map(alone).collect()
        });
    }
}
