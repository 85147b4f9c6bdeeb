//! Errors, under the names and status codes by which the SDKs decide whether to retry.
use crate::Version;
use sealane_types::{EnhancedStatus, Reply, displayable};

/// Maximum bytes of an error's text, which may quote the request.
const MAX_MESSAGE_BYTES: usize = 1000;

/// What a client can do about an error.
///
/// None is `LimitExceededException`, because the SDKs retry it although its status is 400.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorKind {
    /// A parameter is malformed, missing or not supported.
    BadRequest,
    /// The operation is not supported.
    UnknownOperation,
    /// The message is refused permanently.
    Rejected,
    /// The address is not on the suppression list.
    NotFound,
    /// The idempotency key was used for another request.
    Conflict,
    /// The request has a body of unannounced length.
    LengthRequired,
    /// The request exceeds the size limit.
    TooLarge,
    /// The request has no credentials, or malformed ones.
    NoCredentials,
    /// The policy has no such key.
    UnknownKey,
    /// The signature is wrong.
    BadSignature,
    /// The time of the signature is too far from the relay's.
    Expired,
    /// The body arrived too slowly. The SDKs retry this and the following kinds.
    Timeout,
    /// A rate or a quota is exhausted.
    Throttled,
    /// The request had no effect, and may succeed later.
    Unavailable,
    /// The message may or may not have been queued.
    UnknownOutcome,
}

impl ErrorKind {
    /// Returns the HTTP status code.
    pub fn status(self) -> u16 {
        match self {
            Self::BadRequest | Self::UnknownOperation | Self::Rejected => 400,
            Self::NoCredentials | Self::UnknownKey | Self::BadSignature | Self::Expired => 403,
            Self::NotFound => 404,
            Self::Timeout => 408,
            Self::Conflict => 409,
            Self::LengthRequired => 411,
            Self::TooLarge => 413,
            Self::Throttled => 429,
            Self::UnknownOutcome => 500,
            Self::Unavailable => 503,
        }
    }

    /// Returns the error code, from which an SDK chooses its exception.
    pub fn code(self, version: Version) -> &'static str {
        match (self, version) {
            (Self::BadRequest, Version::V1) => "InvalidParameterValue",
            (Self::UnknownOperation, Version::V1) => "InvalidAction",
            (Self::BadRequest | Self::UnknownOperation, Version::V2) => "BadRequestException",
            (Self::Rejected, _) => "MessageRejected",
            (Self::NotFound, _) => "NotFoundException",
            (Self::Conflict, _) => "ConflictException",
            (Self::LengthRequired, _) => "MissingContentLength",
            (Self::TooLarge, _) => "RequestEntityTooLarge",
            (Self::NoCredentials, _) => "MissingAuthenticationToken",
            (Self::UnknownKey, Version::V1) => "InvalidClientTokenId",
            (Self::UnknownKey, Version::V2) => "UnrecognizedClientException",
            (Self::BadSignature, Version::V1) => "SignatureDoesNotMatch",
            (Self::BadSignature, Version::V2) => "InvalidSignatureException",
            (Self::Expired, _) => "RequestExpired",
            (Self::Timeout, _) => "RequestTimeout",
            (Self::Throttled, Version::V1) => "Throttling",
            (Self::Throttled, Version::V2) => "TooManyRequestsException",
            (Self::Unavailable, _) => "ServiceUnavailable",
            (Self::UnknownOutcome, _) => "InternalFailure",
        }
    }
}

/// The reason why a request failed. Its text is one bounded line, safe for the client and the log.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    kind: ErrorKind,
    message: String,
}

impl Error {
    /// Creates an error. `message` may contain any text of the request.
    pub fn new(kind: ErrorKind, message: impl AsRef<str>) -> Self {
        let message = message.as_ref();
        let message = displayable(&message[..message.floor_char_boundary(MAX_MESSAGE_BYTES)]);
        Self { kind, message }
    }

    /// Translates the reply with which SMTP would have refused `subject`: the sender, a recipient or
    /// the message.
    pub fn refusal(subject: &str, reply: &Reply) -> Self {
        let kind = match reply.enhanced {
            _ if reply.is_permanent() => ErrorKind::Rejected,
            // An SMTP client would send to this recipient separately. An SDK would repeat the same
            // request in vain.
            Some(EnhancedStatus(4, 5, 3)) => ErrorKind::Rejected,
            // The policy defers this client, for example by a rate limit.
            Some(EnhancedStatus(4, 7, _)) => ErrorKind::Throttled,
            _ => ErrorKind::Unavailable,
        };
        Self::new(kind, format!("{subject}: {reply}"))
    }

    /// Returns what the client can do about the error.
    pub fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// Returns the same text as an error of another kind.
    pub fn with_kind(self, kind: ErrorKind) -> Self {
        Self { kind, ..self }
    }

    pub(crate) fn invalid(parameter: &str, problem: &str) -> Self {
        Self::new(ErrorKind::BadRequest, format!("{parameter} {problem}"))
    }

    pub(crate) fn missing(parameter: &str) -> Self {
        Self::invalid(parameter, "is required")
    }

    pub(crate) fn unsupported(parameter: &str) -> Self {
        Self::invalid(parameter, "is not supported by Sealane")
    }
}
