//! Empties the identity Secrets of workloads that were removed from the spec.
//!
//! The operator may not delete Secrets. If one kept its content, and its workload was switched on
//! again after a CA rotation, its bundle would make the cluster trust the retired CA again.
use crate::{context::Context, events::CONTROLLER, failure::Failure};
use k8s_openapi::api::core::v1::Secret;
use kube::{Api, ResourceExt, api::PostParams};
use sealane_crd::{Issuer, RelayCluster};
use sealane_plan::{ValidCluster, names};

/// Whether the status records a console's identity that has not been withdrawn.
pub(crate) fn has_console_identity(cluster: &RelayCluster) -> bool {
    cluster.status.as_ref().is_some_and(|s| s.console_identity)
}

/// Withdraws the console's identity after it was removed from the spec.
pub(crate) async fn withdraw_console(
    context: &Context,
    cluster: &RelayCluster,
    valid: &ValidCluster,
) -> Result<(), Failure> {
    if valid.spec().console.is_some() || !has_console_identity(cluster) {
        return Ok(());
    }
    let n = valid.names();
    withdraw_privileged(context, valid, &n.console(), &n.console_identity()).await
}

/// Withdraws an identity that is as valuable as an administrator's, so cert-manager's copy is emptied
/// too. Call this after the Certificate has been deleted, or cert-manager would issue another.
pub(crate) async fn withdraw_privileged(
    context: &Context,
    valid: &ValidCluster,
    workload: &str,
    secret: &str,
) -> Result<(), Failure> {
    withdraw(context, valid, secret).await?;
    if valid.spec().certificates.issuer == Issuer::CertManager {
        withdraw(context, valid, &valid.names().issued(workload)).await?;
    }
    Ok(())
}

/// Empties the Secret `name`, if it exists and has the label of a RelayCluster.
pub(crate) async fn withdraw(context: &Context, valid: &ValidCluster, name: &str) -> Result<(), Failure> {
    let api: Api<Secret> = Api::namespaced(context.client.clone(), valid.names().namespace());
    let found = api.get_opt(name).await;
    let found = found.map_err(Failure::api(format!("read Secret {name}")))?;
    let is_ours = |secret: &Secret| secret.labels().contains_key(names::CLUSTER_LABEL);
    let Some(mut secret) = found.filter(is_ours) else {
        return Ok(());
    };
    let before = secret.data.take();
    // The API server requires that a Secret of this type keeps its entries.
    if secret.type_.as_deref() == Some("kubernetes.io/tls") {
        let mut entries = before.clone().unwrap_or_default();
        entries.values_mut().for_each(|value| value.0.clear());
        secret.data = Some(entries);
    }
    if secret.data != before {
        let post = PostParams { field_manager: Some(CONTROLLER.to_owned()), ..PostParams::default() };
        let written = api.replace(name, &post, &secret).await;
        written.map_err(Failure::api(format!("write Secret {name}")))?;
    }
    Ok(())
}
