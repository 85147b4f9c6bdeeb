//! Interoperability with Debian's Postfix over TLS: it relays to the MX listener, authenticates for
//! submission, and receives mail from the cluster.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use sealane_tests::cluster::Cluster;
use sealane_tests::ledger::Ledger;
use sealane_tests::load::{self, ListenerKind, Load, Target};
use sealane_tests::policy::{PASSWORD, SUBMITTER};
use sealane_tests::postfix::Postfix;
use sealane_tests::sink::{Sink, SinkConfig};
use sealane_tests::{ledger, wait};

/// The SASL mechanisms that both a relay and Postfix with Debian's SASL modules support.
const MECHANISMS: [&str; 3] = ["plain", "login", "scram-sha-256"];

/// Starts a Postfix that submits mail for `MECHANISM@remote.example` with that SASL mechanism, and
/// sends other mail to the MX listener.
fn postfix_before(cluster: &Cluster) -> Result<Postfix> {
    let relay = &cluster.layout.relays[0];
    let host = relay.submission.ip();
    let port = relay.submission.port();
    let routes = MECHANISMS.map(|name| format!("{name}@remote.example={name}:[{host}]:{port}"));
    let extra = format!(
        "transport_maps = inline:{{ {} }}\nsmtp_sasl_security_options = noanonymous\n\
         smtp_sasl_password_maps = static:{SUBMITTER}:{PASSWORD}\n",
        routes.join(", ")
    );
    let services = MECHANISMS.map(|name| {
        format!(
            "{name} unix - - n - - smtp -o smtp_sasl_auth_enable=yes \
             -o smtp_sasl_mechanism_filter={name}\n"
        )
    });
    let folder = cluster.layout.root.join("postfix");
    Postfix::with_services(&folder, relay.mx, &extra, &services.concat())
}

async fn postfix_logs_in(cluster: &Cluster, postfix: &Postfix) -> Result<()> {
    for mechanism in MECHANISMS {
        let token = load::token();
        let to = format!("{mechanism}@remote.example");
        let message = format!("From: a@postfix.example\nX-Ledger: {token}\n\nHello\n");
        postfix.inject("a@postfix.example", &to, &message)?;
        let outcome = wait::until(&to, Duration::from_secs(30), || async {
            let all = cluster.sink.store().list()?;
            let mut all = all.iter().filter_map(|one| one.bytes().ok());
            all.find(|bytes| ledger::token(bytes).as_ref() == Some(&token)).context("not there")
        })
        .await;
        let text = String::from_utf8(outcome.with_context(|| postfix.log())?)?;
        ensure!(text.contains("with ESMTPSA\r\n"), "{mechanism}: {text}");
    }
    Ok(())
}

/// The control experiment: Postfix passes the same checks without Sealane in the path.
#[tokio::test(flavor = "multi_thread")]
async fn postfix_alone_passes_the_same_checks() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let anywhere = SocketAddr::from(([127, 0, 0, 1], 0));
    let sink = Sink::start(SinkConfig::at(anywhere, folder.path().join("sink"))).await?;
    let postfix = Postfix::start(&folder.path().join("postfix"), sink.address(), "")?;
    let target = Target { address: postfix.address, kind: ListenerKind::Mx };
    let ledger = Arc::new(Ledger::default());
    let mut load = Load::new(vec![target], 4).messages(40);
    load.domain = "remote.example".to_owned();
    load::run(load, &ledger).await;
    let verdict = ledger.settle(sink.store(), Duration::from_secs(30)).await?;
    println!("{verdict}");
    verdict.holds().with_context(|| postfix.log())?;
    ensure!(verdict.accepted == 40 && verdict.duplicates == 0, "{verdict}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn postfix_relays_in_and_receives_over_tls() -> Result<()> {
    let cluster = Cluster::builder().relays(1).start().await?;
    let postfix = postfix_before(&cluster)?;
    let host = postfix.address.ip();
    let port = postfix.address.port();
    cluster
        .apply_policy(&format!(
            "kind: Destination\nname: postfix.example\nroute: {{ host: {host}, port: {port} }}\n\
             tls: {{ level: encrypt }}\n"
        ))
        .await?;

    // Postfix to the cluster. It requires SMTPUTF8 for a subject that is not ASCII.
    cluster.sink.script().offer(&["SMTPUTF8"]);
    let mut tokens = Vec::new();
    for (number, subject) in ["a", "b", "c", "d", "Gr\u{fc}\u{df}e"].iter().enumerate() {
        let token = load::token();
        let message = format!(
            "From: a@postfix.example\nTo: you@served.example\nSubject: {subject}\nX-Ledger: {token}\n\n.\n..\n\
             line {number}\n"
        );
        postfix.inject("a@postfix.example", "you@served.example", &message)?;
        tokens.push(token);
    }
    let outcome = wait::until("mail of Postfix in the sink", Duration::from_secs(30), || async {
        let all = cluster.sink.store().list()?;
        let there: Vec<String> = all.iter().filter_map(|one| ledger::token(&one.bytes().ok()?)).collect();
        ensure!(tokens.iter().all(|token| there.contains(token)), "{} of {}", there.len(), tokens.len());
        ensure!(
            all.iter()
                .all(|one| one.bytes().is_ok_and(|o| String::from_utf8_lossy(&o).contains("\r\n.\r\n..\r\nline "))),
            "body"
        );
        Ok(all.len())
    })
    .await;
    let arrived = outcome.with_context(|| postfix.log())?;
    ensure!(
        postfix.log().contains("Untrusted TLS connection established to")
            || postfix.log().contains("TLS connection established to"),
        "{}",
        postfix.log()
    );

    postfix_logs_in(&cluster, &postfix).await?;

    // The cluster to Postfix.
    let token = load::token();
    // Send a complete header, because Postfix would add missing fields.
    let content = format!(
        "From: demo@served.example\r\nDate: Mon, 23 Nov 2026 10:00:00 +0000\r\nMessage-ID: <{token}@served.example>\r\n\
         Subject: to Postfix\r\nX-Ledger: {token}\r\n\r\n.\r\n..\r\nthe end\r\n"
    );
    let mut client = load::connect(cluster.targets(ListenerKind::Submission)[0], SUBMITTER, PASSWORD).await?;
    let to = vec!["inbox@postfix.example".to_owned()];
    let reply = client.transaction("demo@served.example", &to, content.as_bytes()).await?;
    ensure!(reply.code == 250, "{reply}");
    let outcome = wait::until("our mail in Postfix's mailbox", Duration::from_secs(30), || async {
        postfix.inbox().into_iter().find(|text| text.contains(&token)).context("not there")
    })
    .await;
    let text = outcome.with_context(|| postfix.log())?;
    ensure!(text.ends_with(&content.replace("\r\n", "\n")), "changed:\n{text}");
    ensure!(text.contains("using TLSv1.3"), "not over TLS:\n{text}");
    client.quit().await;
    println!("Postfix -> cluster {arrived} messages, cluster -> Postfix 1");
    // Stop Postfix first, because that needs its files in the cluster's folder.
    drop(postfix);
    cluster.pass()
}
