//! Pages as a node writes them, with time stamps that `openssl ts` made.
mod copy;
mod fixture;
mod letters;
mod model;

use crate::{
    Contents, Receipt, VerifyError, files,
    page::{CHECK_PAGE, CHECK_TIME},
    verify, write,
};
use data_encoding::BASE64;
use fixture::{Folder, MESSAGE, NOW, history, key, statement, statement_of, trusted};
use sealane_evidence::{Keys, SigningKey, note, outcome::Stamped};
use sealane_wire::v1::{self, recipient_record::State};

fn page_with(statement: &str, outcomes: &[Stamped], receipts: &[Receipt]) -> String {
    let contents = Contents { statement, outcomes, receipts, now: NOW };
    write(&contents, &key())
}

fn page(states: &[State]) -> String {
    page_with(&statement(MESSAGE, states), &[], &[])
}

/// Returns the page of a delivered message with a time stamp from the authority in `folder`.
fn stamped_page(folder: &Folder) -> String {
    let statement = statement(MESSAGE, &[State::Delivered]);
    page_with(&statement, &[folder.stamp(State::Delivered)], &[])
}

fn error(page: &str) -> VerifyError {
    verify(page.as_bytes(), Some(&trusted())).unwrap_err()
}

#[test]
fn the_title_claims_only_what_is_true_of_all_recipients() {
    use State::{Delivered, Expired, Failed, Waiting};
    for (states, title) in [
        (&[Delivered, Delivered][..], "Proof of delivery"),
        (&[Delivered, Waiting][..], "Proof of delivery to some recipients"),
        (&[Failed, Waiting][..], "Proof of submission: not delivered yet"),
        (&[Failed, Expired][..], "Proof of failed delivery"),
    ] {
        assert!(page(states).contains(&format!("<h1>{title}</h1>")), "{title}");
    }
    let deleted = statement(MESSAGE, &[Waiting]).replace("waiting", "deleted");
    let deleted = page_with(&deleted, &[], &[]);
    assert!(deleted.contains("<h1>Proof of submission: not delivered</h1>"));
}

#[test]
fn the_page_names_the_letter_and_keeps_its_text_as_text() {
    let page = page(&[State::Delivered]);
    for expected in [
        "<th>Sender</th><td>ann@a.example</td>",
        "<th>Subject</th><td>Notice &#60;script&#62;</td>",
        "<th>notice.pdf</th><td>3 bytes",
        "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad",
        "<th>Recipient</th><td>r0@b.example</td>",
        "<th>Delivered at</th><td>23 November 2026, 12:00:04 UTC</td>",
        "This page has no time stamp",
    ] {
        assert!(page.contains(expected), "{expected} in {page}");
    }
    assert!(!page.contains("<script"), "{page}");
}

#[test]
fn only_a_page_with_hashes_offers_to_compare_a_copy() {
    let offer = "--message FILE.eml";
    assert!(page(&[State::Delivered]).contains(offer));
    let limited = "sealane-delivery/v1\nto: r0@b.example\nstate: delivered\n";
    let page = page_with(limited, &[], &[]);
    assert!(verify(page.as_bytes(), None).unwrap().is_whole && !page.contains(offer));
}

#[test]
fn a_certified_message_shows_its_answer() {
    let statement = statement(MESSAGE, &[State::Delivered]);
    for (is_accepted, title, outcome, answer) in [
        (true, "Proof of certified delivery", "received", "accepted"),
        (false, "Proof of delivery", "refused", "refused"),
    ] {
        let receipt = fixture::receipt(is_accepted);
        let page = page_with(&statement, &[], std::slice::from_ref(&receipt));
        for expected in [
            format!("<h1>{title}</h1>"),
            format!("<th>Answer to the offer</th><td>{answer}</td>"),
            "answered by</th><td>r0@b.example, by a signed message</td>".to_owned(),
        ] {
            assert!(page.contains(&expected), "{expected} in {page}");
        }
        let answers = verify(page.as_bytes(), None).unwrap().answers;
        assert_eq!(answers[0].outcome.word(), outcome);
        assert_eq!(files::read_text(&page, "receipt-1.json"), Some(receipt.file));
    }
}

#[test]
fn an_unverified_certificate_does_not_read_as_a_failed_delivery() {
    let statement = statement(MESSAGE, &[State::Delivered]);
    let statement = format!("{statement}verification: failed:expired\n");
    let page = page_with(&statement, &[], &[]);
    assert!(page.contains("<td>not confirmed: its certificate"), "{page}");
}

#[test]
fn an_answer_on_the_pickup_page_is_only_the_word_of_the_server() {
    let statement = statement(MESSAGE, &[State::Delivered]);
    let page = page_with(&statement, &[], &[fixture::mailbox_receipt()]);
    for expected in [
        "<td>somebody with a code that was mailed to r0@b.example</td>",
        "<td>mailbox: only this server vouches for the answer.",
    ] {
        assert!(page.contains(expected), "{expected} in {page}");
    }
    assert!(!page.contains("by a signed message"), "{page}");
}

