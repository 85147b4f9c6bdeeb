//! The recipients that an operator's action on a queued message applies to.
use super::filter::is_open;
use bytes::Bytes;
use sealane_state_machine::queries::StoredMessage;
use sealane_types::AccessScope;
use sealane_wire::v1::{change_messages_request::Action, recipient_record::State};

/// The two restrictions of an action: the domain that the request names, and the caller's limits.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Target<'a> {
    /// In lower case. Empty: all domains.
    pub(crate) destination: &'a str,
    pub(crate) scope: &'a AccessScope,
}

impl Target<'_> {
    /// Whether the action may apply to only some recipients of a message.
    pub(crate) fn is_partial(&self) -> bool {
        !self.destination.is_empty() || self.scope.is_limited()
    }

    fn visible(&self, m: &StoredMessage) -> Vec<u32> {
        let envelope = m.record.envelope.as_ref();
        let visible = envelope.map(|e| e.visible_recipients(self.scope, m.record.entry.as_ref()));
        visible.unwrap_or_default()
    }

    /// Returns the number and state of each unsettled recipient that the action applies to, in
    /// ascending order.
    pub(crate) fn recipients(&self, m: &StoredMessage) -> Vec<(u32, State)> {
        let visible = self.visible(m);
        let given = m.record.envelope.iter().flat_map(|e| &e.recipients);
        let all = (0u32..).zip(given.zip(&m.recipients));
        let chosen = all.filter(|(number, (given, r))| {
            is_open(r)
                && visible.binary_search(number).is_ok()
                && (self.destination.is_empty() || given.domain() == self.destination)
        });
        chosen.map(|(number, (_, r))| (number, r.state())).collect()
    }

    /// Returns the unsettled recipients that lie outside the caller's limits, as an element of
    /// `SteerOp.spared`. It is empty if there are none.
    ///
    /// The release of a held message includes its Flow copies, although the caller cannot see them.
    /// Otherwise the message would be delivered, and its copy for the archive would expire.
    pub(crate) fn spared(&self, m: &StoredMessage, action: Action) -> Bytes {
        let visible = self.visible(m);
        let flow = m.record.envelope.as_ref().and_then(|e| e.flow.as_deref());
        let released = flow.filter(|_| action == Action::Release && !m.record.hold.is_empty());
        let mut bits = Vec::new();
        for (index, (number, r)) in (0u32..).zip(&m.recipients).enumerate() {
            let is_included = visible.binary_search(&number).is_ok()
                || released.is_some_and(|flow| flow.is_copy(number));
            if is_open(r) && !is_included {
                bits.resize(index / 8 + 1, 0u8);
                bits[index / 8] |= 1 << (index % 8);
            }
        }
        bits.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::caller_view::tests::{message, team_a};

    #[test]
    fn an_action_reaches_only_visible_recipients_and_a_release_the_copies_too() {
        let team = team_a();
        let target = Target {
            destination: "",
            scope: &team.scope,
        };
        let mut m = message("", "boss@a.example");
        assert_eq!(target.recipients(&m), [(1, State::Held)]);
        assert_eq!(target.spared(&m, Action::Delete).to_vec(), [0b101]);
        assert_eq!(target.spared(&m, Action::Release).to_vec(), [0b001]);
        let elsewhere = Target {
            destination: "b.example",
            ..target
        };
        assert!(elsewhere.recipients(&m).is_empty());
        m.recipients[0].set_state(State::Delivered);
        assert!(target.spared(&m, Action::Release).is_empty());
    }
}
