//! Warns about certified mail whose recipients cannot answer, because it has no pick-up link and no
//! Content document trusts their signatures.
use super::{Finding, advise};
use sealane_cluster_admin::Cluster;
use sealane_evidence::certified::Offer;
use sealane_policy::PolicySnapshot;
use sealane_wire::v1::{self, certified_client::CertifiedClient, certified_record::State, document::Kind};

/// The maximum number of pages of deliveries that are read.
const MAX_PAGES: usize = 25;
/// The maximum size of a page, in bytes. Its records include the answers.
const MAX_PAGE_BYTES: usize = 64 << 20;
const SUBJECT: &str = "certified mail";
const HELP: &str = "set pickup.url on the relay nodes, or apply a Content document with the recipients' CAs or keys \
                    and otherwise: tag, as in docs/certified.md";

/// Returns at most one warning. A cluster that does not use certified delivery gets none.
pub(super) async fn check(cluster: &Cluster, policy: &v1::PolicySet) -> Option<Finding> {
    let (open, uses_pickup) = open_offers(cluster).await;
    evaluate(policy, &open, uses_pickup)
}

/// Returns the open offers that have no link, and whether any offer has one.
async fn open_offers(cluster: &Cluster) -> (Vec<Offer>, bool) {
    let mut offers = Vec::new();
    let mut behind = bytes::Bytes::new();
    let mut uses_pickup = false;
    for _ in 0..MAX_PAGES {
        let request = v1::ListCertifiedRequest { behind };
        let page = cluster.ask_first(|channel| {
            let request = request.clone();
            async move {
                let mut client = CertifiedClient::new(channel).max_decoding_message_size(MAX_PAGE_BYTES);
                client.list_certified(request).await
            }
        });
        // A cluster that cannot list deliveries is too old to have any, or is reported elsewhere.
        let page = page.await.unwrap_or_default();
        let open = page
            .records
            .iter()
            .filter(|r| r.state() == State::Offered)
            .filter(|r| !page.offers_with_link.contains(&r.offer_id));
        uses_pickup |= !page.offers_with_link.is_empty();
        offers.extend(open.filter_map(|record| {
            let (text, _) = record.offer.rsplit_once("\n\n")?;
            Offer::parse(&format!("{text}\n"))
        }));
        if page.next.is_empty() {
            break;
        }
        behind = page.next;
    }
    (offers, uses_pickup)
}

fn evaluate(policy: &v1::PolicySet, open: &[Offer], uses_pickup: bool) -> Option<Finding> {
    let kinds = || policy.documents.iter().filter_map(|d| d.kind.as_ref());
    if !open.is_empty() {
        let snapshot = PolicySnapshot::from_wire(policy).ok()?;
        let is_untrusted = |offer: &&Offer| !snapshot.trusts_signatures(&offer.to, &offer.from);
        if let Some(Offer { to, from, .. }) = open.iter().find(is_untrusted) {
            let text = format!(
                "{to} cannot accept the offer from {from} by a signed reply: \
                 no Content document trusts a signature on such mail"
            );
            return Some(advise(SUBJECT, text, HELP));
        }
    }
    let has_trust =
        |kind: &Kind| matches!(kind, Kind::Content(d) if !d.roots_pem.is_empty() || !d.openpgp_keys.is_empty());
    let flow = kinds().find_map(|kind| match kind {
        Kind::Flow(flow) if flow.rules.iter().any(|rule| rule.certified) => Some(&flow.name),
        _ => None,
    })?;
    let text = format!(
        "Flow/{flow} asks for certified delivery, but no signed reply can count: \
         no Content document trusts any signature"
    );
    (!uses_pickup && !kinds().any(has_trust)).then(|| advise(SUBJECT, text, HELP))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    const KEYS: &str = include_str!("../../../../proto/mail/content/src/tests/openpgp/keys.asc");

    fn policy(yaml: &str) -> v1::PolicySet {
        let documents = sealane_policy::parse_yaml(yaml, "t", &mut || [1; 16]).unwrap();
        v1::PolicySet { revision: 1, documents: documents.iter().map(|d| d.wire().clone()).collect() }
    }

    fn offer(to: &str) -> Offer {
        Offer {
            tx: "0c3d-1".into(),
            from: "ann@a.example".into(),
            to: to.into(),
            sent: 0,
            content: [0; 32],
            sealed: [0; 32],
            key: [0; 32],
            log: String::new(),
            answer_by: 0,
            release_by: 0,
        }
    }

    #[test]
    fn only_certified_mail_without_trusted_signatures_gets_a_warning() {
        let flow = "kind: Flow\nname: f\nrules: [{ name: all, certified: true }]\n";
        let content = format!(
            "kind: Content\nname: b\nfrom: '@b.example'\nsigned: openpgp\notherwise: tag\n\
             trust:\n  openpgpKeys: |\n    {}\n",
            KEYS.replace('\n', "\n    ")
        );
        let text = |policy: &v1::PolicySet, open: &[Offer]| evaluate(policy, open, false).map(|f| f.text);
        let nothing = v1::PolicySet::default();
        let both = policy(&format!("{flow}---\n{content}"));
        assert_eq!(text(&nothing, &[]), None);
        assert!(text(&policy(flow), &[]).unwrap().starts_with("Flow/f asks"));
        assert!(evaluate(&policy(flow), &[], true).is_none());
        assert_eq!(text(&both, &[offer("bob@b.example")]), None);
        for policy in [&nothing, &both] {
            let found = text(policy, &[offer("cid@c.example")]).unwrap();
            assert!(found.starts_with("cid@c.example cannot accept"), "{found}");
        }
    }
}
