//! The certificate that relays obtain by ACME: its keys, and the lease on ordering it.
//!
//! ```text
//!  sync ──► names announced ──► an order is due ──► leased to that relay
//!                                                     │ challenges: any relay answers them
//!                                                     ▼
//!               back-off ◄── failure, or expiry ── result ──► certificate
//! ```
//!
//! Every decision is made here and in `schedule`, so it holds across relays and their restarts.
mod schedule;

pub use schedule::MAX_NAMES;

use crate::{
    records::{get, put},
    step::{ApplyContext, audit, refused},
    tables::{ReadTables, Table, TableError, WriteTables},
};
use sealane_records::v1::{self, acme_op::Change, command_reply::Result as Answer};
use sealane_types::HOUR_MS;

/// The key of the `AcmeRecord` in [`Table::Cluster`].
pub const KEY: &[u8] = b"acme";
/// How long a relay has for an order, in milliseconds.
pub const LEASE_MS: u64 = 5 * 60_000;
/// The age at which an announcement is recorded again, in milliseconds.
const REFRESH_MS: u64 = HOUR_MS;
/// The time after which a directory that no relay announces can be replaced, in milliseconds.
const DIRECTORY_LIFETIME_MS: u64 = 3 * REFRESH_MS;
/// The time after which a name that no relay announces is no longer ordered, in milliseconds.
const HOST_LIFETIME_MS: u64 = 7 * 24 * HOUR_MS;
/// Maximum size of a command, in bytes. It bounds the record too.
const MAX_COMMAND_BYTES: usize = 256 << 10;

/// Returns the stored record, which is empty if no relay has ever used ACME.
pub fn stored(t: &impl ReadTables) -> Result<v1::AcmeRecord, TableError> {
    Ok(get(t, Table::Cluster, KEY)?.unwrap_or_default())
}

/// Returns whether `request` would change `record` at `now_ms`. If not, it needs no log entry.
pub fn needs_command(record: &v1::AcmeRecord, request: &v1::AcmeSync, now_ms: u64) -> bool {
    let mut next = record.clone();
    sync(&mut next, request.clone(), "", 0, now_ms);
    next != *record
}

/// Applies a command, and replies with the resulting record.
pub(crate) fn apply<T: WriteTables>(s: &mut ApplyContext<'_, T>, o: v1::AcmeOp) -> Result<Answer, TableError> {
    if s.bytes > MAX_COMMAND_BYTES {
        return Ok(refused("change", "is too long"));
    }
    let mut record = stored(s.tables)?;
    match o.change {
        None => return Ok(refused("change", "missing or unknown")),
        Some(Change::Sync(request)) => sync(&mut record, request, &o.actor, s.index, s.now),
        Some(Change::Challenges(published)) => {
            let order = record.state.as_mut().and_then(|state| state.order.as_mut());
            let Some(order) = order.filter(|o| o.epoch == published.epoch && !is_expired(o, s.now)) else {
                return Ok(refused("epoch", "the lease on this order has ended"));
            };
            order.challenges = published.challenges;
        }
        Some(Change::Result(result)) => {
            if let Some(state) = &mut record.state {
                finish(state, result, s.now);
            }
        }
        Some(Change::Renew(v1::AcmeRenew { new_keys })) => {
            let Some(state) = &mut record.state else {
                return Ok(refused("certificate", "no relay uses ACME"));
            };
            state.backoff = None;
            state.failing_names.clear();
            if new_keys {
                record.keys = None;
                state.certificate = None;
                state.order = None;
                state.public_key.clear();
            } else if let Some(certificate) = &mut state.certificate {
                certificate.renew_at_ms = s.now;
            }
            let detail = if new_keys { "with new keys" } else { "" };
            audit(s, &o.actor, "certificate.renew", detail);
        }
    }
    put(s.tables, Table::Cluster, KEY, &record);
    Ok(Answer::Acme(record.into()))
}

/// Stores the keys and the certificate of a backup. Its relays, lease and back-off are not restored.
pub(crate) fn restore<T: WriteTables>(s: &mut ApplyContext<'_, T>, backup: v1::AcmeRecord) {
    let state = backup.state.map(|state| v1::AcmeState {
        public_key: state.public_key,
        certificate: state.certificate,
        ..Default::default()
    });
    let record = v1::AcmeRecord { state, ..backup };
    put(s.tables, Table::Cluster, KEY, &record);
}

/// A lease that begins in the future expires too, so that a wrong clock cannot stop renewals.
fn is_expired(order: &v1::AcmeOrder, now: u64) -> bool {
    now.abs_diff(order.started_ms) >= LEASE_MS
}

