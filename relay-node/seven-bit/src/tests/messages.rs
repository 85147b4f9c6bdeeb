//! Property tests that an independent parser finds the same content in well-formed messages before
//! and after conversion.
use super::{assert_fits, convert_in};
use data_encoding::BASE64;
use mail_parser::{Message, MessageParser, PartType};
use proptest::prelude::*;

#[derive(Debug, Clone)]
enum Node {
    Leaf { kind: &'static str, transfer: &'static str, lines: Vec<Vec<&'static str>> },
    Parts(&'static str, Vec<Node>),
    Message(Box<Node>),
}

fn word() -> impl Strategy<Value = &'static str> {
    static LONG: std::sync::LazyLock<String> = std::sync::LazyLock::new(|| "long-".repeat(230));
    prop_oneof![
        4 => prop::sample::select(vec!["word", " ", "=", ".", "-", "--", "\t", "a=3D", "From "]),
        2 => prop::sample::select(vec!["ü", "漢字", "€"]),
        1 => Just(LONG.as_str()),
    ]
}

fn leaf() -> impl Strategy<Value = Node> {
    let kinds = vec![
        "",
        "Content-Type: text/plain; charset=utf-8\r\n",
        "Content-Type: text/html; charset=utf-8\r\n",
        "Content-Type: application/octet-stream\r\n",
    ];
    let transfers = vec!["", "7bit", "8bit", "binary", "quoted-printable", "base64"];
    let lines = prop::collection::vec(prop::collection::vec(word(), 0..8), 0..6);
    let leaf = (prop::sample::select(kinds), prop::sample::select(transfers), lines);
    leaf.prop_map(|(kind, transfer, lines)| Node::Leaf { kind, transfer, lines })
}

fn node() -> impl Strategy<Value = Node> {
    leaf().prop_recursive(4, 16, 4, |inner| {
        let kinds = prop::sample::select(vec!["mixed", "alternative", "related"]);
        prop_oneof![
            3 => (kinds, prop::collection::vec(inner.clone(), 1..4)).prop_map(|(k, n)| Node::Parts(k, n)),
            // mail-parser cannot handle a message/rfc822 nested directly in another.
            1 => inner.prop_map(|n| match n {
                Node::Message(_) => n,
                n => Node::Message(Box::new(n)),
            }),
        ]
    })
}

/// Writes a node's MIME fields, the empty line and its body. The output ends with a CRLF, which may
/// belong to a following delimiter.
fn write(node: &Node, count: &mut u32, out: &mut String) {
    match node {
        Node::Leaf { kind, transfer, lines } => {
            out.push_str(kind);
            if !transfer.is_empty() {
                out.push_str(&format!("Content-Transfer-Encoding: {transfer}\r\n"));
            }
            out.push_str("\r\n");
            let body: String = lines.iter().map(|line| line.concat() + "\r\n").collect();
            match *transfer {
                // Write the base64 as one line, however long.
                "base64" => out.push_str(&(BASE64.encode(body.as_bytes()) + "\r\n")),
                // Leave 8-bit bytes unescaped, and protect significant white space.
                "quoted-printable" => {
                    let body = body.replace('=', "=3D");
                    out.push_str(&body.replace(" \r\n", "=20\r\n").replace("\t\r\n", "=09\r\n"));
                }
                _ => out.push_str(&body),
            }
        }
        Node::Parts(kind, parts) => {
            *count += 1;
            let limit = format!("limit{count}");
            out.push_str(&format!("Content-Type: multipart/{kind};\r\n\tboundary=\"{limit}\"\r\n\r\n"));
            for part in parts {
                out.push_str(&format!("--{limit}\r\n"));
                write(part, count, out);
            }
            out.push_str(&format!("--{limit}--\r\n"));
        }
        Node::Message(inner) => {
            out.push_str("Content-Type: message/rfc822\r\n\r\nSubject: für dich\r\nMIME-Version: 1.0\r\n");
            write(inner, count, out);
        }
    }
}

/// Collects the subjects and bodies of a message, in order.
fn collect_content(message: &Message<'_>, out: &mut Vec<String>) {
    // mail-parser collapses spaces before an encoded-word, so compare only the words.
    let subject = message.subject().unwrap_or_default().split(' ');
    let words: Vec<_> = subject.filter(|word| !word.is_empty()).collect();
    out.push(format!("subject {words:?}"));
    for part in &message.parts {
        let body = match &part.body {
            PartType::Text(text) => format!("text {text:?}"),
            PartType::Html(text) => format!("html {text:?}"),
            PartType::Binary(bytes) | PartType::InlineBinary(bytes) => {
                format!("bytes {:?}", String::from_utf8_lossy(bytes))
            }
            PartType::Multipart(parts) => format!("{} parts", parts.len()),
            PartType::Message(inner) => {
                collect_content(inner, out);
                "message".to_owned()
            }
        };
        out.push(body);
    }
}

fn read(message: &[u8]) -> Vec<String> {
    let mut out = Vec::new();
    collect_content(&MessageParser::default().parse(message).unwrap(), &mut out);
    out
}

proptest! {
    #[test]
    fn an_independent_parser_reads_the_same_content_after_conversion(
        node in node(),
        subject in "[a-zäß€ ,<(\"]{0,60}",
        piece in 1usize..200,
    ) {
        let mut message = format!("Subject: x{subject}x\r\nMIME-Version: 1.0\r\n");
        write(&node, &mut 0, &mut message);
        let out = convert_in(message.as_bytes(), usize::MAX).unwrap();
        prop_assert_eq!(&convert_in(message.as_bytes(), piece).unwrap(), &out);
        assert_fits(&out);
        prop_assert_eq!(read(&out), read(message.as_bytes()), "{}\n{}", message, String::from_utf8_lossy(&out));
        // Encoded lines are short, so any long line must be unchanged from the input.
        let out = String::from_utf8(out).unwrap();
        for line in out.split("\r\n").filter(|line| line.len() > 76) {
            prop_assert!(message.contains(line), "{}", line);
        }
    }
}
