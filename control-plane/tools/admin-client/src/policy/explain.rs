//! Answers whether a message would be accepted and where it would go, from addresses as people
//! type them.
use sealane_cluster_admin::Cluster;
use sealane_policy::{Explanation, FieldError, Given, KeySources, Listener, PolicySnapshot, Question, ReceivedMessage};
use sealane_policy_check::{LearntKeys, PolicyKeys};
use sealane_runtime::{blocking, world::now_ms};
use sealane_types::{DomainName, Mailbox, ReversePath, without_bare_host};
use sealane_wire::v1;
use std::net::IpAddr;

/// A hypothetical message. It differs from a [`Question`] in that its addresses are still text: they
/// may have angle brackets, and may lack the domain if the submitter has a default one.
#[derive(Debug, Clone, Default)]
pub struct Inquiry {
    /// The sender. Empty, or `<>`, for the null sender of a bounce.
    pub from: String,
    /// The address in the From field.
    pub author: Option<Mailbox>,
    pub to: String,
    pub client: Option<IpAddr>,
    /// The client's reverse DNS name.
    pub client_name: Option<String>,
    pub helo: String,
    /// The submitter, or the user of a directory, that the client authenticates as.
    pub user: Option<String>,
    /// `None` means submission if the client is a submitter, and MX otherwise.
    pub listener: Option<Listener>,
    /// The size and header fields, for Flow rules.
    pub message: ReceivedMessage,
}

/// Which input is wrong.
#[derive(Debug, thiserror::Error)]
pub enum ExplainError {
    #[error("the policy: {0}")]
    Policy(FieldError),
    #[error("the sender: {0}")]
    Sender(String),
    #[error("the recipient: {0}")]
    Recipient(String),
}

/// Decides as a relay would that has this policy, and the learnt certificates of `cluster`. It makes no DNS or directory
/// look-ups.
///
/// # Cancel safety
/// Cancel safe: it only reads.
pub async fn explain(
    cluster: Option<&Cluster>,
    policy: v1::PolicySet,
    inquiry: Inquiry,
) -> Result<Explanation, ExplainError> {
    let snapshot = blocking::in_place(|| PolicySnapshot::new(policy.revision, policy.documents));
    let snapshot = snapshot.map_err(ExplainError::Policy)?;
    let user = inquiry.user.as_deref();
    let (_, submitter) = snapshot.identify(inquiry.listener, user, inquiry.client);
    let domain = submitter.and_then(|name| snapshot.submitters().default_domain(name));
    let replaces_host = submitter.is_some_and(|name| snapshot.submitters().replaces_bare_host(name));
    let from = without_bare_host(bare(&inquiry.from)).filter(|name| replaces_host && !name.is_empty());
    let (from, to) = addresses(from.unwrap_or(&inquiry.from), &inquiry.to, domain)?;
    let question = Question {
        from,
        author: inquiry.author,
        to,
        client: inquiry.client,
        client_name: inquiry.client_name,
        helo: inquiry.helo,
        user: inquiry.user,
        listener: inquiry.listener,
    };
    let explain_with = |learnt: LearntKeys| {
        let keys = PolicyKeys::at(now_ms() / 1000).with_learnt(learnt);
        let given = Given { message: inquiry.message.clone(), keys: Some(&keys), ..Given::default() };
        sealane_policy::explain_message(&snapshot, &question, &given)
    };
    let Some(cluster) = cluster.filter(|_| snapshot.protections().has_learning()) else {
        return Ok(blocking::in_place(|| explain_with(LearntKeys::new())));
    };
    // A refusal names no mailboxes, and may be for the lack of the recipient's own key.
    let deliveries = blocking::in_place(|| explain_with(LearntKeys::new())).deliveries;
    let unknown = deliveries.iter().filter(|to| to.unknown_key.is_some_and(|sources| sources != KeySources::Published));
    let mailboxes = unknown.flat_map(|to| Mailbox::parse(&to.mailbox)).chain([question.to.clone()]);
    let addresses: Vec<_> = mailboxes.map(|mailbox| snapshot.domains().canonical(&mailbox).text()).collect();
    let learnt = cluster.learnt_certificates(&addresses).await;
    Ok(blocking::in_place(|| explain_with(learnt)))
}

/// Returns the sender and the recipient, completed with the submitter's default domain.
pub fn addresses(from: &str, to: &str, domain: Option<&DomainName>) -> Result<(ReversePath, Mailbox), ExplainError> {
    let advise = |why: String| format!("{why}: write user@domain, or name a submitter with a defaultDomain");
    Ok((
        sender(&completed(from, domain)).map_err(|e| ExplainError::Sender(advise(e)))?,
        recipient(&completed(to, domain)).map_err(|e| ExplainError::Recipient(advise(e)))?,
    ))
}

/// Strips the angle brackets from an address such as `<a@b.example>`, as copied from logs and
/// headers.
fn bare(text: &str) -> &str {
    let text = text.trim();
    let inner = text.strip_prefix('<').and_then(|t| t.strip_suffix('>'));
    inner.unwrap_or(text)
}

/// Parses a reverse-path, with or without angle brackets.
pub fn sender(text: &str) -> Result<ReversePath, String> {
    ReversePath::parse(bare(text)).map_err(|e| e.to_string())
}

/// Parses a mailbox, with or without angle brackets.
pub fn recipient(text: &str) -> Result<Mailbox, String> {
    Mailbox::parse(bare(text)).map_err(|e| e.to_string())
}

/// Checks an address with `parse`. It may lack its domain, which the policy may supply.
pub fn or_local_name<T>(text: &str, parse: fn(&str) -> Result<T, String>) -> Result<String, String> {
    let any_domain = DomainName::parse("example").ok();
    parse(&completed(text, any_domain.as_ref())).map(|_| text.to_owned())
}

/// Adds the submitter's default domain to an address that has none.
fn completed(text: &str, default_domain: Option<&DomainName>) -> String {
    match (bare(text), default_domain) {
        (name, Some(domain)) if !name.is_empty() && !name.contains('@') => {
            format!("{name}@{domain}")
        }
        (address, _) => address.to_owned(),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn addresses_may_be_copied_with_their_brackets() {
        assert_eq!(recipient("<a@b.example>").unwrap(), recipient("a@b.example").unwrap());
        assert!(sender("<>").unwrap().mailbox().is_none());
        assert!(recipient("nobody at all").is_err());
    }

    #[test]
    fn a_local_name_waits_for_the_default_domain() {
        assert!(or_local_name("<root>", recipient).is_ok());
        assert!(or_local_name("nobody at all", recipient).is_err());
        let domain = DomainName::parse("a.example").ok();
        for (text, whole) in [("<root>", "root@a.example"), ("<>", ""), ("a@b", "a@b")] {
            assert_eq!(completed(text, domain.as_ref()), whole);
        }
    }
}
