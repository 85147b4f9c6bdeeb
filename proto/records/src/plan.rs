//! What a message's plan says of single recipients.
use crate::v1;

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

    /// Drops the content protection of the recipients that `is_selected` accepts.
    pub fn unprotect(&mut self, is_selected: impl Fn(u32) -> bool) {
        let covered = self.content_rules.iter_mut().map(|c| &mut c.recipients);
        let lists = [
            &mut self.encryption_required,
            &mut self.encryption_preferred,
            &mut self.signature_required,
        ];
        for recipients in covered.chain(lists) {
            recipients.retain(|number| !is_selected(*number));
        }
    }
}

impl v1::OwedProtection {
    /// Returns a text for operators, such as "encryption required (Protection/a.example)".
    pub fn text(&self) -> String {
        let encryption =
            (!self.encryption.is_empty()).then(|| format!("encryption {}", self.encryption));
        let signature = self.signature.then(|| "signature required".to_owned());
        let both: Vec<_> = encryption.into_iter().chain(signature).collect();
        format!("{} (Protection/{})", both.join(", "), self.domain)
    }
}
