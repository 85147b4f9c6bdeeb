//! The SMTP extensions that a server advertises in its reply to EHLO.
use super::{Limits, login::Mechanisms};

/// The advertised extensions that this client uses.
#[derive(Debug, Default, Clone, Copy)]
pub struct Capabilities {
    /// Whether the reply was to LHLO. An LMTP server delivers into mailboxes, and does not relay.
    pub(super) lmtp: bool,
    pub(super) starttls: bool,
    pub(super) pipelining: bool,
    /// SIZE (RFC 1870): the maximum message size in bytes, or 0 if the server names no limit.
    pub(super) size: Option<u64>,
    pub(super) auth: Option<Mechanisms>,
    /// 8BITMIME (RFC 6152): content may contain bytes above 127.
    pub eight_bit: bool,
    /// SMTPUTF8 (RFC 6531): addresses and header fields may contain UTF-8.
    pub smtputf8: bool,
    /// DSN (RFC 3461): the server honours requests for delivery status notifications.
    pub dsn: bool,
    /// REQUIRETLS (RFC 8689): on request, the server relays a message only over verified TLS.
    pub require_tls: bool,
    /// CHUNKING (RFC 3030 section 2): content may be sent with BDAT.
    pub chunking: bool,
    /// BINARYMIME (RFC 3030 section 3): BDAT may carry binary content.
    pub binary: bool,
    /// DELIVERBY (RFC 2852): the server supports delivery deadlines. The value is the shortest
    /// deadline that it accepts, in seconds.
    pub deliver_by: Option<u64>,
    /// MT-PRIORITY (RFC 6710): the server supports message priorities.
    pub priority: bool,
    /// LIMITS (RFC 9422): the server's limits per session and per message.
    pub limits: Limits,
}

impl Capabilities {
    /// Parses the text of an EHLO reply. The first line is the greeting and names no extension.
    pub(super) fn read(text: &str) -> Self {
        let mut c = Self::default();
        for line in text.split('\n').skip(1) {
            // Some servers follow a draft of RFC 2554 and write `AUTH=PLAIN LOGIN`. Like Postfix
            // (smtp_proto.c), accept the equals sign after any keyword.
            let line = line.trim_ascii_start();
            let (keyword, parameters) = line.split_once([' ', '=']).unwrap_or((line, ""));
            let mut words = parameters.split_ascii_whitespace();
            match keyword.to_ascii_uppercase().as_str() {
                "STARTTLS" => c.starttls = true,
                "PIPELINING" => c.pipelining = true,
                "8BITMIME" => c.eight_bit = true,
                "SMTPUTF8" => c.smtputf8 = true,
                "DSN" => c.dsn = true,
                "REQUIRETLS" => c.require_tls = true,
                "CHUNKING" => c.chunking = true,
                "BINARYMIME" => c.binary = true,
                "MT-PRIORITY" => c.priority = true,
                "LIMITS" => c.limits = Limits::read(words),
                "DELIVERBY" => {
                    // Further options may follow the minimum time after a comma (RFC 2852 section
                    // 2).
                    let min_seconds = words.next().and_then(|word| word.split(',').next());
                    c.deliver_by = min_seconds.map_or(Some(0), |min_seconds| min_seconds.parse().ok());
                }
                "SIZE" => {
                    c.size = Some(words.next().and_then(|n| n.parse().ok()).unwrap_or(0));
                }
                "AUTH" => {
                    // A server may send both `AUTH` and `AUTH=` lines, with different mechanisms,
                    // so merge them.
                    let names = parameters.split([' ', ',', '=']);
                    c.auth = Some(c.auth.unwrap_or_default().with(names));
                }
                _ => {}
            }
        }
        c
    }
}
