//! An outbound mail transaction, and the MAIL and RCPT commands that are built from it.
use super::{Capabilities, Failure};
use crate::{DeliverBy, xtext};
use sealane_types::{Notify, Returned};

/// The envelope and the options of one outbound mail transaction.
#[derive(Debug, Clone, Default)]
pub struct Transaction {
    /// The reverse-path without angle brackets. An empty string is the null sender `<>`.
    pub reverse_path: String,
    /// The recipients. There must be at least one.
    pub recipients: Vec<Recipient>,
    /// The extensions that the server must support for this message.
    pub needs: Needs,
    /// Whether `needs.size` is exact. Only then can the content be sent as a single BDAT chunk (RFC
    /// 3030 section 2).
    pub exact: bool,
    /// Whether this is a callout, which only asks whether the server accepts the recipients. RSET
    /// follows the RCPT commands, and no content is sent.
    pub is_callout: bool,
    /// The ENVID parameter (RFC 3461), decoded. Empty if the sender gave none.
    pub envid: String,
    /// The RET parameter (RFC 3461): how much of the message a bounce includes.
    pub returned: Option<Returned>,
    /// The MT-PRIORITY parameter (RFC 6710).
    pub priority: i8,
}

/// A recipient of a transaction, with its DSN parameters.
#[derive(Debug, Clone, Default)]
pub struct Recipient {
    /// The address, without angle brackets.
    pub address: String,
    /// The NOTIFY parameter (RFC 3461).
    pub notify: Notify,
    /// The ORCPT parameter (RFC 3461), or empty if there is none.
    pub orcpt: String,
}

/// The properties of a message that require support from the server.
#[derive(Debug, Clone, Copy, Default)]
pub struct Needs {
    /// The size of the message, in bytes.
    pub size: u64,
    /// The content has bytes above 127, and needs 8BITMIME.
    pub eight_bit: bool,
    /// The content is binary. DATA cannot carry it, so it needs BINARYMIME and CHUNKING.
    pub binary: bool,
    /// An address or the header has non-ASCII characters, and needs SMTPUTF8.
    pub smtputf8: bool,
    /// The sender requested REQUIRETLS: verified TLS on every hop.
    pub require_tls: bool,
    /// The delivery deadline that the sender requested (RFC 2852).
    pub by: Option<DeliverBy>,
    /// The server performs final delivery. It meets a delivery deadline by accepting the message,
    /// so it need not offer DELIVERBY (RFC 2852 section 4.1.1).
    pub mailboxes: bool,
    /// The message is a DSN. It is sent even if the server lacks REQUIRETLS, so that it is not lost
    /// (RFC 8689 section 5).
    pub report: bool,
}

impl Needs {
    /// Returns a permanent failure if a server with the extensions `offers` cannot accept the
    /// message as it is. The session never downgrades a message, because that would drop what the
    /// sender requested.
    pub fn obstacle(self, offers: Capabilities) -> Option<Failure> {
        let too_large = offers.size.is_some_and(|max| max > 0 && self.size > max);
        let min_seconds = offers.deliver_by.or(self.mailboxes.then_some(0));
        // The extension is a promise about later hops, of which an LMTP server has none.
        let keeps_tls = offers.require_tls || offers.lmtp;
        let (status, text) = if self.require_tls && !keeps_tls && !self.report {
            ((5, 7, 30), "REQUIRETLS support required")
        } else if self.smtputf8 && !offers.smtputf8 {
            ((5, 6, 7), "next hop does not offer SMTPUTF8, which the addresses or the header need")
        } else if self.binary && !(offers.binary && offers.chunking) {
            ((5, 6, 3), "next hop does not offer BINARYMIME")
        } else if self.eight_bit && !offers.eight_bit && !self.binary {
            ((5, 6, 3), "next hop does not offer 8BITMIME")
        } else if let Some(why) = self.by.and_then(|by| by.obstacle(min_seconds)) {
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
    /// Builds the MAIL command, with those parameters that the server supports.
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
    /// Builds the RCPT command, with the DSN parameters if the server supports them.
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
