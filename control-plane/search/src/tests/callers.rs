//! Mail is found as the callers of a help desk describe it.
use super::*;

const DAY_MS: u64 = 86_400_000;
const FOURTEEN_WORDS: &str = "Your order of two chairs and one table will leave our northern warehouse today";

fn long_subject() -> String {
    let words: Vec<String> = (0..60).map(|n| format!("größe{n}")).collect();
    words.join(" ")
}

fn mail() -> Shard {
    let long = sealane_types::subject_text(&long_subject());
    let all = [
        ("b-77@bulk.example", "Shop <news@shop.example>", "kim@a.example", "", FOURTEEN_WORDS),
        ("am@firm.example", "Müller, Anna <am@firm.example>", "lee@a.example", "[EXTERN] ", "Rechnung für März"),
        ("mueller@firm.example.org", "", "jan.roth@b.example", "", "[#12] Outage"),
        (
            "j@eu.firm.example",
            "José O’Brien <j@eu.firm.example>",
            "lee@a.example",
            "⚠ Von außen: ",
            "Re: Plan „Nord“ – neu",
        ),
        ("x@far.example", "<x@far.example>", "kim@a.example", "[EXTERN] ", &long),
    ];
    let mut shard = Shard::new();
    for (n, (from, author, to, prefix, subject)) in (1..).zip(all) {
        let entry = v1::EntryRecord {
            author: author.into(),
            subject: subject.into(),
            flow: Some(Box::new(v1::FlowRecord { subject_prefix: prefix.into(), ..Default::default() })),
            ..Default::default()
        };
        shard.accept(n, envelope(from, &[to]), entry, &[Outcome::Delivered]);
    }
    shard
}

/// Checks each text both in the condition `field` and as free text.
#[track_caller]
fn finds(field: &str, texts: &[&str], expected: &[u64]) {
    let mut shard = mail();
    for text in texts {
        for field in [field, "text"] {
            assert_eq!(shard.find(&filter(&[(field, text)])), expected, "{field}: {text}");
        }
    }
}

#[test]
fn bulk_mail_is_found_by_its_from_field_and_by_its_envelope() {
    finds("from", &["news@shop.example", "<NEWS@shop.example>", "b-77@"], &[1]);
    assert!(mail().find(&filter(&[("to", "news@shop.example")])).is_empty());
}

#[test]
fn a_name_is_found_in_any_spelling_and_order() {
    finds("from", &["Müller", "MÜLLER", "Mueller", "Mu\u{308}ller"], &[3, 2]);
    finds("from", &["Muller", "Anna Müller", "Müller, Anna", "„Anna Mueller“"], &[2]);
    finds("from", &["jose", "O'Brien", "JOSÉ OBRIEN"], &[4]);
    finds("from", &["Berta Müller", "Möller"], &[]);
    finds("to", &["Jan Roth", "Roth, Jan"], &[3]);
}

#[test]
fn a_pasted_address_is_found_whatever_name_stands_before_it() {
    let pasted = [
        "Anna Müller <am@firm.example>",
        "\"Müller, Anna (Sales)\" <AM@firm.example>;",
        "“the boss” <am@firm.example>",
        "Von: Anna van der Berg<am@firm.example>",
        "'Anna Berg <am@firm.example>'",
        "安娜 <am@firm.example>",
        "Anna Berg (am@firm.example)",
        "Berg [mailto:am@firm.example]",
        "am@firm.example<mailto:am@firm.example>",
        "MAILTO:am@firm.example?subject=Hello",
        "‘am@firm.example’,",
    ];
    finds("from", &pasted, &[2]);
    finds("from", &["Anna Müller <m@firm.example>"], &[]);
    finds("to", &["Lee Park <lee@a.example>"], &[4, 2]);
}

#[test]
fn other_words_beside_a_pasted_address_still_count() {
    let texts = [
        "rechnung <lee@a.example>",
        "Lee Park <lee@a.example> Rechnung",
        "Rechnung \"Park, Lee\" <lee@a.example>",
        "Anna <am@firm.example>; Lee Park <lee@a.example>",
    ];
    finds("text", &texts, &[2]);
}

#[test]
fn a_wildcard_before_a_domain_finds_exactly_that_domain() {
    finds("from", &["*@firm.example", "<*@FIRM.example>", "a*@firm.example", "am@*"], &[2]);
    finds("from", &["*.firm.example", "*@*.firm.example"], &[4]);
    finds("from", &["*@shop.example"], &[1]);
    finds("to", &["*@b.example"], &[3]);
}

