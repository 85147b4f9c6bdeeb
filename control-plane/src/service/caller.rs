//! The caller of a request, as its client certificate names it.
use sealane_runtime::identity::WorkloadId;
use tonic::Request;

/// Returns the caller's identity for the audit log. For a console, it names the person too.
pub(super) fn actor<T>(request: &Request<T>) -> String {
    let caller = request.extensions().get::<WorkloadId>();
    caller.map(ToString::to_string).unwrap_or_default()
}
