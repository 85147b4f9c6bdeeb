//! One DNS record, and its text in a zone file (RFC 1035 section 5.1).
use data_encoding::HEXLOWER;
use std::{fmt, net::IpAddr};

/// The width up to which data is padded, so that one long key does not widen every line.
const MAX_PADDED_DATA: usize = 40;

/// What a record is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// A relay's address.
    Address,
    /// The name of that address.
    Reverse,
    /// The key of a relay's certificate (RFC 7672).
    Dane,
    /// A host that receives the domain's mail.
    Mx,
    /// The hosts that may send the domain's mail (RFC 7208).
    Spf,
    /// A submission port, for the automatic configuration of mail clients.
    Submission,
    /// A signing key (RFC 6376).
    Dkim,
    /// What receivers should do with forged mail (RFC 9989).
    Dmarc,
    /// The host that serves the MTA-STS policy.
    MtaStsHost,
    /// The id of that policy (RFC 8461 section 3.1).
    MtaSts,
    /// Where senders report TLS failures (RFC 8460).
    TlsReports,
}

impl Purpose {
    /// Returns the name in JSON output.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Address => "address",
            Self::Reverse => "reverse",
            Self::Dane => "dane",
            Self::Mx => "mx",
            Self::Spf => "spf",
            Self::Submission => "submission",
            Self::Dkim => "dkim",
            Self::Dmarc => "dmarc",
            Self::MtaStsHost => "mta-sts-host",
            Self::MtaSts => "mta-sts",
            Self::TlsReports => "tls-rpt",
        }
    }
}

/// The type and data of a record. Host names have no trailing dot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Data {
    /// A or AAAA.
    Address(IpAddr),
    /// An A record whose address the administrator has to fill in.
    UnknownAddress,
    /// PTR.
    Ptr(String),
    /// CNAME.
    Cname(String),
    /// MX. All relays have the same preference.
    Mx(String),
    /// SRV, with its port and host.
    Srv(u16, String),
    /// TXT, as one text of any length, without quotes or backslashes.
    Txt(String),
    /// TLSA 3 1 1: the SHA-256 digest of the server's own public key (RFC 7672 section 3.1).
    Tlsa([u8; 32]),
}

impl Data {
    /// Returns the record type.
    pub fn type_name(&self) -> &'static str {
        match self {
            Self::Address(IpAddr::V4(_)) | Self::UnknownAddress => "A",
            Self::Address(IpAddr::V6(_)) => "AAAA",
            Self::Ptr(_) => "PTR",
            Self::Cname(_) => "CNAME",
            Self::Mx(_) => "MX",
            Self::Srv(..) => "SRV",
            Self::Txt(_) => "TXT",
            Self::Tlsa(_) => "TLSA",
        }
    }
}

/// Writes the data as in a zone file.
impl fmt::Display for Data {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address(address) => write!(f, "{address}"),
            Self::UnknownAddress => f.write_str("your public address"),
            Self::Ptr(host) | Self::Cname(host) => write!(f, "{host}."),
            Self::Mx(host) => write!(f, "10 {host}."),
            Self::Srv(port, host) => write!(f, "0 1 {port} {host}."),
            Self::Txt(text) => write!(f, "\"{}\"", sealane_dkim::strings(text).join("\" \"")),
            Self::Tlsa(digest) => write!(f, "3 1 1 {}", HEXLOWER.encode(digest)),
        }
    }
}

/// One DNS record to publish.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    /// What it is for.
    pub purpose: Purpose,
    /// The owner name, with its trailing dot.
    pub name: String,
    /// Its type and data.
    pub data: Data,
    /// Advice to print beside the record. May be empty.
    pub note: &'static str,
}

impl Record {
    pub(crate) fn new(purpose: Purpose, name: &str, data: Data) -> Self {
        Self { purpose, name: format!("{}.", name.trim_end_matches('.')), data, note: "" }
    }

    pub(crate) fn noting(self, note: &'static str) -> Self {
        Self { note, ..self }
    }
}

/// Writes the record as a line of a zone file, without its note.
impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.name, self.data.type_name(), self.data)
    }
}

/// Returns the name of an address's PTR record (RFC 1035 section 3.5, RFC 3596 section 2.5).
pub fn reverse(address: &IpAddr) -> String {
    match address {
        IpAddr::V4(a) => {
            let [a, b, c, d] = a.octets();
            format!("{d}.{c}.{b}.{a}.in-addr.arpa.")
        }
        IpAddr::V6(a) => {
            let digits: Vec<char> = format!("{:032x}", u128::from(*a)).chars().rev().collect();
            let dotted: String = digits.iter().flat_map(|d| [*d, '.']).collect();
            format!("{dotted}ip6.arpa.")
        }
    }
}

/// Formats the records as aligned lines of a zone file. Notes and placeholders are comments.
pub fn zone(records: &[Record]) -> String {
    let columns = |r: &Record| match r.data {
        Data::UnknownAddress => (format!("; {}", r.name), r.data.to_string()),
        _ => (r.name.clone(), r.data.to_string()),
    };
    let rows: Vec<(String, String)> = records.iter().map(columns).collect();
    let names = rows.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
    let widths = rows.iter().map(|(_, data)| data.len());
    let width = widths.filter(|w| *w <= MAX_PADDED_DATA).max().unwrap_or(0);
    let line = |(r, (name, data)): (&Record, (String, String))| {
        let line = format!("{name:names$}  {:5}  {data:width$}", r.data.type_name());
        match r.note {
            "" => line.trim_end().to_owned(),
            note => format!("{line}  ; {note}"),
        }
    };
    let lines: Vec<String> = records.iter().zip(rows).map(line).collect();
    lines.join("\n")
}
