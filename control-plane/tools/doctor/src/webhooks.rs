//! Checks that events reach the webhooks.
//!
//! The findings are warnings, because mail does not wait for webhooks.
use super::{Finding, ok, warn};
use sealane_admin_client::webhooks::{Problem, problems};
use sealane_cluster_admin::Cluster;
use sealane_runtime::world::now_ms;
use sealane_wire::v1::{self, document::Kind};

pub(super) async fn check(cluster: &Cluster, policy: &v1::PolicySet) -> Vec<Finding> {
    // Without webhooks, the nodes may be too old for the call.
    let is_webhook = |d: &v1::Document| matches!(d.kind, Some(Kind::Webhook(_)));
    if !policy.documents.iter().any(is_webhook) {
        return Vec::new();
    }
    match cluster.list_webhooks().await {
        Ok(overview) => {
            let states = overview.webhooks.iter().filter_map(|w| w.state.as_ref());
            states.flat_map(|state| evaluate(state, now_ms())).collect()
        }
        Err(e) => {
            let text = format!("their state is unknown: {e}");
            vec![warn("webhooks", text, "try again: sealane webhook list")]
        }
    }
}

fn evaluate(state: &v1::WebhookState, now_ms: u64) -> Vec<Finding> {
    let subject = format!("Webhook/{}", state.name);
    let found = problems(state, now_ms);
    if found.is_empty() {
        let delivered = state.totals.as_ref().map_or(0, |totals| totals.delivered);
        return vec![ok(&subject, format!("{delivered} events delivered"))];
    }
    let help = |problem: &Problem| match problem {
        Problem::Failing { .. } => format!(
            "repair the endpoint, and try it: sealane webhook test {}. \
             Events are retried for three days, and mail is not delayed",
            state.name
        ),
        Problem::Behind { .. } => "make the endpoint answer faster, or send it less with `events`".to_owned(),
        Problem::Lost { .. } => "`sealane events` prints those that the log still has".to_owned(),
    };
    let finding = |problem: &Problem| warn(&subject, problem.to_string(), help(problem));
    found.iter().map(finding).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Severity;

    #[test]
    fn a_failing_webhook_is_named_with_the_way_to_try_it() {
        let mut state = v1::WebhookState { name: "app".into(), backlog: 3, ..Default::default() };
        let healthy = ok("Webhook/app", "0 events delivered");
        assert_eq!(evaluate(&state, 9), [healthy]);
        state.totals = Some(v1::WebhookTotals {
            last_failure_ms: 5,
            last_failure: "Connection refused".into(),
            ..Default::default()
        });
        let found = evaluate(&state, 9);
        assert_eq!(Severity::worst(&found), Severity::Warn);
        assert!(found[0].text.starts_with("failing: Connection refused"));
        assert!(found[0].help.contains("sealane webhook test app"));
    }
}
