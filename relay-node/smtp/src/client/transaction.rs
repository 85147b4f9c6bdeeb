//! One message to some recipients, and how it is asked for.
use super::{Capabilities, Failure};
use crate::{DeliverBy, xtext};
use sealane_types::{Notify, Returned};

/// One message to some recipients.
#[derive(Debug, Clone, Default)]
pub struct Transaction {
    /// Without brackets; empty is `<>`.
    pub reverse_path: String,
    /// At least one.
    pub recipients: Vec<Recipient>,
    /// What the peer has to offer for it.
    pub needs: Needs,
    /// The size in `needs` is exact. So the content may go in one chunk, as it is (RFC 3030 section
    /// 2).
    pub exact: bool,
    /// There is no content: the peer is asked whether it would take the recipients, and RSET
    /// follows.
    pub asks_only: bool,
    /// ENVID of RFC 3461, decoded; empty: the sender gave none.
    pub envid: String,
    /// RET of RFC 3461.
    pub returned: Option<Returned>,
    /// MT-PRIORITY of RFC 6710.
    pub priority: i8,
}

/// One of them.
#[derive(Debug, Clone, Default)]
pub struct Recipient {
    /// Without brackets.
    pub address: String,
    /// NOTIFY of RFC 3461.
    pub notify: Notify,
    /// ORCPT of RFC 3461; empty: there is none.
    pub orcpt: String,
}

/// What a message needs of a peer.
#[derive(Debug, Clone, Copy, Default)]
pub struct Needs {
    /// Octets.
    pub size: u64,
    /// The content has octets above 127.
    pub eight_bit: bool,
    /// The content is no text: DATA cannot carry it.
    pub binary: bool,
    /// An address or the header has characters that are not ASCII.
    pub smtputf8: bool,
    /// The sender wants every hop to be verified.
    pub require_tls: bool,
    /// By when it is to be delivered.
    pub by: Option<DeliverBy>,
    /// The host has the mailboxes. So it keeps the time by taking the message (RFC 2852 section
    /// 4.1.1).
    pub mailboxes: bool,
    /// It goes on all the same: a report is not lost because a host on its way lacks REQUIRETLS
    /// (RFC 8689 section 5).
    pub report: bool,
}

impl Needs {
    /// Why this peer cannot have the message as it is. It gets it in no other form: what was asked
    /// for would be lost.
    pub fn obstacle(self, offers: Capabilities) -> Option<Failure> {
        let too_large = offers.size.is_some_and(|max| max > 0 && self.size > max);
        let least = offers.deliver_by.or(self.mailboxes.then_some(0));
        let (status, text) = if self.require_tls && !offers.require_tls && !self.report {
            ((5, 7, 30), "REQUIRETLS support required")
        } else if self.smtputf8 && !offers.smtputf8 {
            (
                (5, 6, 7),
                "next hop does not offer SMTPUTF8, which the addresses or the header need",
            )
        } else if self.binary && !(offers.binary && offers.chunking) {
            ((5, 6, 3), "next hop does not offer BINARYMIME")
        } else if self.eight_bit && !offers.eight_bit && !self.binary {
            ((5, 6, 3), "next hop does not offer 8BITMIME")
        } else if let Some(why) = self.by.and_then(|by| by.obstacle(least)) {
            ((5, 4, 7), why)
        } else if too_large {
            ((5, 3, 4), "message is larger than the next hop accepts")
        } else {
            return None;
        };
        Some(Failure::permanent(status, text))
    }
}

impl Transaction {
    /// The command, with what the peer knows of what is asked for.
    pub(super) fn mail(&self, offers: Capabilities) -> String {
        let mut line = format!("MAIL FROM:<{}>", self.reverse_path);
        if offers.size.is_some() {
            line.push_str(&format!(" SIZE={}", self.needs.size));
        }
        if self.needs.binary {
            line.push_str(" BODY=BINARYMIME");
        } else if self.needs.eight_bit {
            line.push_str(" BODY=8BITMIME");
        }
        if self.needs.smtputf8 {
            line.push_str(" SMTPUTF8");
        }
        if self.needs.require_tls && offers.require_tls {
            line.push_str(" REQUIRETLS");
        }
        if let Some(by) = self.needs.by.filter(|_| offers.deliver_by.is_some()) {
            line.push_str(&format!(" BY={by}"));
        }
        if self.priority != 0 && offers.priority {
            line.push_str(&format!(" MT-PRIORITY={}", self.priority));
        }
        if offers.dsn {
            if let Some(returned) = self.returned {
                line.push_str(&format!(" RET={}", returned.as_str()));
            }
            if !self.envid.is_empty() {
                line.push_str(&format!(" ENVID={}", xtext::encode(&self.envid)));
            }
        }
        line
    }
}

impl Recipient {
    /// The command, in the same way.
    pub(super) fn rcpt(&self, offers: Capabilities) -> String {
        let mut line = format!("RCPT TO:<{}>", self.address);
        if offers.dsn {
            if self.notify.is_given() {
                line.push_str(&format!(" NOTIFY={}", self.notify));
            }
            if !self.orcpt.is_empty() {
                line.push_str(&format!(" ORCPT={}", self.orcpt));
            }
        }
        line
    }
}
