//! Passes the suppression calls to the control plane. They reach only the caller's own list.
use sealane_client::{SuppressionClient, SuppressionError};
use sealane_ses::{Answer, Error, ErrorKind, Listing, Reason, Suppressed, SuppressionCall};
use sealane_types::{Mailbox, MessageId};
use sealane_wire::v1::{self, suppression::Reason as StoredReason};

pub(super) async fn call(cluster: &SuppressionClient, submitter: &str, call: SuppressionCall) -> Result<Answer, Error> {
    match call {
        SuppressionCall::Put(address, reason) => {
            let reason = match reason {
                Reason::Bounce => StoredReason::Bounce,
                Reason::Complaint => StoredReason::Complaint,
            };
            let put = Box::pin(cluster.put(submitter, address.as_given(), reason)).await;
            put.map(|()| Answer::Changed).map_err(failed)
        }
        SuppressionCall::Get(address) => {
            let found = Box::pin(cluster.get(submitter, address.as_given())).await;
            let found = found.map_err(failed)?.ok_or_else(|| not_listed(&address))?;
            Ok(Answer::Entry(entry(found)))
        }
        SuppressionCall::Delete(address) => {
            let deleted = Box::pin(cluster.delete(submitter, address.as_given())).await;
            let deleted = deleted.map_err(failed)?.then_some(Answer::Changed);
            deleted.ok_or_else(|| not_listed(&address))
        }
        SuppressionCall::List(listing) => {
            let page = Box::pin(cluster.list(submitter, query(listing))).await;
            let page = page.map_err(failed)?;
            let next_token = Some(page.next_page_token).filter(|token| !token.is_empty());
            let entries = page.entries.into_iter().map(entry).collect();
            Ok(Answer::Page(entries, next_token))
        }
    }
}

/// Converts a stored entry. SES knows no manual entries, so they are shown as bounces.
fn entry(stored: v1::Suppression) -> Suppressed {
    Suppressed {
        reason: match stored.reason() {
            StoredReason::Complaint => Reason::Complaint,
            _ => Reason::Bounce,
        },
        message: MessageId::from_slice(&stored.message).ok(),
        at_ms: stored.at_ms,
        address: stored.address,
    }
}

fn query(listing: Listing) -> v1::ListSuppressionsRequest {
    let mut reasons = Vec::new();
    if listing.reasons.contains(&Reason::Bounce) {
        reasons.extend([StoredReason::Bounce, StoredReason::Manual]);
    }
    if listing.reasons.contains(&Reason::Complaint) {
        reasons.push(StoredReason::Complaint);
    }
    v1::ListSuppressionsRequest {
        reasons: reasons.into_iter().map(i32::from).collect(),
        since_ms: listing.since_ms.unwrap_or(0),
        // The stored limit is exclusive, and 0 means that there is none.
        until_ms: listing.until_ms.map_or(0, |until| until.saturating_add(1)),
        limit: listing.page_size,
        page_token: listing.next_token,
        ..Default::default()
    }
}

fn not_listed(address: &Mailbox) -> Error {
    let text = format!("{address} is not on the suppression list");
    Error::new(ErrorKind::NotFound, text)
}

fn failed(error: SuppressionError) -> Error {
    if let SuppressionError::Invalid(text) = error {
        return Error::new(ErrorKind::BadRequest, text);
    }
    // The cause names nodes of the cluster, which are no concern of a submitter.
    tracing::warn!(%error, "a suppression call failed");
    let text = "The suppression list is not available, try again later";
    Error::new(ErrorKind::Unavailable, text)
}
