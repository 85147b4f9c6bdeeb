//! `from: strict` on a Submitter.
use super::*;
use sealane_wire::v1::submitter_document::AuthorCheck;

/// The submitter `strict`, who may send as alice and as anybody at bücher.example.
fn strict_submitter() -> Kind {
    Kind::Submitter(v1::SubmitterDocument {
        name: "strict".into(),
        networks: vec!["10.0.0.1/32".into()],
        senders: vec!["alice@served.example".into(), "@xn--bcher-kva.example".into()],
        author_check: AuthorCheck::Strict.into(),
        ..Default::default()
    })
}

/// Submits `content` in chunks, and returns the reply if it is refused.
async fn refusal(fixture: &Fixture, name: &str, content: &str, chunk: usize) -> Option<String> {
    let client = Arc::new(Client { submitter: Some(name.into()), ..Arc::into_inner(submitter()).unwrap() });
    let mut transaction = fixture.data(client, "bob@elsewhere.example").await;
    for chunk in content.as_bytes().chunks(chunk) {
        write(&mut transaction, chunk.to_vec()).await;
    }
    match Box::pin(transaction.finish()).await {
        BodyOutcome::Durable(_) => None,
        BodyOutcome::Reply(reply) => Some(reply.to_string()),
        BodyOutcome::Unknown => panic!("the outcome is unknown"),
    }
}

const OWN: &str = "From: alice@served.example\r\n";

const ALLOWED: &[&str] = &[
    "From: alice@served.example",
    "from : Alice\r\n <\"ALICE\"@Served.Example.> (at work)",
    "From: Lee, Alice <alice@served.example>",
    "From: alice@served.example, bob@bücher.example\r\nSender: alice@served.example",
    "From: \"ceo@served.example\" <alice@served.example>\r\nReply-To: x@other.example",
];

/// Headers that must be rejected, each with a substring of the expected reply.
const REFUSED: &[(&str, &str)] = &[
    ("From: ceo@served.example", "as ceo@served.example in the From"),
    ("From: alice@served.example, ceo@served.example", "as ceo@"),
    ("From: staff: alice@served.example, ceo@served.example;", "as ceo@"),
    ("From: \"alice@served.example\" <ceo@served.example>", "as ceo@"),
    ("From: cëo@served.example", "as this address"),
    ("From: ceo@served.example <alice@served.example>", "not a valid"),
    ("From: <alice@served.example", "not a valid"),
    ("From: alice@served.example\r\nFROM : alice@served.example", "several From"),
    ("From: alice@served.example\r\nSender: ceo@served.example", "in the Sender"),
    ("From: alice@served.example\r\nX: y\rFrom: ceo@served.example", "bare CR"),
    ("From: alice@served.example\r\n\nFrom: ceo@served.example", "bare CR"),
];

#[tokio::test]
async fn a_strict_submitter_names_only_its_own_addresses_as_authors() {
    // With the first policy only the header is staged, and with the second the whole message.
    for documents in [vec![strict_submitter()], vec![strict_submitter(), tagging_rule()]] {
        let fixture = Fixture::start(documents).await;
        for chunk in [1, 1000] {
            for header in ALLOWED {
                let content = format!("{header}\r\n\r\nFrom: ceo@served.example\r\n");
                let reply = refusal(&fixture, "strict", &content, chunk).await;
                assert_eq!(reply, None, "{header}");
                let stored = fixture.kept.lock().unwrap().pop().unwrap().1;
                assert!(stored.ends_with(content.as_bytes()), "{header}");
            }
            for (header, text) in REFUSED {
                for end in ["\r\n\r\nHello\r\n", "\r\n"] {
                    let reply = refusal(&fixture, "strict", &format!("{header}{end}"), chunk).await;
                    let reply = reply.unwrap_or_default();
                    let is_right = reply.starts_with("550 5.7.1") && reply.contains(text);
                    assert!(is_right, "{header}: {reply}");
                }
            }
        }
        assert!(fixture.kept.lock().unwrap().is_empty());
        for header in ["From: The CEO:;", "From:"] {
            assert_eq!(refusal(&fixture, "strict", &format!("{header}\r\n"), 1).await, None);
            assert!(fixture.kept.lock().unwrap().pop().unwrap().1.ends_with(b"<alice@served.example>\r\n\r\n"));
        }
        // The repair takes the author from the envelope, and makes text of a line that is no field.
        for text in ["", "From\r\n : ceo@served.example\r\n"] {
            assert_eq!(refusal(&fixture, "strict", text, 1).await, None);
            let stored = fixture.kept.lock().unwrap().pop().unwrap().1;
            assert!(stored.ends_with(format!("{OWN}\r\n{text}").as_bytes()));
        }
    }
}

#[tokio::test]
async fn a_from_field_cannot_hide_behind_a_long_header() {
    let fixture = Fixture::start(vec![strict_submitter()]).await;
    let long = format!("X: {:x<1019}\r\n", "");
    for padding in [long.repeat(256), long.repeat(2048), "X:\r\n".repeat(10_000)] {
        let content = format!("{OWN}{padding}From: ceo@served.example\r\n\r\n");
        let reply = refusal(&fixture, "strict", &content, usize::MAX).await;
        let expected = "550 5.7.1 The From field cannot be checked";
        assert!(reply.unwrap().starts_with(expected));
    }
    let content = format!("{}{OWN}\r\n{}", long.repeat(255), lines(3 << 20));
    assert_eq!(refusal(&fixture, "strict", &content, usize::MAX).await, None);
}

#[tokio::test]
async fn other_submitters_may_name_any_author() {
    let fixture = Fixture::start(vec![strict_submitter(), tagging_rule()]).await;
    for header in ["From: ceo@served.example", "Subject: no author"] {
        let content = format!("{header}\r\n\r\nHello\r\n");
        assert_eq!(refusal(&fixture, "alice", &content, 1000).await, None);
    }
}
