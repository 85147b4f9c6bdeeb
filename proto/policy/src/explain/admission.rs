//! Names the fields by which relay control admits or refuses a sender and a recipient.
use super::{Explanation, Fact, Given, Question, Refusal, Source, addresses, source};
use crate::{AcceptedRecipient, DirectoryAnswer, Listener, ListenerRole, PolicySnapshot};
use sealane_types::{Mailbox, Reply};

/// Who the hypothetical client is.
#[derive(Debug, Clone, Copy)]
pub(super) struct Client<'a> {
    /// The listener that it connects to.
    pub(super) port: Listener,
    pub(super) submitter: Option<&'a str>,
    pub(super) is_directory_user: bool,
}

impl Client<'_> {
    /// Returns the role under which rules see its mail.
    pub(super) fn role(self) -> ListenerRole {
        self.submitter.map_or(ListenerRole::of(self.port), |_| ListenerRole::Submission)
    }
}

fn field_of(submitter: &str, field: &'static str) -> Source {
    source(format!("Submitter/{submitter}"), field)
}

/// Explains the login and MAIL FROM.
pub(super) fn sender(
    policy: &PolicySnapshot,
    question: &Question,
    client: Client<'_>,
    given: &Given<'_>,
    out: &mut Explanation,
) -> Result<(), Refusal> {
    if client.role() == ListenerRole::Mx {
        return Ok(());
    }
    let Some(name) = client.submitter else {
        let reply = Reply::new(530, (5, 7, 0), "Authentication required");
        let why = "nobody logs in, and the client is in no submitter's network";
        return Err(Refusal::new(&reply, source("", "networks")).because(Some(why)));
    };
    let is_known = if given.is_identified {
        policy.submitters().senders(name).is_some()
    } else {
        out.by_network || client.is_directory_user || policy.submitters().can_log_in(name) || policy.tenants().has(name)
    };
    if !is_known {
        let reply = Reply::new(535, (5, 7, 8), "Authentication credentials invalid");
        let why = "there is no such submitter with a password";
        return Err(Refusal::new(&reply, field_of(name, "password")).because(Some(why)));
    }
    let admitted = policy.submitters().admit(ListenerRole::of(client.port), name);
    admitted.map_err(|reply| Refusal::new(&reply, field_of(name, "listener")))?;
    if client.port == Listener::Mx {
        out.because = Some("its mail counts as a submission");
    }
    let field = match () {
        () if policy.submitters().only_forwards(name) => "onlyForwards",
        () if policy.is_forwarded(name, &question.from) => "forwards",
        () => "senders",
    };
    out.decided_by = field_of(name, field);
    let admitted = policy.admit_sender(client.role(), client.submitter, &question.from);
    admitted.map_err(|reply| Refusal::new(&reply, out.decided_by.clone()))?;
    if policy.submitters().deduplicates(name) {
        let by = field_of(name, "deduplicate");
        out.note(Fact::Traffic, "whether the message was sent before", by);
    }
    if let Some(limit) = policy.submitters().brake(name) {
        let by = field_of(name, "brake");
        out.note_as(Fact::Traffic, format!("whether its login is held, by {by} of {}", crate::brake_rate(&limit)), by);
    }
    if let Some(quota) = policy.submitters().quota(name) {
        let by = field_of(name, "quota");
        out.note_as(Fact::Traffic, format!("the queue, for {by} of {quota}"), by);
    }
    Ok(())
}

/// Explains RCPT TO, and returns the recipient with its aliases expanded. `answered` is the one behind a reply address.
pub(super) fn recipient(
    policy: &PolicySnapshot,
    question: &Question,
    answered: Option<&Mailbox>,
    client: Client<'_>,
    out: &mut Explanation,
) -> Result<AcceptedRecipient, Refusal> {
    if answered.is_some() {
        out.note_as(Fact::Srs, "the hash of the reply address".to_owned(), Source::default());
    }
    let admitted = policy.admit_unverified(client.role(), answered.unwrap_or(&question.to));
    let taken = admitted.map_err(|reply| {
        let (by, because) = policy.refusal_source(question, client);
        Refusal::new(&reply, by).because(because)
    })?;
    if client.role() == ListenerRole::Mx {
        out.decided_by = addresses::accepting_field(policy, &taken.named);
    }
    Ok(taken)
}

