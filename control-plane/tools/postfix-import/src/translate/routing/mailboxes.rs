//! The lines of the transport table that name single mailboxes, or are patterns.
use super::{Domains, Hop, Router};
use crate::translate::{
    matching::{Lookup, Selection, merged, select},
    site::Site,
};

/// Returns these lines with their hops, the one that takes precedence first.
pub(crate) fn hops(site: &Site<'_>, domains: &Domains, router: &Router<'_>) -> Vec<(Selection, Hop)> {
    fn domain(line: &Selection) -> &str {
        let domain = line.key.as_ref().and_then(|key| key.rsplit('@').next());
        domain.unwrap_or("*")
    }
    let lines = select(site, &router.transports, Lookup::Recipient);
    // The same result can mean another hop in another domain.
    let by_domain = lines.chunk_by(|a, b| domain(a) == domain(b));
    let with_hop = |line: Selection| {
        let hop = router.class_hop(domains.class(domain(&line)), domain(&line));
        let hop = hop.redirect(&line.value, &line.origins);
        (line, hop)
    };
    by_domain.flat_map(|lines| merged(lines.to_vec())).map(with_hop).collect()
}