#[test]
fn a_subject_is_found_with_our_prefix_and_with_the_marks_of_replies() {
    let texts = [
        "[EXTERN] Rechnung für März",
        "AW: [EXTERN] Rechnung fuer Maerz",
        "[EXTERN] Re: Fwd: Rechnung",
        "RE : Rechnung",
        "Re[2]:Rechnung",
        "*** SPAM *** [EXTERN] Rechnung",
    ];
    finds("subject", &texts, &[2]);
    finds("subject", &["WG: ⚠ Von außen: Re: Plan", "Re:"], &[4]);
    finds("subject", &["[EXTERN]"], &[5, 2]);
}

#[test]
fn a_tag_that_was_added_later_is_ignored_but_another_tag_is_not() {
    finds("subject", &["[External mail] [#12] Outage"], &[3]);
    finds("subject", &["[#13] Outage"], &[]);
}

#[test]
fn a_long_subject_is_found_whole_or_cut_short() {
    finds("subject", &[FOURTEEN_WORDS, "Your order of tw…", "Your order of tw..."], &[1]);
    finds("subject", &[&FOURTEEN_WORDS.replace("warehouse", "depot")], &[]);
    let long = long_subject();
    finds("subject", &[&long, &format!("AW: [EXTERN] {long}"), &format!("“{long}”")], &[5]);
}

#[test]
fn quotes_of_any_kind_keep_words_together() {
    for (open, close) in [("\"", "\""), ("'", "'"), ("“", "”"), ("„", "“"), ("« ", " »")] {
        finds("subject", &[&format!("{open}two chairs{close}")], &[1]);
        finds("subject", &[&format!("{open}chairs two{close}")], &[]);
        finds("subject", &[&format!("Plan {open}Nord{close} - neu")], &[4]);
    }
    finds("subject", &["\"two chairs"], &[1]);
}

#[test]
fn punctuation_alone_does_not_find_everything() {
    for field in ["from", "to", "subject"] {
        finds(field, &["\"\"", "*", ";", "mailto:"], &[]);
    }
}

#[test]
fn today_and_yesterday_are_the_days_of_the_caller_or_words_of_a_subject() {
    let mut shard = mail();
    let today_ms = DAY_MS + 4;
    let late = envelope("", &["kim@a.example"]);
    shard.refuse(today_ms, late, v1::EntryRecord::default());
    let cases: [(&str, &[u64]); 4] =
        [("Yesterday", &[5, 4]), ("kim yesterday", &[5]), ("today", &[today_ms, 1]), ("\"today\"", &[1])];
    for (text, expected) in cases {
        let filter = MessageFilter { today_ms, ..filter(&[("text", text)]) };
        assert_eq!(shard.find(&filter), expected, "{text}");
    }
}

#[test]
fn the_mails_of_a_letter_are_candidates_in_the_scope_of_its_sender() {
    let mut shard = Shard::new();
    let mut offer = envelope("", &["kim@far.example"]);
    offer.letter = Some(Box::new(v1::LetterMail {
        sender: "ann@a.example".into(),
        submitter: "web".into(),
        ..Default::default()
    }));
    shard.accept(1, offer, v1::EntryRecord::default(), &[]);
    for (domain, submitter, count) in [("a.example", "x", 1), ("b.example", "web", 1), ("b.example", "x", 0)] {
        let scope = AccessScope::new([domain], [submitter]).unwrap();
        let query = Query::new(&filter(&[]), &scope).unwrap();
        let page = shard.index.search(&shard.tables, &query, &Everything, None, 9, &|| true);
        assert_eq!(page.unwrap().messages.len(), count, "{scope}");
    }
}

proptest::proptest! {
    #[test]
    fn a_message_is_found_by_its_own_subject(
        subject in "(Re:|mailto:|[ ab@.,*<>()\"'„ÜİB…\\[\\]]){0,24}x"
    ) {
        let mut shard = Shard::new();
        let entry = v1::EntryRecord {
            subject: sealane_types::subject_text(&subject),
            ..Default::default()
        };
        shard.refuse(1, envelope("", &[]), entry);
        for field in ["subject", "text"] {
            proptest::prop_assert_eq!(shard.find(&filter(&[(field, &subject)])), [1]);
        }
    }
}
