//! The Relay-Trace field of a message that leaves, where the stored field does not cover it: the
//! field was queued before the end of the message had arrived, or the message is re-encoded.
use super::{
    ControlPlane, Lease,
    converse::{Content, Ending},
    outgoing::STEP,
    survey::read,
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
    /// `leaf` is the message in the log, as it was accepted.
    ReEncoded {
        leaf: Option<Hash>,
    },
}

impl TraceUpdate {
    /// For content that is sent as it is stored. The hashes are those of its record, so the content
    /// is not read. `None`: the record does not cover the whole message either.
    pub(super) fn of_record(key: Arc<SigningKey>, lease: &Lease) -> Option<Self> {
        let covered = Covered::from_record(lease.relay_trace.as_ref()?)?;
        covered.is_whole().then_some(Self {
            key,
            id: lease.key.id,
            covered,
            form: SentForm::AsStored,
        })
    }

    /// Hashes the content as `plan` re-encodes it. `None`: it has no trace field.
    pub(super) async fn of_re_encoded<C: ControlPlane>(
        key: Arc<SigningKey>,
        lease: &Lease,
        content: &Content<'_, C>,
        plan: &Plan,
    ) -> Result<Option<Self>, Ending> {
        let (mut converter, mut converted) = (Converter::new(plan.clone()), Vec::new());
        let mut hasher = Hasher::default();
        // Bytes up to the end of the field. We wrote them, so they need no re-encoding.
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
            for step in piece.chunks(STEP) {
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
        let record = lease.relay_trace.as_ref();
        Ok(Some(Self {
            key,
            id: lease.key.id,
            covered: hasher.finish(),
            form: SentForm::ReEncoded {
                leaf: record.map(|trace| merkle::leaf(&trace.hashes)),
            },
        }))
    }

    /// Returns by how many bytes [`Self::apply`] may lengthen the content.
    pub(super) fn max_growth(&self) -> u64 {
        match self.form {
            SentForm::AsStored => 0,
            SentForm::ReEncoded { .. } => MAX_FIELD_GROWTH as u64,
        }
    }

    /// Cuts `piece`, the first of the content, behind the trace field. It keeps the front, with the
    /// new field, and the rest is returned. `None`: the stored field stays.
    pub(super) fn apply(&self, piece: &mut Bytes) -> Option<Bytes> {
        let stored = StoredField::find(piece)?;
        let leaf = match &self.form {
            SentForm::AsStored if stored.is_whole() => return None,
            SentForm::AsStored => None,
            SentForm::ReEncoded { leaf } => leaf.as_ref(),
        };
        let field = stored.resign(&self.key, &self.id.to_string(), &self.covered, leaf)?;
        let range = stored.range();
        // BDAT has announced the size. Only a key with a longer name can exceed it.
        if field.len() as u64 > range.len() as u64 + self.max_growth() {
            return None;
        }
        let front = [piece.get(..range.start)?, field.as_bytes()].concat();
        Some(mem::replace(piece, front.into()).slice(range.end..))
    }
}
