//! Time stamps (RFC 3161): the request to an authority, and the verification of its token.
//!
//! A token is a CMS object, so its signature and its certificates are checked by the same code as
//! those of S/MIME.
mod messages;

use crate::{
    Trust,
    ber::Malformed,
    certificate::Authority,
    cms::{self, Cms},
    keys::Verification,
    oid, printable,
    smime::verify_signer,
};
use der::{Decode, Encode};
use messages::{Imprint, Info, Request, Response};
use std::fmt;

/// Why there is no valid time stamp.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TimestampError {
    /// The response or the token is not as RFC 3161 defines it.
    Malformed,
    /// The authority refused the request, with this status and text.
    Refused(u8, String),
    /// The token is for other data, or answers another request.
    Mismatch,
    /// The signature or the certificate is not acceptable, for this reason.
    Signature(String),
}

impl fmt::Display for TimestampError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Malformed => f.write_str("it is not a time stamp as in RFC 3161"),
            Self::Refused(status, text) => {
                write!(f, "the request was refused with status {status}: {text:?}")
            }
            Self::Mismatch => f.write_str("the time stamp is for other data, or was replayed"),
            Self::Signature(why) => write!(f, "the time stamp is not accepted: {why}"),
        }
    }
}

impl std::error::Error for TimestampError {}

impl From<Malformed> for TimestampError {
    fn from(_: Malformed) -> Self {
        Self::Malformed
    }
}

fn malformed(_: der::Error) -> TimestampError {
    TimestampError::Malformed
}

/// Returns the request for a time stamp of `data`, in DER. It contains only a hash of the data.
/// `nonce` must be random.
pub fn request(data: &[u8], nonce: u64) -> Vec<u8> {
    let request = Imprint::new(data).map(|imprint| Request { version: 1, imprint, nonce, wants_certificate: true });
    let encoded = request.and_then(|request| request.to_der());
    encoded.expect("a request has fewer than 100 bytes")
}

/// Returns the token in the response to [`request`], after checking it as [`Timestamp::read`] does.
pub fn token(response: &[u8], data: &[u8], nonce: u64) -> Result<Vec<u8>, TimestampError> {
    let Response { status, token } = Response::from_der(response).map_err(malformed)?;
    // 0 is granted, and 1 is granted with modifications.
    if status.code > 1 {
        let text = status.text.unwrap_or_default().join(" ");
        return Err(TimestampError::Refused(status.code, printable(&text)));
    }
    let token = token.ok_or(TimestampError::Malformed)?;
    let token = token.to_der().map_err(malformed)?;
    if Timestamp::read(&token, data)?.nonce != Some(nonce) {
        return Err(TimestampError::Mismatch);
    }
    Ok(token)
}

/// A time stamp whose signature is valid. Anybody can make one, until [`Self::check_authority`] has
/// accepted it.
#[derive(Debug, Clone)]
pub struct Timestamp {
    /// The time at which the data existed, in seconds since 1970.
    pub at: u64,
    nonce: Option<u64>,
    authority: Authority,
}

impl Timestamp {
    /// Reads a token, and checks that it is for `data` and is signed by the certificate in it.
    pub fn read(token: &[u8], data: &[u8]) -> Result<Self, TimestampError> {
        let refused = |why: &str| TimestampError::Signature(printable(why));
        let Cms::Signed(signed) = cms::parse(token)? else {
            return Err(TimestampError::Malformed);
        };
        // A token has the authority's signature and no other (section 2.4.2).
        let (oid::TST_INFO, Some(content), [signer]) =
            (signed.content_type, signed.content.as_deref(), signed.signers.as_slice())
        else {
            return Err(TimestampError::Malformed);
        };
        // Anybody can sign a token, so its signature does not shield this parser, but would hide it from
        // a fuzzer.
        let info = Info::from_der(content).map_err(malformed)?;
        let at = info.seconds().ok_or(TimestampError::Malformed)?;
        let certificate = signer.certificate(&signed.certificates);
        let certificate = certificate.ok_or_else(|| refused("it lacks its certificate"))?;
        let authority = Authority::new(certificate, &signed.certificates);
        let authority = authority.ok_or_else(|| refused("its certificate is not for time stamps"))?;
        match verify_signer(&signed, signer, certificate, content)? {
            Verification::Valid => {}
            Verification::Invalid => return Err(refused("it was changed or forged")),
            Verification::Refused(why) => return Err(refused(&why)),
        }
        if !info.imprint.is_of(data) {
            return Err(TimestampError::Mismatch);
        }
        Ok(Self { at, nonce: info.nonce, authority })
    }

    /// Returns the name that the certificate gives the authority, such as "CN=Example TSA".
    pub fn authority(&self) -> String {
        self.authority.name()
    }

    /// Checks that a CA in `trust` vouches for the authority. Certificates must have been valid at
    /// the time of the stamp, so that a stamp outlives them.
    pub fn check_authority(&self, trust: &Trust) -> Result<(), TimestampError> {
        let validated = self.authority.validate(trust, self.at);
        validated.map_err(TimestampError::Signature)
    }
}
