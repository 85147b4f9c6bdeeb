//! The Secret with the key that encrypts the control plane's volumes.
//!
//! The operator creates it only for a new cluster, and never changes it. An existing cluster is
//! encrypted only if an administrator creates the Secret.
use crate::{context::Context, events::CONTROLLER, failure::Failure, observe::Observation};
use k8s_openapi::{
    ByteString,
    api::{apps::v1::StatefulSet, core::v1::Secret},
};
use kube::{Api, ResourceExt, api::PostParams};
use sealane_crd::RelayCluster;
use sealane_plan::{ValidCluster, build, names::VOLUME_KEY_ENTRY};

/// Annotation of a RelayCluster. If it is `off`, a new cluster gets no key.
const ANNOTATION: &str = "sealane.io/encryption";

/// Returns whether the control plane gets its key from the Secret, after creating that for a new
/// cluster.
pub(crate) async fn ensure(
    context: &Context,
    cluster: &RelayCluster,
    valid: &ValidCluster,
    seen: &Observation,
) -> Result<bool, Failure> {
    if valid.has_own_volume_key() {
        return Ok(false);
    }
    let name = valid.names().volume_key();
    let api: Api<Secret> = Api::namespaced(context.client.clone(), valid.names().namespace());
    let found = api.get_opt(&name).await;
    if found
        .map_err(Failure::api(format!("read Secret {name}")))?
        .is_some()
    {
        return Ok(true);
    }
    if seen
        .stateful_set
        .as_ref()
        .is_some_and(|set| mounts(set, &name))
    {
        return Err(Failure::VolumeKeyLost(name));
    }
    let observed = &seen.observed;
    let is_new =
        seen.stateful_set.is_none() && observed.volumes.is_empty() && !observed.bootstrapped;
    if !is_new
        || cluster
            .annotations()
            .get(ANNOTATION)
            .is_some_and(|value| value == "off")
    {
        return Ok(false);
    }
    let key = data_encoding::HEXLOWER.encode(&rand::random::<[u8; 32]>()) + "\n";
    let secret = Secret {
        metadata: build::secret_meta(valid, name.clone(), true),
        data: Some([(VOLUME_KEY_ENTRY.to_owned(), ByteString(key.into()))].into()),
        ..Secret::default()
    };
    let post = PostParams {
        field_manager: Some(CONTROLLER.to_owned()),
        ..PostParams::default()
    };
    let created = api.create(&post, &secret).await;
    created.map_err(Failure::api(format!("write Secret {name}")))?;
    Ok(true)
}

fn mounts(set: &StatefulSet, secret: &str) -> bool {
    let pod = set.spec.as_ref().and_then(|s| s.template.spec.as_ref());
    let volumes = pod.iter().flat_map(|pod| pod.volumes.iter().flatten());
    let mut secrets = volumes.filter_map(|v| v.secret.as_ref()?.secret_name.as_deref());
    secrets.any(|name| name == secret)
}
