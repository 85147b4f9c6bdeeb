//! What a cluster's evidence must say about its restores and its clock, and about those of the
//! clusters from which it was restored.
use crate::{
    queries,
    tables::{ReadTables, TableError},
};
use sealane_records::v1;

/// Returns the caveats that the cluster with the group 0 `meta` has inherited, followed by its own
/// restore and its own `clock_jumps`. A cluster that is restored from it inherits them all.
pub fn caveats(meta: &impl ReadTables, clock_jumps: &[v1::ClockJump]) -> Result<v1::InheritedCaveats, TableError> {
    let own = queries::restore(meta)?.unwrap_or_default();
    let mut all = *own.caveats.unwrap_or_default();
    if own.backup_at_ms > 0 {
        all.restores.push(v1::UnknownPeriod { from_ms: own.backup_at_ms, until_ms: own.begun_at_ms });
    }
    // The clock of a restored cluster also has the inherited jumps.
    for jump in clock_jumps {
        if !all.clock_jumps.contains(jump) {
            all.clock_jumps.push(*jump);
        }
    }
    Ok(all)
}
