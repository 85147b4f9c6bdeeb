//! TLSA records of a host (RFC 6698, as RFC 7672 uses it for mail).
use sealane_tls_policy::HostSecurity;

/// Certificate usage DANE-TA: a trust anchor of the host's chain.
pub const DANE_TA: u8 = 2;
/// Certificate usage DANE-EE: the host's own certificate or key.
pub const DANE_EE: u8 = 3;

/// One record.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct TlsaRecord {
    /// What the record is about: [`DANE_TA`], [`DANE_EE`], or one that does not count for mail.
    pub usage: u8,
    /// 0: the whole certificate; 1: its public key.
    pub selector: u8,
    /// 0: as it is; 1: its SHA-256; 2: its SHA-512.
    pub matching: u8,
    /// What it has to be equal to.
    pub data: Vec<u8>,
}

impl TlsaRecord {
    /// Whether a certificate can be compared with it. The usages that ask for WebPKI as well are
    /// unusable, because servers and clients of mail agree on no CAs (RFC 7672 section 3.1.3).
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
    /// As in a zone file.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {} {} ", self.usage, self.selector, self.matching)?;
        self.data.iter().try_for_each(|b| write!(f, "{b:02x}"))
    }
}

/// The records to compare a certificate with. Where there are digests of two kinds for the same
/// purpose, the weaker one does not count (RFC 7671 section 9): otherwise who breaks it needs
/// nothing else.
pub(crate) fn usable(mut records: Vec<TlsaRecord>) -> Vec<TlsaRecord> {
    records.retain(TlsaRecord::is_usable);
    let strong: Vec<(u8, u8)> = records
        .iter()
        .filter(|r| r.matching == 2)
        .map(|r| (r.usage, r.selector))
        .collect();
    records.retain(|r| r.matching != 1 || !strong.contains(&(r.usage, r.selector)));
    records.sort();
    records.dedup();
    records
}

/// What DNS proves of a host.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct HostEvidence {
    /// Of its addresses and of its TLSA records.
    pub security: HostSecurity,
    /// The TLSA base domain (RFC 7672 section 2.2.3): the host is to show the certificate of this
    /// name.
    pub base: String,
    /// The records that count; empty unless they are usable.
    pub records: Vec<TlsaRecord>,
}

impl HostEvidence {
    /// Nothing is proven.
    pub const INSECURE: Self = Self {
        security: HostSecurity::Insecure,
        base: String::new(),
        records: Vec::new(),
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(usage: u8, selector: u8, matching: u8, length: usize) -> TlsaRecord {
        let data = vec![7; length];
        TlsaRecord {
            usage,
            selector,
            matching,
            data,
        }
    }

    #[test]
    fn only_what_a_certificate_can_be_compared_with_is_usable() {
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
