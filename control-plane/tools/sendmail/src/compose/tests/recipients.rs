//! Who gets a message, and what its header then says.
use super::*;

const FILES: [(&str, &str); 2] =
    [("/etc/aliases", "ops: it@far.example"), ("/etc/passwd", "ann:x:1:1::/:\nbob:x:2:2::/:")];

fn with_header(header: &[u8]) -> Result<Composed, Failure> {
    let call = Call { reads_recipients: true, ..Call::default() };
    with_site(&FILES, |site| compose(site, STAMP, &user("ann"), &call, header))
}

#[test]
fn a_header_names_nobody_by_accident_and_every_dropped_entry_is_reported() {
    const PAT: &str = "pat@far.example";
    // The header, then the recipients, and the numbers of refused entries and of warnings.
    for (header, expected) in [
        ("To: Doe, Pat <pat@far.example>", (PAT, 0, 1)),
        ("To: Müller, Pat <pat@far.example>", (PAT, 0, 1)),
        ("To: van der Berg, Jr., Pat <pat@far.example>", (PAT, 0, 2)),
        ("To: Doe, <pat@far.example>", (PAT, 0, 1)),
        ("To: ann, <pat@far.example>", ("ann@a.example pat@far.example", 0, 0)),
        ("To: ops, Pat <pat@far.example>", ("it@far.example pat@far.example", 0, 0)),
        ("To: pat@far.example\nCc: bob@", (PAT, 1, 1)),
        ("To: pat@far.example, Müller", (PAT, 1, 1)),
        ("To: pat@far.example, Lee (sales <kim@far.example>", (PAT, 1, 1)),
        ("To: pat@far.example, Doe, Kim (kim@far.example)", (PAT, 1, 2)),
        ("To: pat@far.example, Kim Doe, kim@far.example", ("pat@far.example kim@far.example", 1, 1)),
        ("To: pat@far.example, kim doe@far.example", (PAT, 1, 1)),
        ("To: ann bob", ("ann@a.example bob@a.example", 0, 0)),
        ("Resent-To:\nTo: pat@far.example", (PAT, 0, 0)),
    ] {
        let Composed { message: Message { envelope, .. }, warnings } = with_header(header.as_bytes()).unwrap();
        assert_eq!((&*envelope.pending.join(" "), envelope.refused.len(), warnings.len()), expected, "{header}");
    }
    for header in ["To: Lee (sales <pat@far.example>", "To: Doe, Pat <pat@>", "To: Pat Doe", "To: pat @ far.example"] {
        assert_eq!(with_header(header.as_bytes()).unwrap_err().exit, Exit::DataErr, "{header}");
    }
}

#[test]
fn a_bare_name_among_the_arguments_stays_a_recipient() {
    assert_eq!(expanded("Doe, Pat <pat@far.example>, bob@", &[]), ("Doe@a.example pat@far.example".into(), 1));
}

#[test]
fn a_name_that_is_completed_for_the_envelope_is_completed_in_the_header() {
    let cases: [(&[u8], &[u8]); 4] = [
        (b"To: ann bob", b"To: ann@a.example, bob@a.example"),
        (
            b"cc : M\xfcller, Pat <pat@far.example>,\n Ops <ops>",
            b"cc : M\xfcller, Pat <pat@far.example>,\r\n Ops <ops@a.example>",
        ),
        (
            b"Resent-To: team: root@web1 (Cron), kim@far.example;",
            b"Resent-To: team: root@a.example (Cron), kim@far.example;",
        ),
        (b"To: kim@far.example, bob@", b"To: kim@far.example, bob@"),
    ];
    for (header, expected) in cases {
        let content = with_header(header).unwrap().message.content;
        assert!(Fields::new(&content).any(|field| field.without_line_end() == expected), "{}", content.escape_ascii());
    }
    let many = with_header(format!("To: {}", ["ann"; 200].join(",")).as_bytes()).unwrap().message;
    assert!(text(&many).lines().all(|line| line.len() < 120), "{}", text(&many));
}

#[test]
fn a_message_is_kept_for_the_members_of_an_alias_that_cannot_be_read() {
    for (members, expected) in [("bob@, carl", 1), (":include:/missing, carl", 1), ("|/bin/post, carl", 0)] {
        let aliases = format!("team: {members}");
        let composed =
            with_site(&[("/etc/aliases", &aliases)], |site| compose(site, STAMP, &user("ann"), &to("team"), b""));
        let envelope = composed.unwrap().message.envelope;
        assert_eq!((&*envelope.pending.join(" "), envelope.refused.len()), ("carl@a.example", expected), "{members}");
    }
}
