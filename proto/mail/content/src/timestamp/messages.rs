//! The ASN.1 structures of RFC 3161 sections 2.4.1 and 2.4.2. A field that is not examined is `Any`.
use aws_lc_rs::digest::{SHA256, digest};
use der::{
    Any, Sequence, Tag,
    asn1::{GeneralizedTime, ObjectIdentifier, OctetString},
};

const ID_SHA256: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.16.840.1.101.3.4.2.1");

/// `TimeStampReq`, without a policy or extensions.
#[derive(Debug, Sequence)]
pub(super) struct Request {
    pub(super) version: u8,
    pub(super) imprint: Imprint,
    pub(super) nonce: u64,
    pub(super) wants_certificate: bool,
}

/// `MessageImprint`.
#[derive(Debug, Sequence)]
pub(super) struct Imprint {
    algorithm: Algorithm,
    hash: OctetString,
}

/// `AlgorithmIdentifier`.
#[derive(Debug, Sequence)]
struct Algorithm {
    id: ObjectIdentifier,
    parameters: Option<Any>,
}

/// `TimeStampResp`.
#[derive(Debug, Sequence)]
pub(super) struct Response {
    pub(super) status: Status,
    pub(super) token: Option<Any>,
}

/// `PKIStatusInfo`.
#[derive(Debug, Sequence)]
pub(super) struct Status {
    pub(super) code: u8,
    pub(super) text: Option<Vec<String>>,
    failure: Option<Any>,
}

/// `TSTInfo`, which is what the authority signs.
#[derive(Debug, Sequence)]
pub(super) struct Info {
    version: u8,
    policy: Any,
    pub(super) imprint: Imprint,
    serial_number: Any,
    time: Any,
    accuracy: Option<Vec<Any>>,
    ordering: Option<bool>,
    pub(super) nonce: Option<u64>,
    authority: Option<Any>,
    extensions: Option<Any>,
}

impl Imprint {
    pub(super) fn new(data: &[u8]) -> der::Result<Self> {
        Ok(Self {
            algorithm: Algorithm {
                id: ID_SHA256,
                // The parameters may be absent too, but OpenSSL sends NULL, so all authorities
                // accept that.
                parameters: Some(Any::null()),
            },
            hash: OctetString::new(digest(&SHA256, data).as_ref().to_vec())?,
        })
    }

    pub(super) fn is_of(&self, data: &[u8]) -> bool {
        self.algorithm.id == ID_SHA256 && self.hash.as_bytes() == digest(&SHA256, data).as_ref()
    }
}

impl Info {
    /// Returns `genTime` in seconds since 1970. It may have a fraction, which `GeneralizedTime`
    /// refuses as RFC 5280 does, so that is cut off.
    pub(super) fn seconds(&self) -> Option<u64> {
        let digits = self.time.value().strip_suffix(b"Z")?.get(..14)?;
        let whole = Any::new(Tag::GeneralizedTime, [digits, &b"Z"[..]].concat()).ok()?;
        let time = whole.decode_as::<GeneralizedTime>().ok()?;
        Some(time.to_unix_duration().as_secs())
    }
}
