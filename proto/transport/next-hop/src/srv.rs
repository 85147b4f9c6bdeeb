//! Orders the SRV records with which a domain announces implicit-TLS relay ports (RFC 2782).
use rand::Rng;

/// The SRV service name below the domain. Neither it nor the protocol is registered with IANA.
pub(crate) const SERVICE: &str = "_smtps-relay._tcp";

/// One SRV record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SrvRecord {
    pub(crate) priority: u16,
    pub(crate) weight: u16,
    pub(crate) port: u16,
    /// The target in lower case, without a trailing dot. Empty means that the service is not
    /// offered.
    pub(crate) host: String,
}

/// Orders records by ascending priority, and randomly by weight within a priority. Returns none if
/// any target is this relay, because the mail would loop.
pub(crate) fn order(
    mut records: Vec<SrvRecord>,
    own_names: &[impl AsRef<str>],
    max: usize,
    rng: &mut impl Rng,
) -> Vec<SrvRecord> {
    records.retain(|r| !r.host.is_empty() && r.port > 0);
    let is_own = |r: &SrvRecord| own_names.iter().any(|own| r.host == own.as_ref());
    if records.iter().any(is_own) {
        return Vec::new();
    }
    // Weighted random order: sorting by -ln(u) / weight, for uniform u, puts each record first with
    // a probability proportional to its weight.
    let mut drawn: Vec<(u16, f64, SrvRecord)> = records
        .into_iter()
        .map(|r| {
            let chance: f64 = rng.random_range(f64::MIN_POSITIVE..1.0);
            // A record with weight 0 keeps a small chance of coming first.
            let weight = f64::from(r.weight).max(0.001);
            (r.priority, -chance.ln() / weight, r)
        })
        .collect();
    drawn.sort_by(|a, b| a.0.cmp(&b.0).then(a.1.total_cmp(&b.1)));
    drawn.into_iter().map(|(.., r)| r).take(max).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::{SeedableRng, rngs::StdRng};

    fn record(priority: u16, weight: u16, host: &str) -> SrvRecord {
        SrvRecord { priority, weight, port: 2465, host: host.to_owned() }
    }

    #[test]
    fn records_are_ordered_by_priority_then_randomly_by_weight() {
        let mut rng = StdRng::seed_from_u64(1);
        let all = [record(2, 9, "last"), record(1, 30, "heavy"), record(1, 10, "light"), record(1, 0, "spare")];
        let mut heavy = 0;
        let mut spare = 0;
        for _ in 0..1_000 {
            let ordered = order(all.to_vec(), &["us"], 9, &mut rng);
            assert_eq!(ordered[3].host, "last");
            heavy += u32::from(ordered[0].host == "heavy");
            spare += u32::from(ordered[0].host == "spare");
        }
        assert!((700..800).contains(&heavy) && spare < 10, "{heavy} {spare}");
    }

    #[test]
    fn an_empty_target_or_our_own_name_gives_no_hop() {
        let mut rng = StdRng::seed_from_u64(1);
        let mut ways = |records: Vec<SrvRecord>| order(records, &["us"], 1, &mut rng).len();
        assert_eq!(ways(vec![record(0, 0, "")]), 0);
        assert_eq!(ways(vec![record(0, 0, "a"), record(1, 0, "us")]), 0);
        assert_eq!(ways(vec![record(0, 0, "a"), record(1, 0, "b")]), 1);
    }
}
