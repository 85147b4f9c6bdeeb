use super::*;
use crate::client::NEGATIVE_TTL;

#[tokio::test]
async fn openldap_knows_users_their_other_addresses_and_groups_over_both_kinds_of_tls() {
    let slapd = Slapd::start("");
    for url in [&slapd.ldaps, &slapd.ldap] {
        let fixture = Fixture::new(&document("corp", &[url], &slapd.ca, OPENLDAP));
        for (address, expected) in [
            ("ann", "ann"),
            ("ann.smith", "ann"),
            ("nobody", "Unknown"),
            // These two contain each other, a deleted member, and one without an address.
            ("staff", "ann bob"),
            ("board", "ann bob"),
            ("it", "bob support@vendor.example"),
        ] {
            assert_eq!(fixture.behind(address).await, expected, "{url}: {address}");
        }
        let answer = fixture.ask("corp", "staff@clinic.example").await;
        let Ok(DirectoryAnswer::Listed(listing)) = answer else {
            panic!("{answer:?}");
        };
        assert_eq!(names(listing.groups.iter()), "board staff");
    }
}

#[tokio::test]
async fn active_directory_knows_proxy_addresses_contacts_and_disabled_accounts() {
    let slapd = Slapd::start("");
    let fixture = Fixture::new(&slapd.document(ACTIVE_DIRECTORY));
    for (address, expected) in [
        ("carol", "Carol"),
        ("cm", "Carol"),
        ("carol@xn--zrich-kva.example", "Carol"),
        ("phone", "Unknown"),
        // The server ignores the width of a letter, but rules would not.
        ("ｃｍ", "Unknown"),
        ("dave", "Unknown"),
        ("reception", "reception"),
        ("lab", "results@lab.example"),
        ("icu", "Carol results@lab.example"),
        ("internal", "internal"),
        ("empty", ""),
    ] {
        assert_eq!(fixture.behind(address).await, expected, "{address}");
    }
}

#[tokio::test]
async fn an_address_is_never_a_pattern_or_a_part_of_the_filter() {
    let odd = "dn: cn=odd,dc=clinic,dc=example\nobjectClass: contact\ncn: odd\nmail: a*(b)@clinic.example\n";
    let slapd = Slapd::start(odd);
    let fixture = Fixture::new(&slapd.document(OPENLDAP));
    assert_eq!(fixture.behind("a*(b)").await, "a*(b)");
    // As a pattern, each of the first three would find the unreadable entry, and fail.
    for address in ["*", "hid*", "x)(uid=hidden)(mail=", "ann)", "a\\6en", "\\"] {
        assert_eq!(fixture.behind(address).await, "Unknown", "{address}");
    }
}

#[tokio::test]
async fn filters_and_attributes_can_be_replaced() {
    let slapd = Slapd::start("");
    for (more, address, expected) in [
        ("filters: { recipients: ou=doctors }", "ann", "Unknown"),
        ("filters: { recipients: ou=doctors }", "bob", "bob"),
        ("filters: { recipients: '(!(uid=ann))' }", "staff", "bob"),
        ("attributes: { addresses: mail }", "ann.smith", "Unknown"),
        ("attributes: { members: [] }", "staff", "staff"),
    ] {
        let fixture = Fixture::new(&slapd.document(&format!("{OPENLDAP}\n{more}")));
        assert_eq!(fixture.behind(address).await, expected, "{more}: {address}");
    }
}

