//! What Flow rules recorded with a message.
use crate::v1;

impl v1::FlowDelivery {
    /// Whether the recipient with this number was added by `copyTo`.
    pub fn is_copy(&self, recipient: u32) -> bool {
        self.copies.binary_search(&recipient).is_ok()
    }

    /// Returns the route that a rule chose for the recipient with this number.
    pub fn route_of(&self, recipient: u32) -> Option<&v1::FlowRoute> {
        self.routes.iter().find(|route| route.recipients.binary_search(&recipient).is_ok())
    }
}

impl v1::Envelope {
    /// Whether `redirectTo` has replaced the recipients.
    pub fn is_redirected(&self) -> bool {
        self.plan.as_ref().is_some_and(|plan| plan.is_redirected)
    }

    /// Whether the recipient with this number was added by `copyTo`.
    pub fn is_copy(&self, recipient: u32) -> bool {
        self.flow.as_ref().is_some_and(|flow| flow.is_copy(recipient))
    }

    /// Whether `reply` says that a next hop lacks the TLS that this message demands with REQUIRETLS.
    pub fn lacks_required_tls(&self, reply: &v1::Reply) -> bool {
        self.require_tls && reply.effective_origin() == v1::reply::Origin::Tls
    }

    /// Returns the recipients that the client asked for, that is all but the copies.
    pub fn requested_recipients(&self) -> impl Iterator<Item = &v1::Recipient> {
        let numbered = (0..).zip(&self.recipients);
        numbered.filter_map(move |(number, recipient)| (!self.is_copy(number)).then_some(recipient))
    }
}

impl v1::MessageRecord {
    /// Whether the recipient at `index` is a copy that is held because it cannot be delivered.
    pub fn is_held_copy(&self, index: usize, recipient: &v1::RecipientRecord) -> bool {
        let Some((envelope, reply)) = self.envelope.as_ref().zip(recipient.last_reply.as_ref()) else {
            return false;
        };
        let is_permanent = reply.code >= 500 || reply.enhanced.starts_with("5.");
        recipient.state() == v1::recipient_record::State::Held
            && u32::try_from(index).is_ok_and(|number| envelope.is_held_on_failure(number))
            && (is_permanent || envelope.lacks_required_tls(reply))
    }
}

impl v1::RecipientRecord {
    /// Whether the recipient is held because a hook or a rule has refused the decrypted content.
    pub fn is_in_quarantine(&self) -> bool {
        self.state() == v1::recipient_record::State::Held
            && self.last_reply.as_ref().is_some_and(|reply| !reply.quarantine.is_empty())
    }
}

impl v1::Event {
    /// Whether the sender must not learn of the event: it is about copies, or about decrypted content.
    pub fn is_secret(&self) -> bool {
        self.copies || self.reply.as_ref().is_some_and(|reply| reply.is_secret)
    }
}

impl v1::EntryRecord {
    /// Returns the Flow rules that acted on the message, as "document/rule".
    pub fn flow_rules(&self) -> &[String] {
        self.flow.as_ref().map_or(&[], |flow| &flow.rules)
    }

    /// Returns the rule that has replaced the message's recipients, if one has.
    pub fn redirecting_rule(&self) -> Option<&str> {
        Some(self.flow.as_ref()?.redirected_by.as_str()).filter(|rule| !rule.is_empty())
    }

    /// Returns the actions of those rules that were left out to preserve protection.
    pub fn withheld_actions(&self) -> &[String] {
        self.flow.as_ref().map_or(&[], |flow| &flow.withheld)
    }

    /// Returns the reverse-path that the client gave, if a Flow rule replaced it.
    pub fn original_sender(&self) -> Option<&str> {
        let sender = self.flow.as_ref()?.original_sender.as_str();
        (!sender.is_empty()).then_some(sender)
    }
}
