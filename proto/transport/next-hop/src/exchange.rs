//! The order of mail exchanges (RFC 5321 section 5.1).
use rand::{Rng, seq::SliceRandom};

/// One MX record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Exchange {
    pub(super) preference: u16,
    /// The host in lower case, without a trailing dot. Empty is the root, as in a null MX (RFC
    /// 7505).
    pub(super) host: String,
}

/// The result of ordering a domain's MX records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Exchanges {
    /// A null MX (RFC 7505).
    Null,
    /// This relay is the most preferred MX, so delivery would loop.
    Own,
    /// The hosts, in the order to try them.
    Hosts(Vec<String>),
}

/// Orders MX records by preference, randomly among equals, and keeps at most `max`. If this relay
/// is listed, all records of the same or worse preference are dropped (RFC 5321 section 5.1).
pub(super) fn order(
    mut records: Vec<Exchange>,
    own_names: &[impl AsRef<str>],
    max: usize,
    rng: &mut impl Rng,
) -> Exchanges {
    if records.iter().any(|r| r.host.is_empty()) && records.len() == 1 {
        return Exchanges::Null;
    }
    records.retain(|r| !r.host.is_empty());
    records.shuffle(rng);
    records.sort_by_key(|r| r.preference);
    if let Some(own) = records.iter().find(|r| own_names.iter().any(|own| r.host == own.as_ref())).map(|r| r.preference)
    {
        records.retain(|r| r.preference < own);
        if records.is_empty() {
            return Exchanges::Own;
        }
    }
    records.truncate(max);
    Exchanges::Hosts(records.into_iter().map(|r| r.host).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::{SeedableRng, rngs::StdRng};
    use std::collections::BTreeSet;

    fn mx(preference: u16, host: &str) -> Exchange {
        Exchange { preference, host: host.to_owned() }
    }

    #[test]
    fn preference_orders_and_chance_breaks_ties() {
        let mut firsts = BTreeSet::new();
        for seed in 0..64 {
            let records = vec![mx(20, "c"), mx(10, "a"), mx(10, "b")];
            let Exchanges::Hosts(hosts) = order(records, &["us"], 10, &mut StdRng::seed_from_u64(seed)) else {
                panic!("hosts")
            };
            assert_eq!(hosts.last().map(String::as_str), Some("c"));
            firsts.insert(hosts[0].clone());
        }
        assert_eq!(firsts.len(), 2, "both equal exchanges come first at times");
    }

    #[test]
    fn null_mx_counts_only_alone() {
        let mut rng = StdRng::seed_from_u64(1);
        assert_eq!(order(vec![mx(0, "")], &["us"], 10, &mut rng), Exchanges::Null);
        assert_eq!(order(vec![mx(0, ""), mx(5, "a")], &["us"], 10, &mut rng), Exchanges::Hosts(vec!["a".into()]));
    }

    #[test]
    fn the_first_of_our_own_names_ends_the_list() {
        let mut rng = StdRng::seed_from_u64(1);
        assert_eq!(order(vec![mx(10, "us"), mx(10, "a"), mx(20, "b")], &["us"], 10, &mut rng), Exchanges::Own);
        assert_eq!(
            order(
                vec![mx(20, "all of us"), mx(10, "a"), mx(20, "b"), mx(30, "us")],
                &["us", "all of us"],
                10,
                &mut rng
            ),
            Exchanges::Hosts(vec!["a".into()])
        );
    }

    #[test]
    fn the_number_of_exchanges_is_limited() {
        let records = (0..1000).map(|i| mx(i, "x")).collect();
        let Exchanges::Hosts(hosts) = order(records, &["us"], 10, &mut StdRng::seed_from_u64(1)) else {
            panic!("hosts")
        };
        assert_eq!(hosts.len(), 10);
    }
}
