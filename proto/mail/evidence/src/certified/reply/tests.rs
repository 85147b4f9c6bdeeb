//! Tests of which replies are unambiguous.
use super::*;

const OFFER: Hash = [0xab; 32];

fn plain(text: &str) -> ReplyText {
    ReplyText::new(Some(text.to_owned()), None)
}

fn html(html: &str) -> ReplyText {
    ReplyText::new(None, Some(html.to_owned()))
}

#[test]
fn a_statement_on_a_line_of_its_own_counts() {
    for (text, accepts) in [
        ("ACCEPT", true),
        ("\u{feff}I accept.\r\n", true),
        ("Dear Alice,\n\nYes, I hereby accept the message. Thank you!\nBob", true),
        ("*ANNEHMEN*", true),
        ("-----BEGIN PGP SIGNED MESSAGE-----\nHash: SHA512\n\nACCEPT\n-----BEGIN PGP SIGNATURE-----\n\nnot", true),
        ("Guten Tag,\nhiermit nehme ich die Nachricht an.\n\nMit freundlichen Grüßen", true),
        ("On Monday Alice wrote:\n> Write ACCEPT or\n> REFUSE\n\nI accept", true),
        ("Accept\n\nBob\n\nIf you are not the addressee, note that we do not accept liability.", true),
        ("I refuse\n\n-----Original Message-----\nI accept", false),
        ("Ich lehne die Nachricht ab.\n\nVon: Alice\nannehmen", false),
        ("REFUSE\nI refuse.", false),
    ] {
        assert_eq!(plain(text).intent(), Some(accepts), "{text}");
    }
}

#[test]
fn a_keyword_counts_above_any_signature_and_disclaimer() {
    for below in [
        "Bob T. Miller\nT +44 20 7946 0000, registered no. 123",
        "-- \nBob\nIf you are not the addressee, delete this mail.",
        "\nNur für den Adressaten bestimmt.",
        "\nBob\n\nI do not accept service by e-mail.",
    ] {
        for keyword in ["ACCEPT", "ANNEHMEN"] {
            let text = format!("{keyword}\n{below}");
            assert_eq!(plain(&text).intent(), Some(true), "{text}");
            let source = text.replace('\n', "<br>");
            assert_eq!(html(&source).intent(), Some(true), "{source}");
        }
    }
    for text in ["I accept.\nBob T. Miller", "I accept.\n-- \nIf you are not the addressee, delete this mail."] {
        assert_eq!(plain(text).intent(), Some(true), "{text}");
    }
}

#[test]
fn the_bare_keyword_counts_below_other_text() {
    for above in [
        "Dear Alice, how are you?\n",
        "Sorry that I did not answer earlier.",
        "On Monday no-reply@a.example wrote:\n> The offer\n",
        "-----Original Message-----\nFrom: Alice\n\nThe offer\n",
    ] {
        let text = format!("{above}\nACCEPT");
        assert_eq!(plain(&text).intent(), Some(true), "{text}");
    }
    let number = "ab".repeat(32);
    let both = ReplyText::new(Some(format!("ACCEPT\n{number}")), Some("<p>Logo".into()));
    assert_eq!((both.intent(), both.names(&OFFER)), (Some(true), true));
}

#[test]
fn questions_negations_conditions_and_quotations_do_not_count() {
    for text in [
        "",
        "OK",
        "What is this?",
        "Accept?",
        "Please accept",
        "I do not accept",
        "I don't\naccept.",
        "I can’t\n\naccept it",
        "Ich nehme die Nachricht nicht an.",
        "Ich nehme an, dass das ein Irrtum ist.",
        "I accept if you pay.",
        "I accept\nonly if you pay.",
        "I accept.\n\nBut ask my lawyer first.",
        "I accept.\n\nBob\n\nPS: On second thought I do not accept.",
        "ACCEPT\n\nREFUSE",
        "[ ] accept\n[x] refuse",
        "Should I write this?\n\nI accept",
        "My lawyer has yet to tell me under which terms I can\naccept it.",
        "> I accept",
        "Thanks\n\nFrom: Alice\n\nANNEHMEN",
        "Ich kann das nicht\nannehmen.",
        "I am out of the office, and cannot accept mail until Monday.",
    ] {
        assert_eq!(plain(text).intent(), None, "{text}");
    }
}

#[test]
fn html_is_read_without_its_quotations() {
    for (source, expected) in [
        ("<div dir=\"ltr\">I <b>accept</b></div><br><blockquote><p>REFUSE</p></blockquote>", Some(true)),
        ("<style>p { a: not }</style><!-- if > not --><P>Ich\r\nlehne&nbsp;ab<o:p></o:p></P>", Some(false)),
        ("<p>ACCEPT</p><hr><div><b>From:</b> Alice<br>REFUSE</div>", Some(true)),
        ("<BLOCKQUOTE type=cite><blockquote>x</blockquote>ACCEPT<br/>ACCEPT</BLOCKQUOTE>", None),
        ("<p>&gt; ACCEPT</p>", None),
        ("<p><s>I accept</s></p>", None),
        ("I do not<br>accept", None),
        ("<title>ACCEPT</title><p", None),
    ] {
        assert_eq!(html(source).intent(), expected, "{source}");
    }
}

#[test]
fn a_receipt_needs_the_number_and_keeps_the_rule_of_earlier_versions() {
    let half = "ab".repeat(16);
    let quoted = format!("I accept<blockquote><pre>{half}<wbr>{half}</pre></blockquote>");
    assert_eq!(html(&quoted).answer(&OFFER), Some(true));
    assert_eq!(html(&quoted).answer(&[1; 32]), None);
    // No relay records this reply any more, but one that was recorded still verifies.
    let recorded = plain(&format!("ACCEPT\nREFUSE\n> {half}{half}"));
    assert_eq!((recorded.intent(), recorded.answer(&OFFER)), (None, Some(true)));
    // A verifier would read a refusal here, so this is no acceptance.
    assert_eq!(plain("I accept\n\nFrom: Alice\nrefuse").intent(), None);
}
