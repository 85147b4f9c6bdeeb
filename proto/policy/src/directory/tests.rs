mod expansion;

use super::*;
use crate::{
    PolicySnapshot, Question, compare, describe_change, explain, hide_passwords, hints, keep_passwords,
    parse_with_passwords, to_yaml,
};
use sealane_types::ReversePath;

const CORP: &str = "\
kind: Directory
name: corp
url: ldaps://dc.clinic.example
schema: activeDirectory
deliverTo: primarySmtp
base: dc=clinic,dc=example
bind: { dn: cn=relay, password: s3cret }
";
const DOVECOT: &str = "kind: Directory\nname: corp\nprotocol: dovecot\nurl: unix:/run/auth\n";
const SOCKETMAP: &str = "kind: Directory\nname: corp\nprotocol: socketmap\nurl: tls://a.example:1\n\
                         maps: { aliases: [a, b], recipients: c }\n";
const OWNERS: &str = "owners: { Info@clinic.example: [ANN, bob], boss@b.example: bob, '@b.example': ann }\n";
const DOMAIN: &str = "\
---
kind: Domain
name: clinic.example
recipients: { directory: corp }
recipientDelimiter: '+'
";
const STAFF: &str = "---\nkind: Submitter\nname: staff\ndirectory: corp\n";

fn documents(yaml: &str) -> Vec<v1::Document> {
    parse_with_passwords(yaml, "f").unwrap().0
}

fn policy(yaml: &str) -> PolicySnapshot {
    PolicySnapshot::new(1, documents(yaml)).unwrap()
}

fn mailbox(text: &str) -> Mailbox {
    let domain = if text.contains('@') { "" } else { "@clinic.example" };
    Mailbox::parse(&format!("{text}{domain}")).unwrap()
}

#[test]
fn what_is_shown_has_no_password_and_is_applied_as_it_was() {
    let more = "tls: { rootsPem: x }\nfilters: { logins: (ou=a) }\n\
                attributes: { logins: uid, members: [] }\ntimeout: 2s\ncache: 0s\n";
    let any = "---\nkind: Submitter\nname: b\ndirectory: b\nfrom: any\nsenders: '@b.example'\n";
    let stored = documents(&format!("{CORP}{more}{DOMAIN}{STAFF}{any}"));
    let yaml = to_yaml(&stored);
    assert!(!format!("{yaml}{stored:?}").contains("s3cret"));
    let mut again = documents(&yaml);
    let mut hidden = stored.clone();
    hide_passwords(&mut hidden);
    assert_eq!(again, hidden);
    assert!(keep_passwords(&mut again, &stored).unwrap());
    assert_eq!(again, stored);

    let changed = documents(&CORP.replace("s3cret", "other"));
    let changes = compare(&documents(CORP), &changed).changes;
    let changes: Vec<_> = changes.iter().map(describe_change).collect();
    assert_eq!(changes, ["Directory/corp: bind.password: changed"]);
}

#[test]
fn a_stored_password_goes_to_no_other_host_and_serves_no_other_dn() {
    let url = "ldaps://dc.clinic.example";
    for (old, new, is_kept) in [
        (url, "ldap://DC.clinic.example:3268", true),
        (url, "[ldaps://dc.clinic.example, ldaps://b.example]", false),
        ("cn=relay", "cn=admin", false),
        ("name: corp", "name: other", false),
    ] {
        let mut new = documents(&CORP.replace(", password: s3cret", "").replace(old, new));
        let kept = keep_passwords(&mut new, &documents(CORP));
        assert_eq!(kept.is_ok(), is_kept, "{new:?}");
    }
}

#[test]
fn urls_are_read_as_people_write_them() {
    for (url, expected) in [
        ("ldaps://dc.example", Some("ldaps://dc.example:636")),
        ("LDAP://DC.example./", Some("ldap://dc.example:389")),
        ("ldaps://zürich.example:3269", Some("ldaps://xn--zrich-kva.example:3269")),
        ("ldaps://[2001:DB8::1]", Some("ldaps://[2001:db8::1]:636")),
        ("ldap://192.0.2.1:1389", Some("ldap://192.0.2.1:1389")),
        ("tls://[::1]:7", Some("tls://[::1]:7")),
        ("unix:/run/Auth", Some("unix:/run/Auth")),
        ("tls://dc.example", None),
        ("inet:127.0.0.1:7", None),
        ("unix:private/auth", None),
        ("unix:\0abstract", None),
        ("dc.example", None),
        ("ldapi:///", None),
        ("ldaps://", None),
        ("ldaps://dc.example:0", None),
        ("ldaps://dc.example/dc=example", None),
        ("ldaps://user:password@dc.example", None),
        ("ldaps://a.example ldaps://b.example", None),
    ] {
        let server = url.parse::<DirectoryServer>().map(|s| s.to_string());
        assert_eq!(server.ok().as_deref(), expected, "{url}");
    }
}

