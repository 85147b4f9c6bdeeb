//! Offers that cannot lead to a receipt: they bounce, or no signature of the recipient is trusted.
use super::people::{field, mail, send};
use super::*;

const POLICY: &str = "kind: Flow\nname: certified\nrules:\n  \
    - { name: by-subject, if: \"subject.startsWith('[certified]')\", certified: true }\n";

/// Returns the number of mails at the sink that contain `words`.
fn count(cluster: &Cluster, words: &str) -> Result<usize> {
    let all = cluster.sink.store().list()?.into_iter();
    let has_words = |one: &Received| one.bytes().is_ok_and(|b| String::from_utf8_lossy(&b).contains(words));
    Ok(all.filter(has_words).count())
}

/// Returns a DSN in the form that Postfix writes, which returns the header of `offer`.
pub(crate) fn dsn(offer: &str, recipient: &str, subject: &str) -> Result<String> {
    let (header, _) = offer.split_once("\r\n\r\n").context("no header")?;
    Ok(format!(
        "From: MAILER-DAEMON@home.example\r\nSubject: {subject}\r\nMIME-Version: 1.0\r\n\
         Content-Type: multipart/report; report-type=delivery-status;\r\n\tboundary=\"b\"\r\n\r\n\
         --b\r\nContent-Description: Notification\r\nContent-Type: text/plain\r\n\r\nSorry.\r\n\r\n\
         --b\r\nContent-Description: Delivery report\r\nContent-Type: message/delivery-status\r\n\r\n\
         Reporting-MTA: dns; mx.home.example\r\n\r\n\
         Final-Recipient: rfc822; {recipient}\r\nAction: failed\r\nStatus: 5.2.2\r\n\
         Diagnostic-Code: smtp; 552 5.2.2 over\r\n    quota\r\n\r\n\
         --b\r\nContent-Type: text/rfc822-headers\r\n\r\n{header}\r\n\r\n--b--\r\n"
    ))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bounced_offer_ends_and_a_futile_reply_is_explained_three_times() -> Result<()> {
    let cluster = Cluster::builder().control_planes(1).relays(1).delays("[1s]").start().await?;
    cluster.apply_policy(POLICY).await?;
    cluster.sink.script().add(Rule {
        stage: Stage::Rcpt,
        containing: "nobody@".to_owned(),
        act: Action::Reply("550 5.1.1 no such user".to_owned()),
        times: None,
    });
    let alice = format!("alice@{SERVED}");
    let bob = "bob@home.example";
    let nobody = "nobody@home.example";
    let content = format!("From: {alice}\r\nSubject: [certified] Notice\r\n\r\nThe secret text.\r\n");
    let target = cluster.targets(ListenerKind::Submission)[0];
    let mut client = load::connect(target, SUBMITTER, PASSWORD).await?;
    let to = [bob, nobody].map(str::to_owned);
    let reply = client.transaction(&alice, &to, content.as_bytes()).await?;
    ensure!(reply.code == 250, "{reply}");
    client.quit().await;

    // The next hop refuses one offer at once.
    let bounce = mail(&cluster, &alice, &format!("the offer bounced for {nobody}")).await?;
    ensure!(
        bounce.contains("\r\nStatus: 5.1.1\r\n") && bounce.contains("\r\nSubject: [certified] Notice\r\n"),
        "{bounce}"
    );

    let offer = mail(&cluster, bob, "\r\nCertified-Offer: ").await?;
    let answered = field(&offer, "Message-ID").context("Message-ID")?;
    let reply = format!("From: {bob}\r\nSubject: Re: Offer\r\nIn-Reply-To: {answered}\r\n\r\nI accept\r\n");
    for sent in 1..=4 {
        send(&cluster, bob, &alice, &reply).await?;
        // An explanation is queued before the reply is passed on.
        wait::until("the reply", TIMEOUT, || async {
            ensure!(count(&cluster, "\r\nSubject: Re: Offer\r\n")? == sent);
            Ok(())
        })
        .await?;
    }
    let doctor = cluster.layout.admin().args(["doctor", "--no-dns", "-o", "json"]).output()?;
    let findings = String::from_utf8(doctor.stdout)?;
    ensure!(findings.contains("bob@home.example cannot accept the offer"), "{findings}");

    // A DSN with another token is ordinary mail. The real one ends the offer.
    let token = field(&offer, "Certified-Offer-Token").context("a token")?;
    let forged = offer.replace(token, &format!("{token}0"));
    send(&cluster, "", &alice, &dsn(&forged, bob, "Forged")?).await?;
    mail(&cluster, &alice, "\r\nSubject: Forged\r\n").await?;
    send(&cluster, "", &alice, &dsn(&offer, bob, "Real")?).await?;
    let bounce = mail(&cluster, &alice, &format!("the offer bounced for {bob}")).await?;
    ensure!(bounce.contains("552 5.2.2 over quota"), "{bounce}");
    cluster.drained(TIMEOUT).await?;

    let list = cluster.admin_json(&["certified", "list"]).await?;
    let states = [0, 1].map(|n: usize| list["deliveries"][n]["state"].as_str());
    ensure!(states == [Some("bounced"); 2], "{list}");
    for (words, expected) in [
        ("\r\nSubject: Your answer does not count yet\r\n", 3),
        ("\r\nSubject: Certified message could not be offered\r\n", 2),
        ("\r\nSubject: Undelivered Mail", 0),
        ("\r\nSubject: Real\r\n", 0),
        ("The secret text.", 0),
    ] {
        let found = count(&cluster, words)?;
        ensure!(found == expected, "{found} mails with {words:?}");
    }
    cluster.pass()
}
