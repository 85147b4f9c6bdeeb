//! Reads the content of a message before it is sent, to plan its re-encoding or to sign it.
use crate::{
    delivery::send::converse::{Content, Ending, fetch, missing, unavailable},
    queue::lease::{ControlPlane, Lease},
};
use futures_util::StreamExt;
use sealane_runtime::blocking;
use sealane_seven_bit::{ConversionError, Plan, Survey};
use std::ops::ControlFlow;
use tokio::time::timeout;

/// Reads the content to find out whether and how it can be written in lines of 7 bits.
pub(crate) async fn survey<C: ControlPlane>(
    lease: &Lease,
    content: &Content<'_, C>,
) -> Result<Result<Plan, ConversionError>, Ending> {
    let mut survey = match lease.content.made {
        Some(_) => Survey::without_dkim(),
        None => Survey::default(),
    };
    read(lease, content, |piece| {
        survey.push(piece);
        ControlFlow::Continue(())
    })
    .await?;
    Ok(blocking::in_place(|| survey.finish()))
}

/// Passes the content to `look` piece by piece. Returns false if `look` stopped before the end.
pub(crate) async fn read<C: ControlPlane>(
    lease: &Lease,
    content: &Content<'_, C>,
    mut look: impl FnMut(&[u8]) -> ControlFlow<()>,
) -> Result<bool, Ending> {
    let options = content.options;
    let within = options.block_timeout.0;
    let mut body = match timeout(within, fetch(lease, content.control)).await {
        Ok(Ok(body)) => body,
        Ok(Err(error)) => return Err(missing(lease, &error)),
        Err(_) => return Err(unavailable(lease, "no answer within the deadline")),
    };
    let mut bytes = 0u64;
    loop {
        let piece = match timeout(within, body.next()).await {
            Ok(Some(Ok(piece))) => piece,
            Ok(Some(Err(error))) => return Err(missing(lease, &error)),
            Ok(None) => break,
            Err(_) => return Err(unavailable(lease, "no piece within the deadline")),
        };
        if !content.clock.holds(options.lease_margin.0) {
            return Err(Ending::LeaseOver);
        }
        bytes += piece.len() as u64;
        if blocking::if_large(piece.len(), || look(&piece)).is_break() {
            return Ok(false);
        }
    }
    if bytes != lease.content.size {
        return Err(unavailable(lease, "the stream ended early or late"));
    }
    Ok(true)
}
