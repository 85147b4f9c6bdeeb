//! The text form of a position in the event logs of all shards.
//!
//! | bytes | content |
//! |---|---|
//! | 1 | the version of the format |
//! | 4 | a hash of the cluster's id |
//! | 1 to 10 for each shard | its position, as a Protobuf varint |
//! | 4 | a hash of all the above |
//!
//! The bytes are written in URL-safe Base64. The hashes guard against mistakes only, since a caller
//! may begin wherever it likes.
use data_encoding::BASE64URL_NOPAD;
use prost::encoding::{decode_varint, encode_varint};
use tonic::Status;

const VERSION: u8 = 1;
/// Maximum length of a cursor, in bytes. That of 255 shards is always shorter.
const MAX_TEXT_BYTES: usize = 4096;

/// Why a text is not a cursor of this cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum CursorError {
    #[error("this is not a cursor: copy the whole value from an earlier reply")]
    Malformed,
    #[error(
        "it belongs to another cluster. A cluster that was restored from a backup, or continued \
         by force-new-cluster, is a new one, so begin again without a cursor"
    )]
    OtherCluster,
}

impl CursorError {
    pub(super) fn status(self, field: &str) -> Status {
        let text = format!("{field}: {self}");
        match self {
            Self::Malformed => Status::invalid_argument(text),
            Self::OtherCluster => Status::out_of_range(text),
        }
    }
}

/// Hashes with 32-bit FNV-1a.
fn hash(bytes: &[u8]) -> [u8; 4] {
    let step = |hash: u32, byte: &u8| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193);
    bytes.iter().fold(0x811c_9dc5_u32, step).to_be_bytes()
}

/// Writes the cursor for the `positions` of a cluster's shards, in the order of their numbers.
pub(super) fn encode(cluster_id: &str, positions: impl IntoIterator<Item = u64>) -> String {
    let mut bytes = vec![VERSION];
    bytes.extend(hash(cluster_id.as_bytes()));
    for position in positions {
        encode_varint(position, &mut bytes);
    }
    let checksum = hash(&bytes);
    bytes.extend(checksum);
    BASE64URL_NOPAD.encode(&bytes)
}

/// Returns the position of each of the cluster's `shards`.
pub(super) fn decode(cluster_id: &str, shards: usize, text: &str) -> Result<Vec<u64>, CursorError> {
    let (cluster, positions) = parse(text).ok_or(CursorError::Malformed)?;
    if cluster != hash(cluster_id.as_bytes()) || positions.len() != shards {
        return Err(CursorError::OtherCluster);
    }
    Ok(positions)
}

fn parse(text: &str) -> Option<([u8; 4], Vec<u64>)> {
    if text.len() > MAX_TEXT_BYTES {
        return None;
    }
    let bytes = BASE64URL_NOPAD.decode(text.as_bytes()).ok()?;
    let (content, checksum) = bytes.split_last_chunk::<4>()?;
    if hash(content) != *checksum {
        return None;
    }
    let (cluster, mut rest) = content.strip_prefix(&[VERSION])?.split_first_chunk::<4>()?;
    let mut positions = Vec::new();
    while !rest.is_empty() {
        positions.push(decode_varint(&mut rest).ok()?);
    }
    Some((*cluster, positions))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_keeps_its_form() {
        assert_eq!(encode("c", [0, 300]), "AeYMLFIArAI2WaP2");
    }

    #[test]
    fn a_cursor_is_valid_only_whole_and_in_its_own_cluster() {
        let positions = vec![u64::MAX; 255];
        let longest = encode("c", positions.clone());
        assert_eq!(decode("c", 255, &longest), Ok(positions));
        let text = encode("c", [7, 300]);
        assert_eq!(decode("d", 2, &text), Err(CursorError::OtherCluster));
        assert_eq!(decode("c", 3, &text), Err(CursorError::OtherCluster));
        for at in 0..text.len() {
            let (before, after) = text.split_at(at);
            let other = if after.starts_with('A') { 'Q' } else { 'A' };
            for damaged in [before.to_owned(), format!("{before}{other}{}", &after[1..])] {
                assert_eq!(decode("c", 2, &damaged), Err(CursorError::Malformed));
            }
        }
    }
}
