//! Sends a snapshot of a group to a member that lags too far to catch up from the log.
use super::{Network, SHORT_DEADLINE, revocable::revocable, status_error};
use crate::raft::{
    codec,
    state_machine::SnapshotData,
    types::{TypeConfig, Vote},
};
use futures_util::StreamExt;
use openraft::{
    OptionalSend,
    errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable},
    raft::{AppendEntriesRequest, SnapshotResponse},
    type_config::alias::SnapshotOf,
};
use sealane_runtime::blocking::{self, Gone, ItemSink};
use sealane_store::{Export, GroupStore, StoreError};
use sealane_wire::v1;
use std::{sync::Arc, time::Duration};
use tokio::{sync::Notify, time::timeout};
use tokio_stream::wrappers::ReceiverStream;

/// How long a receiver may take for one frame, or for the installation after the last one. The log
/// is not purged meanwhile, so a receiver whose disk hangs must not be awaited for ever.
const STALL_TIMEOUT: Duration = Duration::from_secs(600);

impl Network {
    /// Asks the member for its applied index, unless that is known. Heartbeats usually bring it, but
    /// openraft sends none after it has begun a leadership transfer, even if that never completes.
    pub(super) async fn ask_applied(&mut self, vote: Vote) {
        if self.retention.applied_by(self.to.to).is_none() {
            let request = AppendEntriesRequest { vote, prev_log_id: None, entries: Vec::new(), leader_commit: None };
            // After a failure the index stays unknown, which `send_snapshot` reports.
            let _ = timeout(SHORT_DEADLINE, self.heartbeat(&request)).await;
        }
    }

    pub(super) async fn send_snapshot(
        &self,
        vote: Vote,
        snapshot: SnapshotOf<TypeConfig, SnapshotData>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let SnapshotData::Outgoing(source) = snapshot.snapshot else {
            return Err(StreamingError::Network(NetworkError::from_string("a received snapshot is not sent on")));
        };
        // openraft also offers snapshots to members that it has never reached. Wait for a heartbeat
        // reply, which tells us which bodies the member already has.
        let has = self
            .retention
            .applied_by(self.to.to)
            .ok_or_else(|| StreamingError::Unreachable(Unreachable::from_string("the member has not answered yet")))?;
        let header = v1::SnapshotHeader {
            address: Some(self.to.clone()),
            vote: Some(codec::wire_vote(&vote)),
            format: if has == 0 { 1 } else { 2 },
            ..Default::default()
        };
        let mut client = self.connections.client(&self.address, self.lane).map_err(StreamingError::Unreachable)?;
        let (rx, reader) = blocking::produce(4, move |out| send_records(&source, has, header, out));
        let (frames, revoker) = revocable(ReceiverStream::new(rx));
        let progress = Arc::new(Notify::new());
        let taken = progress.clone();
        let frames = frames.inspect(move |_| taken.notify_one());
        let stalled = async { while timeout(STALL_TIMEOUT, progress.notified()).await.is_ok() {} };
        let result = tokio::select! {
            biased;
            r = client.snapshot(frames) => r,
            () = stalled => Err(tonic::Status::unavailable("the receiver has stalled")),
            closed = cancel => return Err(StreamingError::Closed(closed)),
        };
        drop(revoker);
        match reader.await {
            Ok(Ok(()) | Err(ExportError::ReceiverGone(Gone))) => {}
            Ok(Err(e)) => {
                return Err(StreamingError::Network(NetworkError::from_string(format!("reading the snapshot: {e}"))));
            }
            Err(e) => return Err(StreamingError::Network(NetworkError::from_string(e))),
        }
        let reply = result
            .map_err(|s| match status_error(s) {
                RPCError::Unreachable(not_now) => StreamingError::Unreachable(not_now),
                other => StreamingError::Network(NetworkError::from_string(other)),
            })?
            .into_inner();
        let vote =
            codec::vote_from_wire(reply.vote).map_err(|e| StreamingError::Network(NetworkError::from_string(e)))?;
        Ok(SnapshotResponse::new(vote))
    }
}

/// Sends the snapshot's frames: a header with the pinned log position, batches of records, and an
/// end frame with count and digest. Bodies of entries up to index `has` are left out.
fn send_records(
    source: &GroupStore,
    has: u64,
    header: v1::SnapshotHeader,
    out: &mut ItemSink<v1::SnapshotFrame>,
) -> Result<(), ExportError> {
    use v1::snapshot_frame::Frame;
    let mut header = Some(header);
    source.export(has, |part| {
        let frame = match part {
            Export::Start(applied) => {
                let mut header = header.take().unwrap_or_default();
                let membership = codec::stored_membership(&applied)?;
                header.last_applied = applied.last.map(codec::log_id).as_ref().map(codec::wire_log_id);
                header.membership_id = membership.log_id().as_ref().map(codec::wire_log_id);
                header.membership = Some(codec::wire_membership(membership.membership()));
                Frame::Header(header)
            }
            Export::Batch(records, crc32c) => Frame::Records(codec::wire_records(records, crc32c)),
            Export::End(records, sha256) => Frame::End(codec::wire_end(records, sha256)),
        };
        out.send(v1::SnapshotFrame { frame: Some(frame) }).map_err(ExportError::ReceiverGone)
    })
}

#[derive(Debug, thiserror::Error)]
enum ExportError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error(transparent)]
    ReceiverGone(Gone),
}
