//! Warns of the hooks of this machine's relay that are down, or would sign the mail of strangers.
use super::{Finding, advise};
use futures_util::future::join_all;
use sealane_config::relay::HookConfig;
use sealane_doctor::hook_failure;
use sealane_mail_checks::{Settings, probe_hook};
use sealane_wire::v1::{self, access_rule::Listener, document::Kind};
use serde::Deserialize;
use serde_json::Value;
use std::time::Duration;

/// Timeout for connecting to a hook.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// Connects to each hook in the section `checks` of a relay's configuration. The relay itself notices a
/// failure only when mail arrives.
pub(super) async fn probe(checks: &Value) -> Vec<Finding> {
    let finding = async |hook: &Value| {
        let hook = HookConfig::deserialize(hook).ok()?;
        let failure = match tokio::time::timeout(PROBE_TIMEOUT, probe_hook(&hook)).await {
            // The relay's account may have a right that ours lacks.
            Ok(Err(e)) if e.kind() == std::io::ErrorKind::PermissionDenied => return None,
            Ok(connected) => connected.err()?.to_string(),
            Err(_) => "no answer".to_owned(),
        };
        let failure = format!("it takes no connection from this machine ({failure})");
        Some(hook_failure(&hook.name, &failure, Settings::from(&hook).fails_open))
    };
    let hooks = checks["hooks"].as_array().into_iter().flatten();
    join_all(hooks.map(finding)).await.into_iter().flatten().collect()
}

/// Compares the section `checks` of a relay's configuration with the policy's submitters.
pub(super) fn check(checks: &Value, policy: &v1::PolicySet) -> Vec<Finding> {
    let trusted = policy.documents.iter().find_map(|document| match &document.kind {
        Some(Kind::Submitter(submitter)) if needs_no_login(submitter) => Some(&submitter.name),
        _ => None,
    });
    let finding = |hook: &Value| {
        let hook = HookConfig::deserialize(hook).ok().filter(HookConfig::may_sign_forgeries)?;
        let text = format!(
            "{} is told that trusted clients, such as those of Submitter/{}, have logged in, so it may \
             sign a forgery that one of them passes on",
            hook.name, trusted?
        );
        let help = "give the hook trustIsLogin: false, or true if these clients send only your own mail";
        Some(advise("hook", text, help))
    };
    let hooks = checks["hooks"].as_array().into_iter().flatten();
    hooks.filter_map(finding).collect()
}

fn needs_no_login(submitter: &v1::SubmitterDocument) -> bool {
    !submitter.networks.is_empty() || submitter.listener().any(|listener| listener == Listener::Mx)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_milter_that_takes_a_network_for_a_login_by_default_gets_a_warning() {
        for (network, submissions, setting, expected) in [
            (Some("10.0.0.0/8"), true, None, 1),
            (Some("10.0.0.0/8"), true, Some(false), 0),
            (Some("10.0.0.0/8"), true, Some(true), 0),
            (Some("10.0.0.0/8"), false, None, 0),
            (None, true, None, 0),
        ] {
            let kind = Some(Kind::Submitter(v1::SubmitterDocument {
                networks: Vec::from_iter(network.map(String::from)),
                ..Default::default()
            }));
            let policy = v1::PolicySet { revision: 1, documents: vec![v1::Document { kind }] };
            let checks = json!({ "hooks": [{
                "name": "dkim", "protocol": "milter", "url": "unix:/a",
                "submissions": submissions, "trustIsLogin": setting,
            }]});
            assert_eq!(check(&checks, &policy).len(), expected, "{checks}");
        }
    }
}
