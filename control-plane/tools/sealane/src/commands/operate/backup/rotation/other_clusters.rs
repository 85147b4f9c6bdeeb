//! Keeps the backups that a cluster did not make itself from being rotated away.
//!
//! A timer goes on running against a cluster that was rebuilt and awaits its restore. Its empty backups
//! would displace those that the restore needs.
use super::{RotateArgs, time_of};
use crate::{
    Connection,
    commands::operate::{
        backup::{input_file::InputFile, keys::PassphraseFile},
        node::fetch_nodes,
    },
};
use jiff::{SignedDuration, Timestamp};
use sealane_backup::{BackupError, Catalog};
use sealane_types::ClusterIncarnation;

/// How long the backup of another cluster stays.
const RETENTION: SignedDuration = SignedDuration::from_hours(30 * 24);

/// Returns those of the `expired` backups, oldest first, that may be deleted, and names the others on
/// standard error. `own` is the id of the cluster that has just been backed up.
pub(super) async fn spare(
    expired: Vec<String>,
    args: &RotateArgs,
    passphrase: &PassphraseFile,
    own: &str,
    connection: &Connection,
) -> Vec<String> {
    let mut deletable = Vec::new();
    let mut foreign = Vec::new();
    for name in expired {
        let file = InputFile::open(&args.dir.join(&name), Some(passphrase));
        let header = file.map(|mut file| Catalog::read_header(&mut file));
        let why = match header {
            Ok(Ok(header)) if header.cluster_id != own => {
                format!("it is of the cluster {}", header.cluster_id)
            }
            Ok(Ok(_) | Err(BackupError::NotABackup)) => {
                deletable.push(name);
                continue;
            }
            Ok(Err(error)) => format!("it may be of another cluster ({error})"),
            Err(error) => format!("it may be of another cluster ({error:#})"),
        };
        foreign.push((name, why));
    }
    if foreign.is_empty() {
        return deletable;
    }
    let now = Timestamp::now();
    let began = cluster_began(own, connection).await;
    let count = foreign.len();
    for (number, (name, why)) in (1..).zip(foreign) {
        let made = time_of(&args.name, &name).unwrap_or(now);
        let until = kept_until(made, began.unwrap_or(now), number == count);
        if now < until {
            eprintln!("{name} stays until {}: {why}", until.strftime("%F"));
        } else {
            deletable.push(name);
        }
    }
    deletable
}

/// Returns until when another cluster's backup stays. The newest may have been old already when this
/// cluster `began`, so its time counts from then.
fn kept_until(made: Timestamp, began: Timestamp, is_newest: bool) -> Timestamp {
    let since = if is_newest { made.max(began) } else { made };
    since.saturating_add(RETENTION).unwrap_or(Timestamp::MAX)
}

/// Returns when this incarnation of the cluster began, or `None` if its nodes do not answer.
async fn cluster_began(cluster_id: &str, connection: &Connection) -> Option<Timestamp> {
    let nodes = fetch_nodes(connection).await.ok()?.nodes;
    let members = nodes.iter().filter(|node| node.node_id != 0);
    let bootstrap_ms = members.map(|node| node.connected_since_ms).min()?;
    let began_ms = bootstrap_ms.max(ClusterIncarnation::of(cluster_id).began_ms());
    Timestamp::from_millisecond(i64::try_from(began_ms).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_backup_of_another_cluster_outlives_the_first_30_days_of_this_one() {
        let day = |n: i64| Timestamp::UNIX_EPOCH + SignedDuration::from_hours(24 * n);
        assert_eq!(kept_until(day(1), day(100), false), day(31));
        assert_eq!(kept_until(day(2), day(100), true), day(130));
        assert_eq!(kept_until(day(110), day(100), true), day(140));
    }
}
