//! Identifiers.
use data_encoding::{DecodeKind, Encoding, Specification};
use std::{fmt, str::FromStr, sync::LazyLock};

/// A Raft group: 0 is the metadata group, 1.. are queue shards.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct GroupId(pub u32);

impl GroupId {
    /// The metadata group, which holds the policy, the node registry and the audit log.
    pub const META: GroupId = GroupId(0);
}

impl fmt::Display for GroupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// A queue shard, 1..=255. Its Raft group has the same number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ShardId(u8);

impl ShardId {
    /// Creates a shard id. Returns `None` unless `n` is from 1 to 255.
    pub fn new(n: u32) -> Option<Self> {
        u8::try_from(n).ok().filter(|n| *n > 0).map(Self)
    }
    /// Returns the shard's number.
    pub fn get(self) -> u32 {
        u32::from(self.0)
    }
    /// Returns the Raft group that stores the shard.
    pub fn group(self) -> GroupId {
        GroupId(self.get())
    }
}

impl fmt::Display for ShardId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// A control-plane node. Allocated once, kept on the volume, never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct NodeId(pub u64);

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// The permanent id of a message: shard (1 byte), milliseconds since 1970 (6 bytes), random (9
/// bytes).
///
/// Chosen by the accepting relay before the first proposal; every retry uses the same id on the
/// same shard. Text form: 26 characters of lower-case Crockford base32.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct MessageId([u8; 16]);

/// The input is not a valid message id.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("not a message id: {0}")]
pub struct IdError(&'static str);

static BASE32: LazyLock<Encoding> = LazyLock::new(|| {
    let mut spec = Specification::new();
    spec.symbols.push_str("0123456789abcdefghjkmnpqrstvwxyz");
    spec.translate.from.push_str("ABCDEFGHJKMNPQRSTVWXYZ");
    spec.translate.to.push_str("abcdefghjkmnpqrstvwxyz");
    spec.encoding().expect("a constant alphabet")
});

impl MessageId {
    /// Creates an id. `time_ms` is truncated to 48 bits.
    pub fn new(shard: ShardId, time_ms: u64, random: [u8; 9]) -> Self {
        let mut id = [0; 16];
        id[0] = shard.0;
        id[1..7].copy_from_slice(&time_ms.to_be_bytes()[2..]);
        id[7..].copy_from_slice(&random);
        Self(id)
    }
    /// Parses the 16-byte binary form. The shard number must not be 0.
    pub fn from_slice(bytes: &[u8]) -> Result<Self, IdError> {
        let id: [u8; 16] = bytes.try_into().map_err(|_| IdError("needs 16 bytes"))?;
        if id[0] == 0 {
            return Err(IdError("shard 0 holds no messages"));
        }
        Ok(Self(id))
    }
    /// The shard that holds the message.
    pub fn shard(self) -> ShardId {
        ShardId(self.0[0])
    }
    /// Returns the binary form.
    pub fn as_bytes(&self) -> &[u8; 16] {
        &self.0
    }
    /// Returns when the id was created, in milliseconds since 1970 by the relay's clock.
    pub fn time_ms(self) -> u64 {
        self.0[1..7].iter().fold(0, |n, b| n << 8 | u64::from(*b))
    }
}

impl fmt::Display for MessageId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(BASE32.encode_mut_str(&self.0, &mut [0; 26]))
    }
}

impl FromStr for MessageId {
    type Err = IdError;
    fn from_str(s: &str) -> Result<Self, IdError> {
        if s.len() != 26 {
            return Err(IdError("needs 26 base32 characters"));
        }
        let bytes = BASE32.decode(s.as_bytes()).map_err(|e| match e.kind {
            // The last character holds only three bits.
            DecodeKind::Trailing => IdError("no id ends in this character"),
            _ => IdError("needs digits, and letters other than i, l, o and u"),
        })?;
        Self::from_slice(&bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn message_id_text_round_trips(shard in 1u32..256, t in 0u64..1 << 48, r: [u8; 9]) {
            let id = MessageId::new(ShardId::new(shard).expect("in range"), t, r);
            prop_assert_eq!(id.to_string().parse::<MessageId>(), Ok(id));
            prop_assert_eq!(id.to_string().to_uppercase().parse::<MessageId>(), Ok(id));
            prop_assert_eq!(id.time_ms(), t);
            prop_assert_eq!(id.shard().get(), shard);
            prop_assert_eq!(id.to_string().len(), 26);
        }
    }

    #[test]
    fn shard_zero_is_no_message_id() {
        assert!(MessageId::from_slice(&[0; 16]).is_err());
    }

    #[test]
    fn a_mistyped_id_is_refused_with_the_cause() {
        for (text, cause) in [
            ("040t5nrcnc69bp3p2gmxpszk", "needs 26"),
            ("040t5nrcnc69bp3p2gmxpszkh9", "ends in"),
            ("o40t5nrcnc69bp3p2gmxpszkh8", "letters other than"),
        ] {
            let error = text.parse::<MessageId>().expect_err(text).to_string();
            assert!(error.contains(cause), "{text}: {error}");
        }
    }
}
