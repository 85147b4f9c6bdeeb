//! Predicts how the policy would handle a message, and names the document and field behind each
//! decision. The decisions are those of the functions that relays call: admission, Access rules and the
//! [`Draft`]. Whatever a relay would look up, and is not [`Given`], is listed as not asked.
mod access;
mod addresses;
mod admission;
mod content;
mod delivery;
mod directory;
mod flow;
mod given;
mod next_hop;
mod protection;
mod providers;
mod queued;
mod recipient_keys;
mod tenant;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
mod words;

pub use delivery::Delivery;
pub use flow::FlowStep;
pub use given::{Fact, Given, KeyLookup, NotAsked, RecipientKeys};
pub use next_hop::NextHop;
pub use protection::{Leaving, OwedProtection};
pub use recipient_keys::KeySources;

use crate::{Action, Draft, FinalRecipient, Listener, PolicySnapshot};
use admission::Client;
use sealane_smtp::RcptParameters;
use sealane_types::{Mailbox, Reply, ReversePath};
use serde::Serialize;
use std::{borrow::Cow, fmt, net::IpAddr};

/// A hypothetical message to evaluate against the policy.
#[derive(Debug, Clone)]
pub struct Question {
    /// MAIL FROM.
    pub from: ReversePath,
    /// The address in the From field, if it is known.
    pub author: Option<Mailbox>,
    /// RCPT TO.
    pub to: Mailbox,
    /// Address of the client.
    pub client: Option<IpAddr>,
    /// The client's reverse DNS name.
    pub client_name: Option<String>,
    /// The client's EHLO argument.
    pub helo: String,
    /// The user name that the client logs in with.
    pub user: Option<String>,
    /// The listener. `None` means submission if the client is a submitter, and MX otherwise.
    pub listener: Option<Listener>,
}

/// A document and its field.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Source {
    /// The document, as "Kind/name". Empty if the default applies.
    pub document: String,
    /// The YAML field name, or the rule name for an Access or Flow document.
    pub field: Cow<'static, str>,
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.document.as_str() {
            "" => f.write_str("default"),
            document => write!(f, "{document}: {}", self.field),
        }
    }
}

/// The predicted handling of a message.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Explanation {
    /// The listener, named as in entry records.
    pub listener: &'static str,
    /// The submitter that the client is identified as.
    pub submitter: Option<String>,
    /// Whether the submitter is identified by its network instead of a login.
    pub by_network: bool,
    /// Whether the submitter may only be passing on an outsider's mail, which is then not signed.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub forwarded: bool,
    /// The SMTP reply, if the message is refused.
    pub refused: Option<String>,
    /// The document and field that accepted or refused the message.
    pub decided_by: Source,
    /// An additional explanation, where the field alone is not enough.
    pub because: Option<&'static str>,
    /// The Access rule that accepts the message, as "document/rule".
    pub rule: Option<String>,
    /// The lookups and checks that were not performed, and that could change the result.
    pub not_asked: Vec<NotAsked>,
    /// The rule or the field that holds the message for an operator, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub held: Option<Source>,
    /// The Content documents that the message has to meet, as "Content/name".
    pub content_rules: Vec<String>,
    /// The field that has the subject and the attachments recorded for proofs, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proof_manifest: Option<Source>,
    /// The field that makes the message bulk mail, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bulk: Option<Source>,
    /// The Flow rules that act on the message, in their order.
    pub flow: Vec<FlowStep>,
    /// The webhooks that get events about the message, as "Webhook/name".
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub webhooks: Vec<String>,
    /// One delivery for each mailbox that the recipient expands to, and for each copy.
    pub deliveries: Vec<Delivery>,
}

fn source(document: impl Into<String>, field: impl Into<Cow<'static, str>>) -> Source {
    Source { document: document.into(), field: field.into() }
}

impl Source {
    /// Returns the source for the rule "document/rule" of this `kind` of document.
    pub fn of_rule(kind: &str, rule: &str) -> Self {
        let (document, name) = rule.split_once('/').unwrap_or_default();
        source(format!("{kind}/{document}"), name.to_owned())
    }
}

impl Explanation {
    /// Notes that the field `by` needs a `fact` that is not given. `what` names the fact.
    fn note(&mut self, fact: Fact, what: impl fmt::Display, by: Source) {
        let text = match by.document.split_once('/') {
            Some(("Access" | "Flow", document)) => {
                format!("{what}, for rule {document}/{}", by.field)
            }
            _ => format!("{what}, for {by}"),
        };
        self.note_as(fact, text, by);
    }

