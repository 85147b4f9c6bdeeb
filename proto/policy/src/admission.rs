//! Relay control: which senders and recipients a client may use, with the SMTP reply for a refusal.
//! Relays and `sealane policy explain` both use it.
use crate::{Listener, PolicySnapshot, RecipientRefusal};
use sealane_mutants::mutant;
use sealane_types::{Mailbox, Reply, ReversePath};

/// The role of the listener that a client connected to. The mail of a submitter that relays on port
/// 25 has the role `Submission`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ListenerRole {
    /// The MX listener: unauthenticated clients may send to served domains only.
    Mx,
    /// The submission listener: authenticated submitters may send to any domain.
    Submission,
}

impl ListenerRole {
    /// Returns the role of a listener.
    pub fn of(listener: Listener) -> Self {
        if listener.is_submission() { Self::Submission } else { Self::Mx }
    }

    /// Whether mail on `listener` can have this role. Port 25 has both.
    pub(crate) fn occurs_at(self, listener: Listener) -> bool {
        listener == Listener::Mx || Self::of(listener) == self
    }
}

/// An accepted recipient.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AcceptedRecipient {
    /// The address that the client gave in RCPT TO.
    pub named: Mailbox,
    /// The mailboxes that receive the mail, after alias expansion.
    pub mailboxes: Vec<Mailbox>,
}

impl PolicySnapshot {
    /// Checks MAIL FROM. On the MX listener the sender grants no rights and is never refused here
    /// (INV-3, RFC 2505 section 2.6.1).
    pub fn admit_sender(
        &self,
        listener_role: ListenerRole,
        submitter: Option<&str>,
        path: &ReversePath,
    ) -> Result<(), Reply> {
        match (listener_role, submitter) {
            (ListenerRole::Mx, _) => Ok(()),
            (ListenerRole::Submission, Some(name)) if self.may_send_as(name, path) || self.is_forwarded(name, path) => {
                Ok(())
            }
            _ => {
                let text = "Not allowed to send as this address";
                Err(Reply::new(550, (5, 7, 1), text))
            }
        }
    }

    /// Checks RCPT TO at the time `now_ms`, and expands the recipient into the mailboxes to deliver
    /// to.
    pub fn admit_recipient(
        &self,
        listener_role: ListenerRole,
        mailbox: &Mailbox,
        now_ms: u64,
    ) -> Result<AcceptedRecipient, Reply> {
        self.domains().verify_srs(mailbox, now_ms)?;
        self.admit_unverified(listener_role, mailbox)
    }

    /// Like [`Self::admit_recipient`], but trusts an SRS address. Only relays have the secret to
    /// verify one.
    pub(crate) fn admit_unverified(
        &self,
        listener_role: ListenerRole,
        mailbox: &Mailbox,
    ) -> Result<AcceptedRecipient, Reply> {
        let unknown = || Reply::new(550, (5, 1, 1), "No such mailbox here");
        let named = self.qualified(mailbox).ok_or_else(unknown)?;
        self.refuse_reply_address(&named)?;
        if listener_role == ListenerRole::Mx && !mutant!(RelaysForAnybody) {
            self.domains().accepts(&named).map_err(|why| match why {
                RecipientRefusal::Unknown => unknown(),
                RecipientRefusal::Relaying => Reply::new(550, (5, 7, 1), "Relaying denied"),
            })?;
        }
        let mailboxes = self.domains().mailboxes(&named).map_err(|e| {
            // 5.2.4 is "mailing list expansion problem" (RFC 3463 section 3.3).
            Reply::new(550, (5, 2, 4), format!("Alias {named} {e}"))
        })?;
        mailboxes.iter().filter(|mailbox| **mailbox != named).try_for_each(|m| self.refuse_reply_address(m))?;
        Ok(AcceptedRecipient { named, mailboxes })
    }

    /// Qualifies a bare `postmaster` (RFC 5321 section 4.5.1) with the first served domain.
    pub(crate) fn qualified(&self, mailbox: &Mailbox) -> Option<Mailbox> {
        if mailbox.domain().is_some() {
            return Some(mailbox.clone());
        }
        Mailbox::parse(&format!("postmaster@{}", self.domains().home()?)).ok()
    }
}
