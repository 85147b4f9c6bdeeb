use super::*;

fn certificate(identity: &str, key: &'static str) -> v1::CertificateFacts {
    v1::CertificateFacts { identity: identity.into(), key: key.into(), not_before_ms: 0 }
}

fn revoking(identities: &[&str]) -> v1::RevocationList {
    let revocations = identities.iter().map(|identity| v1::Revocation {
        identity: (*identity).into(),
        accepted_keys: vec!["new".into()],
        ..Default::default()
    });
    v1::RevocationList { revision: 1, revocations: revocations.collect() }
}

fn named(name: &str) -> v1::RevokeRequest {
    v1::RevokeRequest { name: name.into(), ..Default::default() }
}

fn forced(name: &str) -> v1::RevokeRequest {
    v1::RevokeRequest { force: true, ..named(name) }
}

fn decide(request: &v1::RevokeRequest) -> Result<v1::Revocation, Refusal> {
    let seen = [certificate("admin/ann", "old"), certificate("relay/mx", "relay"), certificate("control/mx", "node")];
    revocation(request, &revoking(&["admin/eve"]), &seen)
}

#[test]
fn force_does_not_cover_a_known_name_in_another_case() {
    let refusal = Refusal::OtherCase("admin/ann".into());
    assert_eq!(decide(&forced("admin/ANN")), Err(refusal));
}

#[test]
fn a_name_must_be_known_or_complete_and_forced() {
    let with_certificate = v1::RevokeRequest { stolen: vec![certificate("viewer/bob", "old")], ..named("bob") };
    for (request, identity) in [
        (named("ann"), "admin/ann"),
        (named("relay/mx"), "relay/mx"),
        (named("eve"), "admin/eve"),
        (forced("admin/bob"), "admin/bob"),
        (with_certificate, "viewer/bob"),
    ] {
        assert_eq!(decide(&request).unwrap().identity, identity);
    }
    for request in [
        named("anne"),
        named("viewer/ann"),
        named(""),
        forced("bob"),
        forced("amdin/bob"),
        forced("admin/"),
        forced("relay/mx/pod-1"),
    ] {
        let unknown =
            Refusal::Unknown { name: request.name.clone(), known: "admin/ann, admin/eve, control/mx, relay/mx".into() };
        assert_eq!(decide(&request), Err(unknown));
    }
    let both = Refusal::Ambiguous("control/mx, relay/mx".into());
    assert_eq!(decide(&named("mx")), Err(both));
}

#[test]
fn the_exception_is_a_new_certificate_of_the_same_identity() {
    let except = |identity, key| v1::RevokeRequest { except: vec![certificate(identity, key)], ..named("ann") };
    let revocation = decide(&except("admin/ann", "new")).unwrap();
    assert_eq!(revocation.stolen_keys, ["old"]);
    assert_eq!(revocation.accepted_keys, ["new"]);

    let refusal = decide(&except("admin/bob", "new"));
    assert!(matches!(refusal, Err(Refusal::OtherIdentity { .. })));
    let mut same = except("admin/ann", "old");
    let nothing = Refusal::NothingRevoked("admin/ann".into());
    assert_eq!(decide(&same), Err(nothing));
    same.force = true;
    assert!(decide(&same).is_ok());
    same.stolen.clone_from(&same.except);
    assert_eq!(decide(&same), Err(Refusal::ExceptedStolen));
}

#[test]
fn callers_revoke_their_own_identity_only_with_the_new_certificate() {
    let list = revoking(&["admin/ann"]);
    assert!(check_caller(&list, &certificate("admin/ann", "old")).is_err());
    assert!(check_caller(&list, &certificate("admin/ann", "new")).is_ok());
}

#[test]
fn every_group_keeps_a_majority_of_nodes_that_answer() {
    let report = v1::GroupReport { voters: vec![2, 3, 4], ..Default::default() };
    let registry = Registry {
        placement: [(GroupId(0), vec![1, 2, 3]), (GroupId(1), vec![1, 2, 3])].into(),
        reports: [(GroupId(1), report)].into(),
        ..Default::default()
    };
    // Revokes control/a. `nodes` lists the name and key of nodes 1 to 4, or "" for no answer.
    let group_without_quorum = |nodes: [(&str, &'static str); 4]| {
        let answers = (1..).zip(nodes).filter(|(_, (name, _))| !name.is_empty());
        let answers = answers.map(|(id, (n, key))| (id, certificate(&format!("control/{n}"), key)));
        let survey = Survey { nodes: answers.collect(), seen: Vec::new() };
        match check_quorum(&revoking(&["control/a"]), &registry, &survey) {
            Err(Refusal::Quorum { group, .. }) => Some(group.0),
            _ => None,
        }
    };
    let stolen = ("a", "old");
    let renewed = ("a", "new");
    let other = ("b", "old");
    let down = ("", "");
    assert_eq!(group_without_quorum([stolen, other, other, down]), None);
    assert_eq!(group_without_quorum([down, other, other, other]), None);
    assert_eq!(group_without_quorum([stolen, down, other, other]), Some(0));
    assert_eq!(group_without_quorum([other, stolen, other, down]), Some(1));
    assert_eq!(group_without_quorum([stolen; 4]), Some(1));
    assert_eq!(group_without_quorum([renewed; 4]), None);
}
