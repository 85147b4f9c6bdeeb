//! Offers, links, codes and sessions that the old build has given out.
use anyhow::Result;
use sealane_tests::policy::SERVED;
use sealane_tests::sink::{Action, Rule, Stage};

use super::{Build, NODES, RELAYS, TIMEOUT, old_cluster};
use crate::mail_flows::pickup::{SENDER, Visitor, expect, gets, submit};

const TEXT: &str = "I agree.";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs an older build: make test-upgrade"]
async fn open_offers_and_links_work_during_and_after_an_upgrade() -> Result<()> {
    let builder = old_cluster()?.control_planes(1).relays(1).pickup();
    let mut cluster = builder.delays("[1s]").start().await?;
    let protection = format!(
        "kind: Protection\nname: {SERVED}\n\
         encrypt: {{ require: '@keyless.example', lookUp: false, otherwise: pickup }}\n"
    );
    cluster.apply_policy_and_wait(&protection).await?;
    let visit = async |to, fields: &str| {
        submit(&cluster, &[to], &format!("{fields}\r\n{TEXT}\r\n")).await?;
        let visitor = Visitor::new(&cluster, to).await?;
        let code = visitor.code(&cluster).await?;
        anyhow::Ok((visitor, code))
    };
    let certified = "Certified-Delivery: request\r\n";
    let during = visit("during@a.example", certified).await?;
    let after = visit("after@a.example", certified).await?;
    let (blocked, blocked_code) = visit("blocked@a.example", certified).await?;
    let (unread, unread_code) = visit("unread@keyless.example", "").await?;
    let (reader, code) = visit("reader@keyless.example", "").await?;
    expect(&reader.press(&cluster, "open", &code)?, TEXT)?;

    for (name, (visitor, code)) in [(NODES[0], during), (RELAYS[0], after)] {
        cluster.terminate(name, TIMEOUT).await?;
        Build::New.start(&mut cluster, name)?;
        cluster.ready(name, TIMEOUT).await?;
        reader.sees(&cluster, TEXT).await?;
        expect(&visitor.press(&cluster, "accept", &code)?, "is accepted")?;
        gets(&cluster, visitor.mailbox, "Contract", TEXT).await?;
        gets(&cluster, SENDER, "Receipt: ", visitor.mailbox).await?;
    }
    expect(&unread.press(&cluster, "open", &unread_code)?, TEXT)?;

    cluster.sink.script().add(Rule {
        stage: Stage::Rcpt,
        containing: blocked.mailbox.to_owned(),
        act: Action::Reply("550 5.2.2 mailbox full".to_owned()),
        times: None,
    });
    blocked.press(&cluster, "accept", &blocked_code)?;
    blocked.sees(&cluster, "Read your message here").await?;
    expect(&blocked.press(&cluster, "open", &blocked_code)?, TEXT)?;
    cluster.pass()
}
