//! Builds the Received field (RFC 5321 section 4.4, RFC 3848, RFC 8314 section 4.3), and the Date
//! and Message-ID fields that a submission may lack (RFC 6409 section 8).
use jiff::{Timestamp, fmt::rfc2822, tz::TimeZone};
use sealane_types::{DomainName, MessageId, TlsFacts};
use std::{borrow::Cow, fmt::Write, net::SocketAddr, ops::Range};

/// The data that goes into a Received field.
#[derive(Debug)]
pub(crate) struct Received<'a> {
    /// The EHLO name and the address for the "from" clause, or `None` if a rule hides the client.
    pub(crate) client: Option<(&'a str, SocketAddr)>,
    pub(crate) hostname: &'a str,
    /// "ESMTPS", or "ESMTPSA" if the client authenticated. It is "HTTPS" for the HTTP API.
    pub(crate) protocol: &'a str,
    pub(crate) tls: &'a TlsFacts,
    pub(crate) id: MessageId,
    /// The address for the "for" clause. It is set only for a single recipient, so that recipients
    /// do not learn of each other, and only for a plain address, which cannot disturb the field's
    /// syntax.
    pub(crate) recipient: Option<&'a str>,
    /// MT-PRIORITY of the MAIL command (RFC 6710).
    pub(crate) priority: Option<i8>,
    pub(crate) at: Timestamp,
}

/// The header fields that we add, with the offset of the message id, which is overwritten if the
/// message moves to another shard.
#[derive(Debug)]
pub(crate) struct Header {
    pub(crate) text: String,
    pub(crate) id_at: usize,
    /// The byte range of the provisional Date field in `text`; `message_id` is that of the
    /// Message-ID field. Each is removed later if the message has its own. A range is empty if
    /// there is no such field.
    pub(crate) date: Range<usize>,
    pub(crate) message_id: Range<usize>,
}

impl Received<'_> {
    /// Returns the Received field, folded and terminated with CRLF.
    pub(crate) fn header(&self) -> Header {
        let mut text = String::with_capacity(320);
        text.push_str("Received: ");
        if let Some((helo, peer)) = self.client {
            let address = match peer.ip().to_canonical() {
                std::net::IpAddr::V4(a) => format!("[{a}]"),
                std::net::IpAddr::V6(a) => format!("[IPv6:{a}]"),
            };
            // A client of the HTTP API gives no name, so its address stands in (RFC 5321 section 4.4).
            let helo = match helo {
                "" => Cow::Borrowed(address.as_str()),
                helo => name(helo),
            };
            let _ = write!(text, "from {helo} ({address})\r\n\t");
        }
        let _ = write!(text, "by {} with {}\r\n\tid ", self.hostname, self.protocol);
        let id_at = text.len();
        let _ = write!(text, "{}", self.id);
        if let Some(recipient) = self.recipient {
            let _ = write!(text, "\r\n\tfor <{recipient}>");
        }
        // Additional registered clauses must follow the standard ones (RFC 5321 section 4.4).
        if !self.tls.cipher.is_empty() {
            let _ = write!(text, "\r\n\ttls {}", self.tls.cipher);
            if !self.tls.group.is_empty() {
                let _ = write!(text, " group {}", self.tls.group);
            }
        }
        if let Some(priority) = self.priority {
            let _ = write!(text, "\r\n\tpriority {priority}");
        }
        let _ = write!(text, ";\r\n\t{}\r\n", self.date());
        Header { text, id_at, date: 0..0, message_id: 0..0 }
    }

    /// Returns the Received field followed by provisional Date and Message-ID fields.
    pub(crate) fn header_of_submission(&self) -> Header {
        let mut header = self.header();
        let text = &mut header.text;
        let date = text.len();
        let _ = write!(text, "Date: {}\r\n", self.date());
        let message_id = text.len();
        // The Message-ID is not rewritten if the queue id changes later, because it only has to be
        // unique.
        let _ = write!(text, "Message-ID: <{}@{}>\r\n", self.id, self.hostname);
        header.date = date..message_id;
        header.message_id = message_id..text.len();
        header
    }

    fn date(&self) -> String {
        rfc2822::to_string(&self.at.to_zoned(TimeZone::UTC)).unwrap_or_default()
    }
}

/// Returns the client's EHLO name, with characters that are special in a header field replaced by
/// `?` (RFC 5322 section 3.2.3).
fn name(helo: &str) -> Cow<'_, str> {
    if DomainName::parse(helo).is_ok() {
        return Cow::Borrowed(helo);
    }
    let safe = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
    helo.chars().map(|c| if safe(c) { c } else { '?' }).collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use sealane_types::ShardId;

    #[test]
    fn the_received_field_records_client_protocol_and_tls() {
        let id = MessageId::new(ShardId::new(3).unwrap(), 1_700_000_000_000, [7; 9]);
        let tls = TlsFacts { cipher: "TLS_AES_256_GCM_SHA384".into(), group: "X25519".into(), ..TlsFacts::default() };
        let received = Received {
            client: Some(("client.example", "192.0.2.1:4000".parse().unwrap())),
            hostname: "relay.example",
            protocol: "ESMTPSA",
            tls: &tls,
            id,
            recipient: Some("a@b.example"),
            priority: Some(-2),
            at: Timestamp::from_millisecond(1_700_000_000_000).unwrap(),
        };
        let header = received.header();
        assert_eq!(
            header.text,
            format!(
                "Received: from client.example ([192.0.2.1])\r\n\tby relay.example with ESMTPSA\r\n\t\
                 id {id}\r\n\tfor <a@b.example>\r\n\ttls TLS_AES_256_GCM_SHA384 group X25519\r\n\t\
                 priority -2;\r\n\tTue, 14 Nov 2023 22:13:20 +0000\r\n"
            )
        );
        assert_eq!(&header.text[header.id_at..header.id_at + 26], id.to_string());
        let header = received.header_of_submission();
        assert_eq!(&header.text[header.date], "Date: Tue, 14 Nov 2023 22:13:20 +0000\r\n");
        assert_eq!(&header.text[header.message_id], format!("Message-ID: <{id}@relay.example>\r\n"));
        let other = Received {
            client: Some(("M\u{dc}LLER (PC);\r\n1", "[2001:db8::1]:1".parse().unwrap())),
            recipient: None,
            ..received
        };
        assert!(other.header().text.starts_with("Received: from M?LLER??PC????1 ([IPv6:2001:db8::1])\r\n"));
    }
}
