//! The steps of a restore in group 0.
use super::{Progress, begin, rewind, rows, save, under_way};
use crate::{
    cluster::acme,
    cluster_version::reached,
    evidence::{self, log_names},
    history::webhooks,
    policy::{self, owners, revoked_api_keys},
    queries,
    records::put,
    step::{ApplyContext, Effect, audit, refused},
    tables::{Table, TableError, WriteTables},
};
use sealane_records::{
    gates,
    v1::{self, command_reply::Result as Answer, restore_cluster_op::Step as Phase},
};

/// Performs one step of a restore in group 0.
pub(crate) fn apply<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    o: v1::RestoreClusterOp,
) -> Result<Answer, TableError> {
    match o.step() {
        Phase::Begin | Phase::BeginWithRecords => begin_cluster(s, o),
        Phase::Rows => match under_way(s, &o.backup)? {
            Ok(r) => rows::store(s, r, o.rows.unwrap_or_default()),
            Err(a) => Ok(a),
        },
        Phase::Policy => policy(s, o),
        Phase::End => end_cluster(s, &o),
        Phase::Abandon => abandon(s, &o.actor),
        Phase::Unspecified => Ok(refused("step", "BEGIN, POLICY or END")),
    }
}

fn begin_cluster<T: WriteTables>(s: &mut ApplyContext<'_, T>, o: v1::RestoreClusterOp) -> Result<Answer, TableError> {
    let has_records = o.step() == Phase::BeginWithRecords;
    let trace_key = o.trace_key.filter(|key| evidence::public_key(key).is_some());
    if [o.source.is_some(), trace_key.is_some()] != [has_records; 2] {
        return Ok(refused("step", "needs a source and a trace key exactly if it has records"));
    }
    let revision = queries::policy_revision(s.tables)?;
    let fresh = if revision != 0 {
        let why = format!("the cluster is in use: its policy is at revision {revision}");
        Err(refused("cluster", why))
    } else if has_records && (evidence::size(s.tables)? > 0 || evidence::has_pending(s.tables)?) {
        Err(refused("cluster", "the cluster is in use: its trace log has entries"))
    } else {
        Ok(())
    };
    let known = queries::restore(s.tables)?.is_some();
    let mut what = format!("backup of cluster {}, hold {:?}", o.source_cluster, o.hold);
    let open = v1::RestoreOpen {
        source_cluster: o.source_cluster,
        hold: o.hold,
        backup_at_ms: o.backup_at_ms,
        source: o.source,
    };
    let mut r = match begin(s, o.backup, open, fresh)? {
        Answer::Restore(r) if !known => *r,
        other => return Ok(other),
    };
    r.caveats = o.caveats;
    owners::restore(s.tables, o.policy_owners)?;
    // The key is stored at once, so that it is the active one while the backup's keys arrive.
    if let Some((progress, mut key)) = r.rows.as_mut().zip(trace_key) {
        key.made_at_ms = s.now;
        let index = s.record_index().to_be_bytes();
        put(s.tables, Table::TraceKey, &index, &key);
        what += &format!(", new trace log {}", key.name);
        progress.trace_log = key.name;
    }
    audit(s, &o.actor, "restore.begin", &what);
    Ok(save(s, r))
}

/// Restores all policy documents at once. The original revision number is kept, so that the
/// revisions named in restored messages stay valid.
fn policy<T: WriteTables>(s: &mut ApplyContext<'_, T>, o: v1::RestoreClusterOp) -> Result<Answer, TableError> {
    let mut r = match under_way(s, &o.backup)? {
        Ok(r) => r,
        Err(a) => return Ok(a),
    };
    if r.policy {
        return Ok(Answer::Restore(r.into()));
    }
    let revision = queries::policy_revision(s.tables)?;
    if revision != 0 {
        let why = format!("was changed during the restore, to revision {revision}");
        return Ok(refused("policy", why));
    }
    if o.policy_revision == 0 && !o.documents.is_empty() {
        return Ok(refused("policy_revision", "0, but there are documents"));
    }
    let mut keys = Vec::with_capacity(o.documents.len());
    for (n, d) in o.documents.iter().enumerate() {
        match policy::document_key(d) {
            Some(key) => keys.push(key),
            None => {
                return Ok(refused(&format!("documents[{n}].kind"), "missing or unknown"));
            }
        }
    }
    if let Some(progress) = &mut r.rows {
        if o.rows.is_none_or(|rows| rows.first != progress.received) {
            return Ok(refused("rows.first", "is not the number of rows restored"));
        }
        for shard in &o.shards {
            rewind(s.tables, shard)?;
        }
        log_names::end_restored(s.tables)?;
        s.effects.push(Effect::Holds);
        rows::complete(s, progress);
    }
    for (key, d) in keys.iter().zip(&o.documents) {
        put(s.tables, Table::Policy, key.as_bytes(), d);
    }
    webhooks::restore_origins(s.tables, o.policy_revision, &keys)?;
    if o.policy_revision > 0 {
        let revision = o.policy_revision.to_be_bytes();
        s.tables.put(Table::Policy, b"", &revision);
        s.effects.push(Effect::Policy(o.policy_revision));
    }
    if let Some(record) = o.acme {
        acme::restore(s, *record);
    }
    if let Some(record) = o.revoked_api_keys {
        revoked_api_keys::store(s, &record);
    }
    let what = policy::named(s, &keys, || keys.join(" "));
    audit(s, &o.actor, "restore.policy", &what);
    r.policy = true;
    Ok(save(s, r))
}

fn end_cluster<T: WriteTables>(s: &mut ApplyContext<'_, T>, o: &v1::RestoreClusterOp) -> Result<Answer, TableError> {
    let mut r = match under_way(s, &o.backup)? {
        Ok(r) => r,
        Err(a) => return Ok(a),
    };
    if !r.policy {
        return Ok(refused("step", "the policy is not restored yet"));
    }
    if r.state() != Progress::Restored {
        r.set_state(Progress::Restored);
        r.ended_at_ms = s.now;
        r.messages = o.messages;
        let what = format!("{} messages of cluster {}", o.messages, r.source_cluster);
        audit(s, &o.actor, "restore.end", &what);
    }
    Ok(save(s, r))
}

/// Gives up the messages that are still to come, so that the cluster can be backed up as it is.
fn abandon<T: WriteTables>(s: &mut ApplyContext<'_, T>, actor: &str) -> Result<Answer, TableError> {
    if reached(s.tables)? < gates::ABANDONING {
        let why = format!("needs cluster version {}: upgrade all nodes first", gates::ABANDONING);
        return Ok(refused("step", why));
    }
    let mut r = queries::restore(s.tables)?.unwrap_or_default();
    Ok(match r.state() {
        Progress::Unspecified | Progress::Restored => refused("restore", "none is unfinished"),
        Progress::Abandoned => Answer::Restore(r.into()),
        Progress::Restoring if s.clock.awaits_rows => refused(
            "restore",
            "its records are incomplete, and the cluster has accepted no mail: begin again with empty volumes",
        ),
        Progress::Restoring => {
            r.set_state(Progress::Abandoned);
            r.ended_at_ms = s.now;
            let what = format!("backup of cluster {}", r.source_cluster);
            audit(s, actor, "restore.abandon", &what);
            save(s, r)
        }
    })
}
