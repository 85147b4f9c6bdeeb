//! Signing and verification of answers to certified-delivery offers.
use sealane_content::{ContentFormat, Signed, SignerRule, Trust};
use sealane_dkim::Key;
use sealane_evidence::certified::{DomainAnswer, Offer};
use sealane_next_hop::{Missing, Resolver};
use sealane_policy::{PolicySnapshot, in_use};
use sealane_runtime::pem;
use sealane_types::{Mailbox, ReversePath};
use sealane_wire::v1;
use sealane_wording::AnswerFault;

/// Signs an acceptance of `offer` on behalf of the users of `domain`. Returns `None` if the domain
/// has no usable active DKIM key.
pub(super) fn accept(policy: &PolicySnapshot, domain: &str, offer: [u8; 32]) -> Option<String> {
    let document = policy.dkim_keys().of(domain)?;
    let mut keys = document.keys.iter().filter(|key| in_use(key));
    keys.find_map(|stored| {
        let der = pem::private_key(stored.private_key.as_bytes()).ok()?;
        let key = Key::from_der(der.secret_der()).ok()?;
        let answer = DomainAnswer {
            offer,
            domain: document.name.clone(),
            selector: stored.selector.clone(),
            key: key.public().ok()?,
        };
        let signature = key.sign(answer.unsigned().as_bytes())?;
        Some(answer.signed(&signature))
    })
}

/// Returns whether the key in `answer` is a DKIM key of its domain. The policy decides if it has
/// the domain's keys, and DNS otherwise. An error is a temporary DNS failure.
pub(super) async fn is_of_domain(
    answer: &DomainAnswer,
    policy: &PolicySnapshot,
    resolver: &Resolver,
) -> anyhow::Result<bool> {
    if let Some(document) = policy.dkim_keys().of(&answer.domain)
        && document.name == answer.domain
    {
        let mut keys = document.keys.iter().filter(|key| in_use(key));
        return Ok(keys.any(|k| k.selector == answer.selector && k.public_key == answer.key));
    }
    let name = format!("{}._domainkey.{}", answer.selector, answer.domain);
    let has_key = |text: &Vec<u8>| sealane_dkim::matches(&String::from_utf8_lossy(text), &answer.key);
    match resolver.texts(&name).await {
        Ok(texts) => Ok(texts.iter().any(has_key)),
        Err(Missing::NoDomain | Missing::NoData { .. }) => Ok(false),
        Err(failure) => Err(failure.into()),
    }
}

/// Returns the Content documents that apply to mail from the offer's recipient to its sender.
fn documents<'a>(offer: &Offer, policy: &'a PolicySnapshot) -> Vec<&'a v1::ContentDocument> {
    let (Ok(from), Ok(to)) = (ReversePath::parse(&offer.to), Mailbox::parse(&offer.from)) else {
        return Vec::new();
    };
    let rules = policy.content_rules(&from, &to);
    rules.map(|rule| rule.document()).collect()
}

/// Returns the format of the signature on a person's recorded answer.
pub(super) fn format_of(answer: &str) -> ContentFormat {
    let findings = sealane_content::check(answer.as_bytes(), &Trust::default(), 0);
    findings.first().map_or(ContentFormat::Smime, |found| found.kind)
}

/// Returns the certificates or keys that are trusted for an answer in `format`, as one file.
pub(super) fn trust_anchors(format: ContentFormat, offer: &Offer, policy: &PolicySnapshot) -> String {
    let mut file = String::new();
    for document in documents(offer, policy) {
        let text = match format {
            ContentFormat::Openpgp => document.openpgp_keys.trim(),
            ContentFormat::Smime | ContentFormat::Pem => document.roots_pem.trim(),
        };
        if !text.is_empty() {
            file.push_str(text);
            file.push('\n');
        }
    }
    file
}

/// Checks that `mail` bears a valid signature of its author. The trusted roots, keys and revocation
/// lists are those of all [`documents`] for the offer.
pub(super) fn check_signature(
    mail: &[u8],
    offer: &Offer,
    policy: &PolicySnapshot,
    now: u64,
) -> Result<(), AnswerFault> {
    let mut trust = Trust::new(SignerRule::Address);
    let mut revocations = String::new();
    for document in documents(offer, policy) {
        if let Ok(more) = trust.clone().with_roots(document.roots_pem.as_bytes()) {
            trust = more;
        }
        if let Ok(more) = trust.clone().with_keys(document.openpgp_keys.as_bytes()) {
            trust = more;
        }
        revocations.push_str(&document.revocations_pem);
        revocations.push('\n');
    }
    if !revocations.trim().is_empty() {
        let more = trust.with_revocations(revocations.as_bytes());
        trust = more.map_err(|e| AnswerFault::BadSignature(e.to_string()))?;
    }
    let findings = sealane_content::check(mail, &trust, now);
    match findings.first() {
        Some(found) if found.signed == Signed::Pass => Ok(()),
        Some(found) if !found.reason.is_empty() => Err(AnswerFault::BadSignature(found.reason.clone())),
        _ => Err(AnswerFault::Unsigned),
    }
}
