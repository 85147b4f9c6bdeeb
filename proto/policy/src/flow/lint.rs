//! Warnings about Flow rules that are valid but probably a mistake.
use super::{Action, FlowRule, name_of};
use crate::{
    ContentRule, ListenerRole, PolicySnapshot,
    access::{Selector, applies_to, comparable, has_tag},
};
use sealane_records::v1::{self, tls_requirement::Level};
use sealane_types::Mailbox;

/// Returns warnings about the rules of one Flow document.
pub(crate) fn hints(document: &v1::FlowDocument, policy: &PolicySnapshot) -> Vec<String> {
    let mut out = Vec::new();
    for rule in &document.rules {
        let Some(when) = &rule.when else { continue };
        let mut hint = |text| out.push(format!("rules: {}: {text}", name_of(rule)));
        // A file without any Submitter is only a part of the policy.
        let is_unknown = |name: &&String| policy.submitters().any() && policy.submitters().senders(name).is_none();
        for name in rule.submitters.iter().filter(is_unknown) {
            hint(format!("submitter: there is no Submitter {name:?}"));
        }
        if when.listener.is_empty() && when.via.is_empty() && when.from.iter().any(|from| is_own(from, policy)) {
            hint(
                "from: names our own senders, but a rule without `listener` does not apply to \
                 submissions: write listener: submission, or listener: mx if that is meant"
                    .to_owned(),
            );
        }
        if when.listener.is_empty() && when.via.is_empty() && !rule.rewrite_from.is_empty() && !rule.own_mail {
            hint(
                "rewriteFrom: a rule without `listener` applies only to the mail of other servers, \
                 and would put your address on it: add the line listener: submission, or listener: mx if that is meant"
                    .to_owned(),
            );
        }
        crate::access::flow_condition_hints(when, policy).into_iter().for_each(&mut hint);
        for action in Action::all(rule) {
            for text in about(action, when, policy) {
                hint(format!("{}: {text}", action.name()));
            }
        }
    }
    out
}

/// Whether a pattern of `from` names one of our domains, or its subdomains.
fn is_own(pattern: &str, policy: &PolicySnapshot) -> bool {
    let domain = pattern.rsplit_once('@').map_or("", |(_, domain)| domain);
    let mailbox = Mailbox::parse(&format!("postmaster@{}", domain.trim_start_matches('.')));
    mailbox.is_ok_and(|mailbox| !policy.is_outsider(&mailbox))
}

fn about(action: Action<'_>, when: &v1::AccessRule, policy: &PolicySnapshot) -> Vec<String> {
    match action {
        Action::CopyTo(addresses) => mailboxes(addresses).flat_map(|mailbox| about_copy(&mailbox, policy)).collect(),
        Action::RedirectTo(addresses) => {
            mailboxes(addresses).filter_map(|mailbox| about_unknown(&mailbox, policy)).collect()
        }
        Action::RewriteFrom(address) => about_new_sender(address, when, policy),
        Action::Route(route) => about_route(route, when, policy),
        Action::RemoveHeaders(names) => {
            let removes = |field: &str| names.iter().any(|name| name.eq_ignore_ascii_case(field));
            let mut out = Vec::new();
            if removes("Received") && removes("Relay-Trace") {
                out.push("without Received and Relay-Trace, a mail loop is never detected: keep one of them");
            }
            if removes("Received")
                && applies_to(when, ListenerRole::Submission)
                && !policy.all_flow_rules().any(FlowRule::hides_client)
            {
                out.push("the relay's own Received field still names the client: see hideClient");
            }
            out.into_iter().map(str::to_owned).collect()
        }
        // A file without any Submitter is only a part of the policy.
        Action::Encrypt(v1::AskedEncryption::Required) | Action::Sign
            if policy.submitters().any() && !policy.protections().any() =>
        {
            vec!["there is no Protection document, so all mail that this rule matches is refused".to_owned()]
        }
        Action::SubjectPrefix(prefix) if is_unknown_tag(prefix, when, policy) => {
            vec![format!("no rule with encrypt takes {prefix:?} for its tag, so a reply would leave in clear")]
        }
        Action::HideClient
        | Action::KeepReplyTo
        | Action::Encrypt(_)
        | Action::Sign
        | Action::AddHeaders(_)
        | Action::SubjectPrefix(_)
        | Action::Certified
        | Action::Reject(_)
        | Action::Hold(_) => Vec::new(),
    }
}

