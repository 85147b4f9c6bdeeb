use super::*;
use crate::ListenerRole;

/// Answers as a directory would that has these entries.
fn answer(address: &str) -> DirectoryAnswer {
    let listed = |mailboxes: &[&str], forwards: &[&str], groups: &[&str]| {
        let all = |names: &[&str]| names.iter().map(|name| mailbox(name)).collect();
        DirectoryAnswer::Listed(Arc::new(Listing {
            mailboxes: all(mailboxes),
            forwards: all(forwards),
            groups: all(groups),
        }))
    };
    match address.strip_suffix("@clinic.example").unwrap_or(address) {
        "nurse@icu.clinic.example" => listed(&["bob"], &[], &[]),
        "ann" | "ann.smith" => listed(&["Ann"], &[], &[]),
        "bob" | "b.jones" => listed(&["bob"], &[], &[]),
        "x+y" => listed(&["x@b.example"], &[], &[]),
        "staff" => listed(&["Ann", "bob"], &[], &["staff", "board"]),
        "bob+team" => listed(&["bob"], &[], &["bob+team"]),
        "ping" => listed(&[], &["pong", "ann.smith"], &["ping"]),
        "pong" => listed(&[], &["ping", "bob"], &["pong"]),
        "empty" => listed(&[], &[], &["empty"]),
        "huge" => DirectoryAnswer::TooLarge,
        _ => DirectoryAnswer::Unknown,
    }
}

/// Returns the mailboxes or the reply, the paths, and the number of look-ups.
fn expand(policy: &PolicySnapshot, role: ListenerRole, to: &str) -> (String, DirectoryPaths, usize) {
    let taken = policy.admit_recipient(role, &mailbox(to), 0).unwrap();
    let mut answers = DirectoryAnswers::new();
    let (text, paths) = loop {
        match policy.expand_recipient(role, &taken, &answers) {
            Ok(Expansion::Needs(questions)) => {
                answers.extend(questions.into_iter().map(|q| (q.clone(), answer(&q.address))));
            }
            Ok(Expansion::Done { mailboxes, paths }) => {
                let names: Vec<_> = mailboxes.iter().map(ToString::to_string).collect();
                break (names.join(" ").replace("@clinic.example", ""), paths);
            }
            Err(reply) => break (reply.to_string()[..9].to_owned(), DirectoryPaths::default()),
        }
    };
    (text, paths, answers.len())
}

#[test]
fn other_addresses_and_groups_expand_as_aliases_do() {
    let policy = policy(DOMAIN);
    for (to, expected, lookups) in [
        ("ANN", "ANN", 1),
        ("ann+news", "ann+news", 2),
        ("ann+a+b+c+d+e+f", "ann+a+b+c+d+e+f", 4),
        ("\"Ann.Smith\"", "Ann", 1),
        ("ann.smith+news", "Ann", 2),
        ("x+y+z", "x@b.example", 2),
        ("staff", "Ann bob", 1),
        ("bob+team", "bob", 1),
        ("ping", "bob Ann", 4),
        ("postmaster", "postmaster", 1),
        ("nobody+x", "550 5.1.1", 2),
        ("empty", "550 5.2.4", 1),
        ("huge", "550 5.2.4", 1),
    ] {
        let (text, _, count) = expand(&policy, ListenerRole::Mx, to);
        assert_eq!((text.as_str(), count), (expected, lookups), "{to}");
    }
    assert_eq!(expand(&policy, ListenerRole::Submission, "nobody").0, "nobody");
}

#[test]
fn aliases_lead_into_a_directory_and_apply_to_what_comes_out() {
    let aliases = "aliases:\n  all: [staff@clinic.example, ann@clinic.example, new@clinic.example]\n  \
                   ann: [ann@clinic.example, archive@b.example]\n  bob: b.jones@clinic.example\n";
    let policy = policy(&format!("{DOMAIN}{aliases}"));
    for (to, expected) in [
        ("all", "Ann archive@b.example b.jones new"),
        ("ann.smith", "Ann archive@b.example"),
        // The alias and the directory lead to each other.
        ("bob", "b.jones"),
    ] {
        assert_eq!(expand(&policy, ListenerRole::Mx, to).0, expected, "{to}");
    }
}

#[test]
fn a_loop_of_aliases_and_other_addresses_ends_at_the_mailbox_where_it_began() {
    let aliases = "aliases: { ann: b.jones@clinic.example, bob: ann.smith@clinic.example }\n";
    let policy = policy(&format!("{DOMAIN}{aliases}"));
    for to in ["ann", "staff"] {
        assert_eq!(expand(&policy, ListenerRole::Mx, to).0, "b.jones", "{to}");
    }
}

#[test]
fn a_catch_all_gets_only_what_the_directory_does_not_know() {
    for (members, to, expected) in [
        ("b.jones", "ann", "ann"),
        ("b.jones", "staff", "Ann bob"),
        ("b.jones", "postmaster", "postmaster"),
        ("b.jones", "nobody", "bob"),
        ("lost", "nobody", "lost"),
    ] {
        let policy = policy(&format!("{DOMAIN}aliases: {{ '*': {members}@clinic.example }}\n"));
        assert_eq!(expand(&policy, ListenerRole::Mx, to).0, expected, "{to}");
    }
}

#[test]
fn alias_domains_and_subdomains_ask_the_directory() {
    let subdomains = DOMAIN.replace("clinic.example", ".clinic.example");
    let alias = "---\nkind: Domain\nname: old.example\naliasOf: clinic.example\n";
    let policy = policy(&format!("{DOMAIN}{subdomains}{alias}"));
    for (to, expected) in [
        ("staff@old.example", "Ann bob"),
        ("ann+x@old.example", "ann+x"),
        ("nobody@old.example", "550 5.1.1"),
        ("nurse@icu.clinic.example", "bob"),
        ("ann@icu.clinic.example", "550 5.1.1"),
    ] {
        assert_eq!(expand(&policy, ListenerRole::Mx, to).0, expected, "{to}");
    }
}

#[test]
fn a_rule_covers_the_groups_and_other_addresses_that_expand_to_its_recipient() {
    for (rule_for, to, applies) in [
        ("ann", "staff", true),
        ("ann", "ann.smith", true),
        ("board", "staff", true),
        ("pong", "ping", true),
        ("staff", "ann", false),
    ] {
        let rule = format!("kind: Content\nname: c\nto: {rule_for}@clinic.example\nencrypted: smime\n");
        let policy = policy(&format!("{rule}{DOMAIN}"));
        let (_, paths, _) = expand(&policy, ListenerRole::Mx, to);
        let from = ReversePath::parse("").unwrap();
        let rules = policy.content_rules_along(&from, paths.addresses_behind(&policy, &mailbox(to)));
        assert_eq!(rules.count() == 1, applies, "{rule_for} behind {to}");
    }
}
