//! The `Evidence` gRPC service: signing keys for relays, and trace records, delivery statements and
//! proofs for administrators.
mod page;

use crate::{
    caller_view::CallerView,
    evidence::{Timestamper, files},
    members::proposer::Proposer,
    raft::{Group, Groups, unreadable},
};
use bytes::Bytes;
use sealane_evidence::{PublicKey, SigningKey, checkpoint::Head, field, note, record, statement, witness::Witness};
use sealane_runtime::{blocking, identity::WorkloadId};
use sealane_state_machine::{
    ReadTables, TableError,
    backup::restore,
    evidence::{self, checkpoints, public_key as public, signer},
    history, letters, queries,
};
use sealane_types::{ClusterIncarnation, GroupId, MessageId};
use sealane_wire::v1::{self, command::Op, evidence_server::Evidence};
use std::sync::Arc;
use tokio::sync::Mutex;
use tonic::{Request, Response, Status};

/// Maximum number of attempts to rotate the key while other rotations interfere.
const MAX_ROTATION_ATTEMPTS: u32 = 3;

/// Maximum number of keys that a statement lists.
const MAX_EARLIER_KEYS: usize = 10;

/// The implementation of the `Evidence` service.
#[derive(Debug, Clone)]
pub(crate) struct EvidenceRpc {
    groups: Arc<Groups>,
    proposer: Proposer,
    cluster_name: String,
    /// The public keys of the configured witnesses, as lines of a key file.
    witnesses: Vec<String>,
    timestamper: Arc<Timestamper>,
    /// Lock held while the first key is created, because several relays ask for it at the same
    /// time.
    making: Arc<Mutex<()>>,
}

/// Fails while a group is receiving the records of a backup, because nothing may be signed about
/// incomplete ones.
pub(crate) fn check_complete(group: &impl ReadTables) -> Result<(), Status> {
    if restore::awaits_rows(group).map_err(unreadable)? {
        Err(Status::unavailable("the records of a backup are being restored"))
    } else {
        Ok(())
    }
}

impl EvidenceRpc {
    pub(crate) fn new(
        groups: Arc<Groups>,
        proposer: Proposer,
        cluster_name: String,
        witnesses: &[Witness],
        timestamper: Arc<Timestamper>,
    ) -> Self {
        Self {
            groups,
            proposer,
            witnesses: witnesses.iter().map(|w| w.key.line()).collect(),
            timestamper,
            cluster_name,
            making: Arc::default(),
        }
    }

    fn newest(&self) -> Result<Option<v1::TraceKeyRecord>, Status> {
        Ok(self.groups.meta().read(evidence::keys)?.pop())
    }

    fn new_key(&self) -> Result<v1::MakeTraceKeyOp, Status> {
        let incarnation = ClusterIncarnation::of(self.groups.cluster_id());
        let restore = self.groups.meta().read(queries::restore)?;
        let name = match restore.and_then(|r| r.rows) {
            Some(rows) if incarnation.is_first() => rows.trace_log,
            _ => incarnation.trace_log(&self.cluster_name),
        };
        Ok(v1::MakeTraceKeyOp { name, seed: Bytes::copy_from_slice(&rand::random::<[u8; 32]>()), ..Default::default() })
    }

    /// Replaces the active key with a new one. The command names the key to replace, so a repeated
    /// proposal rotates only once.
    async fn rotate(&self, actor: String) -> Result<v1::RotateTraceKeyReply, Status> {
        check_complete(&self.groups.meta().store().reader())?;
        let new = v1::MakeTraceKeyOp { actor, ..self.new_key()? };
        let mut before = self.newest()?;
        for _ in 0..MAX_ROTATION_ATTEMPTS {
            let key = before.as_ref().and_then(public);
            let op = v1::MakeTraceKeyOp {
                replaces: key.as_ref().map_or_else(|| "none".into(), PublicKey::id),
                ..new.clone()
            };
            let in_force: v1::TraceKeyRecord = self.proposer.ask(GroupId::META, Op::MakeTraceKey(op)).await?;
            if in_force.seed == new.seed {
                return Ok(v1::RotateTraceKeyReply {
                    key: public(&in_force).map(|key| key.line()).unwrap_or_default(),
                    before: key.map(|key| key.line()).unwrap_or_default(),
                });
            }
            // The local replica was stale, so retry against the key that is really active.
            before = Some(in_force);
        }
        Err(Status::aborted("others replace the key at the same time: see sealane trace keys"))
    }

