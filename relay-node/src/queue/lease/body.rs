//! Fetches the queue's copy of a leased message, and verifies it from end to end.
use super::{Body, BodyError, ControlPlane, Lease};
use futures_util::StreamExt;
use sealane_mutants::mutant;
use sealane_types::TraceContext;

impl Lease {
    /// Streams the message's content. If that does not match its checksum, an error takes the place of
    /// the last piece, so nobody gets the whole of it. The attempt is then deferred, which also drops the
    /// body from this relay's cache, and the next one reads it from the queue.
    pub(crate) async fn fetch<C: ControlPlane>(&self, control: &C, trace: TraceContext) -> Result<Body, BodyError> {
        let body = control.fetch_body(self, trace).await?;
        let id = self.key.id;
        let check = self.content.check.clone();
        if check.is_empty() || mutant!(SkipsBodyCheck) {
            return Ok(body);
        }
        let mut hasher = check.hasher();
        let mut remaining = self.content.size;
        let verified = body.map(move |piece| {
            let piece = piece?;
            hasher.update(&piece);
            remaining = remaining.saturating_sub(piece.len() as u64);
            if remaining == 0 && !check.matches(&hasher.finish()) {
                tracing::error!(
                    message_id = %id,
                    "the content does not match its checksum, and is not sent: \
                     test the memory of this relay and of the shard's leader"
                );
                return Err(BodyError::Damaged);
            }
            Ok(piece)
        });
        Ok(verified.boxed())
    }
}