/// Explains how a relay would verify an admitted recipient, apart from asking directories.
pub(super) fn verification(
    policy: &PolicySnapshot,
    client: Client<'_>,
    given: &Given<'_>,
    named: &Mailbox,
    out: &mut Explanation,
) -> Result<(), Refusal> {
    if policy.domains().is_srs(named) {
        let text = "the hash and the age of the SRS address".to_owned();
        out.note_as(Fact::Srs, text, source(policy.domains().key_of(named), "srs"));
    }
    let redirected = policy.domains().redirected(named);
    if client.role() == ListenerRole::Mx && policy.domains().asks_next_hop(&redirected) {
        let by = source(policy.domains().key_of(&redirected), "recipients");
        let address = policy.domains().canonical(&redirected).text();
        match given.recipients.get(&address) {
            None => out.note(Fact::Recipient(address), "the next hop", by),
            Some(DirectoryAnswer::Unknown) => {
                return Err(Refusal::new(&Reply::new(550, (5, 1, 1), "No such mailbox here"), by));
            }
            Some(_) => {}
        }
    }
    Ok(())
}

/// Explains what the domain of `named` does with incoming mail that is known to fail DMARC.
pub(super) fn dmarc(
    policy: &PolicySnapshot,
    given: &Given<'_>,
    named: &Mailbox,
    out: &mut Explanation,
) -> Result<(), Refusal> {
    if !given.results.contains(&("dmarc", "fail")) {
        return Ok(());
    }
    let rule = policy.domains().dmarc(named);
    let is_trusted = |sealer: &str| rule.sealers.iter().any(|s| s.eq_ignore_ascii_case(sealer));
    if rule.observes || given.sealer.is_some_and(is_trusted) {
        return Ok(());
    }
    let by = source(policy.domains().key_of(named), "dmarc");
    match given.demands_rejection {
        None => out.note(Fact::DmarcPolicy, "the author's DMARC policy", by),
        Some(false) => {}
        Some(true) => {
            let text = "The author's domain wants mail refused that fails DMARC";
            return Err(Refusal::new(&Reply::new(550, (5, 7, 26), text), by));
        }
    }
    Ok(())
}

/// Explains the suppression list and the check of the From and Sender fields for the submitter `name`.
pub(super) fn submission(
    policy: &PolicySnapshot,
    question: &Question,
    name: &str,
    given: &Given<'_>,
    out: &mut Explanation,
) -> Result<(), Refusal> {
    if policy.submitters().suppresses(name) {
        let by = field_of(name, "suppress");
        out.note(Fact::Traffic, "the suppression list", by);
    }
    if policy.submitters().checks_authors(name) {
        let by = field_of(name, "from");
        let sender = given.message.address("sender");
        for (field, author) in [("From", &question.author), ("Sender", &sender)] {
            let admitted = author.iter().try_for_each(|author| policy.admit_author(name, field, author));
            admitted.map_err(|reply| Refusal::new(&reply, by.clone()))?;
        }
        if question.author.is_none() {
            out.note(Fact::Message, "the From field", by);
        }
    }
    Ok(())
}

impl PolicySnapshot {
    /// Returns the document and field that cause a recipient to be refused.
    fn refusal_source(&self, question: &Question, client: Client<'_>) -> (Source, Option<&'static str>) {
        let Some(named) = self.qualified(&question.to) else {
            return (source("", "name"), Some("no domain is served"));
        };
        let key = self.domains().key_of(&named);
        if !named.domain().is_some_and(|d| self.domains().serves(d)) {
            let known = question.user.as_deref().or_else(|| self.submitters().at(question.client?));
            return match known.filter(|name| client.port == Listener::Mx && self.submitters().senders(name).is_some()) {
                Some(name) => (
                    field_of(name, "listener"),
                    Some(
                        "on port 25 this submitter counts as any other server. \
                         Write listener: [submission, mx], or use port 587",
                    ),
                ),
                None => (source(key, "name"), Some("there is no such document")),
            };
        }
        if self.domains().accepts(&named).is_ok() {
            return (source(key, "aliases"), None);
        }
        (addresses::refusing_field(self, &named), None)
    }
}
