use super::*;
use crate::{hints, parse_with_passwords, to_yaml};
use sealane_types::ReversePath;

const ID: &str = "3f2c1b7e-0a4d-4c58-9e61-7b2d8f0c5a13";
const OTHER_ID: &str = "9a1e5c20-77b3-4f0e-8d42-1c6b3e9f7d08";
const SECRET: &str = "5d41402abc4b2a76b9719d911017c592aa";
const OLD_SECRET: &str = "7d793037a0760186574b0282f2f435e7bb";

fn documents(fields: &str) -> Result<Vec<v1::Document>, String> {
    let yaml = format!("kind: Submitter\nname: t\nsenders: '@a.example'\n{fields}\n");
    let parsed = parse_with_passwords(&yaml, "f");
    parsed.map(|(documents, _)| documents).map_err(|e| e.to_string())
}

fn policy(tenant: &str) -> PolicySnapshot {
    PolicySnapshot::new(1, documents(&format!("tenant: {{ {tenant} }}")).unwrap()).unwrap()
}

fn fields(all: &[(&'static str, &str)]) -> TenantFields {
    let mut fields = TenantFields::default();
    all.iter().for_each(|(name, value)| fields.add(name, value));
    fields
}

#[test]
fn mail_must_prove_both_the_provider_and_the_tenant() {
    let by_id = policy(&format!("provider: microsoft-365, id: {ID}"));
    let secrets = format!("secret: {SECRET}, previousSecret: {OLD_SECRET}, networks: 40.107.0.0/16");
    let by_secret = policy(&format!("provider: microsoft-365, {secrets}"));
    let by_both = policy(&format!("provider: microsoft-365, id: {ID}, secret: {SECRET}"));
    let microsoft = ["Mail.Protection.Outlook.com".to_owned()];
    let google = ["smtp.gmail.com".to_owned()];
    let id = (ID_FIELD, ID);
    let secret = (TENANT_SECRET_FIELD, SECRET);
    let upper = ID.to_uppercase();
    for (policy, names, address, header, expected) in [
        (&by_id, &microsoft[..], "192.0.2.1", &[id][..], true),
        (&by_id, &microsoft, "192.0.2.1", &[(ID_FIELD, &upper)], true),
        (&by_id, &microsoft, "192.0.2.1", &[(ID_FIELD, OTHER_ID)], false),
        (&by_id, &microsoft, "192.0.2.1", &[id, (ID_FIELD, OTHER_ID)], false),
        (&by_id, &microsoft, "192.0.2.1", &[id, id], false),
        (&by_id, &microsoft, "192.0.2.1", &[], false),
        (&by_id, &google, "192.0.2.1", &[id], false),
        (&by_id, &[], "40.107.0.1", &[id], false),
        (&by_secret, &[], "40.107.0.1", &[secret], true),
        (&by_secret, &[], "::ffff:40.107.0.1", &[secret], true),
        (&by_secret, &microsoft, "192.0.2.1", &[(TENANT_SECRET_FIELD, OLD_SECRET)], true),
        (&by_secret, &microsoft, "40.107.0.1", &[(TENANT_SECRET_FIELD, &hash(SECRET))], false),
        (&by_secret, &microsoft, "40.107.0.1", &[secret, secret], false),
        (&by_secret, &[], "192.0.2.1", &[secret], false),
        (&by_both, &microsoft, "192.0.2.1", &[id, secret], true),
        (&by_both, &microsoft, "192.0.2.1", &[(ID_FIELD, OTHER_ID), secret], false),
    ] {
        let client = ProviderClient { names, address: address.parse().ok() };
        let found = policy.tenants().identify(client, &fields(header));
        assert_eq!(found, expected.then_some("t"), "{names:?} {address} {header:?}");
    }
}

#[test]
fn mail_is_the_tenants_own_only_if_the_provider_says_so() {
    let microsoft = policy(&format!("provider: microsoft-365, id: {ID}"));
    let google = policy(&format!("provider: google-workspace, secret: {SECRET}"));
    let [(auth, _), (entity, _)] = *provider::MICROSOFT.written_there else { unreachable!() };
    let own = [(auth, "Internal"), (entity, "Hosted")];
    for (policy, sender, header, expected) in [
        (&microsoft, "ann", &own[..], false),
        (&microsoft, "srs-team", &own, false),
        (&microsoft, "ann", &[], true),
        (&microsoft, "ann", &[(auth, "Anonymous"), own[1]], true),
        (&microsoft, "ann", &[own[0], (entity, "HybridOnPrem")], true),
        (&microsoft, "ann", &[own[0], own[0], own[1]], true),
        (&microsoft, "ann", &[own[0], own[1], ("X-MS-Exchange-Inbox-Rules-Loop", "")], true),
        (&microsoft, "ann+SRS=44ldt=IX=b.example=bob", &own, true),
        (&microsoft, "bounces+srs=44ldt=IX", &own, true),
        (&microsoft, "SRS0=HH=TT=b.example=bob", &own, true),
        (&google, "ann", &[], false),
        (&google, "ann", &[("Received-SPF", "fail")], true),
        (&google, "ann+caf_=bob=b.example", &[], true),
    ] {
        let sender = ReversePath::parse(&format!("{sender}@a.example")).unwrap();
        let origin = policy.tenant_origin("t", &sender, &fields(header));
        assert_eq!(origin != Some(TenantOrigin::Own), expected, "{sender} {header:?}");
    }
}

#[test]
fn explain_predicts_the_hold_of_a_forgery_whose_original_sender_is_lost() {
    let mut all = documents(&format!("tenant: {{ provider: microsoft-365, id: {ID} }}")).unwrap();
    all.extend(parse_with_passwords("kind: Domain\nname: a.example\n", "f").unwrap().0);
    let policy = PolicySnapshot::new(1, all).unwrap();
    for (sender, author, expected) in [
        ("bounces+SRS=44ldt=IX@a.example", "ceo@a.example", Some("Submitter/t")),
        ("bounces+SRS=44ldt=IX@a.example", "eve@b.example", None),
        ("ann+SRS=44ldt=IX=b.example=eve@a.example", "ceo@a.example", None),
    ] {
        let explanation = crate::explain(
            &policy,
            &crate::Question {
                from: ReversePath::parse(sender).unwrap(),
                author: Mailbox::parse(author).ok(),
                to: Mailbox::parse("pat@far.example").unwrap(),
                client: None,
                client_name: None,
                helo: String::new(),
                user: Some("t".to_owned()),
                listener: None,
            },
        );
        assert_eq!(explanation.refused, None);
        assert_eq!(explanation.held.map(|by| by.document).as_deref(), expected, "{sender} {author}");
    }
}

#[test]
fn a_tenant_that_others_could_pose_as_is_refused() {
    for (tenant, more, expected) in [
        ("microsoft-365".to_owned(), "", "tenant.id: is missing"),
        ("microsoft-365, id: a.onmicrosoft.com".to_owned(), "", "is no tenant id"),
        (format!("microsoft-365, id: {ID}, networks: 40.107.0.0/16"), "", "the id is public"),
        (format!("microsoft-365, id: {ID}"), "networks: 40.107.0.0/16", "move the field"),
        (format!("microsoft-365, id: {ID}"), "password: p", "takes no login"),
        (format!("microsoft365, id: {ID}"), "", "write microsoft-365"),
        (format!("google-workspace, id: {ID}"), "", "Google stamps no id"),
        ("google-workspace, secret: short".to_owned(), "", "openssl rand"),
    ] {
        let error = documents(&format!("tenant: {{ provider: {tenant} }}\n{more}")).unwrap_err();
        assert!(error.contains(expected), "{tenant}: {error}");
    }
}

#[test]
fn a_secret_is_written_back_only_as_its_hash() {
    let stored = documents(&format!("tenant: {{ provider: google-workspace, secret: {SECRET} }}")).unwrap();
    let text = to_yaml(&stored);
    assert!(!text.contains(SECRET) && !format!("{stored:?}").contains(SECRET));
    assert_eq!(parse_with_passwords(&text, "f").unwrap().0, stored);
}

#[test]
fn lint_warns_of_what_all_tenants_share() {
    for (fields, expected) in [
        ("certificates: mail.protection.outlook.com", 1),
        ("certificates: smtp.gmail.com", 1),
        ("networks: 40.107.1.0/24", 1),
        ("networks: [74.0.0.0/8, '2a01:111:f400::/48']", 2),
        ("networks: 10.0.0.0/8", 0),
    ] {
        let all = hints(&documents(&format!("listener: mx\n{fields}")).unwrap());
        assert_eq!(all.iter().filter(|hint| hint.contains("write tenant:")).count(), expected, "{fields}");
    }
}

#[test]
fn a_connector_is_a_few_hosts_of_its_own_at_microsoft() {
    let microsoft = format!("provider: microsoft-365, id: {ID}");
    for (tenant, expected) in [
        (format!("{microsoft}, connectorNetworks: 0.0.0.0/0"), "as good as everybody"),
        (format!("{microsoft}, connectorNetworks: 40.107.1.0/24"), "all tenants share"),
        (format!("provider: google-workspace, secret: {SECRET}, signAutomaticReplies: true"), "only microsoft-365"),
    ] {
        let error = documents(&format!("tenant: {{ {tenant} }}")).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_connector_and_an_automatic_reply_need_every_condition() {
    use provider::{AUTH_FIELD, BOUNCE_FIELD, ENTITY_FIELD};
    let policy = policy(&format!(
        "provider: microsoft-365, id: {ID}, connectorNetworks: 192.0.2.0/28, signAutomaticReplies: true"
    ));
    let [named, other] = [1, 99].map(|host| format!("TenantId={ID};Ip=[192.0.2.{host}];Helo=[a]"));
    let through = |stamp| vec![(ID_FIELD, ID), (ENTITY_FIELD, "HybridOnPrem"), (CONNECTOR_FIELD, stamp)];
    let reply = |auth| vec![(AUTH_FIELD, auth), (ENTITY_FIELD, "Hosted"), ("Auto-Submitted", "auto-generated")];
    for (sender, author, mut header, expected) in [
        ("ann@a.example", "ann@a.example", through(named.as_str()), true),
        ("ann@a.example", "ann@a.example", through(other.as_str()), false),
        ("ann@a.example", "eve@b.example", through(named.as_str()), false),
        ("", "ann@a.example", reply("Internal"), true),
        ("", "ann@a.example", reply("Anonymous"), false),
        ("", "ann@a.example", [reply("Internal"), vec![(BOUNCE_FIELD, "")]].concat(), false),
    ] {
        header.push(("From", author));
        let origin = policy.tenant_origin("t", &ReversePath::parse(sender).unwrap(), &fields(&header)).unwrap();
        assert_eq!(!matches!(origin, TenantOrigin::Forwarded(_)), expected, "<{sender}> {header:?}");
    }
}
