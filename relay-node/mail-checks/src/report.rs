//! What was found, and whether mail is refused for it.
use crate::{
    dmarc::MAX_AUTHOR_DOMAINS,
    domain::MAX_NAME_BYTES,
    finding::{Facts, Finding},
};
use sealane_types::{Reply, sanitize};

/// Of one message.
#[derive(Debug, Clone, Default)]
pub struct Report {
    /// In the order of Authentication-Results.
    pub findings: Vec<Finding>,
    /// The same, by name.
    pub facts: Facts,
    pub(crate) rejection: Option<Rejection>,
}

/// Why DMARC refuses a message.
#[derive(Debug, Clone)]
pub(crate) enum Rejection {
    /// This author domain asks for it, and no trusted sealer excuses the message.
    Policy(String),
    /// Not all author domains could be checked.
    TooManyAuthors,
}

impl Report {
    /// The reply if an author's domain wants the message refused: RFC 7372 section 3.3, for
    /// neither SPF nor DKIM is enough.
    pub fn refusal(&self) -> Option<Reply> {
        let domain = match self.rejection.as_ref()? {
            // Any text in front of a domain's name inherits that domain's policy.
            Rejection::Policy(domain) => sanitize(domain.as_bytes(), MAX_NAME_BYTES),
            Rejection::TooManyAuthors => {
                let text = format!(
                    "From names more than {MAX_AUTHOR_DOMAINS} domains, too many to check DMARC"
                );
                return Some(Reply::new(550, (5, 7, 26), text));
            }
        };
        let Facts { spf, dkim, .. } = self.facts;
        let text = format!(
            "{domain} wants mail refused that fails DMARC, as this does (SPF: {spf}, DKIM: {dkim})\n\
             Send it through the servers of {domain}, or sign it with DKIM for that domain"
        );
        Some(Reply::new(550, (5, 7, 26), text))
    }
}
