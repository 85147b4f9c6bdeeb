//! Reads a message that waits for pick-up, within limits that keep readers from slowing mail.
use super::Subject;
use crate::memory::budget::{BodyBudget, Reservation};
use bytes::Bytes;
use prometheus_client::metrics::gauge::Gauge;
use sealane_client::{PickupClient, PickupError};
use sealane_runtime::blocking;
use std::{sync::Arc, time::Duration};
use tokio::{sync::Semaphore, time::timeout};

/// The maximum number of messages that are fetched and decoded concurrently. This bounds the working
/// memory of the HTML cleaner, which does not depend on the size of a message.
const MAX_CONCURRENT_READS: usize = 2;
/// The memory that reading takes, as a multiple of the message's size: the message, the content of its
/// opaque signature, and one part decoded.
const COPIES: usize = 3;
/// How long a request waits for memory, and then for its turn.
const WAIT_TIMEOUT: Duration = Duration::from_secs(20);

/// The reader of messages. Its memory is separate from that of mail.
#[derive(Debug)]
pub(crate) struct ContentReader {
    client: PickupClient,
    memory: BodyBudget,
    turns: Arc<Semaphore>,
}

/// The body of a response, which keeps its memory reserved until it has been sent.
struct ReservedBytes {
    bytes: Vec<u8>,
    _reservation: Reservation,
}

impl AsRef<[u8]> for ReservedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl ContentReader {
    pub(super) fn new(client: PickupClient, memory_bytes: u64) -> Self {
        Self {
            client,
            memory: BodyBudget::new(memory_bytes, Gauge::default()),
            turns: Arc::new(Semaphore::new(MAX_CONCURRENT_READS)),
        }
    }

    /// Fetches a message of `size` bytes, and lets `convert` make the body of a response from it on a
    /// blocking thread. Returns that body with whatever else `convert` returns.
    pub(crate) async fn read<T: Send + 'static>(
        &self,
        subject: Subject,
        size: u64,
        convert: impl FnOnce(Vec<u8>) -> (T, Vec<u8>) + Send + 'static,
    ) -> Result<(T, Bytes), PickupError> {
        let busy = || PickupError::Unavailable("too many messages are being read".to_owned());
        let needed = usize::try_from(size).unwrap_or(usize::MAX).saturating_mul(COPIES);
        let reservation = self.memory.reserve(needed, WAIT_TIMEOUT).await;
        let reservation = reservation.ok_or_else(busy)?;
        let turn = timeout(WAIT_TIMEOUT, self.turns.clone().acquire_owned()).await;
        let turn = turn.map_err(|_| busy())?;
        let message = self.client.read(subject.id, subject.recipient).await?;
        // The work owns the reservation and the turn, because it goes on if the browser disconnects.
        let converted = blocking::run(move || (convert(message), reservation, turn)).await;
        let ((other, mut bytes), mut reservation, _turn) =
            converted.map_err(|e| PickupError::Unavailable(e.to_string()))?;
        bytes.shrink_to_fit();
        reservation.shrink_to(bytes.len());
        // Escapes and repeated images can make a response much larger than its message.
        let lacking = bytes.len().min(self.memory.size()).saturating_sub(reservation.size());
        if lacking > 0 {
            reservation.merge(self.memory.try_reserve(lacking).ok_or_else(busy)?);
        }
        let body = ReservedBytes { bytes, _reservation: reservation };
        Ok((other, Bytes::from_owner(body)))
    }
}
