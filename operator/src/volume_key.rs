//! The Secret with the key that encrypts the control plane's volumes.
//!
//! The operator creates it only for a new cluster, and never changes it. An existing cluster is
//! encrypted only if an administrator creates the Secret.
use crate::{context::Context, events::CONTROLLER, failure::Failure, observe::Observation, status};
use k8s_openapi::{
    ByteString,
    api::{apps::v1::StatefulSet, core::v1::Secret},
};
use kube::{Api, ResourceExt, api::PostParams};
use sealane_crd::RelayCluster;
use sealane_plan::{
    ValidCluster, build,
    conditions::DesiredCondition,
    names::VOLUME_KEY_ENTRY,
    volume_key::{self, KeySecret},
};
use sealane_volume_key::WrappingKeys;

/// Annotation of a RelayCluster. If it is `off`, a new cluster gets no key.
const ANNOTATION: &str = "sealane.io/encryption";

/// Compares the Secret with the keys that the volumes need, and returns the condition VolumeKeyReady.
/// Returns `None` if the cluster does not use the Secret.
pub(crate) async fn check(
    context: &Context,
    cluster: &RelayCluster,
    valid: &ValidCluster,
    seen: &Observation,
) -> Result<Option<DesiredCondition>, Failure> {
    if valid.has_own_volume_key() {
        return Ok(None);
    }
    let name = valid.names().volume_key();
    let api: Api<Secret> = Api::namespaced(context.client.clone(), valid.names().namespace());
    let found = api.get_opt(&name).await;
    let found = found.map_err(Failure::api(format!("read Secret {name}")))?;
    let members = status::members(cluster, &seen.observed, seen.replies.as_ref());
    let keys = found.map(|secret| {
        let entry = secret.data.unwrap_or_default().remove(VOLUME_KEY_ENTRY);
        WrappingKeys::parse(&entry.unwrap_or_default().0)
    });
    let secret = match keys {
        None => KeySecret::Missing,
        Some(Err(why)) => KeySecret::Malformed(why.to_string()),
        Some(Ok(keys)) => {
            let needed = members.iter().filter_map(|m| m.volume_key_fingerprint.clone());
            KeySecret::Opens(needed.filter(|f| keys.contains(f)).collect())
        }
    };
    let is_mounted = seen.stateful_set.iter().any(|set| mounts(set, &name));
    Ok(volume_key::check(valid.names(), &secret, is_mounted, &members))
}

/// Creates the Secret if the cluster is new and needs it. Returns whether it did.
pub(crate) async fn create(
    context: &Context,
    cluster: &RelayCluster,
    valid: &ValidCluster,
    seen: &Observation,
) -> Result<bool, Failure> {
    let observed = &seen.observed;
    let is_new = seen.stateful_set.is_none() && observed.volumes.is_empty() && !observed.bootstrapped;
    if !is_new
        || valid.has_own_volume_key()
        || cluster.annotations().get(ANNOTATION).is_some_and(|value| value == "off")
    {
        return Ok(false);
    }
    let name = valid.names().volume_key();
    let api: Api<Secret> = Api::namespaced(context.client.clone(), valid.names().namespace());
    let key = data_encoding::HEXLOWER.encode(&rand::random::<[u8; 32]>()) + "\n";
    let secret = Secret {
        metadata: build::secret_meta(valid, name.clone(), true),
        data: Some([(VOLUME_KEY_ENTRY.to_owned(), ByteString(key.into()))].into()),
        ..Secret::default()
    };
    let post = PostParams { field_manager: Some(CONTROLLER.to_owned()), ..PostParams::default() };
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
