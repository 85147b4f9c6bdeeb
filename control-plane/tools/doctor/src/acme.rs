//! Checks the certificate that the relays obtain by ACME.
use super::{Finding, fail, ok, runbook, under, warn};
use sealane_admin_client::{
    acme::{Usage, describe, in_use},
    text::age,
    unreached,
};
use sealane_cluster_admin::Cluster;
use sealane_policy::mta_sts_host;
use sealane_runtime::world::now_ms;
use sealane_wire::v1::{self, document::Kind};

const SUBJECT: &str = "ACME certificate";
const RETRY: &str =
    "it is retried automatically; sealane certificate renew retries now, but counts against the CA's rate limits";

/// Checks the certificate if the relays use ACME, and then also returns its state.
pub async fn check(cluster: &Cluster, policy: &v1::PolicySet, usage: Usage) -> (Vec<Finding>, Option<v1::AcmeState>) {
    match in_use(cluster, usage).await {
        Ok(Some(state)) => (under(runbook::ACME, evaluate(&state, policy, now_ms())).collect(), Some(state)),
        Ok(None) => (Vec::new(), None),
        Err(e) => {
            let finding = warn(SUBJECT, unreached::describe(&e), "try again");
            (vec![finding], None)
        }
    }
}

fn evaluate(state: &v1::AcmeState, policy: &v1::PolicySet, now: u64) -> Vec<Finding> {
    let mut all = vec![validity(state, now)];
    if let Some(backoff) = &state.backoff {
        let text = format!("the last order failed: {}", describe(backoff));
        all.push(warn(SUBJECT, text, RETRY));
    }
    let policy_hosts = policy.documents.iter().filter_map(|d| match &d.kind {
        Some(Kind::Domain(d)) if d.mta_sts.is_some() => Some(mta_sts_host(&d.name)),
        _ => None,
    });
    let hosts = state.hosts.iter().map(|host| host.name.clone());
    for name in hosts.chain(policy_hosts) {
        let failing = state.failing_names.iter().find(|f| f.name == name);
        let is_missing = |c: &v1::AcmeCertificate| !c.names.contains(&name);
        let is_missing = state.certificate.as_ref().is_some_and(is_missing);
        let is_hostname = state.hosts.iter().any(|h| h.is_hostname && h.name == name);
        if is_missing && is_hostname {
            let text = format!("it lacks {name}, the host name of a relay");
            let help = "clients that verify certificates refuse that relay until an order adds it";
            all.push(fail(SUBJECT, text, help));
        }
        if let Some(backoff) = failing.and_then(|f| f.backoff.as_ref()) {
            let help = format!("it must lead to port 443 of the relays; {RETRY}");
            let text = format!("{name} was not validated: {}", describe(backoff));
            all.push(warn(SUBJECT, text, help));
        } else if is_missing && !is_hostname {
            let help = "the next order adds it, unless the certificate has 100 names already";
            all.push(warn(SUBJECT, format!("it lacks {name}"), help));
        }
    }
    all
}

fn validity(state: &v1::AcmeState, now: u64) -> Finding {
    let help = "see sealane certificate show, and the relays' log";
    let Some(certificate) = &state.certificate else {
        let text = "there is none yet, so the relays present a self-signed one";
        return warn(SUBJECT, text, help);
    };
    let Some(left) = certificate.not_after_ms.checked_sub(now) else {
        return fail(SUBJECT, "the certificate has expired", help);
    };
    let text = format!("valid for another {}", age(left));
    let is_overdue = now > certificate.renew_at_ms.midpoint(certificate.not_after_ms);
    if is_overdue { warn(SUBJECT, format!("{text}; its renewal is overdue"), help) } else { ok(SUBJECT, text) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Severity;

    #[test]
    fn only_an_expired_certificate_fails() {
        let mut state = v1::AcmeState::default();
        assert_eq!(validity(&state, 0).severity, Severity::Warn);
        state.certificate = Some(v1::AcmeCertificate { renew_at_ms: 60, not_after_ms: 90, ..Default::default() });
        let found = [61, 80, 91].map(|now| validity(&state, now).severity);
        assert_eq!(found, [Severity::Ok, Severity::Warn, Severity::Fail]);
    }
}