    async fn make_key(&self) -> Result<v1::TraceKeyRecord, Status> {
        let _making = self.making.lock().await;
        let meta = self.groups.meta();
        // Only a confirmed leader may decide that there is no key. A lagging node would create a
        // second one.
        meta.confirm_leading()
            .await
            .map_err(|_| Status::unavailable("there is no key yet: ask the leader of group 0"))?;
        if let Some(key) = self.newest()? {
            return Ok(key);
        }
        let op = Op::MakeTraceKey(self.new_key()?);
        let committed = meta.propose(op, Bytes::new()).await;
        let committed = committed.map_err(|e| Status::unavailable(e.to_string()))?;
        Ok(committed.answer()?)
    }

    fn open(
        &self,
        id: MessageId,
        request: &v1::OpenEvidenceRequest,
        view: &CallerView,
    ) -> Result<v1::OpenEvidenceReply, Status> {
        let recipient = request.recipient.as_str();
        let mut reply = v1::OpenEvidenceReply::default();
        let group = id.shard().group();
        let held = self.groups.holds(group);
        let Some(shard) = self.groups.group(group).filter(|_| held) else {
            return Ok(reply);
        };
        reply.held = true;
        let mut found = history::message(&shard.store().reader(), id).map_err(unreadable)?;
        let meta = self.groups.meta().store().reader();
        if let Some(m) = &mut found {
            let now_ms = self.groups.clock().wall_ms();
            letters::add_to_history(&meta, m, now_ms).map_err(unreadable)?;
        }
        let Some(m) = found.and_then(|m| view.history(m)) else {
            return Ok(reply);
        };
        check_complete(&meta)?;
        page::check_selection(&m, recipient)?;
        let entry = m.entry.clone().unwrap_or_default();
        reply.ended_at_ms = m.ended_at_ms;
        let id_text = id.to_string();
        let now = self.groups.clock().confirmed_ms()? / 1000;
        let server = &self.cluster_name;
        let gaps = self.groups.clock().gaps();
        let jumps = restore::caveats(&meta, gaps.jumps()).map_err(unreadable)?.clock_jumps;
        let mut stated = m.clone();
        if !request.decryption {
            stated.hide_decryption();
        }
        let earlier_keys = earlier_keys(&meta, &entry).map_err(unreadable)?;
        let delivery =
            |field: &str| statement::delivery(&id_text, server, field, recipient, &stated, &jumps, &earlier_keys);
        if !view.is_complete() {
            // The record names every recipient, and the field has hashes of the content.
            if let Some(key) = signer::newest(&meta).map_err(unreadable)? {
                let text = delivery("");
                reply.delivery = note::sign(&text, &key);
                reply.key = key.public().line();
                if request.page {
                    // Outcomes and receipts have such hashes too.
                    let contents = sealane_proof::Contents { statement: &text, outcomes: &[], receipts: &[], now };
                    reply.page = sealane_proof::write(&contents, &key);
                }
            }
            return Ok(reply);
        }
        let envelope = m.envelope.clone().unwrap_or_default();
        let trace = trace(&meta, &id_text, &entry, &envelope).map_err(unreadable)?;
        (reply.record, reply.field) = trace.unwrap_or_default();
        if let Some(key) = signer::newest(&meta).map_err(unreadable)? {
            let text = delivery(&reply.field);
            reply.delivery = note::sign(&text, &key);
            reply.key = key.public().line();
            reply.cosigners = checkpoints::cosigners(&meta).map_err(unreadable)?;
            reply.cosigners.extend_from_slice(&self.witnesses);
            reply.proof = prove(&meta, &shard, id, &key).map_err(unreadable)?;
            if request.page {
                let found = page::enclosures(&meta, &shard.store().reader(), id, &m, request);
                let found = found.map_err(unreadable)?;
                let contents = sealane_proof::Contents {
                    statement: &text,
                    outcomes: &found.outcomes,
                    receipts: &found.receipts,
                    now,
                };
                reply.page = sealane_proof::write(&contents, &key);
                reply.timestamps = u32::try_from(found.outcomes.len()).unwrap_or(u32::MAX);
                if self.timestamper.is_enabled() {
                    reply.pending_timestamps = found.pending;
                }
            }
        }
        Ok(reply)
    }
}

/// Returns the keys that may have signed a copy of a message, apart from the newest: that of its acceptance,
/// and the next ones.
fn earlier_keys(meta: &impl ReadTables, entry: &v1::EntryRecord) -> Result<Vec<PublicKey>, TableError> {
    let number = entry.relay_trace.as_ref().map(|trace| trace.key);
    let mut keys = evidence::keys(meta)?;
    keys.pop();
    let since = keys.iter().filter_map(public).skip_while(|key| Some(key.number()) != number);
    Ok(since.take(MAX_EARLIER_KEYS).collect())
}

