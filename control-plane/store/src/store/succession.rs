//! Moving a volume to a new incarnation of its cluster, and retiring one that was left behind.
//!
//! 1. [`Store::begin_succession`] marks the volume, and applies every entry of its logs. No node may
//!    run on it from then on, because some of them may never have been committed.
//! 2. [`Store::finish_succession`] writes the new identity, the start of each log and the changes to
//!    group 0, and removes the mark, all in one batch.
//!
//! After a crash, both steps can be repeated.
use super::{NodeIdentity, Store};
use crate::{
    error::StoreError,
    files::OpenMode,
    layout::{META, MetaField, meta_key},
    log::{Applied, LogPosition, VoteRecord, encode_position, encode_vote},
    markers::SUPERSEDED,
    salvage::apply_log,
    transaction::ApplyTxn,
};
use bytes::Bytes;
use sealane_types::GroupId;

impl Store {
    /// Applies all entries of all logs, whether or not they are committed, and purges them.
    pub fn begin_succession(&self) -> Result<(), StoreError> {
        self.put_meta(MetaField::Succession, &[1])?;
        for group in self.groups()? {
            let mut findings = Vec::new();
            apply_log(&group, &mut None, &mut findings);
            if let Some(finding) = findings.first() {
                return Err(StoreError::Io(finding.to_string()));
            }
            if let Some(last) = group.applied()?.last {
                group.purge(last)?;
            }
        }
        self.core.sync()
    }

    /// Returns whether a succession has begun and is not finished.
    pub fn is_in_succession(&self) -> Result<bool, StoreError> {
        let key = meta_key(GroupId::META, MetaField::Succession);
        Ok(self.core.get(META, &key)?.is_some())
    }

    /// Commits `changes`, replaces the identity, and leaves each group as if it had installed a
    /// snapshot with `membership` at `start`. That must lie beyond all its entries and votes.
    pub fn finish_succession(
        &self,
        identity: &NodeIdentity,
        start: LogPosition,
        membership: Bytes,
        changes: ApplyTxn,
    ) -> Result<(), StoreError> {
        let applied = Applied { last: Some(start), membership_at: Some(start), membership };
        let vote = VoteRecord { term: start.term, node: start.node, committed: false };
        let groups = self.groups()?;
        let meta = self.group(GroupId::META);
        changes.commit_with(|batch| {
            for group in &groups {
                group.put_meta(batch, MetaField::Applied, &applied.encode());
                group.put_meta(batch, MetaField::Purged, &encode_position(start));
                group.put_meta(batch, MetaField::Vote, &encode_vote(vote));
                for obsolete in [MetaField::Committed, MetaField::Witnessed] {
                    batch.delete(META, &meta_key(group.id(), obsolete));
                }
            }
            meta.put_meta(batch, MetaField::Identity, &identity.encode());
            batch.delete(META, &meta_key(GroupId::META, MetaField::Succession));
        })?;
        self.core.sync()
    }

    /// Records that the cluster continues without this volume, under the id `successor`.
    pub fn mark_superseded(&self, successor: &str) -> Result<(), StoreError> {
        let file = self.core.files.open(SUPERSEDED, OpenMode::Create)?;
        file.write_at(format!("{successor}\n").as_bytes(), 0)?;
        file.sync()?;
        Ok(self.core.files.sync_directory()?)
    }

    /// Refuses a volume that [`Self::mark_superseded`] has marked.
    pub fn check_not_superseded(&self) -> Result<(), StoreError> {
        let names = self.core.files.names()?;
        if names.iter().any(|name| name == SUPERSEDED) {
            return Err(StoreError::Superseded);
        }
        Ok(())
    }
}
