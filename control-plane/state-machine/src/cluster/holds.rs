//! Holds on destination domains. Shard leaders do not attempt delivery to a held destination,
//! neither of queued nor of newly accepted mail.
use crate::{
    queries,
    records::put,
    step::{ApplyContext, Effect, audit, refused},
    tables::{Table, TableError, WriteTables},
};
use sealane_records::v1::{self, command_reply::Result as Answer};

/// Maximum number of held destinations. Every node keeps all of them in memory.
const MAX_HELD_DESTINATIONS: usize = 10_000;

/// Holds a destination. An empty reason releases it instead, or releases all if no destination is
/// named. Replies with the destinations that changed.
pub(crate) fn hold_destination<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    o: v1::HoldDestinationOp,
) -> Result<Answer, TableError> {
    let held = queries::holds(s.tables)?;
    let mut names: Vec<String> = Vec::new();
    if o.reason.is_empty() {
        let wanted = |name: &String| o.destination.is_empty() || *name == o.destination;
        names.extend(held.into_keys().filter(wanted));
        for name in &names {
            s.tables.delete(Table::Hold, name.as_bytes());
        }
    } else if o.destination.is_empty() {
        return Ok(refused("destination", "missing"));
    } else if held.len() >= MAX_HELD_DESTINATIONS && !held.contains_key(&o.destination) {
        let why = format!("{MAX_HELD_DESTINATIONS} are held already: release one of them first");
        return Ok(refused("destination", why));
    } else {
        let record = v1::HoldRecord { reason: o.reason.clone(), actor: o.actor.clone(), at_ms: s.now };
        put(s.tables, Table::Hold, o.destination.as_bytes(), &record);
        names.push(o.destination);
    }
    if !names.is_empty() {
        let all = names.join(" ");
        if o.reason.is_empty() {
            audit(s, &o.actor, "release", &format!("all mail for {all}"));
        } else {
            let detail = format!("all mail for {all}: {}", o.reason);
            audit(s, &o.actor, "hold", &detail);
        }
        s.effects.push(Effect::Holds);
    }
    Ok(Answer::Destinations(v1::DestinationsChanged { names }))
}
