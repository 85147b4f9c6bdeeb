//! Stores fetched MTA-STS policies in the control plane, so that they survive a restart of the
//! relay.
use crate::resolve::sts::{Mode, StsPolicy, StsPolicyStore};
use futures_util::future::BoxFuture;
use sealane_client::{Members, TransportClient};
use sealane_wire::v1::{StsPolicyRecord, sts_policy_record};
use tonic::{Code, Status};

/// The cluster-wide cache of MTA-STS policies.
#[derive(Debug)]
pub(crate) struct StsPolicyCache(TransportClient);

impl StsPolicyCache {
    pub(crate) fn new(members: Members) -> Self {
        Self(TransportClient::new(members))
    }
}

impl StsPolicyStore for StsPolicyCache {
    fn stored_policy<'a>(&'a self, domain: &'a str) -> BoxFuture<'a, Result<Option<StsPolicy>, String>> {
        Box::pin(async move { from_answer(self.0.sts_policy(domain).await) })
    }

    fn save_policy<'a>(&'a self, domain: &'a str, policy: &'a StsPolicy) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            if let Err(error) = self.0.keep_sts_policy(domain, to_record(policy)).await {
                let error = format!("{error:#}");
                tracing::warn!(domain, error, "the cluster does not keep the MTA-STS policy");
            }
        })
    }
}

/// Converts the control plane's response. An older control plane, which does not implement the call
/// or has no access rule for it, counts as having no policy.
fn from_answer(answer: anyhow::Result<Option<StsPolicyRecord>>) -> Result<Option<StsPolicy>, String> {
    match answer {
        Ok(record) => Ok(record.map(from_record)),
        Err(error) => match error.downcast_ref().map(Status::code) {
            Some(Code::Unimplemented | Code::PermissionDenied) => Ok(None),
            _ => Err(format!("{error:#}")),
        },
    }
}

fn from_record(record: StsPolicyRecord) -> StsPolicy {
    StsPolicy {
        mode: match record.mode() {
            sts_policy_record::Mode::Enforce => Mode::Enforce,
            sts_policy_record::Mode::Testing => Mode::Testing,
            _ => Mode::None,
        },
        id: record.id,
        mx: record.mx,
        max_age: record.max_age_s,
        fetched_at: record.fetched_at_ms,
    }
}

fn to_record(policy: &StsPolicy) -> StsPolicyRecord {
    let mode = match policy.mode {
        Mode::Enforce => sts_policy_record::Mode::Enforce,
        Mode::Testing => sts_policy_record::Mode::Testing,
        Mode::None => sts_policy_record::Mode::None,
    };
    StsPolicyRecord {
        id: policy.id.clone(),
        mode: mode.into(),
        mx: policy.mx.clone(),
        max_age_s: policy.max_age,
        fetched_at_ms: policy.fetched_at,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_control_plane_without_the_call_keeps_no_policy() {
        let convert = |code| {
            let error = anyhow::Error::new(Status::new(code, "no")).context("node".to_owned());
            from_answer(Err(error))
        };
        assert_eq!(convert(Code::Unimplemented), Ok(None));
        assert_eq!(convert(Code::PermissionDenied), Ok(None));
        assert!(convert(Code::Unavailable).is_err());
        assert!(from_answer(Err(anyhow::anyhow!("no answer"))).is_err());
    }
}
