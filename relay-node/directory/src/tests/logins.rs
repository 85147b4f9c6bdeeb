use super::*;

#[tokio::test]
async fn a_user_logs_in_with_the_right_password_only() {
    let twin = "dn: cn=twin,dc=clinic,dc=example\nobjectClass: inetOrgPerson\ncn: twin\nsn: twin\n\
                uid: bob\nuserPassword: bob-pw\n";
    let slapd = Slapd::start(twin);
    let fixture = Fixture::new(&slapd.document(OPENLDAP));
    for (name, password, expected) in [
        ("ann", "ann-pw", "ann"),
        ("ann", "bob-pw", "Rejected"),
        // The connection is bound to the account that searches again after each of these.
        (" ANN@clinic.example", "ann-pw", "ann"),
        // The server would let this bind succeed.
        ("ann", "", "Rejected"),
        ("ann", "\0", "Rejected"),
        ("nobody", "ann-pw", "Unknown"),
        ("an*", "ann-pw", "Unknown"),
        ("*", "ann-pw", "Unknown"),
        ("ann)(uid=ann", "ann-pw", "Unknown"),
        ("ａnn", "ann-pw", "Unknown"),
        ("bob", "bob-pw", "Rejected"),
        ("bob@clinic.example", "bob-pw", "bob"),
        ("hidden", "x", "Unavailable"),
    ] {
        let answer = fixture.log_in(name, password).await;
        assert_eq!(answer, expected, "{name:?} {password:?}");
    }
    let more = format!("{OPENLDAP}\nfilters: {{ logins: (ou=doctors) }}");
    let doctors = Fixture::new(&slapd.document(&more));
    assert_eq!(doctors.log_in("ann", "ann-pw").await, "Unknown");
    assert_eq!(doctors.log_in("bob", "bob-pw").await, "bob");
}

#[tokio::test]
async fn active_directory_takes_each_form_of_a_name_and_only_enabled_people() {
    let slapd = Slapd::start("");
    let fixture = Fixture::new(&slapd.document(ACTIVE_DIRECTORY));
    for (name, password, expected) in [
        ("cmiller@ad.clinic.example", "carol-pw", "CMiller"),
        ("CLINIC\\CMiller", "carol-pw", "CMiller"),
        ("cmiller", "carol-pw", "CMiller"),
        ("dave", "dave-pw", "Unknown"),
        ("reception", "reception-pw", "Unknown"),
        ("pc$", "pc-pw", "Unknown"),
    ] {
        assert_eq!(fixture.log_in(name, password).await, expected, "{name}");
    }
    for name in ["", " ", "CLINIC\\", "a\0b", &"a".repeat(321)] {
        assert_eq!(LoginName::new(name), None, "{name:?}");
    }
}

#[tokio::test]
async fn only_a_successful_login_is_cached() {
    let mut slapd = Slapd::start("");
    let fixture = Fixture::new(&slapd.document(&format!("{OPENLDAP}\ncache: 1m")));
    assert_eq!(fixture.log_in("ann", "ann-pw").await, "ann");
    assert_eq!(fixture.log_in("ann", "wrong").await, "Rejected");
    slapd.stop();
    assert_eq!(fixture.log_in("Ann", "ann-pw").await, "ann");
    assert_eq!(fixture.log_in("ann", "wrong").await, "Unavailable");
    assert_eq!(fixture.log_in("bob", "ann-pw").await, "Unavailable");
    advance(Duration::from_secs(60)).await;
    assert_eq!(fixture.log_in("ann", "ann-pw").await, "Unavailable");
}
