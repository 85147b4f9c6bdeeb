//! The `Backup` gRPC service, which exports a group's state and restores it into a fresh cluster
//! (see [`super::backup::restore`]).
//!
//! An export contains message bodies and password verifiers, so it requires the role admin or
//! backup, and is audited before the first byte is sent. [`Exporter`] decides what it has of
//! keys and other secrets.
pub(crate) mod restore;

use super::{caller::actor, refusal};
use crate::{
    members::proposer::Proposer,
    raft::{Group, Groups, ProposeError, codec, unreadable_as},
};
use sealane_backup::{BackupCipher, Exporter, Scope};
use sealane_state_machine::{Table, evidence::restored_log_name};
use sealane_store::{Export, ReadBody, SnapshotRecord, StoreError};
use sealane_types::GroupId;
use sealane_wire::{
    gates,
    v1::{self, backup_server::Backup as BackupService, command::Op, export_frame::Frame, restore_cluster_op::Step},
};
use std::{
    pin::Pin,
    sync::{Arc, atomic::AtomicBool},
    time::Duration,
};
use tokio::{
    runtime::Handle,
    sync::{OwnedSemaphorePermit, Semaphore, mpsc},
    task::spawn_blocking,
    time::timeout,
};
use tokio_stream::{Stream, wrappers::ReceiverStream};
use tonic::{Code, Request, Response, Status, Streaming};

/// Maximum number of concurrent exports. Each pins a database snapshot and uses about 4 MiB.
const MAX_EXPORTS: usize = 4;
/// Timeout for a quorum to confirm this node's leadership.
const EXPORT_START_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for the client to accept an export frame. After it, the export ends and its snapshot is
/// released.
const SEND_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum length of the hold reason for restored messages, in bytes.
const MAX_REASON_BYTES: usize = 200;

/// The implementation of the `Backup` service.
#[derive(Debug, Clone)]
pub(crate) struct BackupRpc {
    pub(super) groups: Arc<Groups>,
    proposer: Proposer,
    cluster_name: String,
    exports: Arc<Semaphore>,
    pub(super) closing: Arc<AtomicBool>,
}

type Out<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

impl BackupRpc {
    pub(crate) fn new(groups: Arc<Groups>, proposer: Proposer, cluster_name: String, closing: Arc<AtomicBool>) -> Self {
        Self { groups, proposer, cluster_name, exports: Arc::new(Semaphore::new(MAX_EXPORTS)), closing }
    }

    /// Validates a group number from a request, and returns this node's handle to that group.
    pub(super) fn local(&self, group: u32) -> Result<Option<Group>, Status> {
        if group > self.groups.shards() {
            return Err(Status::invalid_argument(format!("group: there are 0 to {}", self.groups.shards())));
        }
        Ok(self.groups.group(GroupId(group)))
    }

    fn header(&self) -> v1::BackupHeader {
        v1::BackupHeader {
            cluster_id: self.groups.cluster_id().to_owned(),
            cluster_name: self.cluster_name.clone(),
            shards: self.groups.shards(),
            replicas: self.groups.replicas(),
            created_at_ms: self.groups.clock().wall_ms(),
            software: env!("CARGO_PKG_VERSION").to_owned(),
            cluster_version: self.groups.recorded_version(),
            clock_jumps: self.groups.clock().gaps().jumps().to_vec(),
            ..Default::default()
        }
    }

    /// Returns the first key of the trace log that a restore begins.
    fn first_trace_key(&self) -> v1::TraceKeyRecord {
        v1::TraceKeyRecord {
            name: restored_log_name(&self.cluster_name, self.groups.clock().wall_ms()),
            seed: rand::random::<[u8; 32]>().to_vec().into(),
            ..Default::default()
        }
    }

    /// Commits an audit record to group 0.
    async fn audit(&self, actor: String, action: &str, detail: String) -> Result<(), Status> {
        let op = Op::Audit(v1::AuditOp { actor, action: action.to_owned(), detail });
        let v1::Audited {} = self.proposer.ask(GroupId::META, op).await?;
        Ok(())
    }

    /// Sends a group's state to `tx`. Blocks until everything is sent, or the client has
    /// disconnected or timed out.
    fn send(&self, group: &Group, scope: Scope<'_>, tx: &mpsc::Sender<Result<v1::ExportFrame, Status>>) {
        let runtime = Handle::current();
        let put = |item| {
            let sent = runtime.block_on(timeout(SEND_TIMEOUT, tx.send(item)));
            sent.map_err(|_| ExportError::TooSlow)?.map_err(|_| ExportError::ReaderGone)
        };
        let meta = self.groups.meta().store().reader();
        let exporter = match Exporter::new(scope, &meta) {
            Ok(exporter) => exporter,
            Err(e) => {
                let _ = put(Err(unreadable_as(Code::DataLoss, e)));
                return;
            }
        };
        let convert = |record: &mut SnapshotRecord, read_body: &ReadBody<'_>| {
            let table = Table::from_number(record.table);
            let value = record.value.clone();
            record.value = exporter.convert(table, &record.key, value, read_body);
        };
        let left_out: Vec<Table> = Table::ALL.into_iter().filter(|t| !scope.holds(*t)).collect();
        let done = group.store().export_without(&left_out, convert, |part| {
            let frame = match part {
                Export::Start(applied) => Frame::Start(v1::ExportStart {
                    cluster: Some(scope.describe(self.header())),
                    group: Some(v1::BackupGroup {
                        group: group.id().0,
                        term: applied.last.map_or(0, |p| p.term),
                        index: applied.last.map_or(0, |p| p.index),
                    }),
                }),
                Export::Batch(records, crc) => Frame::Records(codec::wire_records(records, crc)),
                Export::End(records, sha256) => Frame::End(codec::wire_end(records, sha256)),
            };
            put(Ok(v1::ExportFrame { frame: Some(frame) }))
        });
        match done {
            Ok(()) => tracing::info!(group = %group.id(), "group exported"),
            Err(ExportError::Store(e)) => {
                tracing::error!(group = %group.id(), error = %e, "state unreadable: not exported");
                let _ = put(Err(unreadable_as(Code::DataLoss, e)));
            }
            Err(e) => tracing::warn!(group = %group.id(), error = %e, "export ended early"),
        }
    }
}

