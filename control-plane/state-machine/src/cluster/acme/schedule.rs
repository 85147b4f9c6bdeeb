//! When an order is due, and for which names. All times are in milliseconds.
use sealane_records::v1;
use sealane_types::HOUR_MS;
use std::collections::BTreeSet;

/// Maximum number of names in a certificate, which is the limit of Let's Encrypt.
pub const MAX_NAMES: usize = 100;

/// The delay after a first failure. It doubles with each further one, which allows four attempts in
/// the first hour. Let's Encrypt tolerates five failed validations of a name per hour.
const FIRST_DELAY_MS: u64 = 5 * 60_000;
const MAX_ORDER_DELAY_MS: u64 = 6 * HOUR_MS;
const MAX_NAME_DELAY_MS: u64 = 24 * HOUR_MS;
/// The longest delay for a name after its relay has started.
const RESTART_DELAY_MS: u64 = HOUR_MS / 2;
/// The longest Retry-After that is honoured.
const MAX_RETRY_AFTER_MS: u64 = 7 * 24 * HOUR_MS;
/// How often a policy host of the current certificate must have failed before an order may leave it
/// out. A relay's restart or a lost DNS reply then does not cost a name.
const GRACE_FAILURES: u32 = 2;

/// Returns the order that is due for the `wanted` names, without its lease.
pub(super) fn due_order(state: &v1::AcmeState, wanted: &[String], now: u64) -> Option<v1::AcmeOrder> {
    if state.backoff.as_ref().is_some_and(|b| is_waiting(b, now)) {
        return None;
    }
    let covered = covered_names(state, now);
    let backoff = |name: &String| {
        let failing = state.failing_names.iter().find(|f| f.name == *name);
        failing.and_then(|f| f.backoff.as_ref())
    };
    let certificate = state.certificate.as_ref();
    let renews = certificate.is_none_or(|c| now >= c.renew_at_ms);
    let presented = presented_names(state, now);
    let is_host = |name: &String| state.hosts.iter().any(|host| host.name == *name);

    let mut seen = BTreeSet::new();
    let distinct = wanted.iter().filter(|name| seen.insert(*name));
    let (kept, mut added): (Vec<&String>, Vec<&String>) = distinct.partition(|name| presented.contains(name));
    added.retain(|name| !backoff(name).is_some_and(|b| is_waiting(b, now)));
    // The CA may have refused the last order because of a new name, without naming it.
    if renews && state.backoff.is_some() && !kept.is_empty() {
        added.clear();
    }
    // Only a renewal drops names. Otherwise relays with different revisions of the policy would
    // keep replacing each other's certificate.
    let unwanted = covered.iter().filter(|n| !renews && !wanted.contains(n));
    let mut names: Vec<String> = kept.iter().copied().chain(unwanted).chain(added).cloned().collect();
    // The sort is stable, so only a relay's name can displace one that the certificate has.
    names.sort_by_key(|name| !is_host(name));
    names.truncate(MAX_NAMES);

    let due = names.iter().filter(|n| renews || !covered.contains(n));
    let due_names: Vec<String> = due.cloned().collect();
    let can_wait = certificate.is_some_and(|c| c.not_after_ms.saturating_sub(now) > MAX_ORDER_DELAY_MS);
    let has_grace = |name: &String| backoff(name).is_none_or(|b| b.failures < GRACE_FAILURES);
    let required_names: Vec<String> = kept
        .into_iter()
        .filter(|name| can_wait && names.contains(name) && (is_host(name) || has_grace(name)))
        .cloned()
        .collect();
    (!due_names.is_empty()).then(|| v1::AcmeOrder { names, required_names, due_names, ..Default::default() })
}

/// Returns the names that have an unexpired certificate from any CA.
pub(super) fn presented_names(state: &v1::AcmeState, now: u64) -> &[String] {
    match &state.certificate {
        Some(c) if now < c.not_after_ms => &c.names,
        _ => &[],
    }
}

/// Returns the names that have an unexpired certificate from the CA in use.
fn covered_names(state: &v1::AcmeState, now: u64) -> &[String] {
    match &state.certificate {
        Some(c) if c.directory == state.directory && now < c.not_after_ms => &c.names,
        _ => &[],
    }
}

/// Returns when a certificate that was issued `now` has a third of its lifetime left. A backdated
/// one is used for at least half of its remaining time, so that it cannot cause a loop of orders.
pub(super) fn renewal_time(certificate: &v1::AcmeCertificate, now: u64) -> u64 {
    let end = certificate.not_after_ms;
    let lifetime = end.saturating_sub(certificate.not_before_ms);
    (end - lifetime / 3).max(now.midpoint(end))
}

/// A failure in the future was recorded by a wrong clock, and must not stop renewals.
pub(super) fn is_waiting(backoff: &v1::AcmeBackoff, now: u64) -> bool {
    now < backoff.retry_at_ms && backoff.failed_at_ms <= now.saturating_add(HOUR_MS)
}

/// Returns the back-off after an order failed. `retry_after` is the delay that the CA asked for.
pub(super) fn order_backoff(
    previous: Option<v1::AcmeBackoff>,
    error: String,
    retry_after: u64,
    now: u64,
) -> v1::AcmeBackoff {
    next_backoff(previous, error, retry_after, MAX_ORDER_DELAY_MS, now)
}

/// Returns the back-off after a name failed. `retry_after` is the delay that the CA asked for.
pub(super) fn name_backoff(
    previous: Option<v1::AcmeBackoff>,
    error: String,
    retry_after: u64,
    now: u64,
) -> v1::AcmeBackoff {
    next_backoff(previous, error, retry_after, MAX_NAME_DELAY_MS, now)
}

/// Shortens the back-off of a name whose relay has started.
pub(super) fn shorten(backoff: &mut v1::AcmeBackoff) {
    let earliest = backoff.failed_at_ms.saturating_add(RESTART_DELAY_MS);
    backoff.retry_at_ms = backoff.retry_at_ms.min(earliest);
}

fn next_backoff(
    previous: Option<v1::AcmeBackoff>,
    error: String,
    retry_after: u64,
    max_delay: u64,
    now: u64,
) -> v1::AcmeBackoff {
    let earlier = previous.map_or(0, |b| b.failures);
    let delay = FIRST_DELAY_MS.saturating_mul(2u64.saturating_pow(earlier));
    let asked = retry_after.min(MAX_RETRY_AFTER_MS);
    v1::AcmeBackoff {
        failures: earlier.saturating_add(1),
        failed_at_ms: now,
        retry_at_ms: now.saturating_add(delay.min(max_delay).max(asked)),
        error,
    }
}