fn group(name: &str, members: impl Iterator<Item = String>) -> String {
    let members = members.map(|member| format!("member: cn={member},dc=clinic,dc=example\n"));
    format!(
        "dn: cn={name},dc=clinic,dc=example\nobjectClass: group\ncn: {name}\n\
         mail: {name}@clinic.example\n{}\n",
        members.collect::<String>()
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn groups_are_bounded_in_size_and_depth() {
    let user =
        |n| format!("dn: cn=u{n},dc=clinic,dc=example\nobjectClass: user\ncn: u{n}\nmail: u{n}@clinic.example\n\n");
    let users = |count| (0..count).map(|n| format!("u{n}"));
    let mut ldif: String = (0..2000).map(user).collect();
    ldif += &group("large", users(2000));
    ldif += &group("huge", users(20_001));
    ldif += &group("g0", users(1));
    ldif.extend((1..=32).map(|n| group(&format!("g{n}"), [format!("g{}", n - 1)].into_iter())));
    let slapd = Slapd::start(&ldif);
    let fixture = Fixture::new(&slapd.document(ACTIVE_DIRECTORY));
    assert_eq!(fixture.behind("large").await.split(' ').count(), 2000);
    assert_eq!(fixture.behind("huge").await, "TooLarge");
    assert_eq!(fixture.behind("g31").await, "u0");
    assert_eq!(fixture.behind("g32").await, "TooLarge");
}

#[tokio::test]
async fn answers_are_cached_until_they_expire_or_the_document_changes() {
    let mut slapd = Slapd::start("");
    let yaml = slapd.document(OPENLDAP);
    let mut fixture = Fixture::new(&yaml);
    for _ in 0..2 {
        assert_eq!(fixture.behind("staff").await, "ann bob");
        assert_eq!(fixture.behind("nobody").await, "Unknown");
        slapd.stop();
    }
    fixture.policy = policy(&format!("{yaml}timeout: 4s\n"));
    assert_eq!(fixture.behind("staff").await, "Unavailable");
    fixture.policy = policy(&format!("{yaml}---\nkind: Domain\nname: a.example\n"));
    advance(NEGATIVE_TTL).await;
    assert_eq!(fixture.behind("staff").await, "ann bob");
    assert_eq!(fixture.behind("nobody").await, "Unavailable");
    advance(Duration::from_secs(240)).await;
    assert_eq!(fixture.behind("staff").await, "Unavailable");
}

fn ldif_entry(class: &str, name: &str, more: &str) -> String {
    format!("dn: cn={name},dc=clinic,dc=example\nobjectClass: {class}\ncn: {name}\n{more}\n\n")
}

#[tokio::test]
async fn a_check_rewrites_nothing_and_takes_the_filters_of_postfix() {
    let mut ldif = ldif_entry("contact", "any", "mail: @b.example\nproxyAddresses: smtp:Zoë@clinic.example");
    ldif.extend((0..101).map(|n| ldif_entry("user", &format!("u{n}"), "mail: all@clinic.example")));
    let slapd = Slapd::start(&ldif);
    for (filter, known, unknown) in [
        ("", "ann,ann.smith,staff,empty", "nobody,x@b.example"),
        ("(|(mail=%s)(mailLocalAddress=%s))", "ann,ann.smith,staff,all,x@b.example", "nobody,*,x)(uid=ann)(mail=,%s"),
        ("(|(&(mail=%s)(ou=doctors))(mailLocalAddress=%s))", "bob,ann.smith", "ann"),
        ("(&(uid=%u)(mail=*@%d)(!(cn=100%%)))", "ann", "ann@c.example,a*,ann ,ａnn"),
        ("proxyAddresses=smtp:%s", "cm,zoë,carol@xn--zrich-kva.example", "ｃｍ"),
    ] {
        let more = format!("{OPENLDAP}\ntimeout: 20s\ndeliverTo: recipient\nfilters: {{ recipients: '{filter}' }}");
        let fixture = Fixture::new(&slapd.document(&more));
        for (addresses, expected) in [(known, "Exists"), (unknown, "Unknown")] {
            for address in addresses.split(',') {
                assert_eq!(fixture.behind(address).await, expected, "{filter}: {address}");
            }
        }
    }
}

#[tokio::test]
async fn primary_smtp_prefers_the_marked_proxy_address_to_a_private_one() {
    let eva = "mail: eva@home.example\nproxyAddresses: smtp:e@clinic.example\n\
               proxyAddresses: SMTP:eva@clinic.example";
    let team = group("team", ["eva".to_owned()].into_iter());
    let slapd = Slapd::start(&(ldif_entry("user", "eva", eva) + &team));
    for (more, expected) in [("", "eva@home.example"), ("deliverTo: primarySmtp", "eva")] {
        let fixture = Fixture::new(&slapd.document(&format!("{ACTIVE_DIRECTORY}\ntimeout: 20s\n{more}")));
        for address in ["eva", "e", "team"] {
            assert_eq!(fixture.behind(address).await, expected, "{address}");
        }
        assert_eq!(fixture.behind("lab").await, "results@lab.example");
    }
}

#[tokio::test]
async fn with_primary_smtp_a_colleagues_address_in_mail_stays_the_colleagues() {
    let eve = "sAMAccountName: eve\nuserAccountControl: 512\nuserPassword: eve-pw\n\
               mail: boss@clinic.example\nmail: old@clinic.example\n\
               proxyAddresses: SMTP:eve@clinic.example";
    let boss = ldif_entry("user", "boss", "mail: boss@clinic.example");
    let slapd = Slapd::start(&(ldif_entry("user", "eve", eve) + &boss));
    let more = format!("{ACTIVE_DIRECTORY}\ntimeout: 20s\ndeliverTo: primarySmtp");
    let fixture = Fixture::new(&slapd.document(&more));
    assert_eq!(fixture.behind("boss").await, "boss");
    assert_eq!(fixture.behind("old").await, "eve");

    let directories = &fixture.directories;
    let policy = &fixture.policy;
    let name = LoginName::new("eve").unwrap();
    let login = directories.log_in(policy, "corp", &name, b"eve-pw", fixture.client);
    let Ok(LoginAnswer::Accepted(user)) = login.await else {
        panic!("eve cannot log in");
    };
    for (address, is_own) in [("eve@clinic.example", true), ("boss@clinic.example", false)] {
        let author = Mailbox::parse(address).unwrap();
        let admitted = user.admit_author(policy, "staff", "From", &author);
        assert_eq!(admitted.is_ok(), is_own, "{address}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_includes_the_users_of_its_domain_whose_primary_group_it_is() {
    let sid = |domain: u32, relative: u32| {
        let mut bytes = vec![1, 5, 0, 0, 0, 0, 0, 5];
        bytes.extend([21, u32::MAX, 7, domain, relative].into_iter().flat_map(u32::to_le_bytes));
        format!("objectSid:: {}", data_encoding::BASE64.encode(&bytes))
    };
    let user = |name: &str, domain: u32, primary: u32, control: u32| {
        let more = format!(
            "mail: {name}@clinic.example\nprimaryGroupID: {primary}\nuserAccountControl: {control}\n{}",
            sid(domain, 1100)
        );
        ldif_entry("user", name, &more)
    };
    // The server returns no more than 500 entries without paging.
    let members: Vec<_> = (0..510).map(|n| format!("u{n:03}")).collect();
    let mut ldif: String = members.iter().map(|name| user(name, 1, 513, 512)).collect();
    ldif += &user("foreign", 2, 513, 512);
    ldif += &user("guest", 1, 514, 512);
    ldif += &user("disabled", 1, 513, 514);
    ldif += &ldif_entry("group", "Domain Users", &sid(1, 513));
    ldif += &group("all", ["Domain Users", "u000"].into_iter().map(str::to_owned));
    let slapd = Slapd::start(&ldif);
    let fixture = Fixture::new(&slapd.document(&format!("{ACTIVE_DIRECTORY}\ntimeout: 20s")));
    assert_eq!(fixture.behind("all").await, members.join(" "));
}
