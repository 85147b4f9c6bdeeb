//! Remembers the revoked control-plane nodes from one command to the next. A command that reaches only
//! a revoked node could not learn of the revocation from it.
use crate::Connection;
use data_encoding::HEXLOWER;
use prost::Message;
use sealane_runtime::identity::Identity;
use sealane_wire::v1;
use std::{
    fs,
    path::PathBuf,
    sync::{Arc, OnceLock},
};

/// The file of the cluster in use, and the list that was read from it. Clones share it.
#[derive(Debug, Clone, Default)]
pub(crate) struct Memory(Arc<OnceLock<Option<(PathBuf, v1::ListRevokedNodesReply)>>>);

/// Returns the file for an identity's cluster, following the XDG Base Directory Specification.
fn file(identity: &Identity) -> Option<PathBuf> {
    let folder = |name| std::env::var_os(name).map(PathBuf::from);
    let state = folder("XDG_STATE_HOME").filter(|path| path.is_absolute());
    let state = state.or_else(|| Some(folder("HOME")?.join(".local/state")))?;
    Some(state.join("sealane/revoked-nodes").join(HEXLOWER.encode(&identity.ca_digest())))
}

impl Connection {
    /// Makes `identity` refuse the nodes that this or an earlier command has found to be revoked.
    pub(crate) fn enforcing_revocations(&self, identity: Identity) -> Identity {
        self.revoked_nodes.0.get_or_init(|| {
            let file = file(&identity)?;
            let bytes = fs::read(&file).unwrap_or_default();
            let stored = v1::ListRevokedNodesReply::decode(&bytes[..]).unwrap_or_default();
            self.preflight.revocations.restore(stored.clone());
            Some((file, stored))
        });
        identity.with_revocations(self.preflight.revocations.clone())
    }

    /// Applies this command's own change to the revocation of `identity`. The nodes' list follows with
    /// a higher revision.
    pub(crate) fn note_revocation(&self, identity: &str, revocation: Option<&v1::Revocation>) {
        if identity.starts_with("control/") {
            let mut list = (*self.preflight.revocations.current()).clone();
            list.revocations.retain(|other| other.identity != identity);
            list.revocations.extend(revocation.cloned());
            self.preflight.revocations.replace(list);
        }
    }

    /// Stores what this command has learnt. A cluster that never had a revoked node gets no file.
    pub(crate) fn remember_revoked_nodes(&self) {
        let Some(Some((file, stored))) = self.revoked_nodes.0.get() else {
            return;
        };
        let known = self.preflight.revocations.adopted();
        let is_empty = self.preflight.revocations.current().revocations.is_empty();
        if known == *stored || (is_empty && stored.list.is_none()) {
            return;
        }
        let temporary = file.with_extension(std::process::id().to_string());
        let written = file
            .parent()
            .map_or(Ok(()), fs::create_dir_all)
            .and_then(|()| fs::write(&temporary, known.encode_to_vec()))
            .and_then(|()| fs::rename(&temporary, file));
        // A Job or a service may have no writable home. It asks the nodes anew each time.
        drop(written);
    }
}
