//! The DNS records that the administrator has to publish for a new relay.
use super::machine::is_public;
use std::net::IpAddr;

/// One DNS record to publish.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Record {
    /// The owner name, with its trailing dot.
    pub(crate) name: String,
    pub(crate) kind: &'static str,
    pub(crate) data: String,
    /// Advice to print beside the record. May be empty.
    pub(crate) note: String,
}

fn record(name: String, kind: &'static str, data: String, note: &str) -> Record {
    Record {
        name,
        kind,
        data,
        note: note.to_owned(),
    }
}

/// Returns the name of an address's PTR record (RFC 1035 section 3.5, RFC 3596 section 2.5).
pub(crate) fn reverse(address: &IpAddr) -> String {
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

/// Returns the A, AAAA, PTR, MX, SPF and SRV records to publish. `has_route` tells whether the
/// policy routes the domains to a mailbox server.
pub(crate) fn records(
    hostname: &str,
    domains: &[String],
    addresses: &[IpAddr],
    has_route: bool,
) -> Vec<Record> {
    let host = format!("{hostname}.");
    let public: Vec<&IpAddr> = addresses.iter().filter(|a| is_public(a)).collect();
    let kind = |a: &IpAddr| if a.is_ipv4() { "A" } else { "AAAA" };
    let mut all = Vec::new();
    if public.is_empty() {
        let unknown = "your public address".to_owned();
        let note = "this machine cannot determine it";
        all.push(record(host.clone(), "A", unknown, note));
    }
    for address in &public {
        all.push(record(host.clone(), kind(address), address.to_string(), ""));
    }
    for address in public {
        let note = "set by the provider of the address";
        all.push(record(reverse(address), "PTR", host.clone(), note));
    }
    for domain in domains {
        let mx = if has_route {
            ""
        } else {
            "only when the policy has a route to your mailbox server"
        };
        all.push(record(format!("{domain}."), "MX", format!("10 {host}"), mx));
        all.push(record(
            format!("{domain}."),
            "TXT",
            format!("\"v=spf1 a:{hostname} -all\""),
            "add all other servers that send your mail",
        ));
        // SRV records let mail clients discover the submission ports (RFC 8314 section 5.1, RFC
        // 6186 section 3.1).
        for (service, port) in [("_submissions", 465), ("_submission", 587)] {
            all.push(record(
                format!("{service}._tcp.{domain}."),
                "SRV",
                format!("0 1 {port} {host}"),
                "",
            ));
        }
    }
    all
}

/// Formats the records as lines of a zone file.
pub(crate) fn zone(records: &[Record]) -> String {
    let width = |of: fn(&Record) -> usize| records.iter().map(of).max().unwrap_or(0);
    let (names, data) = (width(|r| r.name.len()), width(|r| r.data.len()));
    let line = |r: &Record| {
        let line = format!("{:names$}  {:4}  {:data$}", r.name, r.kind, r.data);
        if r.note.is_empty() {
            line.trim_end().to_owned()
        } else {
            format!("{line}  ; {}", r.note)
        }
    };
    records.iter().map(line).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn address_ptr_mx_spf_and_srv_records_are_listed() {
        let addresses = ["10.0.0.5", "203.0.113.1", "2001:db8::5"].map(|a| a.parse().unwrap());
        let all = records("mx.example.org", &["example.org".into()], &addresses, true);
        let lines: Vec<String> = all
            .iter()
            .map(|r| format!("{} {} {}", r.name, r.kind, r.data))
            .collect();
        assert_eq!(
            lines,
            [
                "mx.example.org. A 203.0.113.1",
                "mx.example.org. AAAA 2001:db8::5",
                "1.113.0.203.in-addr.arpa. PTR mx.example.org.",
                "5.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.8.b.d.0.1.0.0.2.ip6.arpa. PTR mx.example.org.",
                "example.org. MX 10 mx.example.org.",
                "example.org. TXT \"v=spf1 a:mx.example.org -all\"",
                "_submissions._tcp.example.org. SRV 0 1 465 mx.example.org.",
                "_submission._tcp.example.org. SRV 0 1 587 mx.example.org.",
            ]
        );
        let behind_nat = records("mx.example.org", &[], &addresses[..1], true);
        assert_eq!(behind_nat[0].data, "your public address");
    }
}
