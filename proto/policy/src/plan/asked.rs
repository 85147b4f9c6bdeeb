//! The protection that follows from the message, and not from the lists of a Protection document: what a Flow rule
//! or a reply address has asked for, and that of an answer from the pick-up page.
use super::{FinalRecipient, Mail, Owed, ProtectionPlan, domain_of};
use crate::{Encryption, PolicySnapshot, ProtectionRule};
use sealane_types::DomainName;

impl PolicySnapshot {
    /// Tightens `owed` by what was asked for, with the keys of `rule`, or with none if no document is left. Returns the
    /// strictest setting for any recipient, or `None` if nothing was asked for.
    pub(super) fn apply_asked(
        &self,
        rule: Option<&ProtectionRule>,
        mail: &Mail<'_>,
        owed: &mut [Owed],
    ) -> Option<Encryption> {
        let stored = mail.stored?;
        let asked = Encryption::from(stored.asked_encryption());
        if asked == Encryption::Never {
            return stored.asked_signature.then_some(asked);
        }
        let mut strictest = Encryption::Never;
        let domains = self.domains();
        for (owed, FinalRecipient { number, mailbox, .. }) in owed.iter_mut().zip(&mail.recipients) {
            let is_excepted = || match rule {
                Some(rule) => rule.excepts(&domains.canonical(mailbox)),
                None => !stored.is_asked_for(*number),
            };
            // An exception yields to the sender, unless the mail stays with us.
            if domains.is_local(mailbox) && is_excepted() {
                owed.is_excepted = true;
                continue;
            }
            owed.is_asked = true;
            strictest = asked;
            owed.tighten(asked, rule.and_then(domain_of));
        }
        Some(strictest)
    }

    /// Plans a message that is no submission. An answer from the pick-up page is encrypted for every recipient
    /// outside the served domains, whichever alias, rule or hook has added them.
    pub(super) fn plan_answer(&self, mail: &Mail<'_>) -> Option<ProtectionPlan> {
        let stored = mail.stored.filter(|plan| plan.is_pickup_answer)?;
        let domain = DomainName::parse(&stored.protecting_domain).ok()?;
        let owed = |to: &FinalRecipient| Owed {
            encryption: if self.domains().is_local(&to.mailbox) { Encryption::Never } else { Encryption::Required },
            documents: vec![domain.clone()],
            ..Owed::default()
        };
        let owed: Vec<_> = mail.recipients.iter().map(owed).collect();
        owed.iter().any(|owed| owed.encryption == Encryption::Required).then_some(ProtectionPlan {
            domain,
            signers: Vec::new(),
            is_signature_asked: false,
            checkable_signature: None,
            is_outsiders_mail: false,
            owed,
        })
    }
}
