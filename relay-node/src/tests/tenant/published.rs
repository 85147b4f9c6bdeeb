//! Mail whose stamps have the names, the order and the letter case of published ones.
use super::*;
use v1::tested_message::Judgement;

const SETTINGS: &str = "connectorNetworks: [20.93.157.195, '2001:db8:7::/48'], signAutomaticReplies: true,";
const TENANT: &str = "3f2c1b7e-0a4d-4c58-9e61-7b2d8f0c5a13";

/// Returns the stamps of a message that has passed CodeTwo, as the archive of the linux-iio list has them.
fn through(tenant: &str, address: &str, helo: &str) -> String {
    format!(
        "Received-SPF: Pass (protection.outlook.com: domain of clinic.example designates\r\n {address})\r\n{ID}\
         X-MS-Exchange-CrossTenant-OriginalAttributedTenantConnectingIp: TenantId={tenant};Ip=[{address}];Helo=[{helo}]\r\n\
         X-MS-Exchange-CrossTenant-AuthAs: Anonymous\r\nX-MS-Exchange-CrossTenant-FromEntityHeader: HybridOnPrem\r\n"
    )
}

/// Returns the stamps of a published "Automatic reply" from Exchange Online.
fn automatic_reply() -> String {
    format!(
        "X-Auto-Response-Suppress: All\r\nX-MS-Exchange-Inbox-Rules-Loop: {CEO}\r\nauto-submitted: auto-generated\r\n\
         x-ms-exchange-generated-message-source: Mailbox Rules Agent\r\nContent-Type: text/plain\r\n\
         X-MS-Exchange-CrossTenant-AuthAs: Internal\r\nX-MS-Exchange-CrossTenant-fromentityheader: Hosted\r\n{ID}"
    )
}

async fn send_as(relay: &Relay, client: Client, sender: &str, author: &str, fields: &str) -> Replies {
    let content = format!("From: {author}\r\n{fields}\r\nHello\r\n");
    Box::pin(relay.send(Arc::new(client), sender, &[(FAR.to_owned(), "")], &content)).await
}

#[tokio::test]
async fn only_the_tenants_own_mail_is_signed() {
    const SIGNED: &str = "microsoft, signed";
    const UNSIGNED: &str = "microsoft, unsigned";
    const OTHER: &str = "9a1e5c20-77b3-4f0e-8d42-1c6b3e9f7d08";
    let connector = through(TENANT, "20.93.157.195", "cloud.example");
    let reply = automatic_reply();
    let narrow = site_with(SETTINGS).await;
    for (sender, author, fields, expected) in [
        (CEO, CEO, connector.clone(), SIGNED),
        (CEO, "\"Lee, Ann\" <CEO@clinic.example>", connector.replace(";Ip", ";\r\n Ip"), SIGNED),
        (CEO, CEO, through(TENANT, "2001:db8:7::219", "a"), SIGNED),
        (CEO, CEO, through(TENANT, "198.51.100.9", "a"), UNSIGNED),
        (CEO, CEO, through(TENANT, "198.51.100.9", "];Ip=[20.93.157.195"), UNSIGNED),
        (CEO, CEO, through(OTHER, "20.93.157.195", "a"), UNSIGNED),
        (CEO, CEO, through(OTHER, "20.93.157.195", "a").replace(ID, OTHER_ID), "550 after the content"),
        (CEO, CEO, connector.replace("HybridOnPrem", "Internet"), UNSIGNED),
        (CEO, CEO, format!("{}{connector}", connector.lines().nth(3).unwrap().to_owned() + "\r\n"), UNSIGNED),
        (CEO, CEO, format!("X-MS-Exchange-ForwardingLoop: {CEO};{TENANT}\r\n{connector}"), UNSIGNED),
        (CEO, CEO, format!("X-MS-Exchange-Inbox-Rules-Loop: {CEO}\r\n{connector}"), UNSIGNED),
        ("eve@far.example", CEO, connector.clone(), UNSIGNED),
        (CEO, "board@clinic.example", connector.clone(), UNSIGNED),
        ("", CEO, connector.clone(), UNSIGNED),
        (CEO, CEO, format!("X-MS-Exchange-Message-Is-Ndr:\r\n{connector}"), UNSIGNED),
        ("", CEO, reply.clone(), SIGNED),
        ("", "board@clinic.example", reply.clone(), UNSIGNED),
        ("", CEO, reply.replace("auto-generated", "no"), UNSIGNED),
        ("", CEO, reply.replace("Internal", "Anonymous").replace("Hosted", "Internet"), UNSIGNED),
        ("", CEO, format!("Resent-From: {CEO}\r\n{reply}"), UNSIGNED),
        // A rule that forwards writes the same fields, with a sender.
        (CEO, CEO, reply.clone(), UNSIGNED),
        // The marks of a bounce, as in lhost-office365-01.eml of sisimai/set-of-emails.
        ("", CEO, format!("X-MS-Exchange-Message-Is-Ndr:\r\n{reply}"), UNSIGNED),
        ("", CEO, reply.replace("text/plain", "multipart/report; report-type=delivery-status"), UNSIGNED),
    ] {
        let replies = send_as(&narrow, client(MICROSOFT), sender, author, &fields).await;
        assert_eq!(outcome(&narrow, replies).await, expected, "<{sender}> {author} {fields}");
    }
    let plain = site().await;
    for (sender, fields) in [(CEO, &connector), ("", &reply)] {
        let replies = send_as(&plain, client(MICROSOFT), sender, CEO, fields).await;
        assert_eq!(outcome(&plain, replies).await, UNSIGNED, "without the settings: {fields}");
        let replies = send_as(&narrow, client("mail.example"), sender, CEO, fields).await;
        assert_eq!(outcome(&narrow, replies).await, "550 at RCPT", "from a stranger: {fields}");
    }
}