#[derive(Debug, thiserror::Error)]
enum ExportError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("the reader is gone")]
    ReaderGone,
    #[error("the reader took nothing for {SEND_TIMEOUT:?}")]
    TooSlow,
}

/// Builds a redirect to `leader`, with its address if this node knows it.
pub(super) fn elsewhere(group: Option<&Group>, leader: Option<u64>) -> v1::AskElsewhere {
    let address = |group: &Group| group.members().get(&leader?).cloned();
    v1::AskElsewhere { leader: leader.unwrap_or(0), address: group.and_then(address).unwrap_or_default() }
}

/// Returns the group's leader as far as this node knows, unless that is this node.
pub(super) fn other_leader(groups: &Groups, group: &Group) -> Option<u64> {
    group.view().leader.filter(|l| *l != groups.node_id())
}

#[tonic::async_trait]
impl BackupService for BackupRpc {
    type ExportStream = Out<v1::ExportFrame>;
    type RestoreShardStream = Out<v1::RestoreReply>;

    async fn export(&self, request: Request<v1::ExportRequest>) -> Result<Response<Self::ExportStream>, Status> {
        let actor = actor(&request);
        let v1::ExportRequest { group: number, seal, all_records } = request.into_inner();
        let sealed = all_records || !seal.is_empty();
        let seal = BackupCipher::from_bytes(&seal);
        if sealed && seal.is_none() {
            return Err(Status::invalid_argument("seal: has another length"));
        }
        let local = self.local(number)?;
        let redirect = |group: Option<&Group>, leader| {
            let frame = Some(Frame::Elsewhere(elsewhere(group, leader)));
            let one = tokio_stream::once(Ok(v1::ExportFrame { frame }));
            Ok(Response::new(Box::pin(one) as Self::ExportStream))
        };
        let Some(group) = local else {
            return redirect(None, None);
        };
        if !group.is_leader() {
            return redirect(Some(&group), other_leader(&self.groups, &group));
        }
        restore::check_finished(&self.groups.meta(), "a backup would be incomplete")?;
        let permit: OwnedSemaphorePermit = self
            .exports
            .clone()
            .try_acquire_owned()
            .map_err(|_| Status::unavailable(format!("{MAX_EXPORTS} exports run on this node")))?;
        self.audit(actor, "backup.export", format!("group {number}")).await?;
        match timeout(EXPORT_START_TIMEOUT, group.confirm_leading()).await {
            Ok(Ok(())) => {}
            Ok(Err(ProposeError::NotLeader { leader })) => return redirect(Some(&group), leader),
            Ok(Err(e)) => return Err(Status::unavailable(e.to_string())),
            Err(_) => return Err(Status::unavailable("no quorum confirms the leader")),
        }
        // The first group of a backup decides: during an upgrade, an older node may lead a later one.
        let is_known = number != 1 || self.groups.recorded_version() >= gates::ALL_RECORDS;
        let (tx, rx) = mpsc::channel(2);
        let service = self.clone();
        spawn_blocking(move || {
            let scope = match &seal {
                Some(cipher) if all_records && is_known => Scope::AllRecords(cipher),
                cipher => Scope::Queue(cipher.as_ref()),
            };
            service.send(&group, scope, &tx);
            drop(permit);
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(rx))))
    }

    async fn restore_cluster(
        &self,
        request: Request<v1::RestoreClusterRequest>,
    ) -> Result<Response<v1::RestoreClusterReply>, Status> {
        let actor = actor(&request);
        let r = request.into_inner();
        sealane_policy::check_size([], &r.documents, &[]).map_err(|e| Status::invalid_argument(e.to_string()))?;
        for (n, document) in r.documents.iter().enumerate() {
            sealane_policy::Document::check(document)
                .map_err(|e| Status::invalid_argument(format!("documents[{n}]: {e}")))?;
        }
        let trace_key = (r.step() == Step::BeginWithRecords).then(|| self.first_trace_key());
        let op = Op::RestoreCluster(v1::RestoreClusterOp {
            trace_key,
            backup_at_ms: r.backup_at_ms,
            source: r.source,
            policy_owners: r.policy_owners,
            caveats: r.caveats.map(Box::new),
            rows: r.rows,
            shards: r.shards,
            backup: r.backup,
            step: r.step,
            source_cluster: r.source_cluster,
            hold: sealane_types::sanitize(r.hold.as_bytes(), MAX_REASON_BYTES),
            documents: r.documents,
            policy_revision: r.policy_revision,
            messages: r.messages,
            acme: r.acme.map(Box::new),
            revoked_api_keys: r.revoked_api_keys,
            actor,
        });
        let record = self.proposer.ask_or(GroupId::META, op, refusal::failed_precondition).await?;
        Ok(Response::new(v1::RestoreClusterReply { record: Some(record) }))
    }

    async fn restore_shard(
        &self,
        request: Request<Streaming<v1::RestoreFrame>>,
    ) -> Result<Response<Self::RestoreShardStream>, Status> {
        let replies = restore::serve(self, request.into_inner()).await?;
        Ok(Response::new(Box::pin(ReceiverStream::new(replies))))
    }
}