#[test]
fn every_changed_byte_of_a_page_is_noticed() {
    let page = stamped_page(&Folder::new()).into_bytes();
    let verified = verify(&page, None).unwrap();
    assert!(verified.is_whole && verified.outcomes.len() == 1);
    let mut changed = page.clone();
    for (at, byte) in page.iter().enumerate() {
        changed[at] = byte ^ 1;
        assert_eq!(verify(&changed, None).err(), Some(VerifyError::Changed), "byte {at}");
        changed[at] = *byte;
    }
}

/// Returns the page with each of several additions and removals that could hide or fake a claim.
fn forgeries(page: &str) -> Vec<String> {
    let style = "<style>td { display: none }</style>";
    let (signed, _) = files::split_signature(page).unwrap();
    vec![
        page.replace("<td>r0@", "<td>eve@"),
        page.replace("</head>", &format!("{style}</head>")),
        page.replace("<td>delivered", "<td>deliv\rered"),
        format!("From {style}\n{page}"),
        format!("{page}{style}"),
        format!("{}{style}\n", page.trim_end()),
        format!("{}{style}<!-- -->\n", page.trim_end()),
        signed.to_owned(),
    ]
}

#[test]
fn added_markup_and_a_missing_signature_are_noticed() {
    for forged in forgeries(&page(&[State::Delivered])) {
        assert_eq!(error(&forged), VerifyError::Changed, "{forged}");
    }
}

#[test]
fn a_page_that_a_forger_has_signed_again_is_not_trusted() {
    let forger = SigningKey::new("mail.example/trace", &[9; 32]).unwrap();
    let contents =
        Contents { statement: &statement(MESSAGE, &[State::Delivered]), outcomes: &[], receipts: &[], now: NOW };
    let forged = write(&contents, &forger);
    assert_eq!(error(&forged), VerifyError::UntrustedKey(forger.public().id()));
    assert!(Folder::new().run(CHECK_PAGE, &forged).is_none());
}

#[test]
fn a_page_as_people_save_it_verifies_or_says_what_to_do() {
    let page = page(&[State::Delivered]);
    for saved in [format!("\u{feff}{}\r\n", page.replace('\n', "\r\n")), page.trim_end().to_owned()] {
        let verified = verify(saved.as_bytes(), Some(&trusted())).unwrap();
        assert!(verified.is_whole && verified.is_restored);
    }
    assert!(!verify(page.as_bytes(), None).unwrap().is_restored);
    let by_browser = page.replacen('\n', "\n<!-- saved from url=(0014)about:internet -->\n", 1);
    let utf16: String = page.chars().flat_map(|c| [c, '\0']).collect();
    for other in [by_browser.as_str(), utf16.as_str(), "%PDF-1.4"] {
        let why = error(other).to_string();
        assert!(why.contains("ask for the HTML file"), "{why}");
    }
}

#[test]
fn the_key_holder_cannot_attach_a_time_stamp_to_another_outcome() {
    let folder = Folder::new();
    let failed = folder.stamp(State::Failed);
    let rewritten = Stamped { text: failed.text.replace("failed", "delivered"), ..failed.clone() };
    let delivered = statement(MESSAGE, &[State::Delivered]);
    let other_body = statement(&MESSAGE.replace("Hello", "Bye"), &[State::Failed]);
    for (statement, outcome, expected) in [
        (&delivered, &failed, "is not the one that is stated"),
        (&other_body, &failed, "is not the one that is stated"),
        (&delivered, &rewritten, "is not in the log"),
    ] {
        let page = page_with(statement, std::slice::from_ref(outcome), &[]);
        let why = error(&page).to_string();
        assert!(why.contains(expected), "{why}");
    }
    let page = page_with(&delivered, &[rewritten], &[]);
    assert!(folder.run(CHECK_PAGE, &page).is_some());
    assert!(folder.run(CHECK_TIME, &page).is_none());
}

#[test]
fn the_reply_the_tls_and_the_protection_must_be_those_that_were_stamped() {
    let folder = Folder::new();
    let mut m = history(MESSAGE, &[State::Delivered; 2]);
    let reply = |text: &str, remote: &str| v1::Reply {
        code: 250,
        text: text.into(),
        remote: remote.into(),
        protection: "smime signed".into(),
        ..Default::default()
    };
    // The record has neither such a text nor `over`, and a statement about one recipient lacks the text.
    m.recipients[0].reply = Some(reply("for r1@b.example", "unix:/run/lmtp"));
    let stamps = [folder.stamp_of(&m)];
    for only in ["", "r0@b.example"] {
        let page = page_with(&statement_of(&m, only), &stamps, &[]);
        assert_eq!(verify(page.as_bytes(), None).unwrap().outcomes.len(), 1);
    }

    m.recipients[0].reply = Some(reply("filed as spam", "mx.b.example"));
    m.recipients[0].tls = Some(v1::TlsFacts {
        version: "TLSv1.2".into(),
        verification: "none".into(),
        peer_certificate_sha256: vec![6].into(),
        ..Default::default()
    });
    let stamps = [folder.stamp_of(&m)];
    let statement = statement_of(&m, "");
    assert!(verify(page_with(&statement, &stamps, &[]).as_bytes(), None).is_ok());
    for (old, new) in [
        ("250 filed", "251 filed"),
        (" as spam", ""),
        (" as spam", " as spam by r0@b.example"),
        (" as spam", " as spam\nreply: 250 read"),
        ("reply: 250 filed as spam\n", ""),
        ("TLSv1.2", "TLSv1.3"),
        ("TLSv1.2", "unix-socket"),
        ("verification: none", "verification: dane"),
        ("sha256: 06", "sha256: 07"),
        ("smime signed", "smime encrypted"),
    ] {
        let page = page_with(&statement.replace(old, new), &stamps, &[]);
        assert!(matches!(error(&page), VerifyError::FalseTimestamp(_)), "{new}");
    }
}

