//! Answers the CertificateSigningRequests of `kubectl sealane`: asks the API server for the user's
//! role, and signs with the cluster's CA. `sealane_plan::users` has the rules.
use crate::{
    certificates,
    context::Context,
    controller::{self, Scope},
    events::CONTROLLER,
    failure::Failure,
};
use futures_util::{StreamExt, future::BoxFuture};
use k8s_openapi::{
    ByteString,
    api::{
        authorization::v1::SubjectAccessReview,
        certificates::v1::{CertificateSigningRequest, CertificateSigningRequestCondition},
        core::v1::Secret,
    },
};
use kube::{
    Api, ResourceExt,
    api::PostParams,
    core::PartialObjectMeta,
    runtime::{
        WatchStreamExt, applier,
        controller::{Action, Config, trigger_self},
        reflector::{reflector, store},
        watcher,
    },
};
use sealane_crd::{Issuer, RelayCluster};
use sealane_plan::{
    names::CLUSTER_LABEL,
    users::{OpenRequest, Refusal, SIGNER_PREFIX, UserRole},
};
use sealane_runtime::identity::{Role, WorkloadId};
use std::{sync::Arc, time::Duration};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

/// Timeout for answering one request.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(20);
/// The delay before a request is tried again. It is short, because a user is waiting.
const RETRY_DELAY: Duration = Duration::from_secs(3);
/// Maximum number of requests that are answered concurrently.
const CONCURRENCY: u16 = 4;

type RequestMeta = PartialObjectMeta<CertificateSigningRequest>;

/// Answers the requests for the clusters of one scope until `stop` is cancelled.
pub(crate) fn requests(scope: &Scope, context: Arc<Context>, stop: CancellationToken) -> BoxFuture<'static, ()> {
    let mut ours = watcher::Config::default().labels(CLUSTER_LABEL);
    if let Some(namespace) = &scope.0 {
        ours = ours.fields(&format!("spec.signerName={SIGNER_PREFIX}{namespace}"));
    }
    let (reader, writer) = store();
    let events = watcher(Api::<RequestMeta>::all(context.client.clone()), ours).default_backoff();
    let changed = reflector(writer, events).applied_objects();
    let passes = applier(
        |request: Arc<RequestMeta>, context: Arc<Context>| {
            Box::pin(async move {
                let name = request.name_any();
                let answered = timeout(ANSWER_TIMEOUT, answer(&context, &name)).await;
                answered.unwrap_or(Err(Failure::TimedOut(ANSWER_TIMEOUT)))?;
                Ok(Action::await_change())
            })
        },
        |request: Arc<RequestMeta>, error: &Failure, _| {
            tracing::warn!(request = %request.name_any(), %error, "a request for a certificate was not answered");
            Action::requeue(RETRY_DELAY)
        },
        context,
        reader,
        trigger_self::<RequestMeta, _>(changed, ()).take_until(stop.cancelled_owned()),
        Config::default().concurrency(CONCURRENCY),
    );
    controller::drain(passes, "CertificateSigningRequest")
}

/// Writes the certificate or the refusal into a request, unless it has its answer already.
async fn answer(context: &Context, name: &str) -> Result<(), Failure> {
    let api: Api<CertificateSigningRequest> = Api::all(context.client.clone());
    let request = api.get_opt(name).await;
    let Some(request) = request.map_err(Failure::api("read the request"))? else {
        return Ok(());
    };
    let Some(open) = OpenRequest::new(&request) else {
        return Ok(());
    };
    let user = open.user();
    let cluster = open.names().trust_domain();
    let mut answered = request.clone();
    match decide(context, &open, &request.spec.request.0).await? {
        Ok((role, chain)) => {
            if !open.is_approved() {
                let why = format!("RBAC grants the role {}", role.as_str());
                add_condition(&mut answered, "Approved", "RoleGranted", why);
                answered = write(&api, "approval", &answered).await?;
            }
            let status = answered.status.get_or_insert_default();
            status.certificate = Some(ByteString(chain.into_bytes()));
            write(&api, "status", &answered).await?;
            tracing::info!(user, cluster, role = role.as_str(), "issued a user's certificate");
        }
        Err(refusal) => {
            // The API server does not let an approved request be denied.
            let (type_, reason, subresource) = match refusal {
                Refusal::NoRole { .. } if !open.is_approved() => ("Denied", "NoRole", "approval"),
                _ => ("Failed", "NotSigned", "status"),
            };
            add_condition(&mut answered, type_, reason, refusal.to_string());
            write(&api, subresource, &answered).await?;
            tracing::info!(user, cluster, reason = %refusal, "refused a user's certificate");
        }
    }
    Ok(())
}

