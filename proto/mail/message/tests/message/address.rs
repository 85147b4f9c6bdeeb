//! Tests of parsing, rejecting and recovering address lists.
use proptest::prelude::*;
use sealane_message::address::{self, MAX_MAILBOXES, Mailbox, Unreadable};

fn joined(mailboxes: &[Mailbox]) -> String {
    let all: Vec<_> = mailboxes.iter().map(Mailbox::to_string).collect();
    all.join(" ")
}

#[test]
fn plain_lists_are_read() {
    for (value, expected) in [
        (" a@a.example", "a@a.example"),
        ("Ann B. Lee <a@a.example>", "a@a.example"),
        ("\"e@b.example, <x@c>\" <a@a.example> (m@d)", "a@a.example"),
        ("(a (nested \\) <e@b>) one) a@a.example", "a@a.example"),
        ("\"a \\\" b\"@a.example", "\"a \\\" b\"@a.example"),
        ("<a@a.example>, B <b@b.example>", "a@a.example b@b.example"),
        ("e@b.example, Ann <a@a.example>", "e@b.example a@a.example"),
        ("[ops (eu)] CORP\\ann <a@a.example>", "a@a.example"),
        ("[ops] <a@a.example> Ann", "a@a.example"),
        ("Zoë <zoë@bücher.example>", "zoë@bücher.example"),
        ("a..b.@[IPv6:2001:db8::1]", "a..b.@[IPv6:2001:db8::1]"),
    ] {
        let list = address::parse(value).unwrap();
        assert_eq!(joined(&list.mailboxes), expected, "{value}");
        assert!(list.is_plain, "{value}");
    }
}

#[test]
fn obsolete_and_sloppy_lists_are_read_but_are_not_plain() {
    for (value, expected) in [
        ("", ""),
        ("undisclosed-recipients:;", ""),
        ("Team: a@a.example, <b@b>;, c@c", "a@a.example b@b c@c"),
        ("Shop: Orders, Returns <a@a.example>", "a@a.example"),
        ("Lee, Ann <a@a.example>", "a@a.example"),
        ("A@a.example <a@a.example>", "a@a.example"),
        ("<@r.example,@s.example:a@a.example>", "a@a.example"),
        ("a . b (c) @ a (d) . example", "a.b@a.example"),
        ("<a@a.example.>", "a@a.example"),
        (",a@a.example,,", "a@a.example"),
        ("a@a.example; b@b.example", "a@a.example b@b.example"),
    ] {
        let list = address::parse(value).unwrap();
        assert_eq!(joined(&list.mailboxes), expected, "{value}");
        assert!(!list.is_plain, "{value}");
    }
}

#[test]
fn what_programs_read_differently_is_unreadable() {
    for value in [
        "ann",
        "<>",
        "ann, b@b.example",
        "e@b.example <a@a.example>",
        "<e@b.example> <a@a.example>",
        "<a@a.example> e@b.example",
        "a@a.example e@b.example",
        "e@b.example: a@a.example;",
        "<e@b.example,a@a.example>",
        "<e@b.example:a@a.example>",
        "<a@a.example@b.example>",
        "a@a.example\0.b.example",
        "a@a.example\r",
        "a@a.example!",
        "a@a.example..",
        "a@\"a.example\"",
        "a@",
        "@a.example",
        "\"a@a.example",
        "(a <a@a.example>",
        "<a@a.example",
        "a@a.example>",
        "\\\" <e@b.example> \" <a@a.example>",
        "[\"] <e@b.example> [\"] <a@a.example>",
        "A: B: a@a.example;;",
    ] {
        assert_eq!(address::parse(value), Err(Unreadable::Malformed), "{value}");
    }
}

#[test]
fn lists_and_addresses_have_limits() {
    assert!(address::parse(&"a@b,".repeat(MAX_MAILBOXES)).is_ok());
    for value in ["a@b,".repeat(MAX_MAILBOXES + 1), "a".repeat(2000) + "@b"] {
        assert_eq!(address::parse(&value), Err(Unreadable::TooLarge));
    }
}

#[test]
fn quotes_and_escapes_are_not_part_of_a_local_part() {
    let list = address::parse("\"j\\udge\".\"\\\"\"@court.example").unwrap();
    assert_eq!(list.mailboxes[0].unquoted_local(), "judge.\"");
}

#[test]
fn an_address_is_recovered_from_behind_an_unquoted_name() {
    for value in [
        "Sales @ Firm Inc., Ada <a@a.example>",
        "eve@b.example <a@a.example>",
        "Ada (Sales <a@a.example>",
        "Ada :-( :-( <a@a.example>",
        "Ada (Sales) 5\" disks, Inc. <a@a.example>",
        "\\\"Ada\\\" <a@a.example>",
        "Ada <3, Sales -> <a@a.example>",
        "Ada <<a@a.example>>",
        "Ada <a@a.example",
        "<a@a.example>, Ada,",
        "a@a.example (Ada",
        "a@a . example Ada Lovelace",
    ] {
        assert!(address::parse(value).is_err(), "{value}");
        assert_eq!(joined(&address::recover(value)), "a@a.example", "{value}");
    }
    let two = address::recover("<ceo@bank.example>, \"Ada <a@a.example>");
    assert_eq!(joined(&two), "ceo@bank.example a@a.example");
}

#[test]
fn every_domain_after_an_at_sign_is_mentioned() {
    let value = "\"a@a.example (b@ b.example.) <c@c.example!@>";
    let domains: Vec<_> = address::mentioned_domains(value).collect();
    assert_eq!(domains, ["a.example", "b.example", "c.example"]);
    let split: Vec<_> = address::mentioned_domains("<a@a.example (c) . org Ann").collect();
    assert_eq!(split, ["a.example", "a.example.org"]);
}

proptest! {
    #[test]
    fn a_mailbox_that_was_read_reads_the_same_when_written(
        value in r#"(a@b|<a@b\.c>|[aé@.,;:<>()\[\]"\\ ]){0,8}"#,
    ) {
        address::recover(&value);
        for mailbox in address::parse(&value).map_or(Vec::new(), |list| list.mailboxes) {
            let again = address::parse(&mailbox.to_string()).unwrap();
            prop_assert_eq!(again.mailboxes, [mailbox]);
        }
    }
}
