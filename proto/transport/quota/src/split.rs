//! Divides a destination's connection slots fairly among holders.

/// One holder's demand and open connections.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Demand {
    pub(crate) needs: u32,
    pub(crate) open: u32,
}

/// Divides `limit` slots by demand. Every holder with demand gets one, if there are enough.
///
/// If all demands fit, each is met, and open connections are kept as far as there is room. Half of
/// the remainder is handed out as headroom, and half is kept for new holders. If they do not fit,
/// each holder gets one slot, and the rest are divided in proportion to demand.
pub(crate) fn split(limit: u32, parts: &[Demand]) -> Vec<u32> {
    let needs: u64 = parts.iter().map(|p| u64::from(p.needs)).sum();
    if needs <= u64::from(limit) {
        return all_met(limit, needs, parts);
    }
    let needers = parts.iter().filter(|p| p.needs > 0).count();
    let spare = u64::from(limit).saturating_sub(needers as u64);
    let weights = needs - needers as u64;
    let mut out: Vec<u32> = Vec::with_capacity(parts.len());
    let mut rests: Vec<(u64, usize)> = Vec::new();
    let mut left = spare;
    for (n, p) in parts.iter().enumerate() {
        if p.needs == 0 {
            out.push(0);
            continue;
        }
        let exact = spare * u64::from(p.needs - 1);
        let whole = exact.checked_div(weights).unwrap_or(0);
        rests.push((exact.checked_rem(weights).unwrap_or(0), n));
        left -= whole;
        out.push(1 + u32::try_from(whole).unwrap_or(u32::MAX - 1));
    }
    // Give the leftover slots to the largest remainders. On a tie, the first holder wins.
    rests.sort_by_key(|(rest, n)| (std::cmp::Reverse(*rest), *n));
    for (rest, n) in rests {
        if left == 0 || rest == 0 {
            break;
        }
        if let Some(slots) = out.get_mut(n) {
            *slots += 1;
            left -= 1;
        }
    }
    out
}

fn all_met(limit: u32, needs: u64, parts: &[Demand]) -> Vec<u32> {
    let mut left = limit.saturating_sub(u32::try_from(needs).unwrap_or(u32::MAX));
    let needers = parts.iter().filter(|p| p.needs > 0).count();
    let mut out: Vec<u32> = Vec::with_capacity(parts.len());
    for p in parts {
        let kept = p.open.saturating_sub(p.needs).min(left);
        left -= kept;
        out.push(p.needs + kept);
    }
    let more = u32::try_from(needers).map_or(0, |n| left.checked_div(2 * n).unwrap_or(0));
    for (slots, p) in out.iter_mut().zip(parts) {
        if p.needs > 0 {
            *slots += more;
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn by_need(limit: u32, needs: &[u32]) -> Vec<u32> {
        let parts: Vec<Demand> = needs.iter().map(|n| Demand { needs: *n, open: 0 }).collect();
        split(limit, &parts)
    }

    #[test]
    fn slots_are_divided_by_demand() {
        assert_eq!(by_need(20, &[100, 100]), [10, 10]);
        assert_eq!(by_need(20, &[300, 100]), [15, 5]);
        assert_eq!(by_need(20, &[1000, 1]), [19, 1]);
        assert_eq!(by_need(3, &[5, 5]), [2, 1]);
        assert_eq!(by_need(3, &[5, 0, 5]), [2, 0, 1]);
        assert_eq!(by_need(20, &[1]), [10], "room to grow");
        assert_eq!(by_need(1, &[1]), [1]);
        let idle = Demand { needs: 0, open: 8 };
        assert_eq!(split(10, &[idle, Demand { needs: 4, open: 4 }]), [6, 4]);
        assert_eq!(split(10, &[idle]), [8]);
    }

    proptest! {
        #[test]
        fn the_sum_fits_and_nobody_is_left_out(
            limit in 1u32..50,
            parts in prop::collection::vec((0u32..200, 0u32..50), 1..12),
        ) {
            let parts: Vec<Demand> = parts.into_iter().map(|(needs, open)| Demand { needs, open }).collect();
            let needers = parts.iter().filter(|p| p.needs > 0).count();
            prop_assume!(needers <= limit as usize);
            let out = split(limit, &parts);
            prop_assert!(out.iter().sum::<u32>() <= limit);
            let needs: u32 = parts.iter().map(|p| p.needs).sum();
            for (p, got) in parts.iter().zip(&out) {
                prop_assert!(p.needs == 0 || *got > 0);
                if needs <= limit { prop_assert!(*got >= p.needs); }
            }
            if needs > limit { prop_assert_eq!(out.iter().sum::<u32>(), limit); }
        }
    }
}
