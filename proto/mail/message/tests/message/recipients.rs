//! The reader of recipients, and its comparison with Python's `email`.
use proptest::{prelude::*, sample::select, strategy::ValueTree, test_runner::TestRunner};
use sealane_message::address::{EntryKind, Source, recipients};
use std::{
    io::Write,
    process::{Command, Stdio},
};

fn named<'a>(list: &'a str, source: Source<'_>) -> Vec<&'a str> {
    recipients(list, source)
        .into_iter()
        .filter(|entry| entry.kind == EntryKind::Recipient)
        .map(|entry| entry.text)
        .collect()
}

#[test]
fn names_comments_and_groups_are_not_addresses() {
    for (list, expected) in [
        ("root", "root"),
        ("root (Cron (the) Daemon)", "root"),
        ("mdadm monitoring <root>", "root"),
        ("root, Ann <ann@a.example>", "root|ann@a.example"),
        ("\"Lee, \\\"Ann\\\" <x>\" <ann@a.example>", "ann@a.example"),
        ("ann bob;eve", "ann|bob|eve"),
        ("ann@a.example bob@a.example", "ann@a.example|bob@a.example"),
        ("<ann@a.example> <bob@a.example>", "ann@a.example|bob@a.example"),
        ("Ann <ann@a.example", "ann@a.example"),
        ("ann@a.example (sales", "ann@a.example"),
        ("team: ann, Bob <bob>;, eve", "ann|bob|eve"),
        ("<@a.example,@b.example:ann@c.example>", "ann@c.example"),
        ("mailto:ann@a.example", "ann@a.example"),
        ("\"a b\"@a.example", "\"a b\"@a.example"),
        ("ann@[IPv6:2001:db8::1]", "ann@[IPv6:2001:db8::1]"),
        ("undisclosed-recipients:;", ""),
        ("<>", ""),
    ] {
        assert_eq!(named(list, Source::Arguments).join("|"), expected, "{list}");
    }
}

/// Prints the recipients of each line by both of Python's parsers, which differ where a list is malformed.
const PYTHON: &str = r#"
import email.policy, email.utils, sys
for line in sys.stdin.read().splitlines():
    line += ","  # the newer parser raises IndexError if a list ends in @
    found = [address for _, address in email.utils.getaddresses([line])]
    try:
        found += [a.addr_spec for a in email.policy.default.header_factory("To", line).addresses]
    except Exception:
        pass
    print("\t".join(found))
"#;

/// A list item as programs write it, rightly or not. `N` stands for a display name, and `A` for an address. No name has a
/// semicolon, a bracket or a lone quote, because Python then drops the addresses after it.
fn item() -> impl Strategy<Value = String> {
    let forms = [
        "A",
        "<A>",
        "N <A>",
        "\"N\" <A>",
        "A (N)",
        "N<A>",
        "N (N) <A>",
        "N",
        "N A",
        "N (A)",
        "N <A",
        "<A> N",
        "team: A;",
        "",
    ];
    let names = [
        "Pat",
        "Doe, Pat",
        "Müller, Pat",
        "van der Berg",
        "Dr. Lee",
        "Lee (sales",
        "O'Neil",
        "Jr., K",
        "=?utf-8?q?J=C3=BC?=",
    ];
    let addresses = [
        "pat@far.example",
        "kim.lee+x@b.example",
        "\"a b\"@c.example",
        "bob@",
        "@d.example",
        "root",
        "x@[192.0.2.1]",
        "a @ e.example",
    ];
    (select(forms.to_vec()), select(names.to_vec()), select(addresses.to_vec())).prop_map(|(form, name, address)| {
        form.chars()
            .map(|c| match c {
                'N' => name.to_owned(),
                'A' => address.to_owned(),
                c => c.to_string(),
            })
            .collect()
    })
}

#[test]
fn no_recipient_is_named_that_python_does_not_name() {
    let lists = prop::collection::vec(item(), 1..5).prop_map(|items| items.join(", "));
    let mut runner = TestRunner::deterministic();
    let lists = Vec::from_iter((0..5000).map(|_| lists.new_tree(&mut runner).unwrap().current()));
    let mut python = Command::new("/usr/bin/python3");
    let mut python =
        python.args(["-X", "utf8", "-c", PYTHON]).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    python.stdin.take().unwrap().write_all((lists.join("\n") + "\n").as_bytes()).unwrap();
    let output = String::from_utf8(python.wait_with_output().unwrap().stdout).unwrap();
    assert_eq!(output.lines().count(), lists.len());
    let mut count = 0;
    let mut invented = Vec::new();
    for (list, theirs) in lists.iter().zip(output.lines()) {
        for ours in named(list, Source::Header(&|_| None)) {
            count += 1;
            invented.extend(
                theirs
                    .split('\t')
                    .all(|known| known.replace('"', "") != ours.replace('"', ""))
                    .then(|| format!("{ours} in {list}")),
            );
        }
    }
    assert!(
        invented.is_empty() && count > lists.len() / 2,
        "{count} recipients, of which these are invented: {invented:#?}"
    );
}
