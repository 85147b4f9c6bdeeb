//! What a message's plan says of single recipients.
use crate::v1;
use prost::Message;

/// The maximum size of the paths in a stored plan, in bytes.
const MAX_PATH_BYTES: usize = 512 << 10;

impl v1::DeliveryPlan {
    /// Whether the recipient with this number gets the message only encrypted.
    pub fn requires_encryption(&self, recipient: u32) -> bool {
        self.encryption_required.binary_search(&recipient).is_ok()
    }

    /// Whether the message is encrypted if the recipient with this number has a key.
    pub fn prefers_encryption(&self, recipient: u32) -> bool {
        self.encryption_preferred.binary_search(&recipient).is_ok()
    }

    /// Whether the recipient with this number gets the message only with our signature.
    pub fn requires_signature(&self, recipient: u32) -> bool {
        self.signature_required.binary_search(&recipient).is_ok()
    }

    /// Whether the recipient with this number had a key for its required encryption at acceptance.
    pub fn had_key_for(&self, recipient: u32) -> bool {
        self.had_key.binary_search(&recipient).is_ok()
    }

    /// Whether the recipient with this number picks the message up, because it is too large to be encrypted.
    pub fn is_too_large_for(&self, recipient: u32) -> bool {
        self.too_large_for.binary_search(&recipient).is_ok()
    }

    /// Whether the encryption that a Flow rule or a reply address has asked for is known to hold for this recipient.
    pub fn is_asked_for(&self, recipient: u32) -> bool {
        self.asked_for.binary_search(&recipient).is_ok()
    }

    /// Returns the names of the Content rules that ask for the inner signature for this recipient.
    pub fn inner_signature_rules(&self, recipient: u32) -> impl Iterator<Item = &str> {
        let covering = self.inner_signatures.iter().filter(move |c| c.recipients.binary_search(&recipient).is_ok());
        covering.map(|c| c.rule.as_str())
    }

    /// Whether a directory has yet to be asked about the recipient with this number.
    pub fn is_unresolved(&self, recipient: u32) -> bool {
        self.unresolved.binary_search(&recipient).is_ok()
    }

    /// Returns the refusal that the recipient with this number is to be told by a bounce.
    pub fn refusal(&self, recipient: u32) -> Option<&v1::LateRefusal> {
        let position = self.refused.binary_search_by_key(&recipient, |r| r.recipient);
        self.refused.get(position.ok()?)
    }

    /// Gives the recipient `heir` all that `recipient` is owed.
    pub fn extend_to(&mut self, recipient: u32, heir: u32) {
        let extend = |recipients: &mut Vec<u32>| {
            if recipients.binary_search(&recipient).is_ok()
                && let Err(position) = recipients.binary_search(&heir)
            {
                recipients.insert(position, heir);
            }
        };
        self.owed_lists().for_each(extend);
        extend(&mut self.asked_for);
    }

    /// Drops the paths if they are too large to store. What the recipients are owed stays.
    pub fn limit_paths(&mut self) {
        if self.paths.iter().map(Message::encoded_len).sum::<usize>() > MAX_PATH_BYTES {
            self.paths = Vec::new();
        }
    }

    fn owed_lists(&mut self) -> impl Iterator<Item = &mut Vec<u32>> {
        let covered = self.content_rules.iter_mut().map(|c| &mut c.recipients);
        covered.chain([
            &mut self.encryption_required,
            &mut self.encryption_preferred,
            &mut self.signature_required,
            &mut self.had_key,
            &mut self.too_large_for,
        ])
    }

    /// Describes the protection that a recipient is owed, or returns `None` if there is none.
    pub fn owed(&self, recipient: u32) -> Option<v1::OwedProtection> {
        let encryption = if self.requires_encryption(recipient) {
            "required"
        } else if self.prefers_encryption(recipient) {
            "preferred"
        } else {
            ""
        };
        let signature = self.requires_signature(recipient);
        (signature || !encryption.is_empty()).then(|| v1::OwedProtection {
            domain: self.protecting_domain.clone(),
            encryption: encryption.to_owned(),
            signature,
        })
    }

    /// Returns how long the message has to stay for a recipient who picks it up, if the destination's
    /// lifetime is `usual_ms`. A link gets three quarters of what is left, and an hour is for the first attempt.
    pub fn pickup_lifetime_ms(&self, usual_ms: u64) -> u64 {
        const HOUR_MS: u64 = 3_600_000;
        match self.link_lifetime_ms {
            0 => usual_ms,
            link_ms => usual_ms.max((link_ms / 3).saturating_mul(4).saturating_add(HOUR_MS)),
        }
    }

    /// Drops the content protection of the recipients that `is_selected` accepts. The encryption that a
    /// sender or a Flow rule has asked for stays, because no later policy could ask for it again.
    pub fn unprotect(&mut self, is_selected: impl Fn(u32) -> bool) {
        self.asked_signature = false;
        for recipients in self.owed_lists() {
            recipients.retain(|number| !is_selected(*number));
        }
        if self.unresolved.iter().all(|number| is_selected(*number)) {
            self.pending.clear();
        }
    }
}

impl v1::Envelope {
    /// Like [`v1::DeliveryPlan::pickup_lifetime_ms`], also for a message without a plan.
    pub fn pickup_lifetime_ms(&self, usual_ms: u64) -> u64 {
        self.plan.as_ref().map_or(usual_ms, |plan| plan.pickup_lifetime_ms(usual_ms))
    }

    /// Whether a recipient that fails is held for an operator, because nobody would get a bounce. That is so for a
    /// copy, and for an answer from the pick-up page.
    pub fn is_held_on_failure(&self, recipient: u32) -> bool {
        self.is_copy(recipient) || self.plan.as_ref().is_some_and(|plan| plan.is_pickup_answer)
    }
}

impl v1::OwedProtection {
    /// Returns a text for operators, such as "encryption required (Protection/a.example)".
    pub fn text(&self) -> String {
        let encryption = (!self.encryption.is_empty()).then(|| format!("encryption {}", self.encryption));
        let signature = self.signature.then(|| "signature required".to_owned());
        let both: Vec<_> = encryption.into_iter().chain(signature).collect();
        format!("{} (Protection/{})", both.join(", "), self.domain)
    }
}

impl v1::RecipientPlan {
    /// Returns the plan as lines for operators.
    pub fn lines(&self) -> Vec<String> {
        let line = |label, text: &str| (!text.is_empty()).then(|| format!("{label} {text}"));
        let note = |applies: bool, text: &str| applies.then(|| text.to_owned());
        let lines = [
            note(self.is_copy, "a copy by a Flow rule"),
            line("via", &self.via.join(", ")),
            note(self.is_unresolved, "its directory has yet to be asked"),
            note(self.is_forwarded, "forwarded, so not signed"),
            line("next hop", &self.route),
            line("TLS", &self.tls),
            line("bounces to", &self.bounce_to),
            note(self.bounce_to.is_empty(), "no bounce"),
        ];
        lines.into_iter().flatten().collect()
    }
}
