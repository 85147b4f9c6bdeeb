//! The results of sender authentication, and the rejection that DMARC may ask for.
use crate::{
    dmarc::{Assessment, Identifier, MAX_AUTHOR_DOMAINS},
    domain::MAX_NAME_BYTES,
    finding::{Facts, Finding},
};
use sealane_types::{Reply, sanitize};

/// The authentication results of one message.
#[derive(Debug, Clone, Default)]
pub struct Report {
    /// The entries for Authentication-Results, in order.
    pub findings: Vec<Finding>,
    /// The overall result of each method, for policy rules.
    pub facts: Facts,
    pub(crate) rejection: Option<Rejection>,
    /// How DMARC came to its result, for [`Checker::feedback`](crate::Checker::feedback).
    pub(crate) assessment: Assessment,
    pub(crate) identifiers: Vec<Identifier>,
    pub(crate) has_trusted_sealer: bool,
}

/// Why DMARC refuses a message.
#[derive(Debug, Clone)]
pub(crate) enum Rejection {
    /// This author domain has a reject policy, and no trusted ARC sealer recorded a pass.
    Policy(String),
    /// Not all author domains could be checked.
    TooManyAuthors,
}

impl Report {
    /// Returns the reply if DMARC rejects the message. The status is 5.7.26, "multiple
    /// authentication checks failed" (RFC 7372 section 3.3).
    pub fn refusal(&self) -> Option<Reply> {
        let domain = match self.rejection.as_ref()? {
            // Sanitize the name, which the sender controls: any invented subdomain inherits its
            // parent's policy.
            Rejection::Policy(domain) => sanitize(domain.as_bytes(), MAX_NAME_BYTES),
            Rejection::TooManyAuthors => {
                let text = format!("From names more than {MAX_AUTHOR_DOMAINS} domains, too many to check DMARC");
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
