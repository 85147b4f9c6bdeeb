//! `queue brakes`, and `queue release --brake`.
use crate::{
    Connection, Output,
    connect::call_error,
    output::{date, print, table},
};
use anyhow::anyhow;
use sealane_admin_client::brakes::{self, Brake};
use sealane_cluster_admin::Cluster;
use sealane_wire::v1;
use serde_json::{Value, json};

fn as_json(brake: &Brake) -> Value {
    json!({
        "login": brake.login.to_string(), "submitter": brake.login.submitter, "user": brake.login.user,
        "limit": brake.limit, "trippedAt": date(brake.tripped_ms), "held": brake.held, "moreHeld": brake.has_more_held, "clients": brake.clients,
        "delivered": brake.delivered, "deliveredSince": date(brake.period_ms), "moreDelivered": brake.has_more_delivered,
    })
}

fn as_text(all: &[Brake]) -> String {
    let Some(first) = all.first() else { return "No brake is on.".to_owned() };
    let mut rows = table(&["LOGIN", "LIMIT", "SINCE", "DELIVERED", "HELD", "CLIENTS"]);
    for brake in all {
        let (since, clients) = (date(brake.tripped_ms), brake.clients.join(" "));
        rows.add_row([brake.name(), brake.limit.clone(), since, brake.delivered_text(), brake.held_text(), clients]);
    }
    let (name, since) =
        if all.len() == 1 { (first.name(), date(first.period_ms)) } else { ("LOGIN".into(), "TIME".into()) };
    format!(
        "{rows}\nWho has received some: sealane message list --submitter '{name}' --since {since} --state delivered\n\
         What is held:          sealane message list --submitter '{name}' --state held\n\
         Delete some of it:     sealane queue delete --brake '{name}' --since TIME --until TIME\n\
         Deliver the rest:      sealane queue release --brake '{name}'"
    )
}

pub(super) async fn list(connection: &Connection, output: Output) -> anyhow::Result<()> {
    let all = Box::pin(brakes::list(&connection.cluster().await?)).await.map_err(call_error)?;
    let value = json!({ "brakes": Vec::from_iter(all.iter().map(as_json)) });
    print(output, &value, || as_text(&all));
    Ok(())
}

/// Returns the login with this name, whose brake must be on.
pub(super) async fn login(cluster: &Cluster, name: &str) -> anyhow::Result<v1::SenderLogin> {
    brakes::named(&cluster.brakes().await.map_err(call_error)?, name).map_err(|why| anyhow!(why))
}

pub(super) async fn release(name: &str, connection: &Connection, output: Output) -> anyhow::Result<()> {
    let cluster = connection.cluster().await?;
    let login = login(&cluster, name).await?;
    let has_ended = cluster.end_brake(&login).await.map_err(call_error)?;
    anyhow::ensure!(has_ended, "the cluster has not stored this brake yet, or it has just been ended: try again");
    let text = format!("The brake of {login} is off, and its mail is due now. Other holds stay.");
    print(output, &json!({ "released": login.to_string() }), || text);
    Ok(())
}

/// Whether any brake is on, as far as the caller may know.
pub(super) async fn is_any_on(cluster: &Cluster) -> bool {
    cluster.brakes().await.is_ok_and(|list| !list.brakes.is_empty())
}
