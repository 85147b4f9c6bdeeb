//! `sealane cluster confirm-time`: tells the nodes that the time to which their clocks jumped is right.
use crate::{Connection, Output, output::print};
use anyhow::bail;
use sealane_admin_client::text::date;
use sealane_cluster_admin::NODE_TIMEOUT;
use sealane_runtime::world;
use sealane_wire::v1::{self, clock_client::ClockClient};
use serde_json::json;

pub(super) async fn run(connection: &Connection, output: Output) -> anyhow::Result<()> {
    let cluster = connection.cluster().await?;
    let now_ms = world::now_ms();
    let confirm = |channel| async move {
        let mut client = ClockClient::new(channel);
        client.confirm_time(v1::ConfirmTimeRequest { now_ms }).await
    };
    let answers = cluster.ask_all(NODE_TIMEOUT, confirm).await;
    // One node suffices, because the others follow it.
    let accepted = answers.replies.iter().find_map(|reply| reply.accepted);
    if accepted.is_none() && !answers.unreached.is_empty() {
        let line = |node: &v1::UnreachedNode| format!("\n  {}: {}", node.address, node.cause);
        let causes: String = answers.unreached.iter().map(line).collect();
        bail!("no node has accepted a new time, and these refused or did not answer:{causes}");
    }
    let dates = accepted.map(|jump| (date(jump.from_ms), date(jump.to_ms)));
    let value = dates.as_ref().map(|(from, to)| json!({ "from": from, "to": to }));
    print(output, &json!({ "accepted": value }), || match &dates {
        Some((from, to)) => format!("The cluster's time has moved from {from} to {to}."),
        None => "There is nothing to confirm: all nodes follow their clocks.".to_owned(),
    });
    Ok(())
}
