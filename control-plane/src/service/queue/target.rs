//! The recipients that an operator's action on a queued message applies to.
use super::filter::is_open;
use bytes::Bytes;
use sealane_state_machine::queries::StoredMessage;
use sealane_types::AccessScope;
use sealane_wire::v1::{self, change_messages_request::Action, recipient_record::State};

/// The restrictions of an action: what the request names, and the caller's limits.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Target<'a> {
    /// In lower case. Empty: all domains.
    pub(crate) destination: &'a str,
    pub(crate) scope: &'a AccessScope,
    /// Whether it leaves alone what somebody other than a recovery has held.
    pub(crate) only_recovered: bool,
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
                && (!self.only_recovered || r.is_held_by_recovery || r.state() != State::Held)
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
        v1::SteerOp::spare(&m.recipients, |number, _| {
            visible.binary_search(&number).is_err() && !released.is_some_and(|flow| flow.is_copy(number))
        })
    }
}
