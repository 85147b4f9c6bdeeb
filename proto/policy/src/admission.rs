//! Who may send what to whom, with the reply that a client hears. Relays decide by it, and
//! `sealane policy explain` asks it.
use crate::{PolicySnapshot, Unwanted};
use sealane_types::{Mailbox, Reply, ReversePath};

/// Where a client came in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Door {
    /// For strangers: mail for served domains.
    Mx,
    /// For submitters: mail for everybody.
    Submission,
}

/// A recipient that is taken.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Taken {
    /// What the client named.
    pub named: Mailbox,
    /// Who gets the mail for it.
    pub mailboxes: Vec<Mailbox>,
}

impl PolicySnapshot {
    /// MAIL. On MX, MAIL FROM authorises nothing and refuses nothing (INV-3, RFC 2505 section
    /// 2.6.1).
    pub fn admit_sender(
        &self,
        door: Door,
        submitter: Option<&str>,
        path: &ReversePath,
    ) -> Result<(), Reply> {
        match (door, submitter) {
            (Door::Mx, _) => Ok(()),
            (Door::Submission, Some(name)) if self.may_send_as(name, path) => Ok(()),
            _ => {
                let text = "Not allowed to send as this address";
                Err(Reply::new(550, (5, 7, 1), text))
            }
        }
    }

    /// RCPT: the mailboxes to deliver to.
    pub fn admit_recipient(&self, door: Door, mailbox: &Mailbox) -> Result<Taken, Reply> {
        let unknown = || Reply::new(550, (5, 1, 1), "No such mailbox here");
        let named = self.in_full(mailbox).ok_or_else(unknown)?;
        if door == Door::Mx {
            self.accepts(&named).map_err(|why| match why {
                Unwanted::Unknown => unknown(),
                Unwanted::Relaying => Reply::new(550, (5, 7, 1), "Relaying denied"),
            })?;
        }
        let mailboxes = self.mailboxes(&named).map_err(|e| {
            // RFC 3463 section 3.3: the list cannot be expanded.
            Reply::new(550, (5, 2, 4), format!("Alias {named} {e}"))
        })?;
        Ok(Taken { named, mailboxes })
    }

    /// Bare postmaster (RFC 5321 section 4.5.1) lives in the first served domain.
    pub(crate) fn in_full(&self, mailbox: &Mailbox) -> Option<Mailbox> {
        if mailbox.domain().is_some() {
            return Some(mailbox.clone());
        }
        Mailbox::parse(&format!("postmaster@{}", self.home()?)).ok()
    }
}
