//! DMARC for messages without exactly one well-formed author.
use super::{ELSEWHERE, OWN, World};

/// Checks a message that passes SPF for other.example, and returns its DMARC result and refusal.
async fn outcome(world: &World, header: &str) -> (&'static str, String) {
    let message = format!("{header}\r\nSubject: x\r\n\r\nHello\r\n");
    let report = world.check(ELSEWHERE, "x@other.example", &message).await;
    let reply = report.refusal().map(|reply| reply.to_string());
    (report.facts.dmarc, reply.unwrap_or_default())
}

#[tokio::test]
async fn no_form_of_from_hides_an_author_who_wants_rejection() {
    let world = World::new().await;
    for header in [
        "From: <ceo@bank.example>, <x@other.example>",
        "From: x@other.example, a@careful.example, ceo@bank.example, b@broken.example",
        "From: a@a.example, b@b.example\r\nFrom: ceo@bank.example\r\nFrom: c@c.example, d@d.example",
        "From: Board: x@other.example, ceo@bank.example;",
        "From: ceo@bank.example.",
        "From: <ceo@BANK.example\u{3002}>",
        "From: \"ceo\"@bank (c)\r\n . example",
        "From: <@other.example:ceo@bank.example>",
        "From: Lee, Ann <ceo@bank.example>",
        "From : ceo@bank.example",
        "From\r\n : ceo@bank.example",
        "From: x@other.example\r\nno field\r\nFrom: ceo@bank.example",
        "\u{feff}From: ceo@bank.example",
        "From: ceo@=?utf-8?q?bank.example?=",
        "From: ceo@[bank.example]",
        // From fields that cannot be parsed.
        "From: ceo@\"bank.example\"",
        "From: ceo@bank\\.example",
        "From: ceo\u{ff20}bank.example",
        "From: =?utf-8?q?ceo=40bank.example?=",
        "From: =?utf-8?b?Y2VvQGJhbmsuZXhhbXBsZQ?=",
        "From: =?utf-8?b?Y2VvQGJh?=\r\n =?utf-8?q?nk?=.example",
        "From: <ceo@bank.example",
        "From: \"ceo@bank.example",
        "From: (ceo@bank.example",
        "From: \"ceo@bank.example\":;",
        "From: ceo@bank.example <x@other.example>",
        "From: <ceo@bank.example> <x@other.example>",
        "From: <ceo@bank (c) .example> <x@other.example>",
        "From: <ceo@bank.example@other.example>",
        "From: <ceo@bank.example..>",
        "From: <ceo@bank.example!>",
        "From: ceo@bank.example\u{1}.other.example",
    ] {
        let (result, reply) = outcome(&world, header).await;
        assert_eq!(result, "fail", "{header}");
        assert!(reply.starts_with("550 5.7.26 bank.example "), "{header}: {reply}");
    }
}

#[tokio::test]
async fn without_such_an_author_the_worst_result_is_reported_and_nothing_is_refused() {
    let world = World::new().await;
    for (header, expected) in [
        ("From: \"ceo@bank.example\" <x@other.example>", "none"),
        ("From: x@other.example (for ceo@bank.example)", "none"),
        ("From: Ann :-( <x@other.example>", "none"),
        ("From: undisclosed:;", "none"),
        ("From: MAILER-DAEMON", "permerror"),
        ("From: x@other.example, b@broken.example", "temperror"),
        ("From: b@broken.example, a@careful.example", "fail"),
    ] {
        assert_eq!(outcome(&world, header).await, (expected, String::new()), "{header}");
    }
}

#[tokio::test]
async fn a_message_passes_only_if_all_its_authors_do() {
    let world = World::new().await;
    for (from, expected) in [
        ("a@bank.example, b@Bank.example.", "pass"),
        ("Sales @ Bank :-( <a@bank.example>", "pass"),
        ("a@bank.example, x@other.example", "none"),
        ("a@bank.example, x@careful.example", "fail"),
    ] {
        let message = format!("From: {from}\r\n\r\n");
        let report = world.check(OWN, "a@bank.example", &message).await;
        assert_eq!((report.facts.dmarc, report.refusal()), (expected, None), "{from}");
    }
}

#[tokio::test]
async fn more_author_domains_than_are_checked_are_refused() {
    let world = World::new().await;
    let from = |n: usize| {
        let authors: String = (0..n).map(|n| format!("a@d{n}.example,")).collect();
        format!("From: {authors}")
    };
    assert_eq!(outcome(&world, &from(10)).await, ("none", String::new()));
    let (result, reply) = outcome(&world, &from(11)).await;
    assert_eq!(result, "permerror");
    assert!(reply.starts_with("550 5.7.26 From names more than 10 "), "{reply}");
}
