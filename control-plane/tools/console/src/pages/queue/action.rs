//! The actions on queued mail that the console offers.
use crate::page::{StatusPage, Visit};
use sealane_cluster_admin::access::Ability;
use sealane_wire::v1::change_messages_request::Action;

#[derive(Debug, Clone, Copy)]
pub(crate) struct ActionButton {
    pub(crate) action: Action,
    /// The value of the form field `action`.
    pub(crate) name: &'static str,
    pub(crate) label: &'static str,
    /// Whether it is confirmed even on the page of a single message.
    pub(crate) always_asks: bool,
    /// What the confirmation says that it does.
    pub(super) effect: &'static str,
    /// What the notice says that it has done.
    pub(super) outcome: &'static str,
}

const BUTTONS: [ActionButton; 5] = [
    ActionButton {
        action: Action::Retry,
        name: "retry",
        label: "Retry",
        always_asks: false,
        effect: "Deferred mail is attempted now, and the pause of its destinations ends. Held mail \
            stays held.",
        outcome: "due now",
    },
    ActionButton {
        action: Action::Release,
        name: "release",
        label: "Release",
        always_asks: false,
        effect: "Held mail is attempted now.",
        outcome: "released",
    },
    ActionButton {
        action: Action::Hold,
        name: "hold",
        label: "Hold",
        always_asks: true,
        effect: "The mail is not attempted until somebody releases it. An attempt that has begun \
            is not interrupted.",
        outcome: "held",
    },
    ActionButton {
        action: Action::Return,
        name: "bounce",
        label: "Bounce",
        always_asks: true,
        effect: "The mail is returned to its senders as undeliverable. This cannot be undone.",
        outcome: "bounced",
    },
    ActionButton {
        action: Action::Delete,
        name: "delete",
        label: "Delete",
        always_asks: true,
        effect: "The mail is removed, and neither its senders nor its recipients are told. This cannot be undone.",
        outcome: "deleted",
    },
];

impl ActionButton {
    /// Returns the actions that the person's role allows.
    pub(crate) fn allowed(visit: &Visit) -> Vec<Self> {
        let is_allowed = |button: &Self| visit.may(Ability::Change(button.action));
        BUTTONS.into_iter().filter(is_allowed).collect()
    }

    pub(crate) fn named(name: &str) -> Result<Self, StatusPage> {
        let found = BUTTONS.into_iter().find(|button| button.name == name);
        found.ok_or_else(|| StatusPage::bad_request("action: retry, release, hold, bounce or delete"))
    }
}
