//! The `Encryption` service: the state of this node's volume, and the rotation of its wrapping key.
use crate::{config::EncryptionConfig, members::proposer::Proposer, service::caller::actor};
use sealane_runtime::blocking;
use sealane_store::Store;
use sealane_types::GroupId;
use sealane_wire::v1::{self, command::Op, encryption_server::Encryption, volume_encryption::State};
use std::sync::Arc;
use tokio::sync::Semaphore;
use tonic::{Request, Response, Status};

pub(crate) struct EncryptionRpc {
    node: String,
    config: EncryptionConfig,
    store: Arc<Store>,
    proposer: Proposer,
    /// One permit, so that a slow rotation cannot undo a later one.
    rotation: Semaphore,
}

impl EncryptionRpc {
    pub(crate) fn new(node: String, config: EncryptionConfig, store: Arc<Store>, proposer: Proposer) -> Self {
        Self { node, config, store, proposer, rotation: Semaphore::new(1) }
    }

    fn status(&self) -> v1::VolumeEncryption {
        let status = blocking::in_place(|| self.store.encryption());
        let state = match &status {
            None => State::Off,
            Some(status) if status.complete => State::Encrypted,
            Some(_) => State::Encrypting,
        };
        v1::VolumeEncryption {
            node: self.node.clone(),
            state: state.into(),
            fingerprint: status.map(|status| status.fingerprint).unwrap_or_default(),
            previous_fingerprint: String::new(),
        }
    }

    async fn audit(&self, actor: String, detail: String) -> Result<(), Status> {
        let op = Op::Audit(v1::AuditOp { actor, action: "encryption.rotate".to_owned(), detail });
        let v1::Audited {} = self.proposer.ask(GroupId::META, op).await?;
        Ok(())
    }
}

#[tonic::async_trait]
impl Encryption for EncryptionRpc {
    async fn get_encryption(
        &self,
        _: Request<v1::GetEncryptionRequest>,
    ) -> Result<Response<v1::VolumeEncryption>, Status> {
        Ok(Response::new(self.status()))
    }

    async fn rotate_encryption(
        &self,
        request: Request<v1::RotateEncryptionRequest>,
    ) -> Result<Response<v1::VolumeEncryption>, Status> {
        let permit = self.rotation.try_acquire();
        let _permit = permit.map_err(|_| Status::aborted("another rotation is running"))?;
        let keys = crate::config::volume_keys(&self.config).await;
        let keys = keys.map_err(|e| Status::failed_precondition(e.to_string()))?;
        let previous = self.status().fingerprint;
        if let Some(keys) = keys.filter(|keys| keys.fingerprint() != previous) {
            let fingerprint = keys.fingerprint();
            // Audit first, so that no key changes without a record.
            let detail = format!("{}: from key {previous} to key {fingerprint}", self.node);
            self.audit(actor(&request), detail).await?;
            let rewrapped = blocking::in_place(|| self.store.rewrap(&keys));
            rewrapped.map_err(|e| Status::internal(e.to_string()))?;
            tracing::info!(%previous, %fingerprint, "the data key is wrapped with a new key");
        }
        Ok(Response::new(v1::VolumeEncryption { previous_fingerprint: previous, ..self.status() }))
    }
}
