//! A domain name and those above it. Names are compared byte for byte, so they must be canonical.
use std::iter;

/// Whether `name` is `domain` or a subdomain of it.
pub fn is_within(name: &str, domain: &str) -> bool {
    name.strip_suffix(domain).is_some_and(|labels| labels.is_empty() || labels.ends_with('.'))
}

/// Returns `domain` and then its parents, the nearest first: `a.example`, `example`.
pub fn with_parents(domain: &str) -> impl Iterator<Item = &str> {
    iter::successors(Some(domain), |name| Some(name.split_once('.')?.1))
}

/// Returns the patterns for subdomains that match `domain`, the most specific first. Those of `a.b.example` are
/// `.b.example` and `.example`.
pub fn parent_patterns(domain: &str) -> impl Iterator<Item = &str> {
    domain.match_indices('.').filter_map(|(at, _)| domain.get(at..))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_within_a_domain_only_at_the_end_of_a_label() {
        assert!(is_within("a.example", "a.example") && is_within("mx.a.example", "a.example"));
        assert!(!is_within("banana.example", "a.example") && !is_within("example", "a.example"));
    }

    #[test]
    fn the_nearest_parent_comes_first() {
        assert_eq!(Vec::from_iter(with_parents("a.b.example")), ["a.b.example", "b.example", "example"]);
        assert_eq!(Vec::from_iter(parent_patterns("a.b.example")), [".b.example", ".example"]);
        assert_eq!(parent_patterns("example").next(), None);
    }
}
