//! Replaces the Relay-Trace field of an outgoing message if the stored field does not cover what is
//! sent. That happens when the field was written before the whole message had arrived, or when the
//! message is re-encoded.
use super::survey::read;
use crate::{
    delivery::send::{
        converse::{Content, Ending},
        outgoing::WRITE_BYTES,
    },
    queue::lease::{ControlPlane, Lease},
};
use bytes::Bytes;
use sealane_evidence::{Covered, Hash, Hasher, MAX_FIELD_GROWTH, SigningKey, StoredField, merkle};
use sealane_seven_bit::{Converter, Plan};
use sealane_types::MessageId;
use std::{mem, ops::ControlFlow, sync::Arc};

/// What is needed to sign the trace field of one message again.
#[derive(Debug)]
pub(crate) struct TraceUpdate {
    key: Arc<SigningKey>,
    id: MessageId,
    covered: Covered,
    form: SentForm,
}

#[derive(Debug)]
enum SentForm {
    AsStored,
    /// The content is re-encoded. `leaf` is the Merkle leaf hash of the message as it was accepted
    /// and logged.
    ReEncoded {
        leaf: Option<Hash>,
    },
}

impl TraceUpdate {
    /// Prepares the update for content that is sent unchanged. It uses the hashes in the stored
    /// trace record, so the content is not read. Returns `None` if that record does not cover the
    /// whole message either.
    pub(crate) fn of_record(key: Arc<SigningKey>, lease: &Lease) -> Option<Self> {
        let covered = Covered::from_record(lease.content.relay_trace.as_ref()?)?;
        covered.is_whole().then_some(Self { key, id: lease.key.id, covered, form: SentForm::AsStored })
    }

    /// Prepares the update by hashing the content as `plan` re-encodes it. Returns `None` if the
    /// message has no trace field.
    pub(crate) async fn of_re_encoded<C: ControlPlane>(
        key: Arc<SigningKey>,
        lease: &Lease,
        content: &Content<'_, C>,
        plan: &Plan,
    ) -> Result<Option<Self>, Ending> {
        let mut converter = Converter::new(plan.clone());
        let mut converted = Vec::new();
        let mut hasher = Hasher::default();
        // The number of bytes up to the end of the trace field, which are not hashed. We wrote
        // them, so re-encoding does not change their length.
        let mut skip = None;
        let mut hash = |converted: &mut Vec<u8>, skip: &mut usize| {
            let (skipped, below) = converted.split_at(converted.len().min(*skip));
            *skip -= skipped.len();
            hasher.push(below);
            converted.clear();
        };
        read(lease, content, |piece| {
            skip = skip.or_else(|| Some(StoredField::find(piece)?.range().end));
            let Some(skip) = &mut skip else {
                return ControlFlow::Break(());
            };
            for step in piece.chunks(WRITE_BYTES) {
                converter.push(step, &mut converted);
                hash(&mut converted, skip);
            }
            ControlFlow::Continue(())
        })
        .await?;
        let Some(skip) = &mut skip else {
            return Ok(None);
        };
        converter.finish(&mut converted);
        hash(&mut converted, skip);
        let record = lease.content.relay_trace.as_ref();
        Ok(Some(Self {
            key,
            id: lease.key.id,
            covered: hasher.finish(),
            form: SentForm::ReEncoded { leaf: record.map(|trace| merkle::leaf(&trace.hashes)) },
        }))
    }

    /// Returns by how many bytes [`Self::apply`] may lengthen the content.
    pub(crate) fn max_growth(&self) -> u64 {
        match self.form {
            SentForm::AsStored => 0,
            SentForm::ReEncoded { .. } => MAX_FIELD_GROWTH as u64,
        }
    }

    /// Replaces the trace field in `piece`, the first piece of the content. Afterwards `piece` ends
    /// with the new field, and the bytes that followed it are returned. Returns `None` if the
    /// stored field is kept.
    pub(crate) fn apply(&self, piece: &mut Bytes) -> Option<Bytes> {
        let stored = StoredField::find(piece)?;
        let leaf = match &self.form {
            SentForm::AsStored if stored.is_whole() => return None,
            SentForm::AsStored => None,
            SentForm::ReEncoded { leaf } => leaf.as_ref(),
        };
        let field = stored.resign(&self.key, &self.id.to_string(), &self.covered, leaf)?;
        let range = stored.range();
        // The new field must fit the size that BDAT has announced. Only a signing key with a longer
        // name can make it too long.
        if field.len() as u64 > range.len() as u64 + self.max_growth() {
            return None;
        }
        let front = [piece.get(..range.start)?, field.as_bytes()].concat();
        Some(mem::replace(piece, front.into()).slice(range.end..))
    }
}