    /// Like [`Self::note`], with the whole phrase.
    fn note_as(&mut self, fact: Fact, text: String, by: Source) {
        if !self.not_asked.iter().any(|known| known.text == text) {
            self.not_asked.push(NotAsked { fact, by, text });
        }
    }

    /// Returns the facts that were not given, and that could change the verdict or the deliveries.
    pub fn open_facts(&self) -> impl Iterator<Item = &NotAsked> {
        self.not_asked.iter().filter(|open| match open.fact {
            Fact::Traffic => false,
            // These can only lead to a refusal.
            Fact::OwnAddresses | Fact::Srs | Fact::DmarcPolicy => self.refused.is_none(),
            _ => true,
        })
    }
}

/// The reply that refuses the message, with its cause as in an [`Explanation`].
struct Refusal {
    reply: String,
    by: Source,
    because: Option<&'static str>,
}

impl Refusal {
    fn new(reply: &Reply, by: Source) -> Self {
        let status = reply.enhanced.map(|e| format!("{e} ")).unwrap_or_default();
        Self { reply: format!("{} {status}{}", reply.code, reply.text), by, because: None }
    }

    fn because(self, because: Option<&'static str>) -> Self {
        Self { because, ..self }
    }
}

/// Decides as a relay would that has this policy.
pub fn explain(policy: &PolicySnapshot, question: &Question) -> Explanation {
    explain_message(policy, question, &Given::default())
}

/// Like [`explain`], with what else is known.
pub fn explain_message(policy: &PolicySnapshot, question: &Question, given: &Given<'_>) -> Explanation {
    let question =
        &Question { author: question.author.clone().or_else(|| given.message.address("from")), ..question.clone() };
    let user = question.user.as_deref();
    let (port, submitter) = policy.identify(question.listener, user, question.client);
    let directory_login = directory::login(policy, question, given).filter(|_| submitter.is_some());
    let submitter = directory_login.map(|login| login.submitter).or(submitter);
    let by_network = submitter.is_some() && question.user.is_none();
    let submitter = submitter.or_else(|| tenant::identify(policy, question, given).filter(|_| port == Listener::Mx));
    let mut out = Explanation {
        listener: port.as_str(),
        submitter: submitter.map(str::to_owned),
        by_network,
        forwarded: false,
        refused: None,
        decided_by: Source::default(),
        because: None,
        rule: None,
        not_asked: Vec::new(),
        held: None,
        content_rules: Vec::new(),
        proof_manifest: None,
        bulk: None,
        flow: Vec::new(),
        webhooks: Vec::new(),
        deliveries: Vec::new(),
    };
    if let Some(login) = directory_login.filter(|_| !given.owns_addresses) {
        login.note(&mut out);
    }
    let client = Client { port, submitter, is_directory_user: directory_login.is_some() };
    if let Err(refusal) = rehearse(policy, question, client, given, &mut out) {
        out.refused = Some(refusal.reply);
        out.decided_by = refusal.by;
        out.because = refusal.because;
        out.held = None;
        out.deliveries.clear();
    }
    out
}

