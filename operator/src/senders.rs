//! What concerns the pods that send mail: the issuer of their tokens, the CA that they mount, and trust by address.
use crate::{context::Context, control_client::ControlPlane, events::CONTROLLER, failure::Failure};
use futures_util::{StreamExt, stream};
use k8s_openapi::api::core::v1::ConfigMap;
use kube::{
    Api,
    api::{Patch, PatchParams},
};
use sealane_crd::{ClientAddress, condition};
use sealane_plan::{
    ValidCluster, build::TokenIssuer, conditions::DesiredCondition, lost_addresses, service_certificate,
};
use sealane_policy::sending_namespaces;
use serde::Deserialize;

/// The number of namespaces to which the CA is written at once.
const CONCURRENCY: usize = 8;

/// Reads the API server's issuer and its keys, if pods may log in. By default, every ServiceAccount may read them.
pub(crate) async fn token_issuer(context: &Context, valid: &ValidCluster) -> Result<Option<TokenIssuer>, Failure> {
    #[derive(Deserialize)]
    struct Discovery {
        issuer: String,
    }

    if !valid.spec().relay.service_account_login {
        return Ok(None);
    }
    let get = |path| http::Request::get(path).body(Vec::new()).expect("the path is valid");
    let failed = || Failure::api("read the issuer of ServiceAccount tokens, for relay.serviceAccountLogin");
    let Discovery { issuer } =
        context.client.request(get("/.well-known/openid-configuration")).await.map_err(failed())?;
    let keys = context.client.request_text(get("/openid/v1/jwks")).await.map_err(failed())?;
    Ok(Some(TokenIssuer { name: issuer, keys }))
}

/// Publishes `ca`, and returns the conditions that follow from the live policy, whoever has applied it. `None` removes
/// a condition. While the policy cannot be read, they stay as they are.
pub(crate) async fn follow_policy(
    context: &Context,
    valid: &ValidCluster,
    control: Option<&ControlPlane>,
    ca: Option<&str>,
) -> Vec<(&'static str, Option<DesiredCondition>)> {
    let expose = &valid.spec().relay.expose;
    let mut live = Vec::new();
    if ca.is_some() || expose.client_address == ClientAddress::Lost {
        let Some(control) = control else { return Vec::new() };
        let Ok(policy) = control.policy().await else { return Vec::new() };
        live = policy.documents;
    }
    let mut conditions = vec![(condition::ADDRESS_TRUST_SAFE, lost_addresses::condition(expose, &live))];
    match ca {
        Some(_) if valid.spec().paused => {}
        Some(ca) => {
            let mut namespaces = sending_namespaces(&live);
            namespaces.insert(valid.names().namespace());
            let maps =
                Vec::from_iter(namespaces.into_iter().map(|name| service_certificate::config_map(valid, name, ca)));
            let results: Vec<_> =
                stream::iter(maps).map(|map| publish(context, map)).buffered(CONCURRENCY).collect().await;
            let failures = Vec::from_iter(results.into_iter().filter_map(Result::err).map(|e| e.to_string()));
            conditions.push((condition::CA_PUBLISHED, Some(service_certificate::condition(valid, &failures))));
        }
        None => conditions.push((condition::CA_PUBLISHED, None)),
    }
    conditions
}

async fn publish(context: &Context, map: ConfigMap) -> Result<(), Failure> {
    let [namespace, name] =
        [&map.metadata.namespace, &map.metadata.name].map(|text| text.as_deref().unwrap_or_default());
    let api: Api<ConfigMap> = Api::namespaced(context.client.clone(), namespace);
    let applied = api.patch(name, &PatchParams::apply(CONTROLLER).force(), &Patch::Apply(&map)).await;
    applied.map(drop).map_err(Failure::api(format!("write the CA to the namespace {namespace}")))
}
