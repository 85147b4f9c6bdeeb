//! What Flow rules recorded with a message.
use crate::v1;

impl v1::FlowDelivery {
    /// Whether the recipient with this number was added by `copyTo`.
    pub fn is_copy(&self, recipient: u32) -> bool {
        self.copies.binary_search(&recipient).is_ok()
    }

    /// Returns the route that a rule chose for the recipient with this number.
    pub fn route_of(&self, recipient: u32) -> Option<&v1::FlowRoute> {
        let mut routes = self.routes.iter();
        routes.find(|route| route.recipients.binary_search(&recipient).is_ok())
    }
}

impl v1::Envelope {
    /// Returns the recipients that the client asked for, that is all but the copies.
    pub fn requested_recipients(&self) -> impl Iterator<Item = &v1::Recipient> {
        let is_copy = |number| self.flow.as_ref().is_some_and(|flow| flow.is_copy(number));
        let numbered = (0..).zip(&self.recipients);
        numbered.filter_map(move |(number, recipient)| (!is_copy(number)).then_some(recipient))
    }
}

impl v1::Reply {
    /// Whether the relay itself, and no next hop, has found that the delivery cannot succeed.
    pub fn is_own_permanent_failure(&self) -> bool {
        self.code == 0 && self.enhanced.starts_with("5.")
    }
}

impl v1::RecipientRecord {
    /// Whether this is a copy that is held because it cannot be delivered. Any other recipient would
    /// have failed with such a reply.
    pub fn is_held_copy(&self) -> bool {
        self.state() == v1::recipient_record::State::Held
            && (self.last_reply.as_ref()).is_some_and(v1::Reply::is_own_permanent_failure)
    }

    /// Whether the recipient is held because a hook or a rule has refused the decrypted content.
    pub fn is_in_quarantine(&self) -> bool {
        self.state() == v1::recipient_record::State::Held
            && (self.last_reply.as_ref()).is_some_and(|reply| reply.quarantine)
    }
}

impl v1::EntryRecord {
    /// Returns the Flow rules that acted on the message, as "document/rule".
    pub fn flow_rules(&self) -> &[String] {
        self.flow.as_ref().map_or(&[], |flow| &flow.rules)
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
