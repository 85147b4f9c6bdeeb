//! Reads the body of a request into memory that is reserved for it first.
use super::{Api, Peer};
use crate::{
    accept::{Refused, RequestMemory},
    auth::api::ApiLogin,
    metrics::Refusal,
};
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};
use sealane_ses::{Error, ErrorKind};
use sha2::{Digest, Sha256};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// How far a client may fall behind the rate that is required of it.
const GRACE_PERIOD: Duration = Duration::from_secs(10);
/// The longest time for a body, in seconds. A client must keep the rate that this implies, because
/// the memory for all of its body is reserved from the start, and its signature is not verified yet.
const MAX_SECONDS: u64 = 300;

/// The complete body of a request whose credentials are valid.
#[derive(Debug)]
pub(super) struct Received {
    pub(super) bytes: Vec<u8>,
    pub(super) sha256: [u8; 32],
    pub(super) memory: RequestMemory,
}

impl Api {
    /// Reads a body of at most `max_bytes`, and completes the `login` with it. A longer one is
    /// refused without being read. Sets `submitter` once the client has proved to be one.
    pub(super) async fn receive(
        &self,
        body: &mut Incoming,
        max_bytes: usize,
        login: ApiLogin,
        peer: &Peer,
        submitter: &mut String,
    ) -> Result<Received, Error> {
        let acceptor = &self.context.acceptor;
        let authenticator = &self.context.authenticator;
        let length = self.announced_length(body, max_bytes)?;
        let no_memory = |refused: Refused| self.refuse(refused.why, ErrorKind::Unavailable, &refused.reply.text);
        // The address of a load balancer says nothing about the client.
        let is_proven = login.is_bearer() || (!peer.is_hidden && authenticator.is_proven(&login));
        let (memory, _unverified) = if is_proven {
            let memory = acceptor.reserve_request(length).await;
            (Some(memory.map_err(no_memory)?), None)
        } else {
            let unverified = acceptor.reserve_unverified(length).await;
            (None, Some(unverified.map_err(no_memory)?))
        };
        let read = self.read(body, length).await;
        if read.is_err() && !authenticator.is_proven(&login) {
            authenticator.abandon_api_login(&login);
        }
        let (bytes, sha256) = read?;
        let policy = self.context.policy();
        let verified = authenticator.check_api_body(policy.as_deref(), login, &sha256);
        *submitter = verified.map_err(|e| self.login_failed(peer, &e))?;
        let memory = match memory {
            Some(memory) => memory,
            None => acceptor.reserve_request(length).await.map_err(no_memory)?,
        };
        Ok(Received { bytes, sha256, memory })
    }

    fn announced_length(&self, body: &Incoming, max_bytes: usize) -> Result<usize, Error> {
        let Some(announced) = body.size_hint().exact() else {
            let text = "The request needs a Content-Length header";
            return Err(Error::new(ErrorKind::LengthRequired, text));
        };
        let length = usize::try_from(announced).unwrap_or(usize::MAX);
        if length > max_bytes {
            let text = format!("The request has {announced} bytes, and the limit is {max_bytes}");
            return Err(self.refuse(Refusal::Size, ErrorKind::TooLarge, &text));
        }
        Ok(length)
    }

    /// Returns the `length` bytes of a body, and their SHA-256.
    async fn read(&self, body: &mut Incoming, length: usize) -> Result<(Vec<u8>, [u8; 32]), Error> {
        let mut bytes = Vec::with_capacity(length);
        let mut hash = Sha256::new();
        let began = Instant::now();
        let minimum_rate = self.context.limits.minimum_rate;
        while bytes.len() < length {
            let deadline = began + allowed_time(bytes.len() as u64, length as u64, minimum_rate);
            let frame = match timeout_at(deadline, body.frame()).await {
                Ok(Some(Ok(frame))) => frame,
                Ok(Some(Err(_)) | None) => {
                    let text = "The body is shorter than its Content-Length";
                    return Err(Error::new(ErrorKind::Timeout, text));
                }
                Err(_) => {
                    let text = "The body arrived too slowly";
                    return Err(self.refuse(Refusal::Timeout, ErrorKind::Timeout, text));
                }
            };
            if let Ok(data) = frame.into_data() {
                hash.update(&data);
                bytes.extend_from_slice(&data);
            }
        }
        Ok((bytes, hash.finalize().into()))
    }
}

/// Returns how long a client may take to send more than the first `received` of `length` bytes.
/// `minimum_rate` is in bytes per second.
fn allowed_time(received: u64, length: u64, minimum_rate: u64) -> Duration {
    let rate = length.div_ceil(MAX_SECONDS).max(minimum_rate).max(1);
    GRACE_PERIOD + Duration::from_secs(received / rate)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_more_memory_a_client_holds_the_faster_it_must_send() {
        let seconds = |received, length| allowed_time(received, length, 512).as_secs();
        assert_eq!(seconds(0, 30_000_000), 10);
        assert_eq!(seconds(5120, 20_000), 20);
        assert_eq!(seconds(5120, 30_000_000), 10);
        assert_eq!(seconds(29_999_999, 30_000_000), 309);
    }
}
