//! The classifier of replies: why a delivery failed, which other mail would fail too, and what a
//! bounce means for later mail to the address.
//!
//! It is one ordered table of [`Rule`]s, and the first that matches gives the [`Verdict`]. The rules
//! of the policy come before the built-in ones.
//!
//! Its errors have unequal costs, so a doubtful reply gets the narrower verdict:
//!
//! - A scope that is too wide lets one sender pause the mail of others. One that is too narrow costs
//!   some attempts.
//! - A wrong suppression stops mail to a real person. A missed one costs one more bounce.
mod phrases;
mod prose;
mod provider;
mod recipient;
mod rule;
mod table;
#[cfg(test)]
mod tests;
mod verdict;

pub use prose::is_phrase;
pub use recipient::{look_alike_in_replies, names_another_address, without_recipient};
pub use rule::{Rule, is_code_pattern, is_status_pattern};
pub use verdict::{Bounce, Cause, Scope, Stage, Verdict};

use crate::{EnhancedStatus, Reply};
use prose::Prose;
use provider::Provider;

/// Maximum bytes of a text that are read. A stored reply has half as many.
const MAX_TEXT_BYTES: usize = 1024;

/// Whether a reply is the remote server's, or else which kind of local error it describes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Origin {
    /// The remote server's reply.
    #[default]
    Host,
    /// There is no route, or the connection failed.
    Unreachable,
    /// The connection ended prematurely.
    Broken,
    /// TLS is missing, or does not meet the requirement.
    Tls,
    /// Any other local cause.
    Relay,
}

/// What a relay shows to a next hop to be let in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Credential {
    /// Its client certificate.
    Certificate,
    /// Its password or token.
    Login,
}

impl Credential {
    /// Returns the credential that a server's reply is known to refuse.
    pub fn refused_by(reply: &Reply) -> Option<Self> {
        let text = &reply.text[..reply.text.floor_char_boundary(MAX_TEXT_BYTES)];
        let facts = Facts { code: reply.code.into(), status: reply.enhanced, text, ..Facts::default() };
        let prose = Prose::new(text);
        let found = table::RELAY_REFUSALS.iter().find(|(_, row)| row.rule.matches(&facts, &prose));
        found.filter(|_| reply.code != 0).map(|(credential, _)| *credential)
    }
}

/// What is known of one failed attempt for one recipient.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Facts<'a> {
    /// Who wrote the reply.
    pub origin: Origin,
    /// What it answers.
    pub stage: Stage,
    /// The name of the host that replied, or empty.
    pub host: &'a str,
    /// The reply code. It is 0 for a local error, and for a DSN that quotes no reply.
    pub code: u32,
    /// The enhanced status.
    pub status: Option<EnhancedStatus>,
    /// The text behind the code and the status.
    pub text: &'a str,
    /// Whether this one reply answered for several recipients.
    pub is_shared: bool,
}

impl Facts<'_> {
    /// Classifies the failure by the built-in rules.
    pub fn verdict(&self) -> Verdict {
        self.verdict_with::<&str>(&[])
    }

    /// Classifies the failure by the first match among `rules`, or else by the built-in rules.
    pub fn verdict_with<S: AsRef<str>>(&self, rules: &[Rule<'_, S>]) -> Verdict {
        let prose = Prose::new(&self.text[..self.text.floor_char_boundary(MAX_TEXT_BYTES)]);
        let given = rules.iter().find(|rule| rule.matches(self, &prose));
        let mut verdict = given.map_or_else(|| self.built_in(&prose), |rule| rule.verdict);
        if !self.may_condemn_address() {
            verdict.bounce = Bounce::Transient;
        }
        let is_for_one_recipient = match self.stage {
            Stage::Connect | Stage::Mail => false,
            Stage::Unknown | Stage::Rcpt | Stage::Data | Stage::EndOfData => !self.is_shared,
        };
        if verdict.scope == Scope::Recipient && !is_for_one_recipient {
            verdict.scope = Scope::Message;
        }
        verdict
    }

    fn built_in(&self, prose: &Prose) -> Verdict {
        let provider = Provider::of_host(self.host);
        let found = table::ROWS.iter().find(|row| {
            row.origin == self.origin
                && row.provider.is_none_or(|wanted| Some(wanted) == provider)
                && !(row.needs_host && self.host.is_empty())
                && row.rule.matches(self, prose)
                && prose.has_any_if_given(row.also)
        });
        found.map_or(table::OTHERWISE, |row| row.rule.verdict)
    }

    /// Whether any rule may conclude from this reply that later mail to the address will fail.
    fn may_condemn_address(&self) -> bool {
        let is_permanent = match self.code {
            0 => self.status.is_none_or(|status| status.0 == 5),
            code => code / 100 == 5,
        };
        // A reply for several recipients that names none of them may be about any one.
        let is_attributable = !self.is_shared || self.text.contains('@');
        self.origin == Origin::Host
            && is_permanent
            && !matches!(self.stage, Stage::Connect | Stage::Mail)
            && is_attributable
            && self.text.len() <= MAX_TEXT_BYTES
    }
}
