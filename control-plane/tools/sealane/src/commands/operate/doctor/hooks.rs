//! Warns of hooks on this machine that would sign the mail of strangers.
use super::{Finding, warn};
use sealane_config::relay::HookConfig;
use sealane_wire::v1::{self, access_rule::Listener, document::Kind};
use serde::Deserialize;
use serde_json::Value;

/// Compares the section `checks` of a relay's configuration with the policy's submitters.
pub(super) fn check(checks: &Value, policy: &v1::PolicySet) -> Vec<Finding> {
    let trusted = policy
        .documents
        .iter()
        .find_map(|document| match &document.kind {
            Some(Kind::Submitter(submitter)) if needs_no_login(submitter) => Some(&submitter.name),
            _ => None,
        });
    let finding = |hook: &Value| {
        let hook = HookConfig::deserialize(hook)
            .ok()
            .filter(HookConfig::may_sign_forgeries)?;
        let text = format!(
            "{} is told that trusted clients, such as those of Submitter/{}, have logged in, so it may \
             sign a forgery that one of them passes on",
            hook.name, trusted?
        );
        let help =
            "give the hook trustIsLogin: false, or true if these clients send only your own mail";
        Some(warn("hook", text, help))
    };
    let hooks = checks["hooks"].as_array().into_iter().flatten();
    hooks.filter_map(finding).collect()
}

fn needs_no_login(submitter: &v1::SubmitterDocument) -> bool {
    !submitter.networks.is_empty()
        || submitter
            .listener()
            .any(|listener| listener == Listener::Mx)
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
            let policy = v1::PolicySet {
                revision: 1,
                documents: vec![v1::Document { kind }],
            };
            let checks = json!({ "hooks": [{
                "name": "dkim", "protocol": "milter", "url": "unix:/a",
                "submissions": submissions, "trustIsLogin": setting,
            }]});
            assert_eq!(check(&checks, &policy).len(), expected, "{checks}");
        }
    }
}