#[test]
fn copies_do_not_count_and_the_page_names_the_alias() {
    use State::{Delivered, Failed, Waiting};
    for (states, only, title) in [
        ([Failed, Delivered], "", "failed delivery"),
        ([Waiting, Delivered], "", "submission: not delivered yet"),
        ([Delivered, Failed], "", "delivery"),
        ([Failed, Delivered], "Sales+x@a.example", "failed delivery"),
        ([Failed, Delivered], "r1@b.example", "delivery (of a copy only)"),
    ] {
        let mut m = history(MESSAGE, &states);
        let envelope = m.envelope.as_mut().unwrap();
        envelope.flow.get_or_insert_default().copies = vec![1];
        envelope.recipients[0].orcpt = "rfc822;sales+2Bx@a.example".into();
        let page = page_with(&statement_of(&m, only), &[], &[]);
        assert!(page.contains(&format!("<h1>Proof of {title}</h1>")), "{page}");
        let alias = "<th>Address that the sender gave</th><td>sales+x@a.example</td>";
        assert_eq!(page.contains(alias), only != "r1@b.example");
        assert_eq!(page.contains("<th>Copy</th>"), page.contains("r1@b.example"));
    }
}

#[test]
fn the_commands_of_the_page_and_the_manual_check_it_with_openssl() {
    let manual = include_str!("../../../docs/proofs.md");
    assert!(manual.contains(CHECK_PAGE) && manual.contains(CHECK_TIME));
    let folder = Folder::new();
    let page = stamped_page(&folder);
    let printed = folder.run(CHECK_PAGE, &page).unwrap();
    assert_eq!(printed, "Signature Verified Successfully\n");
    let printed = folder.run(CHECK_TIME, &page).unwrap();
    assert!(printed.starts_with("Verification: OK\nTime stamp: "), "{printed}");
    assert!(printed.contains("\nto: r0@b.example\nstate: delivered\n"), "{printed}");

    let of_another_authority = stamped_page(&Folder::new());
    assert!(folder.run(CHECK_PAGE, &of_another_authority).is_some());
    assert!(folder.run(CHECK_TIME, &of_another_authority).is_none());
    for forged in forgeries(&page) {
        assert!(folder.run(CHECK_PAGE, &forged).is_none(), "{forged}");
    }
}

/// Returns a page in the layout of the releases that signed only the statement.
fn earlier_page(statement: &str, signature: &[u8]) -> String {
    let link = |name: &str, bytes: &[u8]| {
        let bytes = BASE64.encode(bytes);
        format!("<a download=\"{name}\" href=\"data:application/octet-stream;base64,{bytes}\">{name}</a>")
    };
    format!(
        "<h1>Proof of delivery</h1>\n<table>\n<tr><th>To</th><td>eve@e.example</td></tr>\n</table>\n\
         <p>Save {}, {}, then run:</p>\n<p>Then ask whoever runs the server whether this is its key: \
         <code>{}</code></p>\n</body></html>\n",
        link("statement.txt", statement.as_bytes()),
        link("signature.bin", signature),
        key().public().line()
    )
}

#[test]
fn only_the_statement_of_an_earlier_release_or_an_older_node_is_verified() {
    let statement = statement(MESSAGE, &[State::Delivered]);
    let signature = key().sign(statement.as_bytes());
    let reply = v1::OpenEvidenceReply {
        delivery: note::sign(&statement, &key()),
        key: key().public().line(),
        ..Default::default()
    };
    let of_older_node = crate::fetch::of_older_node(&reply).unwrap();
    assert!(of_older_node.contains("<b>not this page</b>"));
    let other = SigningKey::new("other", &[9; 32]).unwrap();
    let other = Keys::from(other.public().clone());
    for page in [earlier_page(&statement, &signature), of_older_node] {
        let verified = verify(page.as_bytes(), Some(&trusted())).unwrap();
        assert!(!verified.is_whole);
        assert_eq!(verified.statement.recipients[0].get("to"), "r0@b.example");
        assert!(verify(page.as_bytes(), Some(&other)).is_err());
    }
    let changed = earlier_page(&statement.replace("r0@", "r1@"), &signature);
    assert_eq!(error(&changed), VerifyError::Changed);
}