/// Takes the message through the planner, and describes the envelope that would be queued.
fn rehearse(
    policy: &PolicySnapshot,
    question: &Question,
    client: Client<'_>,
    given: &Given<'_>,
    out: &mut Explanation,
) -> Result<(), Refusal> {
    let tenant = client.submitter.filter(|name| policy.tenants().has(name));
    if tenant.is_some() {
        tenant::before_header(policy, question, client, given, out)?;
    }
    admission::sender(policy, question, client, given, out)?;
    let mut draft = Draft::new(out.submitter.clone(), question.from.clone());
    if let Some(origin) = tenant.and_then(|name| tenant::origin(policy, name, question, given)) {
        draft.note_origin(origin);
    }
    out.forwarded = draft.may_be_forwarded(policy);
    let answered = client
        .submitter
        .filter(|_| !out.forwarded)
        .and_then(|_| policy.behind_unverified_reply_address(&question.from, &question.to));
    let taken = admission::recipient(policy, question, answered.as_ref(), client, out)?;
    let (recipient, unanswered) = directory::expand(policy, client.role(), taken, given)?;
    let named = recipient.named.clone();
    let behind = recipient.behind.clone();
    let facts = access::facts(question, client, given, &named, &behind);
    out.rule = access::ask(policy, question, given, &facts, out)?;
    if let Some(address) = unanswered {
        directory::note(policy, &recipient.mailboxes, &Fact::Recipient(address), out);
    }
    admission::verification(policy, client, given, &named, out)?;
    match client.submitter {
        Some(name) => admission::submission(policy, question, name, given, out)?,
        None => admission::dmarc(policy, given, &named, out)?,
    }
    if answered.is_some() {
        draft.note_reply_address();
    }
    if tenant.is_some() && out.forwarded {
        out.because = Some("the tenant may only be forwarding this mail, so it is not signed");
    }
    let added = draft.add(policy, recipient, &RcptParameters::default());
    added.map_err(|why| {
        Refusal::new(
            &Reply::new(452, (4, 5, 3), why.to_string()),
            source(policy.domains().key_of(&named), "recipients"),
        )
    })?;
    let rules = draft.content_rules().iter();
    out.content_rules = rules.map(|name| format!("Content/{name}")).collect();
    let keeper = draft.manifest_keeper();
    out.proof_manifest = keeper.map(|m| source(policy.domains().key_of(m), "proofManifest"));
    out.webhooks = crate::webhook::explain(policy, client.submitter);
    let own_count = draft.recipients().len();
    add_others(policy, client, given, &mut draft);

    let mut envelope = draft.to_envelope(policy);
    let matches = flow::matches(policy, question, &facts, given, &draft, out)?;
    let rewrite = flow::rewrite(policy, question, &draft, &matches);
    let is_redirected = matches.iter().any(|found| found.rule.actions().any(|a| matches!(a, Action::RedirectTo(_))));
    out.flow = matches.iter().map(|found| flow::step(found, rewrite.is_some(), is_redirected)).collect();
    let holding = matches.iter().find(|found| found.rule.actions().any(|a| matches!(a, Action::Hold(_))));
    out.held = holding.map(|found| Source::of_rule("Flow", found.rule.key()));
    let size = given.message.size.unwrap_or(0);
    let rewrite = rewrite.unwrap_or_default();
    let applied = draft.apply_flow(policy, &matches, &rewrite, size, &mut envelope);
    let plan = applied.map_err(|why| Refusal::new(&why.reply, Source::of_rule("Flow", why.rule.key())))?;
    let is_aligned = question.author.as_ref().is_some_and(|author| !draft.allows_srs_for(policy, author));
    if is_aligned && draft.withhold_srs(policy, &mut envelope).is_some() {
        out.held.get_or_insert(source(format!("Submitter/{}", tenant.unwrap_or_default()), "tenant"));
    }

    let new_author = rewrite.author.and_then(|address| Mailbox::parse(&address).ok());
    let author = new_author.as_ref().or(question.author.as_ref());
    let authors = [author, question.author.as_ref()].map(protection::domains_of).concat();
    draft.check_requests(policy, &authors, &envelope, true).map_err(|reply| {
        let protects = |action| matches!(action, Action::Encrypt(_) | Action::Sign);
        let asking = matches.iter().find(|found| found.rule.actions().any(protects));
        Refusal::new(&reply, asking.map(|found| Source::of_rule("Flow", found.rule.key())).unwrap_or_default())
    })?;
    draft.store_paths(policy, &authors, &mut envelope);
    directory::resolve_copies(policy, &draft, given, &mut envelope, out);
    for recipient in FinalRecipient::all(&envelope.recipients) {
        let delivery = policy.delivery(&envelope, &recipient);
        let mut delivery = delivery.expect("the routes come from this policy");
        if envelope.is_copy(recipient.number) {
            let copy = plan.copies.iter().find(|(to, _)| to == recipient.named());
            delivery.copy = copy.map(|(_, rule)| Source::of_rule("Flow", rule.key()));
        } else if recipient.mailbox != named && !envelope.is_redirected() {
            delivery.alias = Some(addresses::expanding_field(policy, &named));
        }
        out.deliveries.push(delivery);
    }
    providers::explain(policy, client.submitter, out);
    let applied = protection::explain(policy, &draft, (author, &authors), given, &mut envelope, out)?;
    if plan.targets.is_empty() {
        out.deliveries.drain(own_count..draft.recipients().len());
    }
    content::explain(policy, &draft, given, &applied, out)
}

/// Adds those of the other recipients that the policy admits.
fn add_others(policy: &PolicySnapshot, client: Client<'_>, given: &Given<'_>, draft: &mut Draft) {
    let admitted = given.others.iter().flat_map(|other| policy.admit_unverified(client.role(), other));
    for (recipient, _) in admitted.flat_map(|taken| directory::expand(policy, client.role(), taken, given)) {
        // One that does not fit is refused alone.
        let _ = draft.add(policy, recipient, &RcptParameters::default());
    }
}
