//! Checks, before a message is accepted, that delivery will be able to sign and encrypt it as the
//! Protection document of its sender's domain requires.
use crate::{
    accept::{Refused, envelope::Envelope},
    metrics::Refusal,
    protection::{
        Addressee, DiscoveredKeys, MessageFacts, OutboundMessage, Plan, ProtectionFailure,
        Protector, RecipientKeys,
    },
};
use sealane_content::{ContentFormat, Encrypted, Finding, Signed};
use sealane_policy::PolicySnapshot;
use sealane_types::{Mailbox, Reply};
use sealane_wire::v1;
use std::sync::Arc;

/// The protection that applies to one message.
#[derive(Debug)]
pub(super) struct Protection {
    protector: Arc<Protector>,
    /// The recipients, grouped by destination domain.
    letters: Vec<OutboundMessage>,
}

/// The form in which the message will be delivered, against which Content rules are evaluated.
#[derive(Debug, Default)]
pub(super) struct Protected {
    pub(super) signed: Option<Vec<u8>>,
    /// The finding that the relay will encrypt the message, if it does so in the same format for
    /// all recipients.
    pub(super) encrypted: Option<Finding>,
}

fn refused(failure: ProtectionFailure) -> Refused {
    let code = if failure.is_permanent { 550 } else { 451 };
    Refused {
        reply: Reply::new(code, failure.status(), failure.text),
        why: Refusal::Content,
    }
}

impl Protection {
    /// Returns `None` if there is nothing to protect: the message is not a submission, or no
    /// Protection document asks to sign or encrypt it.
    pub(super) fn new(protector: &Arc<Protector>, envelope: &Envelope) -> Option<Self> {
        let Envelope {
            policy,
            client,
            reverse_path: from,
            recipients,
            ..
        } = envelope;
        let addressee = |r: &v1::Recipient| {
            let mailbox = Mailbox::parse(&r.mailbox).ok()?;
            Some(Addressee::new(mailbox, &r.orcpt))
        };
        let recipients = recipients.iter().filter_map(addressee).collect();
        let submitter = client
            .submitter
            .as_deref()
            .filter(|_| client.is_submission());
        let submitter = submitter.unwrap_or_default();
        Some(Self {
            protector: protector.clone(),
            letters: OutboundMessage::new(policy, from, submitter, recipients)?.by_destination(),
        })
    }

    /// Looks up the recipients' keys. `has_rules` is true if Content rules apply to the message, in
    /// which case keys for optional encryption matter too.
    pub(super) async fn look_up(&self, policy: &PolicySnapshot, has_rules: bool) -> DiscoveredKeys {
        self.protector
            .look_up(policy, &self.letters, has_rules)
            .await
    }

    /// Refuses a message that delivery could not protect as required. If Content rules apply, also
    /// returns the form in which it will be delivered. The queued message is not changed.
    pub(super) fn apply(
        &self,
        policy: &PolicySnapshot,
        discovered: &DiscoveredKeys,
        message: &[u8],
        has_rules: bool,
        now: u64,
    ) -> Result<Protected, Refused> {
        let facts = MessageFacts::of(message);
        // Recipients who will pick the message up need no key.
        let sent = |letter: &OutboundMessage| {
            let mut pickups = (self.protector).pickups(policy, letter, discovered, now);
            if facts.is_encrypted {
                pickups.clear();
            }
            letter.without(&pickups)
        };
        let letters: Vec<_> = self.letters.iter().filter_map(sent).collect();
        let plan = |letter| (self.protector).plan(policy, letter, &facts, discovered, now);
        let plans: Result<Vec<_>, _> = letters.iter().map(plan).collect();
        let plans = plans.map_err(refused)?;
        let mut out = Protected::default();
        let Some((first, letter)) = plans.first().zip(letters.first()).filter(|_| has_rules) else {
            return Ok(out);
        };
        let encrypted = |plan: &Plan| plan.encryption.as_ref().map(RecipientKeys::kind);
        // Protection counts towards a rule only if all recipients get it.
        if plans.iter().all(|plan| plan.sign == first.sign) {
            let signed = self
                .protector
                .signed(policy, &letter.domain, first, message, now);
            out.signed = signed.map_err(refused)?;
        }
        if plans.iter().all(|plan| encrypted(plan) == encrypted(first)) {
            out.encrypted = encrypted(first).map(encrypted_by_relay);
        }
        Ok(out)
    }
}

fn encrypted_by_relay(kind: ContentFormat) -> Finding {
    Finding {
        kind,
        signed: Signed::None,
        signer: None,
        encrypted: Encrypted::Yes,
        reason: "the relay encrypts it".to_owned(),
        revocations: None,
        inline: false,
    }
}
