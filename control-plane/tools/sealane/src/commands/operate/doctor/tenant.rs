//! `sealane doctor --tenant`: tries a tenant of Microsoft 365 or Google Workspace through the relays.
use super::Report;
use crate::{Connection, commands::receive_and_send::explain::policy_in_force};
use anyhow::{anyhow, ensure};
use clap::Args;
use sealane_doctor::TenantTest;
use sealane_runtime::config::ConfigSpan;
use sealane_types::Mailbox;
use std::time::Duration;

#[derive(Args, Debug)]
pub(super) struct TenantArgs {
    /// In place of the usual checks, try the tenant that has this mailbox: the route's certificate, the connector, a
    /// known and an unknown recipient, and then a message that you send from the mailbox. The output has no mail address, no
    /// secret and no content. It needs the role admin.
    #[arg(long, value_name = "MAILBOX", value_parser = |text: &str| Mailbox::parse(text.trim()))]
    pub(super) tenant: Option<Mailbox>,
    /// How long to wait for that message, such as 10m. With 0s, only the route is tried.
    #[arg(long, value_name = "DURATION", default_value = "5m", requires = "tenant")]
    pub(super) wait: ConfigSpan,
}

pub(super) async fn test(
    mailbox: &Mailbox,
    wait: Duration,
    connection: &Connection,
    all: &mut Report,
) -> anyhow::Result<()> {
    let policy = policy_in_force(connection).await?;
    ensure!(policy.tenants().any(), "no Submitter has the field tenant: see docs/tenants.md");
    ensure!(policy.domains().is_local(mailbox), "--tenant: the mailbox is in none of the served domains");
    let cluster = connection.cluster().await?;
    let test = TenantTest::new(&cluster, mailbox, rand::random());
    eprintln!("The relays are trying the route, which takes some seconds.");
    all.extend(test.route().await.map_err(|why| anyhow!(why))?);
    if !wait.is_zero() {
        eprintln!("Now send a message from that mailbox to an outside address.");
        all.extend(test.message(wait).await.map_err(|why| anyhow!(why))?);
    }
    Ok(())
}
