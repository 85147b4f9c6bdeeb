//! Checks, before a message is accepted, that delivery will be able to sign and encrypt it as its
//! plan requires.
use crate::{
    accept::Refused,
    metrics::Refusal,
    protection::{
        DiscoveredKeys, Lookup, MessageFacts, OutboundMessage, Plan, ProtectionFailure, Protector, RecipientKeys,
    },
};
use sealane_content::{ContentFormat, Encrypted, Finding, Signed};
use sealane_policy::{PolicySnapshot, decision::Formats};
use sealane_wire::v1;
use std::{collections::BTreeSet, sync::Arc};

/// The protection that applies to one message.
#[derive(Debug)]
pub(super) struct Protection {
    protector: Arc<Protector>,
    /// The recipients, grouped by destination domain.
    messages: Vec<OutboundMessage>,
    /// The copies, whose faults must not refuse the message, because the sender knows nothing of them.
    copies: OutboundMessage,
}

/// The form in which the message will be delivered, against which Content rules are evaluated.
#[derive(Debug, Default)]
pub(super) struct Protected {
    pub(super) signed: Option<Vec<u8>>,
    /// A finding for each format in which the relay will encrypt the message, if it does so for all recipients.
    pub(super) encrypted: Vec<Finding>,
    pub(super) promises: Promises,
}

/// What recipients are owed because of the message's content and the keys at hand, by their numbers.
#[derive(Debug, Default)]
pub(super) struct Promises {
    signature: BTreeSet<u32>,
    /// The formats in which the author has keys for that signature.
    author_formats: Formats,
    /// A Content rule has accepted the message for them because the relay will encrypt it.
    encryption: BTreeSet<u32>,
    /// They have a key for encryption that is required, other than a learnt one.
    keys: BTreeSet<u32>,
    /// Whether any of them picks the message up, or may have to once delivery has looked for their keys.
    has_pickup: bool,
}

impl Promises {
    pub(super) fn add_to(mut self, plan: &mut v1::DeliveryPlan) {
        self.keys.retain(|number| !plan.is_unresolved(*number));
        if !self.has_pickup {
            plan.link_lifetime_ms = 0;
        }
        plan.had_key = self.keys.into_iter().collect();
        if !self.signature.is_empty() {
            let Formats { smime: had_smime_key, openpgp: had_openpgp_key } = self.author_formats;
            plan.checkable_signature = Some(v1::CheckableSignature { had_smime_key, had_openpgp_key });
        }
        plan.signature_required = self.signature.into_iter().collect();
        plan.encryption_preferred.retain(|number| !self.encryption.contains(number));
        self.encryption.extend(&plan.encryption_required);
        plan.encryption_required = self.encryption.into_iter().collect();
    }
}

fn refused(failure: ProtectionFailure) -> Refused {
    Refused { reply: failure.reply(), why: Refusal::Content }
}

impl Protection {
    pub(super) fn new(protector: &Arc<Protector>, mut outbound: OutboundMessage, envelope: &v1::Envelope) -> Self {
        Self {
            protector: protector.clone(),
            copies: outbound.split_off(|number| envelope.is_copy(number)),
            messages: outbound.by_destination(envelope.flow.as_deref()),
        }
    }

    /// Looks up the recipients' keys. `has_rules` is true if Content rules apply to the message, in
    /// which case keys for optional encryption matter too.
    pub(super) async fn look_up(&mut self, policy: &PolicySnapshot, has_rules: bool) -> DiscoveredKeys {
        let may_refuse =
            |outbound: &OutboundMessage| outbound.never_downgrades(policy) && !outbound.allows_pickup(policy);
        let needs_all = has_rules || self.copies.plan.is_signature_asked || self.messages.iter().any(may_refuse);
        let lookup = if needs_all { Lookup::All } else { Lookup::Required };
        self.protector.look_up(policy, &mut self.messages, lookup).await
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
        let mut out = Protected::default();
        // Recipients who will pick the message up need no key.
        let sent = |outbound: OutboundMessage| {
            let pickups = self.protector.pickups(policy, &outbound, Some(&facts), discovered, now);
            out.promises.has_pickup |= !pickups.is_empty() || outbound.may_pick_up_later(policy);
            outbound.without(&pickups)
        };
        let parts = |outbound| self.protector.parts(policy, outbound, &facts, discovered, now);
        let messages: Vec<_> = self.messages.iter().flat_map(parts).filter_map(sent).collect();
        let plan = |outbound| self.protector.plan(policy, outbound, &facts, discovered, now);
        let plans: Result<Vec<_>, _> = messages.iter().map(plan).collect();
        let plans = plans.map_err(refused)?;
        for (plan, outbound) in plans.iter().zip(&messages) {
            let signed = outbound.recipients.iter().filter(|_| plan.sign.is_some());
            out.promises.signature.extend(signed.map(|r| r.number));
            out.promises.author_formats = plan.author_formats;
            out.promises.encryption.extend(&plan.encrypted_for_rules);
            if plan.encryption.is_some() && (outbound.requires_encryption() || !plan.encrypted_for_rules.is_empty()) {
                let checked = outbound.recipients.iter().filter(|r| !r.relies_on_learning());
                out.promises.keys.extend(checked.map(|r| r.number));
            }
        }
        out.promises.keys.extend(self.protector.with_given_keys(policy, &self.copies, now));
        let Some(first) = plans.first().filter(|_| has_rules) else {
            return Ok(out);
        };
        let encrypted = |plan: &Plan| plan.encryption.as_ref().map(RecipientKeys::kind);
        // Protection counts towards a rule only if all recipients get it.
        if plans.iter().all(|plan| plan.sign == first.sign) {
            let signed = self.protector.signed(policy, first, message, now);
            out.signed = signed.map_err(refused)?;
        }
        let formats: Option<BTreeSet<_>> = plans.iter().map(encrypted).collect();
        out.encrypted = formats.into_iter().flatten().map(encrypted_by_relay).collect();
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
