//! The erasure of removed secrets from the policy history.
use super::{
    policy_history::{at, change},
    *,
};
use crate::{
    cluster_version::{NeedsUpgrade, for_version},
    policy::secrets::{MissingSecret, complete, is_any_removed},
};
use v1::document::Kind;

fn document(kind: Kind) -> v1::Document {
    v1::Document { kind: Some(kind) }
}

fn route(password: &str) -> Option<v1::Route> {
    Some(v1::Route {
        host: "provider.example".into(),
        login: Some(v1::RouteLogin { username: "us".into(), password: password.into(), oauth: None }),
        ..Default::default()
    })
}

fn destination(name: &str, password: &str) -> v1::Document {
    document(Kind::Destination(v1::DestinationDocument {
        name: name.into(),
        route: route(password),
        ..Default::default()
    }))
}

fn domain(password: &str) -> v1::Document {
    document(Kind::Domain(v1::DomainDocument { name: "a".into(), route: route(password), ..Default::default() }))
}

/// Builds a DkimKey document from pairs of a public and a private key.
fn dkim(keys: &[(&'static str, &str)]) -> v1::Document {
    let keys = keys.iter().map(|(public, private)| v1::DkimKey {
        public_key: (*public).into(),
        private_key: (*private).into(),
        ..Default::default()
    });
    document(Kind::DkimKey(v1::DkimKeyDocument { name: "a".into(), keys: keys.collect(), ..Default::default() }))
}

fn smime(certificate: &str, domain_key: &str, user_key: &str) -> v1::Document {
    let key = |owner: &str, key: &str| v1::SmimeKey {
        certificate_pem: format!("{certificate} of the {owner}"),
        key_pem: key.into(),
    };
    document(Kind::Protection(v1::ProtectionDocument {
        name: "a".into(),
        smime: Some(key("domain", domain_key)),
        smime_users: vec![key("user", user_key)],
        ..Default::default()
    }))
}

fn openpgp(key: &str) -> v1::Document {
    document(Kind::Protection(v1::ProtectionDocument {
        name: "b".into(),
        openpgp: Some(v1::OpenpgpKey { key: key.into() }),
        ..Default::default()
    }))
}

/// Returns documents with a secret in every field that can hold one, in the order of their keys.
fn every_kind(secret: impl Fn(u8) -> String) -> Vec<v1::Document> {
    vec![
        destination("a", &secret(1)),
        dkim(&[("rsa", &secret(2)), ("ed25519", &secret(3))]),
        domain(&secret(4)),
        smime("certificate", &secret(5), &secret(6)),
        openpgp(&secret(7)),
    ]
}

fn documents_at(log: &Log, revision: u64) -> Vec<v1::Document> {
    at(log, revision).unwrap().into_values().map(|d| v1::Document::decode(d).unwrap()).collect()
}

/// Returns whether any row of any table contains `text`.
fn is_stored(log: &Log, text: &str) -> bool {
    let rows = Table::ALL.map(|table| log.tables.scan(table, b"", b"", usize::MAX).unwrap());
    let mut rows = rows.iter().flatten();
    rows.any(|(_, row)| row.windows(text.len()).any(|part| part == text.as_bytes()))
}

/// Returns the number of erased secrets, and checks that the leader's query predicted any.
fn erase(log: &mut Log, through: u64) -> u32 {
    let predicted = is_any_removed(&log.tables, through).unwrap();
    let op = Op::ErasePolicySecrets(v1::ErasePolicySecretsOp { through });
    let Answer::Counted(counted) = log.commit_in(GroupId::META, op, 0) else { panic!() };
    assert_eq!(predicted, counted.effective > 0);
    counted.effective
}

#[test]
fn replaced_secrets_of_every_kind_are_erased_and_the_rest_of_the_history_stays() {
    let mut log = Log::default();
    let new = every_kind(|n| format!("new secret {n}"));
    change(&mut log, every_kind(|n| format!("old secret {n}")), &[], true);
    change(&mut log, new.clone(), &[], true);
    let changes = queries::policy_changes(&log.tables, 3, 3).unwrap();
    assert!(is_stored(&log, "old secret"));

    assert_eq!(erase(&mut log, 2), 7);
    assert!(!is_stored(&log, "old secret"));
    assert_eq!(documents_at(&log, 0), []);
    assert_eq!(documents_at(&log, 1), every_kind(|_| String::new()));
    assert_eq!(documents_at(&log, 2), new);
    assert_eq!(queries::policy_revision(&log.tables).unwrap(), 2);
    assert_eq!(queries::policy_changes(&log.tables, 3, 3).unwrap(), changes);

    let audit = queries::audit(&log.tables, 0).unwrap();
    let (_, record) = audit.last().unwrap();
    assert_eq!(record.action, "policy.erase");
    assert!(record.detail.ends_with("up to revision 2: 7"), "{record:?}");
    assert_eq!(erase(&mut log, 2), 0, "a repetition changes nothing");
    assert_eq!(queries::audit(&log.tables, 0).unwrap(), audit);
}

#[test]
fn the_secret_of_a_revoked_api_key_is_erased_and_no_rollback_revives_it() {
    let submitter = |ids: &[&str]| {
        let keys = ids.iter().map(|id| v1::ApiKey { id: (*id).into(), secret: format!("{id} secret") });
        document(Kind::Submitter(v1::SubmitterDocument {
            name: "web".into(),
            api_keys: Some(v1::ApiKeys { keys: keys.collect() }),
            ..Default::default()
        }))
    };
    let mut log = Log::default();
    change(&mut log, vec![submitter(&["old", "new"])], &[], true);
    change(&mut log, vec![submitter(&["new"])], &[], true);
    assert_eq!(erase(&mut log, 2), 1);
    assert!(!is_stored(&log, "old secret") && is_stored(&log, "new secret"));
    let field = "apiKeys.secret";
    let completed = complete(&mut documents_at(&log, 1).remove(0), submitter(&["new"]));
    assert_eq!(completed, Err(MissingSecret { field }));
}

#[test]
fn the_password_of_a_flow_route_is_erased() {
    let rule = v1::FlowRule { route: route("old secret"), ..Default::default() };
    let flow = document(Kind::Flow(v1::FlowDocument { name: "a".into(), rules: vec![rule], ..Default::default() }));
    let mut log = Log::default();
    change(&mut log, vec![flow], &[], true);
    change(&mut log, vec![], &["Flow/a"], true);
    assert!(is_stored(&log, "old secret"));
    assert_eq!(erase(&mut log, 2), 1);
    assert!(!is_stored(&log, "old secret"));
}

#[test]
fn the_secrets_of_every_entry_of_a_route_are_erased_and_then_missed_by_a_rollback() {
    let with = |client_secret: Option<&str>, refresh_token: &str| {
        let mut entry = route("").unwrap();
        entry.login.as_mut().unwrap().oauth = Some(v1::OauthClient {
            client_secret: client_secret.map(str::to_owned),
            grant: v1::oauth_client::Grant::RefreshToken.into(),
            refresh_token: refresh_token.into(),
            ..Default::default()
        });
        document(Kind::Domain(v1::DomainDocument {
            name: "a".into(),
            route: Some(v1::Route { fallbacks: vec![entry], ..Default::default() }),
            ..Default::default()
        }))
    };
    let mut log = Log::default();
    let old = with(Some("old secret 1"), "old secret 2");
    change(&mut log, vec![old], &[], true);
    change(&mut log, vec![], &["Domain/a"], true);
    assert_eq!(erase(&mut log, 2), 2);
    assert_eq!(documents_at(&log, 1), [with(Some(""), "")]);

    let missing = |mut old| complete(&mut old, v1::Document::default()).map_err(|e| e.field);
    let field = "route.login.oauth.clientSecret";
    assert_eq!(missing(with(Some(""), "token")), Err(field));
    assert_eq!(missing(with(None, "token")), Ok(()), "a public client");
}

#[test]
fn the_password_of_a_directory_is_erased() {
    let directory = document(Kind::Directory(v1::DirectoryDocument {
        name: "a".into(),
        bind: Some(v1::DirectoryBind { dn: "cn=relay".into(), password: "old secret".into() }),
        ..Default::default()
    }));
    let mut log = Log::default();
    change(&mut log, vec![directory], &[], true);
    change(&mut log, vec![], &["Directory/a"], true);
    assert!(is_stored(&log, "old secret"));
    assert_eq!(erase(&mut log, 2), 1);
    assert!(!is_stored(&log, "old secret"));
}

#[test]
fn a_secret_stays_in_the_history_until_no_document_holds_it() {
    let mut log = Log::default();
    let first = vec![destination("a", "shared"), dkim(&[("1", "x"), ("2", "y")])];
    change(&mut log, first, &[], true);
    let second = vec![destination("b", "shared"), dkim(&[("2", "y")])];
    change(&mut log, second, &["Destination/a"], true);
    assert_eq!(erase(&mut log, 2), 1);
    assert_eq!(documents_at(&log, 1), [destination("a", "shared"), dkim(&[("1", ""), ("2", "y")])]);

    change(&mut log, vec![], &["Destination/b"], true);
    assert_eq!(erase(&mut log, u64::MAX), 1);
    assert!(!is_stored(&log, "shared"));
}

#[test]
fn a_secret_that_a_later_revision_removed_is_left_for_a_later_erasure() {
    let mut log = Log::default();
    change(&mut log, vec![destination("a", "secret")], &[], true);
    change(&mut log, vec![domain("secret")], &["Destination/a"], true);
    change(&mut log, vec![], &["Domain/a"], true);
    assert_eq!(erase(&mut log, 2), 0);
    assert_eq!(documents_at(&log, 1), [destination("a", "secret")]);
    assert_eq!(erase(&mut log, 3), 1);
    assert!(!is_stored(&log, "secret"));
}

#[test]
fn an_srs_secret_is_erased_and_does_not_block_a_rollback() {
    let with_srs = |secret: &str| {
        document(Kind::Domain(v1::DomainDocument {
            name: "a".into(),
            srs: Some(v1::Srs { secret: secret.into() }),
            ..Default::default()
        }))
    };
    let mut log = Log::default();
    change(&mut log, vec![with_srs("secret")], &[], true);
    change(&mut log, vec![], &["Domain/a"], true);
    assert_eq!(erase(&mut log, 2), 1);
    assert!(!is_stored(&log, "secret"));
    assert_eq!(complete(&mut with_srs(""), v1::Document::default()), Ok(()));
}

#[test]
fn secrets_before_an_unrecorded_change_are_erased_too() {
    let mut log = Log::default();
    change(&mut log, vec![domain("secret")], &[], true);
    change(&mut log, vec![domain("second")], &[], true);
    change(&mut log, vec![domain("third")], &[], false);
    assert_eq!(erase(&mut log, 3), 1);
    assert!(!is_stored(&log, "secret"));
}

#[test]
fn an_erased_key_is_completed_only_with_the_same_key() {
    for (mut old, current) in
        [(dkim(&[("1", ""), ("2", "y")]), dkim(&[("1", "x"), ("2", "y")])), (smime("c", "", ""), smime("c", "x", "y"))]
    {
        assert_eq!(complete(&mut old, current.clone()), Ok(()));
        assert_eq!(old, current);
    }
    for (mut old, current, field) in [
        (dkim(&[("1", "")]), dkim(&[("2", "x")]), "keys.privateKey"),
        (dkim(&[("1", "")]), dkim(&[("1", "")]), "keys.privateKey"),
        (dkim(&[("1", "")]), Default::default(), "keys.privateKey"),
        (smime("c", "x", ""), smime("d", "x", "y"), "sign.smime.key"),
        (openpgp(""), openpgp("x"), "sign.openpgp.key"),
        (domain(""), domain("x"), "route.login.password"),
    ] {
        assert_eq!(complete(&mut old, current), Err(MissingSecret { field }));
    }
}

#[test]
fn secrets_are_not_erased_below_version_5() {
    let command =
        v1::Command { op: Some(Op::ErasePolicySecrets(v1::ErasePolicySecretsOp::default())), ..Default::default() };
    assert_eq!(for_version(4, &command.encode_to_vec()), Err(NeedsUpgrade));
    assert_eq!(for_version(5, &command.encode_to_vec()), Ok(None));
}
