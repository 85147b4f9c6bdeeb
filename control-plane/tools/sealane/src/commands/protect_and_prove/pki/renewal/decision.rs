//! Decides whether an identity is renewed, and with which dates. No I/O.
use super::is_due;
use sealane_runtime::identity::{Role, renewal::Issued};
use sealane_types::DAY_MS;
use sealane_wire::{DOCTOR_PREFIX, IDENTITY_DAYS, v1};

/// Why an identity is not renewed.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Refusal {
    #[error("the certificate is revoked")]
    Revoked,
    #[error("{0} is no member of the cluster")]
    NoMember(String),
    #[error("the certificate has more than a third of its lifetime left")]
    NotDue,
}

/// Whether another machine may ask for this identity. People and their programs get theirs from an administrator.
pub(super) fn is_of_a_machine(present: &Issued) -> bool {
    let is_timer = present.workload.role == Role::Viewer && present.workload.name.starts_with(DOCTOR_PREFIX);
    is_timer || matches!(present.workload.role, Role::Control | Role::Relay)
}

/// Returns the validity of the certificate that succeeds `present`.
pub(super) fn decide(present: &Issued, state: &v1::AttendRenewalsReply, now_ms: u64) -> Result<v1::Validity, Refusal> {
    let revocations = state.revocations.clone().unwrap_or_default();
    if revocations.refuses(&present.facts) {
        return Err(Refusal::Revoked);
    }
    let name = &present.workload.name;
    let is_node = present.workload.role == Role::Control;
    let machine = name.strip_prefix("relay-node-").or(name.strip_prefix(DOCTOR_PREFIX)).filter(|_| !is_node);
    let node = machine.map_or(name.clone(), |machine| format!("control-plane-{machine}"));
    // A relay is no member itself. It leaves with the node of its machine, if that has had one.
    if !state.members.contains(&node) && (is_node || state.former_members.contains(&node)) {
        return Err(Refusal::NoMember(node));
    }
    // An early renewal would let a second key avoid the period in which it is noticed.
    if !is_due(&present.validity, now_ms) {
        return Err(Refusal::NotDue);
    }
    let mut validity = successor(present.validity, IDENTITY_DAYS, now_ms);
    // A reinstated identity's new key is accepted only with a date after the revocation. Dates have whole seconds.
    if let Some(revocation) = revocations.of(&present.facts.identity) {
        validity.not_before_ms = validity.not_before_ms.max((revocation.at_ms / 1000 + 1) * 1000);
    }
    Ok(validity)
}

/// Returns a validity of `days` from today. It also covers the `present` one from its issue on, so that the renewal
/// stays valid if the clock turns out to be wrong.
pub(super) fn successor(present: v1::Validity, days: u16, now_ms: u64) -> v1::Validity {
    let lifetime_ms = u64::from(days) * DAY_MS;
    let today_ms = now_ms - now_ms % DAY_MS;
    let issued_ms = present.not_before_ms.max(present.not_after_ms.saturating_sub(lifetime_ms + DAY_MS));
    v1::Validity {
        not_before_ms: issued_ms.min(today_ms.saturating_sub(DAY_MS)),
        not_after_ms: present.not_after_ms.max(today_ms + lifetime_ms),
    }
}

/// Returns the validity with which a certificate stays usable for a month, or `None` if it lasts another day.
///
/// With the same key and no later start, a revocation refuses the result if it refuses the `present` one. So an
/// extension needs no answer from the cluster, which may be out of reach because of this very certificate.
pub(super) fn extension(present: v1::Validity, now_ms: u64) -> Option<v1::Validity> {
    let is_usable = present.covers(now_ms) && present.covers(now_ms + DAY_MS);
    (!is_usable).then(|| v1::Validity {
        not_before_ms: present.not_before_ms.min(now_ms.saturating_sub(DAY_MS)),
        not_after_ms: present.not_after_ms.max(now_ms + 30 * DAY_MS),
    })
}
