//! The facts and the verdict of the classifier of replies, as they are stored in a reply.
use crate::v1::{self, event::Kind, reply};
use sealane_types::classifier::{
    Bounce, Cause, Facts, Origin, Scope, Stage, Verdict, look_alike_in_replies, names_another_address,
};

impl v1::Reply {
    /// Returns what the classifier needs to know. Of a secret reply that is only that the relay has
    /// kept the message, so that the verdict reveals nothing of decrypted content.
    pub fn facts(&self) -> Facts<'_> {
        if self.is_secret {
            return Facts { origin: Origin::Relay, ..Facts::default() };
        }
        Facts {
            origin: match self.effective_origin() {
                reply::Origin::Host => Origin::Host,
                reply::Origin::Unreachable => Origin::Unreachable,
                reply::Origin::Broken => Origin::Broken,
                reply::Origin::Tls => Origin::Tls,
                reply::Origin::Relay | reply::Origin::Unspecified => Origin::Relay,
            },
            stage: self.stage().into(),
            host: self.remote.split(' ').next().unwrap_or_default(),
            code: self.code,
            status: self.enhanced.parse().ok(),
            text: &self.text,
            is_shared: self.is_shared,
        }
    }

    /// Stores a verdict, in place of any earlier one.
    pub fn set_verdict(&mut self, verdict: Verdict) {
        verdict.cause.name().clone_into(&mut self.cause);
        self.set_scope(match verdict.scope {
            Scope::Recipient => reply::Scope::Recipient,
            Scope::Message => reply::Scope::Message,
            Scope::Sender => reply::Scope::Sender,
            Scope::SourceAddress => reply::Scope::SourceAddress,
            Scope::Domain => reply::Scope::Domain,
            Scope::Host => reply::Scope::Host,
        });
        self.set_bounce(match verdict.bounce {
            Bounce::Transient => reply::Bounce::Transient,
            Bounce::Permanent => reply::Bounce::Permanent,
            Bounce::Suppress => reply::Bounce::Suppress,
        });
    }

    /// Returns the name of the cause of a failure: the stored one, or else that of the built-in rules.
    pub fn cause_name(&self) -> &str {
        match self.cause.as_str() {
            "" => self.facts().verdict().cause.name(),
            stored => stored,
        }
    }
}

impl v1::Event {
    /// Returns the name of the cause of a delay or a bounce. It is empty for any other event.
    pub fn cause_name(&self) -> &str {
        match (self.kind(), &self.reply) {
            (Kind::Delayed | Kind::Bounced, Some(reply)) => reply.cause_name(),
            _ => "",
        }
    }

    /// Returns the cause of a delay or a bounce, unless only a later version knows it.
    pub fn cause(&self) -> Option<Cause> {
        Cause::from_name(self.cause_name())
    }

    /// Returns what this bounce means for later mail to `recipient`. It is transient if the message
    /// has expired, or if the reply is about another address.
    pub fn bounce_of(&self, recipient: &str) -> Bounce {
        let Some(reply) = self.reply.as_ref().filter(|_| !self.expired) else {
            return Bounce::Transient;
        };
        let bounce = match reply.bounce() {
            reply::Bounce::Transient => Bounce::Transient,
            reply::Bounce::Permanent => Bounce::Permanent,
            reply::Bounce::Suppress => Bounce::Suppress,
            reply::Bounce::Unspecified => {
                let mut facts = reply.facts();
                // Without a stage, equal replies may have been a single one.
                facts.is_shared |= facts.stage == Stage::Unknown && self.recipients.len() > 1;
                facts.verdict().bounce
            }
        };
        let looks_alike = |other: &String| look_alike_in_replies(other, recipient);
        let is_ambiguous = || reply.text.contains('@') && self.recipients.iter().any(looks_alike);
        if bounce == Bounce::Transient || names_another_address(&reply.text, recipient) || is_ambiguous() {
            return Bounce::Transient;
        }
        bounce
    }
}

impl From<Stage> for reply::Stage {
    fn from(stage: Stage) -> Self {
        match stage {
            Stage::Unknown => Self::Unspecified,
            Stage::Connect => Self::Connect,
            Stage::Mail => Self::Mail,
            Stage::Rcpt => Self::Rcpt,
            Stage::Data => Self::Data,
            Stage::EndOfData => Self::EndOfData,
        }
    }
}

impl From<reply::Stage> for Stage {
    fn from(stage: reply::Stage) -> Self {
        match stage {
            reply::Stage::Unspecified => Self::Unknown,
            reply::Stage::Connect => Self::Connect,
            reply::Stage::Mail => Self::Mail,
            reply::Stage::Rcpt => Self::Rcpt,
            reply::Stage::Data => Self::Data,
            reply::Stage::EndOfData => Self::EndOfData,
        }
    }
}