/// Returns the user's role and certificate chain, or why there is none. The role is checked first,
/// so that a user without one learns nothing about the namespace.
async fn decide(
    context: &Context,
    open: &OpenRequest<'_>,
    pkcs10: &[u8],
) -> Result<Result<(UserRole, String), Refusal>, Failure> {
    let Some(role) = role_of(context, open).await? else {
        return Ok(Err(open.no_role()));
    };
    let names = open.names();
    let clusters: Api<RelayCluster> = Api::namespaced(context.client.clone(), names.namespace());
    let cluster = clusters.get_opt(names.cluster()).await;
    match cluster.map_err(Failure::api("read the RelayCluster"))? {
        None => return Ok(Err(Refusal::NoCluster)),
        Some(c) if c.spec.certificates.issuer == Issuer::CertManager => {
            return Ok(Err(Refusal::CertManager));
        }
        Some(_) => {}
    }
    let secrets: Api<Secret> = Api::namespaced(context.client.clone(), names.namespace());
    let ca = secrets.get_opt(&names.ca()).await;
    let ca = ca.map_err(Failure::api("read the CA's Secret"))?;
    // A Secret that merely has the right name may be the CA of something else.
    let ca = ca.filter(|s| s.labels().get(CLUSTER_LABEL).map(String::as_str) == Some(names.cluster()));
    let signed = ca.ok_or(Refusal::NoAuthority);
    let signed = signed.and_then(|ca| sign(&ca, open, role, pkcs10));
    Ok(signed.map(|chain| (role, chain)))
}

/// Returns the highest role that the API server's authorizers give the requester.
async fn role_of(context: &Context, open: &OpenRequest<'_>) -> Result<Option<UserRole>, Failure> {
    let api: Api<SubjectAccessReview> = Api::all(context.client.clone());
    for role in UserRole::ALL {
        let review = api.create(&PostParams::default(), &open.review(role)).await;
        let review = review.map_err(Failure::api("ask for the user's role"))?;
        if review.status.is_some_and(|s| s.allowed) {
            return Ok(Some(role));
        }
    }
    Ok(None)
}

fn sign(ca: &Secret, open: &OpenRequest<'_>, role: UserRole, pkcs10: &[u8]) -> Result<String, Refusal> {
    let user = WorkloadId {
        cluster: open.names().trust_domain(),
        role: match role {
            UserRole::Admin => Role::Admin,
            UserRole::Viewer => Role::Viewer,
            UserRole::Helpdesk => Role::Helpdesk,
        },
        name: open.workload_name()?,
    };
    let now = u64::try_from(jiff::Timestamp::now().as_second()).unwrap_or(0);
    certificates::user_chain(ca, &user, pkcs10, now, open.valid_until(now)?)
        .map_err(|e| Refusal::Unusable(e.to_string()))
}

fn add_condition(request: &mut CertificateSigningRequest, type_: &str, reason: &str, why: String) {
    let status = request.status.get_or_insert_default();
    let conditions = status.conditions.get_or_insert_default();
    conditions.push(CertificateSigningRequestCondition {
        type_: type_.to_owned(),
        status: "True".to_owned(),
        reason: Some(reason.to_owned()),
        message: Some(why),
        ..Default::default()
    });
}

/// Replaces a subresource, provided that the request has not changed since it was read.
async fn write(
    api: &Api<CertificateSigningRequest>,
    subresource: &str,
    request: &CertificateSigningRequest,
) -> Result<CertificateSigningRequest, Failure> {
    let post = PostParams { field_manager: Some(CONTROLLER.to_owned()), ..PostParams::default() };
    let name = request.name_any();
    let written = api.replace_subresource(subresource, &name, &post, request);
    let doing = format!("write the request's {subresource}");
    written.await.map_err(Failure::api(doing))
}
