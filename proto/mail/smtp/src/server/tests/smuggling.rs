//! SMTP smuggling tests (CVE-2023-51764 and related). Each inserts every short sequence of CR, LF,
//! dots and NUL into a message, before text that looks like commands, and checks which messages
//! reach the queue.
use super::*;

const NAMES: &str = "MAIL FROM:<a@b.example>\r\nRCPT TO:<c@d.example>\r\n";
const SMUGGLED: &str = "MAIL FROM:<e@e.example>\r\nRCPT TO:<e@e.example>\r\nDATA\r\nsmuggled\r\n.\r\n";

/// The sessions to test: a listener, and the line ending that the client uses.
const SESSIONS: [(Listener, &str); 5] = [
    (Listener::Mx, "\r\n"),
    (Listener::Submission, "\r\n"),
    (Listener::Submissions, "\r\n"),
    (Listener::Submissions, "\n"),
    (Listener::SmtpsRelay, "\r\n"),
];

/// Returns a session that is ready for MAIL.
fn ready(listener: Listener, end: &str) -> Peer {
    let mut p = Peer::new(listener);
    if !listener.is_implicit_tls() {
        p.send("EHLO a.example\r\nSTARTTLS\r\n");
        p.session.handle(Event::TlsEstablished(TlsFacts::default()));
    }
    p.send(format!("EHLO a.example{end}"));
    if listener.is_submission() {
        assert!(p.send(format!("AUTH PLAIN AGRlbW8Ac2VjcmV0{end}")).starts_with("235 "));
    }
    p
}

fn words(alphabet: &[u8], length: usize) -> Vec<Vec<u8>> {
    (0..length).fold(vec![Vec::new()], |shorter, _| {
        let longer = |word: &Vec<u8>| {
            let word = word.clone();
            alphabet.iter().map(move |b| [&word[..], &[*b]].concat())
        };
        shorter.iter().flat_map(longer).collect()
    })
}

/// Returns all sequences of up to four bytes, and longer ones around a dot.
fn sequences() -> Vec<Vec<u8>> {
    let mut all: Vec<_> = (0..=4).flat_map(|n| words(b"\r\n.", n)).collect();
    let ends = words(b"\r\n", 2);
    for front in &ends {
        for back in &ends {
            for dot in [&b"."[..], b"\0.", b".\0"] {
                all.push([front, dot, back].concat());
            }
        }
    }
    all
}

/// Returns ways to split `text` into reads: whole, byte by byte, and in two at each offset in
/// `middle`.
fn ways(text: &[u8], middle: std::ops::RangeInclusive<usize>) -> Vec<Vec<&[u8]>> {
    let cut = |at| Vec::from(<[&[u8]; 2]>::from(text.split_at(at)));
    let mut ways: Vec<Vec<&[u8]>> = middle.map(cut).collect();
    ways.push(vec![text]);
    ways.push(text.chunks(1).collect());
    ways
}

/// Returns `text` with each line ending `end` replaced by CRLF, or `None` if it contains any other
/// CR, LF or a NUL.
fn clean(text: &str, end: &str) -> Option<String> {
    let is_odd = |line: &str| line.contains(['\r', '\n', '\0']);
    (!text.split(end).any(is_odd)).then(|| text.replace(end, "\r\n"))
}

/// The reference parser: returns `text` up to the first dot on a line of its own, where only `end`
/// counts as a line ending.
fn first_message<'a>(text: &'a str, end: &str) -> &'a str {
    let dot = format!("{end}.{end}");
    let at = text.find(&dot).unwrap();
    &text[..at + end.len()]
}

fn without_stuffed_dots(text: &str) -> String {
    let lines = text.split_inclusive("\r\n");
    lines.map(|line| line.strip_prefix('.').unwrap_or(line)).collect()
}

#[test]
fn no_sequence_in_data_smuggles_a_message_on_any_listener() {
    for (listener, end) in SESSIONS {
        let [names, smuggled] = [NAMES, SMUGGLED].map(|text| text.replace("\r\n", end));
        for sequence in sequences() {
            let word = str::from_utf8(&sequence).unwrap();
            let text = format!("text{word}{smuggled}");
            let first = first_message(&text, end);
            let expected = clean(first, end).map(|text| without_stuffed_dots(&text).into_bytes());
            // `one` is false if the sequence is itself a valid terminator, so that the text after
            // it really is commands.
            let one = first.len() + 1 + end.len() == text.len();
            for pieces in ways(text.as_bytes(), 4..=4 + word.len()) {
                let mut p = ready(listener, end);
                assert!(p.send(format!("{names}DATA{end}")).contains("\r\n354 "));
                for piece in &pieces {
                    p.session.input(piece);
                    p.run();
                }
                let case = format!("{listener:?} {end:?} {word:?} {pieces:?}");
                if one {
                    let after = if p.closed { "" } else { "250 2.0.0 Ok\r\n" };
                    assert_eq!(p.send(format!("NOOP{end}")), after, "{case}");
                    assert_eq!(p.asked.len(), 2, "{case}");
                } else if p.asked.len() > 2 {
                    assert_eq!(p.stored.pop().unwrap(), b"smuggled\r\n", "{case}");
                }
                assert!(p.stored.iter().eq(&expected), "{case}");
            }
        }
    }
}

#[test]
fn no_sequence_in_a_chunk_smuggles_a_message_on_any_listener() {
    for (listener, end) in SESSIONS {
        for sequence in sequences() {
            let word = str::from_utf8(&sequence).unwrap();
            let text = format!("text{word}{SMUGGLED}");
            // In a BDAT chunk, both CRLF and a bare LF end a line.
            let expected: Vec<_> =
                clean(&text.replace("\r\n", "\n"), "\n").map(String::into_bytes).into_iter().collect();
            for pieces in ways(text.as_bytes(), 4..=4 + word.len()) {
                if pieces.len() > 2 {
                    continue;
                }
                let mut sent = NAMES.replace("\r\n", end).into_bytes();
                for (n, piece) in pieces.iter().enumerate() {
                    let last = if n + 1 == pieces.len() { " LAST" } else { "" };
                    sent.extend(format!("BDAT {}{last}{end}", piece.len()).bytes());
                    sent.extend_from_slice(piece);
                }
                sent.extend(format!("NOOP{end}").bytes());
                let steps = if pieces.len() == 1 { &[1, usize::MAX][..] } else { &[usize::MAX] };
                for &step in steps {
                    let mut p = ready(listener, end);
                    let output: String = sent.chunks(step).map(|bytes| p.send(bytes)).collect();
                    let case = format!("{listener:?} {end:?} {word:?} {pieces:?} by {step}: {output}");
                    assert_eq!(p.stored, expected, "{case}");
                    // There is one reply per real command, and none for the smuggled ones.
                    assert_eq!((p.asked.len(), output.lines().count()), (2, 3 + pieces.len()), "{case}");
                    assert!(output.ends_with("250 2.0.0 Ok\r\n"), "{case}");
                }
            }
        }
    }
}