#[test]
fn a_filter_may_span_lines_and_lack_its_outer_parentheses() {
    let filters = "filters:\n  recipients: ou=a b\n  logins: |\n    (&\n      (cn=a b)\n      (!(ou= c))\n    )\n";
    let policy = policy(&format!("{CORP}{filters}"));
    let directory = policy.directories().get("corp").unwrap();
    assert_eq!(directory.recipient_filter, "(ou=a b)");
    assert_eq!(directory.login_filter, "(&(cn=a b)(!(ou= c)))");
}

#[test]
fn a_mistake_is_refused_with_its_field() {
    let deep = format!("filters: {{ logins: '{}(a=b){}' }}", "(!".repeat(16), ")".repeat(16));
    let with = |more: &str| format!("{CORP}{more}\n");
    for (yaml, expected) in [
        (CORP.replace("ldaps", "https"), "url: write ldaps://"),
        (CORP.replace("activeDirectory", "ActiveDirectory"), "write activeDirectory"),
        (CORP.replace("dc=clinic,dc=example", "clinic"), "base: is not a DN"),
        (CORP.replace("s3cret", "''"), "bind.password: is empty"),
        (CORP.replace("corp", "a b"), "name: needs 1 to 63"),
        (with("filters: { logins: '(uid=%s)' }"), "filters.logins: takes no placeholder"),
        (with("filters: { logins: '(a=b)(c=d)' }"), "filters.logins: must be one filter"),
        (with("filters: { logins: '(&(a=b)' }"), "filters.logins: must be one filter"),
        (with(&deep), "filters.logins: has more than 16 levels"),
        (with("attributes: { addresses: [] }"), "attributes.addresses: needs 1 to"),
        (with("attributes: { logins: 'a=*)(b' }"), "is not the name of an attribute"),
        (with("filters: { recipients: mail=%s }"), "without deliverTo"),
        (with("filters: { recipients: mail=%u@%2 }").replace("primarySmtp", "recipient"), "other than %s"),
        (with("attributes: { addresses: mail }"), "needs proxyAddresses"),
        (with("protocol: dovecot"), "url: write"),
        (with("maps: { aliases: a }"), "maps: does not go"),
        (with("userSenders: listed"), "owners: is missing"),
        (with("owners: { ann: ann }"), "is neither"),
        (with("owners: { a@b.example: a, A@b.example: b }"), "twice"),
        (DOVECOT.replace("dovecot", "ldap"), "url: write"),
        (DOVECOT.replace("dovecot", "socketmap"), "maps: is missing"),
        (format!("{DOVECOT}base: dc=a"), "base: does not go"),
        (SOCKETMAP.replace("[a, b]", "\"a\\nb\""), "maps.aliases: needs"),
        (with("timeout: 1m"), "timeout: must be between"),
        (DOMAIN.replace("corp", "''"), "or { directory: NAME }"),
        (format!("{STAFF}networks: 10.0.0.1\n"), "senders: is missing"),
        (format!("{DOMAIN}aliasOf: b.example\n"), "recipients: does not go with aliasOf"),
        (format!("{STAFF}from: any\n"), "senders: is missing"),
        (STAFF.replace("directory: corp", "password: p"), "senders: names nobody"),
    ] {
        let error = parse_with_passwords(&yaml, "f").unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn lint_names_a_missing_directory_and_a_submitter_that_nobody_reaches() {
    assert!(hints(&documents(&format!("{CORP}{DOMAIN}{STAFF}"))).is_empty());
    let second = STAFF.replace("staff", "visitors");
    let hints = hints(&documents(&format!("{CORP}{}{STAFF}{second}", DOMAIN.replace("corp", "x"))));
    assert_eq!(hints.len(), 2, "{hints:?}");
    assert!(hints[0].starts_with("Domain/clinic.example: recipients: Directory/x"));
    assert!(hints[1].starts_with("Submitter/visitors: directory: all its users"));
}

#[test]
fn a_user_sends_only_from_own_addresses_while_the_submitter_has_the_directory() {
    let user = DirectoryUser::new("ann".into(), &[mailbox("Ann"), mailbox("a@b.example")]);
    let with_staff = policy(&format!("{DOMAIN}{STAFF}"));
    assert!(with_staff.submitters().checks_authors("staff"), "strict is the default");
    for (from, is_own) in [
        ("\"ANN\"@clinic.example.", true),
        ("ann+x@clinic.example", true),
        ("a@b.example", true),
        ("", true),
        ("a+x@b.example", false),
        ("bob@clinic.example", false),
    ] {
        let path = ReversePath::parse(from).unwrap();
        assert!(with_staff.may_send_as("staff", &path));
        let admitted = user.admit_sender(&with_staff, "staff", &path);
        assert_eq!(admitted.is_ok(), is_own, "{from}");
        assert!(user.admit_sender(&policy(DOMAIN), "staff", &path).is_err());
    }
    assert!(with_staff.submitters().may_send_from("staff", "b.example"));
    let limited = policy(&format!("{STAFF}senders: '@clinic.example'\n"));
    assert!(!limited.submitters().may_send_from("staff", "b.example"));
}

#[test]
fn a_user_does_not_own_a_longer_name_with_another_delimiter() {
    let user = DirectoryUser::new("ann".into(), &[mailbox("ann")]);
    let policy = policy(&format!("{}{STAFF}", DOMAIN.replace('+', "-")));
    let owns = |name| user.admit_author(&policy, "staff", "From", &mailbox(name)).is_ok();
    assert!(owns("ann"));
    assert!(!owns("ann-marie"));
}

#[test]
fn scram_is_not_offered_once_a_directory_verifies_passwords() {
    let verifiers = crate::verifiers_of("p", &[1; 16]).unwrap();
    let app = format!("kind: Submitter\nname: app\npasswordVerifier: '{verifiers}'\nsenders: '*'\n");
    assert!(policy(&app).submitters().offers_scram());
    assert!(!policy(&format!("{app}{STAFF}")).submitters().offers_scram());
}

#[test]
fn explain_names_the_directories_that_it_does_not_ask() {
    let question = Question {
        from: ReversePath::parse("ann@clinic.example").unwrap(),
        author: Some(mailbox("ann")),
        to: mailbox("bob"),
        client: None,
        client_name: None,
        helo: String::new(),
        user: Some("ann".into()),
        listener: None,
    };
    let explanation = explain(&policy(&format!("{CORP}{DOMAIN}{STAFF}")), &question);
    assert_eq!(explanation.refused, None);
    assert_eq!(explanation.submitter.unwrap(), "staff");
    let expected = [
        "Directory/corp, for Submitter/staff: the password and the user's own addresses",
        "Directory/corp, for Domain/clinic.example: recipients",
    ];
    assert_eq!(explanation.not_asked, expected);
}

#[test]
fn documents_of_the_other_protocols_are_written_back() {
    for yaml in [SOCKETMAP, &format!("{DOVECOT}{OWNERS}userSenders: listed\n")] {
        let stored = documents(yaml);
        assert_eq!(documents(&to_yaml(&stored)), stored);
    }
}

#[test]
fn lint_names_implied_rewriting_and_a_protocol_that_cannot_answer() {
    let implied = CORP.replace("deliverTo: primarySmtp\n", "");
    let openldap = implied.replace("activeDirectory", "openldap");
    let later = format!("{CORP}{STAFF}").replace("corp", "x").replace("staff", "x");
    for (yaml, expected) in [
        (format!("{implied}{DOMAIN}"), Some("write primarySmtp")),
        (format!("{openldap}{DOMAIN}"), Some("write recipient")),
        (format!("{implied}deliverTo: firstAddress\n{DOMAIN}"), None),
        (format!("{implied}{STAFF}"), None),
        (format!("{SOCKETMAP}{DOMAIN}"), None),
        (format!("{SOCKETMAP}{STAFF}"), Some("wrong protocol")),
        (format!("{DOVECOT}{DOMAIN}"), Some("wrong protocol")),
        (format!("{DOVECOT}{STAFF}---\n{later}"), Some("decides all")),
    ] {
        let hints = hints(&documents(&yaml)).concat();
        assert!(expected.map_or(hints.is_empty(), |text| hints.contains(text)), "{yaml}{hints}");
    }
}

#[test]
fn owners_decide_first_and_user_senders_for_the_rest() {
    let user = DirectoryUser::new("Ann".into(), &[mailbox("ann")]);
    for (mode, expected) in
        [("own", "ann info+x x@b.example"), ("any", "ann bob info+x x@b.example"), ("listed", "info+x x@b.example")]
    {
        let policy = policy(&format!("{DOVECOT}{OWNERS}userSenders: {mode}\n{DOMAIN}{STAFF}"));
        let mut allowed = vec!["ann", "bob", "info+x", "x@b.example", "boss@b.example"];
        allowed.retain(|name| {
            let path = ReversePath::parse(&mailbox(name).to_string()).unwrap();
            let as_sender = user.admit_sender(&policy, "staff", &path);
            let as_author = user.admit_author(&policy, "staff", "From", &mailbox(name));
            assert_eq!(as_sender.is_ok(), as_author.is_ok(), "{name}");
            as_sender.is_ok()
        });
        assert_eq!(allowed.join(" "), expected, "{mode}");
    }
}
