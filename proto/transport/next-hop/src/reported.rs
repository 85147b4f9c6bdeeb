//! The published policy of a host, in the terms of TLS reports (RFC 8460 section 4.4).
use crate::{
    Resolved,
    sts::{Mode, StsPolicy},
};
use sealane_tls_policy::{HostSecurity, Tlsa};

/// The kind of a policy.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum PolicyKind {
    /// "tlsa".
    Tlsa,
    /// "sts".
    Sts,
    /// "no-policy-found".
    #[default]
    None,
}

/// The policy that a session with a host has to meet.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReportedPolicy {
    /// The policy type. DANE takes precedence over MTA-STS (RFC 8461 section 2).
    pub kind: PolicyKind,
    /// TLSA records, or lines of the MTA-STS policy.
    pub policy: Vec<String>,
    /// The `mx` patterns of the MTA-STS policy.
    pub mx_host: Vec<String>,
}

impl Resolved {
    /// Returns the policy to report for sessions with `host`.
    pub fn reported(&self, host: &str) -> ReportedPolicy {
        let evidence = self.evidence(host);
        let (kind, policy, mx_host) = match (&evidence.security, &self.sts) {
            (HostSecurity::Secure(Tlsa::Usable | Tlsa::Unusable | Tlsa::Error), _) => {
                let records = evidence.records.iter().map(ToString::to_string);
                (PolicyKind::Tlsa, records.collect(), Vec::new())
            }
            (_, Some(sts)) if sts.mode != Mode::None => return self.reported_sts(),
            _ => (PolicyKind::None, Vec::new(), Vec::new()),
        };
        ReportedPolicy { kind, policy, mx_host }
    }

    /// Returns the MTA-STS policy to report, even if DANE applies. It is empty if none was fetched.
    pub fn reported_sts(&self) -> ReportedPolicy {
        let sts = self.sts.as_deref();
        ReportedPolicy {
            kind: PolicyKind::Sts,
            policy: sts.map(lines).unwrap_or_default(),
            mx_host: sts.map(|sts| sts.mx.clone()).unwrap_or_default(),
        }
    }
}

fn lines(sts: &StsPolicy) -> Vec<String> {
    let mut lines = vec!["version: STSv1".to_owned(), format!("mode: {}", sts.mode)];
    lines.extend(sts.mx.iter().map(|mx| format!("mx: {mx}")));
    lines.push(format!("max_age: {}", sts.max_age));
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{HostEvidence, TlsaRecord};
    use sealane_tls_policy::MxSecurity;
    use std::{collections::BTreeMap, sync::Arc};

    #[test]
    fn dane_is_reported_before_mta_sts_and_that_before_nothing() {
        let record = TlsaRecord { usage: 3, selector: 1, matching: 1, data: vec![0xab; 2] };
        let evidence = HostEvidence {
            security: HostSecurity::Secure(Tlsa::Usable),
            base: "a.example".into(),
            records: vec![record],
        };
        let sts =
            |mode| StsPolicy { id: "1".into(), mode, mx: vec!["*.example".into()], max_age: 86_400, fetched_at: 0 };
        let mut resolved = Resolved {
            hops: Vec::new(),
            better_mx_failure: None,
            worse_mx_failure: None,
            mx: MxSecurity::Secure,
            hosts: BTreeMap::from([("a.example".to_owned(), Arc::new(evidence))]),
            sts: Some(Arc::new(sts(Mode::Enforce))),
            sts_problems: Default::default(),
        };
        let a = resolved.reported("a.example");
        assert_eq!((a.kind, a.policy), (PolicyKind::Tlsa, vec!["3 1 1 abab".to_owned()]));
        let b = resolved.reported("b.example");
        let lines = "version: STSv1, mode: enforce, mx: *.example, max_age: 86400";
        assert_eq!((b.kind, b.policy.join(", ").as_str()), (PolicyKind::Sts, lines));
        assert_eq!(b.mx_host, ["*.example"]);
        resolved.sts = Some(Arc::new(sts(Mode::None)));
        assert_eq!(resolved.reported("b.example").kind, PolicyKind::None);
    }
}
