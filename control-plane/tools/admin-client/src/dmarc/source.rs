//! One source of mail in our name, and why its mail passes or fails.
use sealane_wire::v1;
use std::{collections::BTreeSet, net::IpAddr};

/// The mail from one address that had the same results for one domain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Source {
    /// `None` for the sums of sources that had no room.
    pub address: Option<IpAddr>,
    /// The address's confirmed host name, if it was looked up and has one.
    pub name: String,
    /// Whether the cluster sends mail from this address.
    pub is_own: bool,
    /// The domain in From.
    pub domain: String,
    pub passes: bool,
    /// The results: "pass", "not aligned: esp.example", "softfail", "unsigned".
    pub spf: String,
    pub dkim: String,
    pub messages: u64,
    pub reporters: BTreeSet<String>,
}

impl Source {
    /// Returns the source of `row`, with no messages yet.
    pub(super) fn of(domain: &str, row: &v1::DmarcRow, own: &BTreeSet<IpAddr>) -> Self {
        let address = row.source_ip.parse().ok().map(|ip: IpAddr| ip.to_canonical());
        let result = |is_aligned, first: Option<&v1::DmarcAuthResult>, absent: &str| match first {
            _ if is_aligned => "pass".to_owned(),
            None if address.is_none() => "no pass".to_owned(),
            None => absent.to_owned(),
            Some(other) if other.result == "pass" => format!("not aligned: {}", other.domain),
            Some(other) if other.result.is_empty() || other.result == "none" => absent.to_owned(),
            Some(other) => other.result.clone(),
        };
        // A broken signature of the domain itself says more than a valid one of a forwarder.
        let own_signature = row.dkim.iter().find(|signature| signature.domain == domain);
        Self {
            address,
            name: String::new(),
            is_own: address.is_some_and(|ip| own.contains(&ip)),
            domain: domain.to_owned(),
            passes: row.passes(),
            spf: result(row.is_spf_aligned, row.spf.as_ref(), "none"),
            dkim: result(row.is_dkim_aligned, own_signature.or(row.dkim.first()), "unsigned"),
            messages: 0,
            reporters: BTreeSet::new(),
        }
    }

    /// Returns the address as text.
    pub fn label(&self) -> String {
        self.address.map_or_else(|| "further sources".to_owned(), |ip| ip.to_string())
    }

    /// Names the first reporters, and counts the others.
    pub fn reporters_text(&self) -> String {
        let named: Vec<&str> = self.reporters.iter().take(2).map(String::as_str).collect();
        match self.reporters.len() - named.len() {
            0 => named.join(", "),
            more => format!("{} and {more} more", named.join(", ")),
        }
    }
}
