//! Serves the MTA-STS policies of our domains (RFC 8461 section 3.2).
use super::Policy;
use axum::{
    extract::State,
    http::{HeaderMap, StatusCode, Uri, header::HOST, uri::Authority},
};
use sealane_policy::mta_sts_domain;

pub(super) const PATH: &str = "/.well-known/mta-sts.txt";

/// Returns the policy of the domain whose policy host the request names, as `text/plain`.
pub(super) async fn policy_file(
    State(policy): State<Policy>,
    uri: Uri,
    headers: HeaderMap,
) -> Result<String, StatusCode> {
    let host = host(&uri, &headers).ok_or(StatusCode::BAD_REQUEST)?;
    let policy = policy.borrow().clone();
    let policy = policy.ok_or(StatusCode::SERVICE_UNAVAILABLE)?;
    let file = mta_sts_domain(&host).and_then(|domain| policy.domains().mta_sts(domain));
    Ok(file.ok_or(StatusCode::NOT_FOUND)?.text().to_owned())
}

/// Returns the requested host in lower case, without a port or a trailing dot. An absolute target
/// overrides the Host field (RFC 9112 section 3.2.2).
fn host(uri: &Uri, headers: &HeaderMap) -> Option<String> {
    let field = || Authority::try_from(headers.get(HOST)?.as_bytes()).ok();
    let authority = uri.authority().cloned().or_else(field)?;
    Some(authority.host().trim_end_matches('.').to_ascii_lowercase())
}