/// Records what a relay announces, and leases an order to it if one is due.
fn sync(record: &mut v1::AcmeRecord, request: v1::AcmeSync, relay: &str, index: u64, now: u64) {
    if request.holder == 0 {
        return;
    }
    let state = record.state.get_or_insert_default();
    announce_hosts(state, &request, now);
    announce_directory(state, &request, now);
    if record.keys.is_none() && request.keys.is_some() {
        record.keys = request.keys;
        state.public_key = request.public_key;
    }
    if let Some(order) = state.order.take_if(|order| is_expired(order, now)) {
        let error = format!("{} did not finish its order", order.relay);
        let backoff = schedule::order_backoff(state.backoff.take(), error, 0, order.started_ms);
        state.backoff = Some(backoff);
    }
    if record.keys.is_none() || state.order.is_some() || state.directory != request.directory {
        return;
    }
    let hosts = state.hosts.iter().map(|host| host.name.clone());
    let wanted: Vec<String> = hosts.chain(request.policy_names).collect();
    let Some(order) = schedule::due_order(state, &wanted, now) else {
        return;
    };
    // A relay with another revision of the policy may still want a name, so its delay must run out.
    state.failing_names.retain(|f| {
        let backoff = f.backoff.as_ref();
        wanted.contains(&f.name) || backoff.is_some_and(|b| schedule::is_waiting(b, now))
    });
    state.order =
        Some(v1::AcmeOrder { epoch: index, holder: request.holder, relay: relay.to_owned(), started_ms: now, ..order });
}

fn announce_hosts(state: &mut v1::AcmeState, request: &v1::AcmeSync, now: u64) {
    let hosts = &mut state.hosts;
    hosts.retain(|host| now.abs_diff(host.seen_ms) < HOST_LIFETIME_MS);
    for name in std::iter::once(&request.hostname).chain(&request.other_names) {
        let is_hostname = *name == request.hostname;
        match hosts.binary_search_by(|host| host.name.cmp(name)) {
            Ok(at) => {
                let host = &mut hosts[at];
                host.is_hostname |= is_hostname;
                if now.abs_diff(host.seen_ms) >= REFRESH_MS {
                    host.seen_ms = now;
                }
            }
            Err(at) if hosts.len() < MAX_NAMES => {
                let host = v1::AcmeHost { name: name.clone(), seen_ms: now, is_hostname };
                hosts.insert(at, host);
            }
            Err(_) => {}
        }
        // The name may have failed only because this relay was down.
        if request.is_starting {
            let failing = state.failing_names.iter_mut().filter(|f| f.name == *name);
            let backoffs = failing.filter_map(|f| f.backoff.as_mut());
            backoffs.for_each(schedule::shorten);
        }
    }
}

/// While relays name different CAs, as during a rolling change, the one that started last decides.
/// Otherwise each would keep replacing the other's certificate.
fn announce_directory(state: &mut v1::AcmeState, request: &v1::AcmeSync, now: u64) {
    let age = now.abs_diff(state.directory_seen_ms);
    if state.directory == request.directory {
        if age >= REFRESH_MS {
            state.directory_seen_ms = now;
        }
    } else if request.is_starting || state.directory.is_empty() || age >= DIRECTORY_LIFETIME_MS {
        state.directory.clone_from(&request.directory);
        state.directory_seen_ms = now;
        state.order = None;
        state.backoff = None;
        state.failing_names.clear();
    }
}

/// Records the result of the current order. That of any other order is a repetition or comes too
/// late, and is ignored.
fn finish(state: &mut v1::AcmeState, result: v1::AcmeOrderResult, now: u64) {
    let Some(order) = state.order.take_if(|order| order.epoch == result.epoch) else {
        return;
    };
    let covered = schedule::presented_names(state, now);
    let endangered = result.rejected.iter().find(|r| covered.contains(&r.name));
    // A name that the certificate does not cover has its own back-off, and delays no other name.
    let error = match endangered {
        _ if result.certificate.is_some() => None,
        _ if !result.error.is_empty() => Some(result.error),
        Some(rejection) => Some(format!("{}: {}", rejection.name, rejection.error)),
        None if result.rejected.is_empty() => Some("no certificate was issued".to_owned()),
        None => None,
    };
    let previous = state.backoff.take();
    state.backoff = error.map(|e| schedule::order_backoff(previous, e, result.retry_after_ms, now));

    let failing = &mut state.failing_names;
    for rejection in result.rejected {
        let name = rejection.name;
        let error = rejection.error;
        let delay = rejection.retry_after_ms;
        if order.names.contains(&name) {
            let at = failing.iter().position(|f| f.name == name);
            let previous = at.and_then(|at| failing.remove(at).backoff);
            let backoff = Some(schedule::name_backoff(previous, error, delay, now));
            failing.push(v1::AcmeFailingName { name, backoff });
        }
    }
    if let Some(certificate) = result.certificate {
        failing.retain(|f| !certificate.names.contains(&f.name));
        state.certificate = Some(v1::AcmeCertificate {
            directory: state.directory.clone(),
            issued_at_ms: now,
            renew_at_ms: schedule::renewal_time(&certificate, now),
            ..certificate
        });
    }
}
