//! Applies the built objects with server-side apply, and deletes those that are no longer wanted.
//!
//! Every pass applies all objects. An unchanged object causes no write and no event, and manual
//! edits are reverted. Only objects that this RelayCluster owns, or that have its labels, are
//! changed or deleted.
use crate::{context::Context, events::CONTROLLER, failure::Failure};
use kube::{
    Api, Resource, ResourceExt,
    api::{
        ApiResource, DeleteParams, DynamicObject, ListParams, Patch, PatchParams, Preconditions, PropagationPolicy,
        TypeMeta,
    },
    core::PartialObjectMeta,
};
use sealane_plan::{ValidCluster, names};

/// Applies all objects, and then prunes obsolete ones of the given `kinds`. Returns the applied
/// objects as the API server now has them, with their statuses.
pub(crate) async fn apply(
    context: &Context,
    valid: &ValidCluster,
    objects: &[DynamicObject],
    kinds: Vec<ApiResource>,
) -> Result<Vec<DynamicObject>, Failure> {
    let mut there = Vec::new();
    for kind in kinds {
        let ours = list(context, valid, &kind).await?;
        there.push((kind, ours));
    }
    let mut applied = Vec::with_capacity(objects.len());
    for object in objects {
        let of_its_kind = there.iter().find(|(k, _)| is_of(k, object.types.as_ref()));
        let Some((kind, ours)) = of_its_kind else {
            continue;
        };
        let name = object.name_any();
        if !ours.iter().any(|o| o.name_any() == name) {
            is_free(context, valid, kind, &name).await?;
        }
        applied.push(put(context, valid, kind, object).await?);
    }
    for (kind, ours) in there {
        let wanted = |name: &str| {
            let mut same = objects.iter().filter(|o| is_of(&kind, o.types.as_ref()));
            same.any(|o| o.metadata.name.as_deref() == Some(name))
        };
        prune(context, valid, &kind, ours, wanted).await?;
    }
    Ok(applied)
}

/// Lists the objects of one kind that have this RelayCluster's labels.
async fn list(
    context: &Context,
    valid: &ValidCluster,
    kind: &ApiResource,
) -> Result<Vec<PartialObjectMeta<DynamicObject>>, Failure> {
    let n = valid.names();
    let api: Api<PartialObjectMeta<DynamicObject>> = Api::namespaced_with(context.client.clone(), n.namespace(), kind);
    let (key, value) = names::MANAGED_BY;
    let chosen = format!("{key}={value},{}={}", names::CLUSTER_LABEL, n.cluster());
    let found = api.list(&ListParams::default().labels(&chosen)).await;
    let found = found.map_err(Failure::api(format!("list {}", kind.plural)))?;
    Ok(found.items)
}

fn is_owned(object: &impl Resource, valid: &ValidCluster) -> bool {
    object.owner_references().iter().any(|o| o.controller == Some(true) && o.uid == valid.uid())
}

/// Fails if an object of this name exists and is not ours. Applying would take it over, and it
/// would later be deleted with the RelayCluster.
async fn is_free(context: &Context, valid: &ValidCluster, kind: &ApiResource, name: &str) -> Result<(), Failure> {
    let api: Api<DynamicObject> = Api::namespaced_with(context.client.clone(), valid.names().namespace(), kind);
    let found = api.get_metadata_opt(name).await;
    let found = found.map_err(Failure::api(format!("read {} {name}", kind.kind)))?;
    if found.is_some_and(|o| !is_owned(&o, valid)) {
        return Err(Failure::NameTaken {
            kind: kind.kind.clone(),
            name: name.to_owned(),
            cluster: valid.names().cluster().to_owned(),
        });
    }
    Ok(())
}

fn is_of(kind: &ApiResource, types: Option<&TypeMeta>) -> bool {
    types.is_some_and(|t| t.api_version == kind.api_version && t.kind == kind.kind)
}

async fn put(
    context: &Context,
    valid: &ValidCluster,
    kind: &ApiResource,
    object: &DynamicObject,
) -> Result<DynamicObject, Failure> {
    let api: Api<DynamicObject> = Api::namespaced_with(context.client.clone(), valid.names().namespace(), kind);
    let name = object.name_any();
    let ours = PatchParams::apply(CONTROLLER).force();
    let applied = api.patch(&name, &ours, &Patch::Apply(object)).await;
    applied.map_err(Failure::api(format!("apply {} {name}", kind.kind)))
}

/// Deletes the objects that this RelayCluster owns but no longer wants.
async fn prune(
    context: &Context,
    valid: &ValidCluster,
    kind: &ApiResource,
    ours: Vec<PartialObjectMeta<DynamicObject>>,
    wanted: impl Fn(&str) -> bool,
) -> Result<(), Failure> {
    let n = valid.names();
    let api: Api<PartialObjectMeta<DynamicObject>> = Api::namespaced_with(context.client.clone(), n.namespace(), kind);
    for object in ours {
        let going = object.meta().deletion_timestamp.is_some();
        let name = object.name_any();
        if !is_owned(&object, valid) || going || wanted(&name) {
            continue;
        }
        tracing::info!(
            kind = kind.kind,
            %name,
            namespace = n.namespace(),
            "deleted an object that is no longer needed"
        );
        let this_one = DeleteParams {
            propagation_policy: Some(PropagationPolicy::Background),
            preconditions: Some(Preconditions { uid: object.uid(), resource_version: None }),
            ..DeleteParams::default()
        };
        let deleted = api.delete(&name, &this_one).await;
        ignore_missing(deleted).map_err(Failure::api(format!("delete {} {name}", kind.kind)))?;
    }
    Ok(())
}

/// Treats a deletion as successful if the object is already gone, or was replaced by another of the
/// same name.
pub(crate) fn ignore_missing<T>(deleted: kube::Result<T>) -> kube::Result<()> {
    match deleted {
        Ok(_) => Ok(()),
        Err(kube::Error::Api(s)) if s.is_not_found() || s.is_conflict() => Ok(()),
        Err(e) => Err(e),
    }
}
