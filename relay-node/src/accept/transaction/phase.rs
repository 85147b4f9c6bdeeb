//! The phases of a transaction.
//!
//! ```text
//!  Envelope ──data──► Content ──► Refused        a panic leads from any of them to Panicked
//!      └─────────────────────────────┘
//! ```
use crate::accept::{Refused, body::Body};

/// How far a transaction has come. No transaction returns to an earlier phase.
#[derive(Debug, Default)]
pub(super) enum Phase {
    /// Recipients are being added.
    #[default]
    Envelope,
    /// The content is arriving, and no check has refused it.
    Content(Box<Body>),
    /// The content is refused, which the client learns at its end. The rest is still scanned, so that the log has the
    /// Message-ID. There is no `body` if the refusal came while a stage in front still buffered the content.
    Refused { refused: Refused, body: Option<Box<Body>> },
    /// A step has panicked, and all further ones are deferred. Content is not even scanned, because the scanner may be
    /// the cause.
    Panicked { body: Option<Box<Body>> },
}

impl Phase {
    /// Returns the reply to all further steps, if it is certain.
    pub(super) fn refusal(&self) -> Option<Refused> {
        match self {
            Self::Envelope | Self::Content(_) => None,
            Self::Refused { refused, .. } => Some(refused.clone()),
            Self::Panicked { .. } => Some(Refused::internal_error()),
        }
    }

    /// Returns the content, or the summary and the id that remain of it after a refusal.
    pub(super) fn body(&self) -> Option<&Body> {
        match self {
            Self::Envelope => None,
            Self::Content(body) => Some(body),
            Self::Refused { body, .. } | Self::Panicked { body } => body.as_deref(),
        }
    }

    pub(super) fn into_body(self) -> Option<Box<Body>> {
        match self {
            Self::Envelope => None,
            Self::Content(body) => Some(body),
            Self::Refused { body, .. } | Self::Panicked { body } => body,
        }
    }
}
