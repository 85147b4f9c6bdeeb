//! What `policy apply --dry-run` says about recent mail.
use super::{apply::warn, current};
use crate::Connection;
use sealane_admin_client::{
    Count,
    policy::replay::{self, DAYS, Example, Replay},
};
use sealane_wire::v1;
use serde_json::{Value, json};

/// Returns the replay, or says on standard error why there is none. The dry run stands without it.
pub(super) async fn run(connection: &Connection, request: &v1::PolicyApplyRequest) -> Option<Replay> {
    let replayed = async {
        let base = current(connection).await?;
        let cluster = connection.cluster().await?;
        anyhow::Ok(Box::pin(replay::replay(&cluster, base.documents, request)).await?)
    };
    let replayed = replayed.await.inspect_err(|why| warn([format!("recent mail was not replayed: {why:#}")])).ok()?;
    if !replayed.missing_shards.is_empty() {
        warn([format!("the replay lacks the mail of the shards {:?}, which did not answer", replayed.missing_shards)]);
    }
    Some(replayed)
}

pub(super) fn as_json(replay: &Replay) -> Value {
    let example = |example: &Example| json!({ "from": example.from, "to": example.to });
    let groups = replay.groups.iter().map(|g| {
        json!({
            "count": g.count,
            "before": g.before,
            "after": g.after,
            "document": g.document,
            "rule": g.rule,
            "example": example(&g.example),
        })
    });
    let unknowns =
        replay.unknowns.iter().map(|u| json!({ "count": u.count, "fact": u.fact, "example": example(&u.example) }));
    json!({
        "days": DAYS, "recipients": replay.recipients, "changed": replay.changed, "undetermined": replay.undetermined,
        "groups": Vec::from_iter(groups), "unknowns": Vec::from_iter(unknowns), "omitted": replay.omitted,
        "missingShards": replay.missing_shards, "brakes": replay.brakes,
    })
}

pub(super) fn text(replay: &Replay) -> String {
    let width = Count(replay.recipients).to_string().len() + 2;
    let count = |count| format!("{:>width$}", Count(count).to_string());
    let rows: Vec<_> = replay.groups.iter().map(|g| (g, format!("{} -> {}", g.before, g.after), g.cause())).collect();
    let changes = rows.iter().map(|(_, change, _)| change.chars().count()).max().unwrap_or(0);
    let causes = rows.iter().map(|(.., cause)| cause.chars().count()).max().unwrap_or(0);
    let mut lines = vec![replay.headline()];
    lines.extend(rows.iter().map(|(g, change, cause)| {
        format!("{}  {change:changes$}   {cause:causes$}   for example {}", count(g.count), g.example)
    }));
    lines.extend(replay.undetermined_line());
    lines.extend(replay.unknowns.iter().map(|u| format!("{}  {}   for example {}", count(u.count), u.fact, u.example)));
    lines.extend((replay.omitted > 0).then(|| format!("and {} smaller groups", replay.omitted)));
    lines.extend(replay.brakes.iter().cloned());
    lines.join("\n")
}
