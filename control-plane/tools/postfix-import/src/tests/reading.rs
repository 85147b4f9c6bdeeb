//! Files are read as Postfix reads them.
use super::*;
use crate::config::{Postfix, Tables};

fn with_postfix(main: &str, test: impl FnOnce(&Postfix<'_>)) {
    let read = |path: &str| match path {
        "/etc/postfix/main.cf" => Ok(main.as_bytes().to_vec()),
        _ => std::fs::read(path).map_err(|e| e.to_string()),
    };
    test(&Postfix::load("/etc/postfix", &read).unwrap());
}

#[test]
fn values_expand_as_in_postconf() {
    let settings = "myhostname = mx.clinic.example\nset = on\nempty =\nindirect = $empty\n\
                    compatibility_level = 3.10\nrelayhost = replaced\n";
    for value in [
        "$mydomain ${mydomain}x $(mydomain) $undefined.",
        "a,\n  b\n# comment\n\n   # another\n\tc # not a comment",
        "${set?yes}${empty?no}${set:no}${empty:yes $set}",
        "${set?{a}:{b}} ${empty?{a}:{b}} ${empty ? {a} : {b} } ${empty?{a}:b}",
        "${indirect?set}${indirect:unset}",
        "${{$set} == {on} ? {equal} : {other}} ${{10} > {9}?{numeric}} ${{a10} < {a9}?{text}}",
        "${{$compatibility_level} <level {3.6} ? {old} : {new}}",
        "${set?${empty:${mydomain}}} = 5$$",
        "$smtpd_relay_restrictions|$relay_domains|$mynetworks_style",
    ] {
        let main = format!("{settings}relayhost={value}  \n");
        let expected = run("postconf", &main, &["-xh", "relayhost"]);
        with_postfix(&main, |postfix| {
            let ours = postfix.main().get("relayhost").value;
            assert_eq!(Vec::from_iter(ours.split_whitespace()), Vec::from_iter(expected.split_whitespace()), "{value}");
        });
    }
}

#[test]
fn tables_answer_as_postmap_does() {
    let texts = ["ann@a.example", "ANN@A.example", "bob@a.example", "d1", "11", "a/b", r"a\b", "x&y", "<a>"];
    let addresses = ["10.1.2.3", "10.1.9.9", "10.2.0.1", "192.0.2.1", "2001:db8::1", "fd00::1"];
    let patterns = "if /@a\\.example$/\n!/^ann@/ other\nendif\n/^[\\d][[:digit:]]$/ digit\n/a\\/b/ slash\n\
                    |^a[\\\\]b$| backslash\n/^x[&&]y/ and\n/^<\\w>$/ two\n words\n";
    let networks = "10.1.2.3 host\nif 10.0.0.0/8\n!10.1.0.0/16 not\nendif\n[2001:db8::]/32 six\n!10.0.0.0/8 rest\n";
    let directory = tempfile::tempdir().unwrap();
    let file = |kind: &str, text: &str| {
        let path = directory.path().join(kind);
        std::fs::write(&path, text).unwrap();
        let file = std::fs::File::options().write(true).open(&path).unwrap();
        file.set_modified(std::time::UNIX_EPOCH).unwrap();
        format!("{kind}:{}", path.display())
    };
    for (table, keys) in [
        (file("texthash", "Ann@a.example one,\n two\n#d1 no\nann@a.example again\n11\n"), &texts[..]),
        (file("regexp", patterns), &texts),
        (file("pcre", patterns), &texts),
        (file("cidr", networks), &addresses),
        ("inline:{ ann@a.example=x, { D1 = two words } }".to_owned(), &texts),
        ("regexp:{ {/^ann/ one}, { /1/ a, b } }".to_owned(), &texts),
        ("static:{ any thing }".to_owned(), &texts[..1]),
    ] {
        with_postfix("", |postfix| {
            let tables = Tables::open(postfix, &postfix.main().get("test").origin, &[&table]);
            let mut is_found = false;
            for key in keys {
                let expected = run("postmap", "", &["-q", key, &table]);
                let found = tables.find(key).map_or("", |entry| &entry.value);
                assert_eq!(found, expected.trim_end(), "{key} in {table}");
                is_found |= !found.is_empty();
            }
            assert!(is_found, "{table}");
        });
    }
}

#[test]
fn files_as_editors_save_them_give_the_same_policy() {
    let main =
        format!("{BASE}relay_domains = clinic.example,\n zürich.example\nvirtual_alias_maps = hash:/etc/postfix/v\n");
    let table = "info@clinic.example ann,\n\tbob\n";
    let policy = |save: &dyn Fn(&str) -> Vec<u8>| {
        let [main, master, table] = [&main, MASTER, table].map(save);
        let files = [("main.cf", &main[..]), ("master.cf", &master), ("v", &table)];
        import_files(&files, Passwords::Omit).unwrap().policy
    };
    let expected = policy(&|text| text.into());
    assert!(expected.contains("xn--zrich-kva.example") && expected.contains("bob@clinic.example"));
    let utf16 = |text: &str| format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    for save in [
        &(|text: &str| text.replace('\n', "\r\n").into_bytes()) as &dyn Fn(&str) -> Vec<u8>,
        &|text| format!("\u{feff}{text}").into(),
        &|text| text.replace('\n', " \t\n\n  # comment\n").into(),
        &|text| text.trim_end().into(),
        &|text| text.replace("clinic.example", "Clinic.EXAMPLE").into(),
        &|text| [b"# Gr\xfc\xdfe\r\n", text.as_bytes()].concat(),
        &utf16,
    ] {
        assert_eq!(policy(save), expected);
    }
}

#[test]
fn an_error_that_stops_postfix_names_its_line() {
    let doubling: String = (0..60).map(|n| format!("v{n} = $v{0}$v{0}\n", n + 1)).collect();
    for (main, expected) in [
        ("a = b\nsecret\n".to_owned(), "main.cf:2: write name = value"),
        ("a = $relayhost\nrelayhost = $a\n".to_owned(), "main.cf:2: relayhost refers to itself"),
        (format!("relayhost = $v0\n{doubling}"), "main.cf:1: relayhost refers to itself, or expands"),
        ("smtpd_relay_restrictions = ${a\n".to_owned(), "main.cf:1: smtpd_relay_restrictions has a malformed"),
    ] {
        let error = import_files(&[("main.cf", main.as_bytes())], Passwords::Omit).unwrap_err();
        assert!(error.to_string().starts_with(expected), "{error}");
    }
}

#[test]
fn files_and_classes_that_include_themselves_end() {
    let imported = imported(
        "relay_domains = /etc/postfix/list\nsmtpd_restriction_classes = again\nagain = again, again, again\n\
         smtpd_client_restrictions = again\n",
        &[("list", "clinic.example\n/etc/postfix/list /etc/postfix/list\n")],
    );
    assert!(imported.accepts(OUTSIDE, "eve@remote.example", "ann@clinic.example"));
    assert_eq!(imported.outcome("/etc/postfix/list"), Outcome::NotPossible);
    assert!(!imported.relays_for(INSIDE));
}
