//! The protocol on the service's socket. A connection carries one request and its reply.
//!
//! Each is a frame: a magic number with the version, the lengths of its two parts as 32-bit big-endian numbers, a
//! head in JSON, and a content. A frame that is cut short is an error, so a killed `sendmail` sends nothing.
use crate::{
    compose::Call,
    envelope::{Envelope, SpoolId},
    failure::Failure,
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::io;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

pub(crate) const MAGIC: [u8; 8] = *b"SLSEND01";

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Request {
    /// Spool the frame's content.
    Send(Call),
    List,
    /// Try the deferred messages now.
    Flush,
    /// Return the message as the content of the reply.
    Show(SpoolId),
    /// Try these messages now, for their refused recipients too.
    Retry(Selection),
    Delete(Selection),
}

/// Some of the messages that the caller may see.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Selection {
    One(SpoolId),
    Refused,
}

pub(crate) type Reply = Result<Success, Failure>;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Success {
    Done,
    Sent(Sent),
    /// All messages in the spool.
    Listing(Vec<Listed>),
    /// The caller's messages, and the totals of the others.
    PartialListing(Vec<Listed>, Others),
}

/// A message that is in the spool or with a relay.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Sent {
    pub(crate) id: String,
    /// What does not get the message, with the reasons.
    pub(crate) warnings: Vec<String>,
}

/// The totals of the messages in the spool that the caller may not see.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Others {
    pub messages: usize,
    pub bytes: u64,
    /// How many of them were refused for a recipient, or cannot be read.
    pub refused: usize,
    /// When the oldest one arrived, in seconds since 1970.
    pub oldest_s: Option<i64>,
}

/// A message in the spool.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Listed {
    pub(crate) id: SpoolId,
    /// The size of its file in bytes.
    pub(crate) size: u64,
    /// The envelope, or `None` if the file cannot be read.
    pub(crate) envelope: Option<Envelope>,
    /// Why the last attempt has failed.
    pub(crate) reason: Option<String>,
}

/// Maximum size of a request without its message, in bytes. It is mostly the recipients.
pub(crate) const MAX_HEAD_BYTES: u64 = 1 << 20;

/// The largest parts of a frame that a reader accepts, in bytes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FrameLimits {
    pub(crate) head: u64,
    pub(crate) content: u64,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum ReadError {
    #[error("the message is larger than {0} bytes")]
    TooLarge(u64),
    #[error("the peer is not this version of sendmail")]
    Malformed,
    #[error(transparent)]
    Io(#[from] io::Error),
}

pub(crate) async fn write(
    stream: &mut (impl AsyncWrite + Unpin),
    head: &impl Serialize,
    content: &[u8],
) -> io::Result<()> {
    let head = serde_json::to_vec(head)?;
    let mut start = MAGIC.to_vec();
    for length in [head.len(), content.len()] {
        start.extend(u32::try_from(length).map_err(io::Error::other)?.to_be_bytes());
    }
    start.extend(head);
    stream.write_all(&start).await?;
    stream.write_all(content).await
}

pub(crate) async fn read<T: DeserializeOwned>(
    stream: &mut (impl AsyncRead + Unpin),
    limits: FrameLimits,
) -> Result<(T, Vec<u8>), ReadError> {
    let mut magic = [0; MAGIC.len()];
    stream.read_exact(&mut magic).await?;
    let head = u64::from(stream.read_u32().await?);
    let content = u64::from(stream.read_u32().await?);
    if magic != MAGIC || head > limits.head {
        return Err(ReadError::Malformed);
    }
    if content > limits.content {
        return Err(ReadError::TooLarge(limits.content));
    }
    let head = serde_json::from_slice(&read_part(stream, head).await?);
    let head = head.map_err(|_| ReadError::Malformed)?;
    Ok((head, read_part(stream, content).await?))
}

/// Reads `length` bytes. Memory is taken as they arrive, and not because the peer has announced them.
async fn read_part(stream: &mut (impl AsyncRead + Unpin), length: u64) -> io::Result<Vec<u8>> {
    let mut part = Vec::new();
    if stream.take(length).read_to_end(&mut part).await? as u64 == length {
        Ok(part)
    } else {
        Err(io::ErrorKind::UnexpectedEof.into())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_whole_frame_within_the_limits_is_read() {
        let mut frame = Vec::new();
        write(&mut frame, &Request::List, b"text").await.unwrap();
        assert_eq!(frame, b"SLSEND01\0\0\0\x06\0\0\0\x04\"List\"text");
        let read =
            async |mut bytes: &[u8], head, content| read::<Request>(&mut bytes, FrameLimits { head, content }).await;
        let whole = read(&frame, 6, 4).await.unwrap();
        assert_eq!(whole, (Request::List, b"text".to_vec()));
        for length in 0..frame.len() {
            assert!(read(&frame[..length], 6, 4).await.is_err(), "{length}");
        }
        assert!(matches!(read(&frame, 6, 3).await, Err(ReadError::TooLarge(3))));
        assert!(matches!(read(&frame, 5, 4).await, Err(ReadError::Malformed)));
        frame[7] = b'2';
        assert!(matches!(read(&frame, 6, 4).await, Err(ReadError::Malformed)));
    }
}
