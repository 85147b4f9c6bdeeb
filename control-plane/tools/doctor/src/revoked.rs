//! Tells which unreachable nodes are revoked, because no repair of their network brings them back.
use super::{Finding, warn};
use sealane_cluster_admin::Cluster;
use sealane_wire::v1::{self, pki_client::PkiClient};

/// Returns a finding for each of the `unreachable` nodes whose identity has a revocation.
pub(super) async fn check(cluster: &Cluster, unreachable: &[&v1::NodeInfo]) -> Vec<Finding> {
    if unreachable.is_empty() {
        return Vec::new();
    }
    let listed = cluster.ask_first(|c| async move {
        let request = v1::ListRevocationsRequest {};
        PkiClient::new(c).list_revocations(request).await
    });
    // A cluster that cannot list revocations is too old to have any, or is reported elsewhere.
    let revocations = listed.await.map(|reply| reply.revocations);
    evaluate(unreachable, &revocations.unwrap_or_default())
}

fn evaluate(unreachable: &[&v1::NodeInfo], revocations: &[v1::Revocation]) -> Vec<Finding> {
    let finding = |node: &&v1::NodeInfo| {
        let identity = format!("control/{}", node.name);
        let is_locked_out = |r: &v1::Revocation| r.identity == identity && r.accepted_keys.is_empty();
        revocations.iter().any(is_locked_out).then(|| {
            let text = format!("{} is revoked, so the other nodes refuse it", node.name);
            let help = "give it a new certificate and run sealane pki reinstate, or replace the node";
            warn("revocation", text, help).about(&node.name)
        })
    };
    unreachable.iter().filter_map(finding).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_node_that_is_revoked_and_not_reinstated_is_named() {
        let node = |name: &str| v1::NodeInfo { name: name.into(), ..Default::default() };
        let revocation = |identity: &str, accepted_keys| v1::Revocation {
            identity: identity.into(),
            accepted_keys,
            ..Default::default()
        };
        let revocations = [
            revocation("control/a", Vec::new()),
            revocation("control/b", vec!["new".into()]),
            revocation("relay/c", Vec::new()),
        ];
        let found = evaluate(&[&node("a"), &node("b"), &node("c")], &revocations);
        let texts: Vec<_> = found.iter().map(|f| &*f.text).collect();
        assert_eq!(texts, ["a is revoked, so the other nodes refuse it"]);
    }
}