/// Returns the trace record of a message and the value of its trace field, if its key is known.
fn trace(
    meta: &impl ReadTables,
    id: &str,
    entry: &v1::EntryRecord,
    envelope: &v1::Envelope,
) -> Result<Option<(String, String)>, TableError> {
    let number = entry.relay_trace.as_ref().map(|trace| trace.key);
    let with_public = |stored| Some((public(&stored)?, stored));
    let mut keys = evidence::keys(meta)?.into_iter().rev().filter_map(with_public);
    let Some((public, stored)) = keys.find(|(key, _)| Some(key.number()) == number) else {
        return Ok(None);
    };
    Ok(match SigningKey::new(&stored.name, &stored.seed) {
        Ok(key) => {
            let record = record::text(&key, id, entry, envelope);
            let field = field::again(Arc::new(key), id, entry, envelope);
            Some((record, field.unwrap_or_default()))
        }
        // The key came from a backup, which has stored what it signed.
        Err(_) => field::restored(&public, id, entry).map(|field| (record::restored(id, entry, envelope), field)),
    })
}

fn prove(
    meta: &impl ReadTables,
    shard: &Group,
    id: MessageId,
    key: &SigningKey,
) -> Result<Option<v1::TraceProof>, TableError> {
    let Some(proof) = evidence::inclusion(meta, &shard.store().reader(), id)? else {
        return Ok(None);
    };
    let index = proof.index;
    let (size, checkpoint) = match checkpoints::covering(meta, index)? {
        Some(head) => {
            let size = Head::parse(&head.text).map(|head| head.size);
            (size.unwrap_or_default(), signer::published(meta, &head)?)
        }
        // No published checkpoint covers the entry yet, so sign one without co-signatures.
        None => {
            let size = evidence::size(meta)?;
            (size, signer::checkpoint(meta, size, key)?)
        }
    };
    let bytes = |path: Vec<[u8; 32]>| path.iter().map(|h| Bytes::copy_from_slice(h)).collect();
    Ok(Some(v1::TraceProof { to_log: bytes(files::inclusion(meta, index, size)?), checkpoint, ..proof }))
}

#[tonic::async_trait]
impl Evidence for EvidenceRpc {
    async fn signing_key(&self, _: Request<v1::SigningKeyRequest>) -> Result<Response<v1::TraceKeyRecord>, Status> {
        let key = match self.newest()? {
            Some(key) => key,
            None => self.make_key().await?,
        };
        Ok(Response::new(key))
    }

    async fn list_trace_keys(
        &self,
        _: Request<v1::ListTraceKeysRequest>,
    ) -> Result<Response<v1::ListTraceKeysReply>, Status> {
        let (keys, cosigners) =
            self.groups.meta().read(|meta| Ok((evidence::keys(meta)?, checkpoints::cosigners(meta)?)))?;
        let keys = keys.iter().filter_map(public);
        Ok(Response::new(v1::ListTraceKeysReply { keys: keys.map(|key| key.line()).collect(), cosigners }))
    }

    async fn rotate_trace_key(
        &self,
        request: Request<v1::RotateTraceKeyRequest>,
    ) -> Result<Response<v1::RotateTraceKeyReply>, Status> {
        let caller = request.extensions().get::<WorkloadId>();
        let actor = caller.map(ToString::to_string).unwrap_or_default();
        self.rotate(actor).await.map(Response::new)
    }

    async fn open_evidence(
        &self,
        request: Request<v1::OpenEvidenceRequest>,
    ) -> Result<Response<v1::OpenEvidenceReply>, Status> {
        let view = CallerView::of(&request)?;
        let request = request.into_inner();
        if request.decryption && view.scope.is_limited() {
            let why = "decryption: only a role without limits may learn what became of encrypted content";
            return Err(Status::permission_denied(why));
        }
        let id = request.id.parse::<MessageId>();
        let id = id.map_err(|e| Status::invalid_argument(format!("id: {e}")))?;
        blocking::in_place(|| self.open(id, &request, &view)).map(Response::new)
    }

    async fn get_timestamp_status(
        &self,
        _: Request<v1::GetTimestampStatusRequest>,
    ) -> Result<Response<v1::TimestampStatus>, Status> {
        let status = blocking::in_place(|| self.timestamper.status(&self.groups));
        status.map(Response::new).map_err(unreadable)
    }
}