#[tokio::test]
async fn the_providers_name_under_an_unknown_root_is_deferred_and_a_finding_only_from_its_networks() {
    let relay = site().await;
    let own = format!("{ID}{WRITTEN_THERE}");
    for (name, address, expected, is_finding) in [
        ("mail.example", "40.107.0.1:1", "550 at RCPT", false),
        (MICROSOFT, "198.51.100.9:1", "451 at RCPT", false),
        (MICROSOFT, "40.107.0.1:1", "451 at RCPT", true),
    ] {
        let public_certificate = PublicCertificate::Unverified { names: vec![name.into()], root: "New Root".into() };
        let unverified = Client { public_certificate, address: address.parse().unwrap(), ..client(name) };
        let replies = send_as(&relay, unverified.clone(), CEO, CEO, &own).await;
        assert_eq!(outcome(&relay, replies).await, expected, "{name} {address}");
        assert_eq!(relay.acceptor.tenants.untrusted_provider().is_some(), is_finding, "{name} {address}");
        let incoming = Box::pin(relay.send(Arc::new(unverified), FAR, &[(CEO.to_owned(), "")], &own)).await;
        assert_eq!(outcome(&relay, incoming).await, "incoming, unsigned");
    }
}

#[tokio::test]
async fn a_test_has_the_stamps_and_the_judgement_of_its_mailboxs_mail_and_no_address() {
    let relay = site_with(SETTINGS).await;
    let watch = &relay.acceptor.tenants;
    watch.follow(Some(&v1::TenantTest { id: 1, mailbox: CEO.to_uppercase() }));
    let foreign = format!("{TENANT_SECRET_FIELD}: {SECRET}\r\n{}", through(TENANT, "198.51.100.9", "a"));
    for (provider, sender, author, fields) in [
        (MICROSOFT, FAR, FAR, ID.to_owned()),
        (MICROSOFT, CEO, CEO, foreign),
        (MICROSOFT, "", CEO, automatic_reply()),
        (MICROSOFT, CEO, CEO, OTHER_ID.to_owned()),
        ("mail.example", CEO, CEO, ID.to_owned()),
    ] {
        send_as(&relay, client("stranger.example"), CEO, CEO, &fields).await;
        let client = Client { address: "40.107.0.1:1".parse().unwrap(), ..client(provider) };
        send_as(&relay, client, sender, author, &fields).await;
    }
    let result = watch.result().unwrap();
    let judgements = Vec::from_iter(result.messages.iter().map(v1::TestedMessage::judgement));
    assert_eq!(
        judgements,
        [Judgement::Forwarded, Judgement::AutomaticReply, Judgement::NoTenant, Judgement::NoProvider]
    );
    let text = format!("{result:?}");
    assert!(text.contains("ConnectingIp: 198.51.100.9") && text.contains("AuthAs: anonymous"), "{text}");
    assert!(!text.contains('@') && !text.contains(SECRET) && !text.contains(TENANT), "{text}");
    watch.follow(None);
    assert_eq!(watch.result(), None);
}
