//! What becomes of the arguments and the input of a call.
mod recipients;
mod senders;

use super::*;
use crate::envelope::{Refusal, Uid};
use sealane_message::Header;
use sealane_types::MAX_RECIPIENTS;

const CONFIG: &str = "relays: [mx.a.example]\ndomain: a.example\nlocalNames: [old.a.example]\n\
                      senders: { www-data: [shop@a.example, '@shop.example'] }";
const STAMP: Stamp = Stamp { id: SpoolId(0xab), time: jiff::Timestamp::UNIX_EPOCH };

fn user(name: &str) -> User {
    let uid = if name == "root" { Uid::ROOT } else { Uid(33) };
    let name = name.to_owned();
    User { uid, name }
}

fn to(recipients: &str) -> Call {
    Call { recipients: vec![recipients.to_owned()], ..Call::default() }
}

fn with_site<T>(files: &[(&str, &str)], work: impl FnOnce(&Site<'_>) -> T) -> T {
    with_settings("", files, work)
}

fn with_settings<T>(settings: &str, files: &[(&str, &str)], work: impl FnOnce(&Site<'_>) -> T) -> T {
    let read = |path: &Path| {
        let found = files.iter().find(|(name, _)| Path::new(name) == path);
        Ok(found.ok_or(io::ErrorKind::NotFound)?.1.to_owned())
    };
    work(&Site {
        config: &Config::parse(format!("{CONFIG}\n{settings}").as_bytes()).unwrap(),
        names: &["web1".to_owned(), "localhost".to_owned()],
        read: &read,
    })
}

fn composed(account: &str, call: &Call, input: &str) -> Result<Message, Exit> {
    let composed = with_site(&[], |site| compose(site, STAMP, &user(account), call, input.as_bytes()));
    composed.map(|c| c.message).map_err(|failure| failure.exit)
}

fn text(message: &Message) -> &str {
    std::str::from_utf8(&message.content).unwrap()
}

/// Returns all that a lenient program could take for an author's field.
fn authors(account: &str, header: &str) -> Result<String, Exit> {
    let message = composed(account, &to("x@far.example"), header)?;
    let fields = sealane_message::Fields::new(&message.content);
    let is_author = |f: &Field<'_>| authors::FIELDS.iter().any(|n| f.value_if_resembles(n).is_some());
    Ok(Vec::from_iter(fields.filter(is_author).map(|f| f.text())).join(" | "))
}

fn expanded(recipients: &str, files: &[(&str, &str)]) -> (String, usize) {
    let composed = with_site(files, |site| compose(site, STAMP, &user("root"), &to(recipients), b""));
    let Composed { message, warnings } = composed.unwrap();
    (message.envelope.pending.join(" "), warnings.len())
}

#[test]
fn the_output_of_a_users_cron_job_becomes_a_message_of_that_user() {
    let input = "From: root (Cron Daemon)\nTo: root\nSubject: Cron\n\n0%\r50%\0\r\r\n.\ndone";
    let message = composed("ann", &to("root"), input).unwrap();
    assert_eq!(message.envelope.sender, "ann@a.example");
    assert_eq!(message.envelope.pending, ["root@a.example"]);
    assert_eq!(
        text(&message),
        "Received: by web1 (Sealane sendmail, from userid 33)\r\n\
         \tid 00000000000000ab; Thu, 01 Jan 1970 00:00:00 +0000\r\n\
         From: \"Cron Daemon\" <ann@a.example>\r\nTo: root@a.example\r\nSubject: Cron\r\n\
         Date: Thu, 01 Jan 1970 00:00:00 +0000\r\nMessage-ID: <0.00000000000000ab@a.example>\r\n\
         \r\n0% 50% \r\n.\r\ndone\r\n"
    );
}

#[test]
fn the_body_begins_at_the_first_line_that_is_no_field() {
    for (input, body) in [
        ("", ""),
        ("Hello there\n", "Hello there\r\n"),
        (" indented\n", " indented\r\n"),
        ("Subject: s\nHello\n", "Hello\r\n"),
        ("Subject: s\n\n\nHello\n", "\r\nHello\r\n"),
        ("From here on\n", "From here on\r\n"),
        ("From ann Thu Jan  1 00:00:00 1970\nSubject: s\n\nHello", "Hello\r\n"),
    ] {
        let message = composed("ann", &to("root"), input).unwrap();
        assert_eq!(text(&message).split_once("\r\n\r\n").unwrap().1, body, "{input:?}");
    }
}

#[test]
fn a_broken_line_above_fields_is_reported_and_one_above_bcc_is_refused() {
    for (input, line, is_refused) in [
        ("Cc: a,\nb\nSubject: [secure]\n\nBcc: text\n", Some(2), false),
        ("Cc: a,\nb\nSubject: s\nBcc: c\n\ntext\n", Some(2), true),
        ("From ann Thu 00:00\nCc: a,\n b,\nc\nresent-bcc : d", Some(4), true),
        ("\u{feff}Cc: a,\nb\nBcc: c\n", Some(2), true),
        (">From ann\nBcc: c\n", Some(1), true),
        ("Cc: a\nBcc: b,\nc\n\ntext\n", Some(3), true),
        ("Bcc:\nc@far.example\n\ntext\n", Some(2), true),
        ("Cc: a,\rb\rBcc: c\r\rtext\r", Some(2), true),
        ("Subject: a\n[secure]\n\ntext\n", Some(2), false),
        ("Subject: a\ntext\n", None, false),
        ("Cc: a\nBcc: b\nHello\n\nBcc: text\n", None, false),
        ("X-Sealane-Broken-Line: 1\n\nBcc: text\n", None, false),
    ] {
        for reads_recipients in [false, true] {
            let message = composed("ann", &Call { reads_recipients, ..to("root") }, input).unwrap();
            let reported = Header::parse(&message.content).first(BROKEN_LINE_FIELD).map(|field| field.text());
            assert_eq!(reported, line.map(|line: usize| line.to_string()), "{input:?}");
            let names_line = |text: String| text.contains(&format!("line {},", line.unwrap()));
            assert_eq!(message.refusal().map(names_line), is_refused.then_some(true), "{input:?}");
        }
    }
}

#[test]
fn a_byte_order_mark_hides_no_field() {
    let call = Call { reads_recipients: true, ..Call::default() };
    let input = "Subject: [secure]\nTo: a@far.example\nBcc: b@far.example\n\ntext\n";
    let message = composed("ann", &call, input).unwrap();
    assert_eq!(composed("ann", &call, &format!("\u{feff}{input}")), Ok(message));
}

#[test]
fn t_adds_the_recipients_of_the_header_and_bcc_is_always_removed() {
    let header =
        "To: Ann <ann@far.example>, root\nCC: team: bob@far.example;\nbcc: eve@far.example,\n ANN@far.example\n";
    let resent = format!("Resent-To: new@far.example\n{header}");
    for (reads_recipients, input, expected) in [
        (false, header, "x@far.example"),
        (true, header, "x@far.example ann@far.example root@a.example bob@far.example eve@far.example"),
        (true, &resent, "x@far.example new@far.example"),
    ] {
        let call = Call { reads_recipients, ..to("x@far.example") };
        let message = composed("ann", &call, input).unwrap();
        assert_eq!(message.envelope.pending.join(" "), expected);
        assert!(!text(&message).contains("eve@") && !text(&message).contains("ANN@"));
    }
}

#[test]
fn an_account_is_the_author_only_under_its_own_addresses() {
    for (account, header, expected) in [
        ("ann", "", "<ann@a.example>"),
        ("ann", "From: Ann <ann@a.example>", "Ann <ann@a.example>"),
        ("ann", "From: =?iso-8859-1?q?Zo=EB?= <ann@a.example>", "=?iso-8859-1?q?Zo=EB?= <ann@a.example>"),
        ("ann", "From: Zoë <ann@web1>", "=?UTF-8?B?Wm/Dqw==?= <ann@a.example>"),
        ("ann", "From: director", "<ann@a.example>"),
        ("ann", "From: Nightly backup", "\"Nightly backup\" <ann@a.example>"),
        ("ann", "From: nobody:;", "\"nobody:;\" <ann@a.example>"),
        ("www-data", "From: shop@a.example\nSender: x@shop.example", "shop@a.example | x@shop.example"),
        ("root", "From: mdadm monitoring <root>", "\"mdadm monitoring\" <root@a.example>"),
        ("root", "From: director@a.example", "director@a.example"),
    ] {
        assert_eq!(authors(account, header).as_deref(), Ok(expected), "{header}");
    }
}

#[test]
fn no_form_of_the_header_gives_an_account_the_directors_address() {
    for header in [
        "From: director@a.example",
        "fROM : <director@a.example>",
        "From: shop@a.example, director@a.example",
        "From: team: shop@a.example, director@a.example;",
        "From: Ada :-( <director@a.example>",
        "From: shop@a.example\nSender: director@a.example",
        "From: \"director@a.example\"@shop.example",
        "From: =?utf-8?q?director=40a.example=00?=@shop.example",
        "From: x@sub.shop.example",
    ] {
        assert_eq!(authors("www-data", header), Err(Exit::NoPerm), "{header}");
    }
    let several = "From: shop@a.example\nFrom: director@a.example";
    assert_eq!(authors("www-data", several), Err(Exit::DataErr));
    for header in [
        "From: \"director@a.example\" <shop@a.example>",
        "From: shop@a.example (director@a.example)",
        "From: director\u{ff20}a.example <shop@a.example>",
        "From: =?utf-8?q?director=40a.example?= <shop@a.example>",
        "From: \"=?utf-8?b?ZGlyZWN0b3JAYS5leGFtcGxl?=\" <shop@a.example>",
        "From: =?utf-8?q?=3D=3Futf-8=3Fq=3Fdirector=3D40a.example=3F=3D?= <shop@a.example>",
        "From: =?utf-8?q?director=40a.example?=",
        "From: director=?utf-8?b?QA?=a.example <shop@a.example>",
        "From: director@a.example: shop@a.example;",
        "From: <@director.example:shop@a.example>",
        "Subject: s\rFrom: director@a.example",
        "Subject: s\nFr\0om: director@a.example",
        "\u{feff}From: director@a.example",
        "From\n : director@a.example",
    ] {
        let shown = authors("www-data", header).unwrap_or_default();
        assert!(!shown.contains("director") && !shown.contains("=?"), "{header}: {shown}");
    }
}

#[test]
fn the_envelope_sender_is_limited_like_the_author() {
    for (account, option, expected) in [
        ("ann", "root", Ok("ann@a.example")),
        ("ann", "<>", Ok("")),
        ("ann", "", Ok("")),
        ("ann", "director@a.example", Err(Exit::NoPerm)),
        ("ann", "ann@a.example>\r\nRCPT TO:<x@far.example", Err(Exit::Usage)),
        ("www-data", "Shop <shop@a.example>", Ok("shop@a.example")),
        ("root", "backup@old.a.example", Ok("backup@a.example")),
    ] {
        let call = Call { sender: Some(option.to_owned()), ..to("root") };
        let sender = composed(account, &call, "").map(|m| m.envelope.sender);
        assert_eq!(sender, expected.map(str::to_owned), "{option:?}");
    }
}

#[test]
fn arguments_cannot_add_fields_or_commands() {
    let call = Call { full_name: Some("A\"\r\nBcc: x".to_owned()), ..to("root") };
    let message = composed("ann", &call, "").unwrap();
    assert!(text(&message).contains("From: \"A\\\"  Bcc: x\" <ann@a.example>\r\n"));
    for bad in ["\"a\r\nDATA\"@far.example", "a@@far.example"] {
        assert_eq!(composed("ann", &to(bad), ""), Err(Exit::DataErr), "{bad:?}");
    }
    let mut call = to("root");
    call.dsn.notify = Some("never\r\nDATA".to_owned());
    assert_eq!(composed("ann", &call, ""), Err(Exit::Usage));
}

#[test]
fn headers_and_recipients_have_limits() {
    let many = Vec::from_iter((0..=MAX_RECIPIENTS).map(|n| format!("u{n}"))).join(",");
    assert_eq!(composed("ann", &to(&many), ""), Err(Exit::DataErr));
    assert_eq!(composed("ann", &to("root"), &"A: b\n".repeat(10_001)), Err(Exit::DataErr));
}

#[test]
fn aliases_apply_to_bare_names_and_to_the_names_of_this_machine() {
    let files = [("/etc/aliases", "postmaster: root\nroot: it@far.example,\n ann\nroot: late@far.example\n")];
    for local in [
        "root",
        "ROOT@web1",
        "root@localhost",
        "postmaster@old.a.example",
        "root, postmaster",
        "root@localhost.a.example",
        "root+cron",
        "\"Root\"@[127.0.0.1]",
    ] {
        assert_eq!(expanded(local, &files), ("it@far.example ann@a.example".into(), 0), "{local}");
    }
    assert_eq!(expanded("root@a.example", &files).0, "root@a.example");
}

#[test]
fn commands_files_and_loops_in_aliases_lose_no_mail() {
    let chain: String = (0..30).map(|n| format!("a{n}: a{}\n", n + 1)).collect();
    for (aliases, expected, warnings) in [
        ("a0: \"|/bin/post -a eve\", /var/log/mail, it@far.example", "it@far.example", 2),
        ("a0: |/bin/post eve", "a0@a.example", 1),
        ("a0: /dev/null", "", 0),
        ("a0: a0, \\b\nb: it@far.example", "a0@a.example b@a.example", 0),
        ("a0: b\nb: a0", "a0@a.example", 0),
        ("a0: b, c\nb: d\nc: d\nd: it@far.example", "it@far.example", 0),
        ("a0: :include:/list", "ann@far.example bob@a.example", 1),
        ("a0: :include:/missing", "a0@a.example", 1),
        ("a0: a@@b", "a0@a.example", 1),
        ("a0: pat@far.example (ask lee first)", "pat@far.example", 0),
        (
            "a0: pat@far.example # until june\n ann,# (and\n Doe <kim@far.example>",
            "pat@far.example ann@a.example kim@far.example",
            0,
        ),
        ("a0: Lee (sales <pat@far.example>", "a0@a.example", 1),
        (&chain, "a20@a.example", 1),
    ] {
        let list = "# team\nann@far.example\nbob, :include:/list\n|/bin/post\n";
        let files = [("/etc/aliases", aliases), ("/list", list)];
        assert_eq!(expanded("a0", &files), (expected.to_owned(), warnings), "{aliases}");
    }
}

#[test]
fn newaliases_names_the_lines_and_the_members_that_get_no_mail() {
    let aliases = "a: |/bin/post, b\nb: :include:/missing\nc: /dev/null\nd:\nc: b\ne@a.example: b\nf: :include:/list";
    let files = [("/etc/aliases", aliases), ("/list", "ann, bob@, :include:/list")];
    let warnings = with_site(&files, |site| check_aliases(site.read, &site.config.aliases));
    let expected = ["/bin/post", "/missing", "line 4 ", "line 5 ", "line 6 ", "bob@"];
    assert!(
        warnings.len() == expected.len() && warnings.iter().zip(expected).all(|(w, e)| w.contains(e)),
        "{warnings:?}"
    );
}

#[test]
fn a_notice_goes_to_the_alias_of_root_and_counts_for_the_owner() {
    let refusal = Refusal { recipient: "x@far.example".into(), reply: "550 5.7.1 No".into() };
    let files = [("/etc/aliases", "root: it@far.example")];
    let mut untold = Untold::new(user("ann"));
    untold.add(Some(SpoolId(7)), &vec![refusal.clone(); 21]);
    untold.add(None, &[refusal]);
    let message = with_site(&files, |site| notice(site, STAMP, &untold)).unwrap();
    assert_eq!(message.envelope.pending, ["it@far.example"]);
    assert!(message.envelope.is_notice && message.envelope.owner == user("ann"));
    for line in ["0000000000000007  x@far.example: 550 5.7.1 No\r\n", "and 2 more\r\n", "had no room: 1\r\n"] {
        assert!(text(&message).contains(line), "{line}");
    }
}