/// Whether a rule marks protected mail with a `prefix` that the rules which encrypt by a tag do not recognise.
fn is_unknown_tag(prefix: &str, when: &v1::AccessRule, policy: &PolicySnapshot) -> bool {
    let encrypting = policy.all_flow_rules().filter(|rule| rule.actions().any(|a| matches!(a, Action::Encrypt(_))));
    let words: Vec<_> = encrypting.flat_map(|rule| rule.selector().tags()).collect();
    let reply = comparable(&format!("Re: {prefix}Results"));
    !words.is_empty()
        && !words.iter().any(|word| has_tag(&reply, word))
        && Selector::new("", when.clone()).reads_arrival()
}

fn mailboxes(addresses: &[String]) -> impl Iterator<Item = Mailbox> {
    addresses.iter().filter_map(|a| Mailbox::parse(a).ok())
}

fn about_unknown(mailbox: &Mailbox, policy: &PolicySnapshot) -> Option<String> {
    let is_served = mailbox.domain().is_some_and(|d| policy.domains().serves(d));
    (is_served && policy.domains().accepts(mailbox).is_err())
        .then(|| format!("{mailbox} is in no `recipients`: does the mailbox exist?"))
}

fn about_copy(mailbox: &Mailbox, policy: &PolicySnapshot) -> Vec<String> {
    let mut out = Vec::from_iter(about_unknown(mailbox, policy));
    let behind = policy.domains().addresses_behind(mailbox);
    for content in policy.contents().iter().map(|rule| rule.document()) {
        let to = crate::address::AddressPatterns::restricting(&content.to);
        if behind.iter().any(|address| to.matches(address)) {
            out.push(format!("{mailbox} gets copies that have not met Content/{}", content.name));
        }
    }
    out
}

/// Warns of Content rules that cover the new sender, but not all senders whose mail gets it.
fn about_new_sender(address: &str, when: &v1::AccessRule, policy: &PolicySnapshot) -> Vec<String> {
    let canonical = |text: &str| Some(policy.domains().canonical(&Mailbox::parse(text).ok()?));
    // An address that stands for all which a pattern matches.
    let example = |pattern: &str| match crate::address::widened(pattern).strip_prefix('@') {
        Some(domain) if domain.starts_with('.') => canonical(&format!("anybody@any{domain}")),
        Some(domain) => canonical(&format!("anybody@{domain}")),
        None => canonical(pattern),
    };
    let new = canonical(address);
    let given = &when.from;
    let is_evaded = |rule: &&ContentRule| {
        let covers = |pattern: &String| rule.is_about(example(pattern).as_ref());
        !rule.document().from.is_empty()
            && rule.is_about(new.as_ref())
            && (given.is_empty() || !given.iter().all(covers))
    };
    let warning = |rule: &ContentRule| {
        format!(
            "mail can leave as {address} without having met Content/{}, which goes by the sender that \
             the client gave: add the senders of this rule to its `from`",
            rule.document().name
        )
    };
    policy.contents().iter().filter(is_evaded).map(warning).collect()
}

fn about_route(route: &v1::Route, when: &v1::AccessRule, policy: &PolicySnapshot) -> Vec<String> {
    let mut out = Vec::new();
    for named in mailboxes(&when.to) {
        let is_itself = |m: &Mailbox| policy.domains().identity(m) == policy.domains().identity(&named);
        if policy.domains().mailboxes(&named).is_ok_and(|all| !all.iter().any(is_itself)) {
            out.push(format!("{named} is an alias, and routes go by the final mailbox: name its members in `to`"));
        }
    }
    let mut domains =
        when.to.iter().filter_map(|to| Some(to.rsplit_once('@')?.1)).chain(when.to.is_empty().then_some("*"));
    let level = |domain| policy.destination_via(domain, Some(route)).tls.level();
    if route.logins().next().is_some() && domains.any(|domain| level(domain) == Level::Encrypt) {
        out.push("with tls.level encrypt any server that answers gets the password: write secure".to_owned());
    }
    out
}
