//! Names the fields by which relay control admits or refuses a sender and a recipient.
use super::{Explanation, Question, Refusal, Source, addresses, directory, source};
use crate::{ExpandedRecipient, Listener, ListenerRole, PolicySnapshot};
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
        self.submitter
            .map_or(ListenerRole::of(self.port), |_| ListenerRole::Submission)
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
    if !out.by_network && !client.is_directory_user && !policy.submitters().can_log_in(name) {
        let reply = Reply::new(535, (5, 7, 8), "Authentication credentials invalid");
        let why = "there is no such submitter with a password";
        return Err(Refusal::new(&reply, field_of(name, "password")).because(Some(why)));
    }
    let admitted = policy
        .submitters()
        .admit(ListenerRole::of(client.port), name);
    admitted.map_err(|reply| Refusal::new(&reply, field_of(name, "listener")))?;
    if client.port == Listener::Mx {
        out.because = Some("its mail counts as a submission");
    }
    let is_forwarded = policy.is_forwarded(name, &question.from);
    out.decided_by = field_of(name, if is_forwarded { "forwards" } else { "senders" });
    let admitted = policy.admit_sender(client.role(), client.submitter, &question.from);
    admitted.map_err(|reply| Refusal::new(&reply, out.decided_by.clone()))?;
    if policy.submitters().deduplicates(name) {
        let by = field_of(name, "deduplicate");
        (out.not_asked).push(format!("whether the message was sent before, for {by}"));
    }
    if let Some(quota) = policy.submitters().quota(name) {
        let by = field_of(name, "quota");
        (out.not_asked).push(format!("the queue, for {by} of {quota}"));
    }
    Ok(())
}

/// Explains RCPT TO, and returns the recipient with its aliases expanded.
pub(super) fn recipient(
    policy: &PolicySnapshot,
    question: &Question,
    client: Client<'_>,
    out: &mut Explanation,
) -> Result<ExpandedRecipient, Refusal> {
    let admitted = policy.admit_unverified(client.role(), &question.to);
    let taken = admitted.map_err(|reply| {
        let (by, because) = policy.refusal_source(&question.to);
        Refusal::new(&reply, by).because(because)
    })?;
    if client.role() == ListenerRole::Mx {
        out.decided_by = addresses::accepting_field(policy, &taken.named);
    }
    Ok(ExpandedRecipient::without_directories(policy, taken))
}

/// Lists what a relay would ask to verify an admitted recipient.
pub(super) fn note_verification(
    policy: &PolicySnapshot,
    client: Client<'_>,
    recipient: &ExpandedRecipient,
    out: &mut Explanation,
) {
    directory::note(policy, &recipient.mailboxes, out);
    if policy.domains().is_srs(&recipient.named) {
        (out.not_asked).push("the hash and the age of the SRS address".to_owned());
    }
    let redirected = policy.domains().redirected(&recipient.named);
    if client.role() == ListenerRole::Mx && policy.domains().asks_next_hop(&redirected) {
        let by = source(policy.domains().key_of(&redirected), "recipients");
        out.not_asked.push(format!("the next hop, for {by}"));
    }
}

/// Explains the suppression list and the check of the From field for the submitter `name`.
pub(super) fn submission(
    policy: &PolicySnapshot,
    question: &Question,
    name: &str,
    out: &mut Explanation,
) -> Result<(), Refusal> {
    if policy.submitters().suppresses(name) {
        let by = field_of(name, "suppress");
        (out.not_asked).push(format!("the suppression list, for {by}"));
    }
    if policy.submitters().checks_authors(name) {
        let by = field_of(name, "from");
        match &question.author {
            None => out.not_asked.push(format!("the From field, for {by}")),
            Some(author) => (policy.admit_author(name, "From", author))
                .map_err(|reply| Refusal::new(&reply, by))?,
        }
    }
    Ok(())
}

impl PolicySnapshot {
    /// Returns the document and field that cause a recipient to be refused.
    fn refusal_source(&self, mailbox: &Mailbox) -> (Source, Option<&'static str>) {
        let Some(named) = self.qualified(mailbox) else {
            return (source("", "name"), Some("no domain is served"));
        };
        let key = self.domains().key_of(&named);
        if !named.domain().is_some_and(|d| self.domains().serves(d)) {
            return (source(key, "name"), Some("there is no such document"));
        }
        if self.domains().accepts(&named).is_ok() {
            return (source(key, "aliases"), None);
        }
        (addresses::refusing_field(self, &named), None)
    }
}
