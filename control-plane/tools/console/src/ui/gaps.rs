//! The banner that says what a merged reply does not cover.
use askama::{Template, filters::HtmlSafe};
use sealane_wire::v1;

/// A banner for the gaps in a reply. It is empty if there are none.
#[derive(Debug, Template)]
#[template(path = "ui/gaps.html")]
pub struct Gaps {
    /// Such as "shard 1, shard 3".
    missing_shards: String,
    unreached: Vec<String>,
}

impl Gaps {
    pub fn new(gaps: Option<&v1::Gaps>) -> Self {
        let shards: Vec<_> =
            gaps.iter().flat_map(|gaps| &gaps.missing_shards).map(|shard| format!("shard {shard}")).collect();
        let nodes =
            gaps.iter().flat_map(|gaps| &gaps.unreached).map(|node| format!("{}: {}", node.address, node.cause));
        Self { missing_shards: shards.join(", "), unreached: nodes.collect() }
    }
}

impl HtmlSafe for Gaps {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_missing_shard_makes_a_page_incomplete() {
        assert_eq!(Gaps::new(None).to_string().trim(), "");
        let mut gaps = v1::Gaps {
            missing_shards: Vec::new(),
            unreached: vec![v1::UnreachedNode { address: "a:1".into(), cause: "refused".into() }],
        };
        let html = Gaps::new(Some(&gaps)).to_string();
        assert!(html.contains("a:1: refused") && !html.contains("incomplete"));
        gaps.missing_shards = vec![1, 3];
        let html = Gaps::new(Some(&gaps)).to_string();
        assert!(html.contains("incomplete") && html.contains("shard 1, shard 3"));
    }
}
