//! The diagnostics with which a relay defers or fails a certified message. The control plane reads
//! them back to word its DSN. Programs match them too, so they never change and are not translated.

const OPEN: &str = "certified: waits until ";
const REFUSED: &str = " refuses this certified message";
const UNANSWERED: &str = " did not accept this certified message in time";
const OFFER_BOUNCED: &str = "certified: the offer bounced for ";

/// Why a certified message is not delivered to a recipient.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CertifiedStatus {
    /// The recipient can still answer.
    Open,
    Refused,
    /// The deadline has passed.
    Unanswered,
    OfferBounced,
}

impl CertifiedStatus {
    /// Returns the diagnostic. A reason may be appended to that of [`Self::OfferBounced`].
    pub fn diagnostic(self, recipient: &str) -> String {
        match self {
            Self::Open => format!("{OPEN}{recipient} accepts it"),
            Self::Refused => format!("{recipient}{REFUSED}"),
            Self::Unanswered => format!("{recipient}{UNANSWERED}"),
            Self::OfferBounced => format!("{OFFER_BOUNCED}{recipient}"),
        }
    }

    /// The inverse of [`Self::diagnostic`]. `text` must come from a relay, not from a remote host.
    pub fn of_diagnostic(text: &str) -> Option<Self> {
        // The reason for a bounce is foreign text and may end in anything, so prefixes come first.
        let tests = [
            (text.starts_with(OFFER_BOUNCED), Self::OfferBounced),
            (text.starts_with(OPEN), Self::Open),
            (text.ends_with(REFUSED), Self::Refused),
            (text.ends_with(UNANSWERED), Self::Unanswered),
        ];
        tests
            .into_iter()
            .find_map(|(is, status)| is.then_some(status))
    }
}
