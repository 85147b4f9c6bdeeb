//! TLSA records of a host (RFC 6698, as RFC 7672 uses it for mail).
use sealane_tls_policy::HostSecurity;

/// Certificate usage DANE-TA: a trust anchor of the host's chain.
pub const DANE_TA: u8 = 2;
/// Certificate usage DANE-EE: the host's own certificate or key.
pub const DANE_EE: u8 = 3;

/// One record.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct TlsaRecord {
    /// The certificate usage. Only [`DANE_TA`] and [`DANE_EE`] are usable for mail.
    pub usage: u8,
    /// The selector: 0 for the whole certificate, 1 for its public key.
    pub selector: u8,
    /// The matching type: 0 for an exact match, 1 for SHA-256, 2 for SHA-512.
    pub matching: u8,
    /// The certificate association data to compare with.
    pub data: Vec<u8>,
}

impl TlsaRecord {
    /// Whether the record is usable for SMTP. The PKIX usages are not, because mail servers and
    /// clients share no agreed set of CAs (RFC 7672 section 3.1.3).
    fn is_usable(&self) -> bool {
        let length = match self.matching {
            0 => !self.data.is_empty(),
            1 => self.data.len() == 32,
            2 => self.data.len() == 64,
            _ => false,
        };
        matches!(self.usage, DANE_TA | DANE_EE) && self.selector <= 1 && length
    }
}

impl std::fmt::Display for TlsaRecord {
    /// Formats the record's data as in a zone file.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {} {} ", self.usage, self.selector, self.matching)?;
        self.data.iter().try_for_each(|b| write!(f, "{b:02x}"))
    }
}

/// Returns the usable records. SHA-256 records are dropped if there is a SHA-512 record with the
/// same usage and selector, so that breaking the weaker hash is not enough (RFC 7671 section 9).
pub(crate) fn usable(mut records: Vec<TlsaRecord>) -> Vec<TlsaRecord> {
    records.retain(TlsaRecord::is_usable);
    let strong: Vec<(u8, u8)> = records.iter().filter(|r| r.matching == 2).map(|r| (r.usage, r.selector)).collect();
    records.retain(|r| r.matching != 1 || !strong.contains(&(r.usage, r.selector)));
    records.sort();
    records.dedup();
    records
}

/// The DANE evidence for a host: its DNSSEC status and its TLSA records.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct HostEvidence {
    /// The results of the host's address and TLSA lookups.
    pub security: HostSecurity,
    /// The TLSA base domain (RFC 7672 section 2.2.3), the name for which a certificate is
    /// requested.
    pub base: String,
    /// The usable TLSA records, if any.
    pub records: Vec<TlsaRecord>,
}

impl HostEvidence {
    /// The evidence for a host whose addresses DNSSEC does not validate.
    pub const INSECURE: Self = Self { security: HostSecurity::Insecure, base: String::new(), records: Vec::new() };
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(usage: u8, selector: u8, matching: u8, length: usize) -> TlsaRecord {
        let data = vec![7; length];
        TlsaRecord { usage, selector, matching, data }
    }

    #[test]
    fn only_well_formed_dane_ta_and_dane_ee_records_are_usable() {
        for (r, expected) in [
            (record(3, 1, 1, 32), true),
            (record(3, 0, 2, 64), true),
            (record(2, 0, 0, 900), true),
            (record(0, 1, 1, 32), false),
            (record(1, 1, 1, 32), false),
            (record(255, 1, 1, 32), false),
            (record(3, 2, 1, 32), false),
            (record(3, 1, 3, 32), false),
            (record(3, 1, 1, 31), false),
            (record(3, 1, 2, 32), false),
            (record(3, 1, 0, 0), false),
        ] {
            assert_eq!(!usable(vec![r.clone()]).is_empty(), expected, "{r}");
        }
    }

    #[test]
    fn a_weaker_digest_does_not_count_beside_a_stronger_one_for_the_same_purpose() {
        let strong = record(3, 1, 2, 64);
        let others = [record(2, 1, 1, 32), record(3, 0, 1, 32), record(3, 1, 0, 9)];
        let mut all = others.to_vec();
        all.extend([record(3, 1, 1, 32), strong.clone()]);
        let mut left = others.to_vec();
        left.push(strong);
        left.sort();
        assert_eq!(usable(all), left);
    }
}
