//! What `policy explain` says of directories. It does not ask them, because only relays have the
//! password.
use super::{Explanation, Fact, Given, Question, Refusal, source};
use crate::{
    AcceptedRecipient, DirectoryAnswers, Draft, ExpandedRecipient, Expansion, FinalRecipient, ListenerRole,
    PolicySnapshot,
};
use sealane_records::v1;
use sealane_types::Mailbox;

/// A login that a directory would verify.
#[derive(Debug, Clone, Copy)]
pub(super) struct Login<'a> {
    pub(super) submitter: &'a str,
    directory: &'a str,
}

impl Login<'_> {
    pub(super) fn note(self, out: &mut Explanation) {
        let Self { submitter, directory } = self;
        let text =
            format!("Directory/{directory}, for Submitter/{submitter}: the password and the user's own addresses");
        out.note_as(Fact::OwnAddresses, text, source(format!("Directory/{directory}"), "owners"));
    }
}

/// Returns the directory login for a user who is not a submitter with credentials of its own. The
/// question may also name the submitter that has the directory. A client that is identified as that one
/// counts as its user, so that the outcome does not depend on the submitter's other credentials.
pub(super) fn login<'a>(policy: &'a PolicySnapshot, question: &Question, given: &Given<'_>) -> Option<Login<'a>> {
    let user = question.user.as_deref();
    let user = user.filter(|user| given.is_identified || !policy.submitters().can_log_in(user))?;
    let named = policy.directories().submitters().find(|(s, _)| *s == user);
    let first = || policy.directories().submitters().next().filter(|_| !given.is_identified);
    let (submitter, directory) = named.or_else(first)?;
    Some(Login { submitter, directory })
}

/// Expands a recipient with the answers that are given, and returns the first address that lacks one. Only its
/// aliases are expanded then.
pub(super) fn expand(
    policy: &PolicySnapshot,
    role: ListenerRole,
    taken: AcceptedRecipient,
    given: &Given<'_>,
) -> Result<(ExpandedRecipient, Option<String>), Refusal> {
    if taken.mailboxes.iter().all(|mailbox| policy.domains().directory_of(mailbox).is_none()) {
        return Ok((ExpandedRecipient::without_directories(policy, taken), None));
    }
    let mut answers = DirectoryAnswers::new();
    loop {
        let by = || source(policy.domains().key_of(&taken.named), "recipients");
        let expansion = policy.expand_recipient(role, &taken, &answers);
        match expansion.map_err(|reply| Refusal::new(&reply, by()))? {
            Expansion::Done { mailboxes, paths } => {
                let behind = paths.addresses_behind(policy, &taken.named);
                return Ok((ExpandedRecipient { named: taken.named, mailboxes, paths, behind }, None));
            }
            Expansion::Needs(questions) => {
                for question in questions {
                    let Some(answer) = given.recipients.get(&question.address) else {
                        return Ok((ExpandedRecipient::without_directories(policy, taken), Some(question.address)));
                    };
                    answers.insert(question, answer.clone());
                }
            }
        }
    }
}

/// Replaces the copies in `envelope` with their members, as far as the answers are given.
pub(super) fn resolve_copies(
    policy: &PolicySnapshot,
    draft: &Draft,
    given: &Given<'_>,
    envelope: &mut v1::Envelope,
    out: &mut Explanation,
) {
    let mut copies = FinalRecipient::all(&envelope.recipients);
    copies.retain(|copy| envelope.plan.iter().any(|plan| plan.unresolved.contains(&copy.number)));
    for FinalRecipient { number, mailbox, .. } in copies {
        let taken = AcceptedRecipient { named: mailbox.clone(), mailboxes: vec![mailbox.clone()] };
        match expand(policy, ListenerRole::Submission, taken, given) {
            Ok((group, None)) => {
                let members = policy.members(&mailbox, group.mailboxes, &group.paths);
                let submitter = out.submitter.as_deref().unwrap_or_default();
                // A group that is too large stays as it is, like one that does not exist.
                let _ = policy.resolve(envelope, submitter, number, members);
            }
            // A recipient that is also behind a copy is owed the protection of that path too.
            Ok((_, Some(address))) if draft.may_be_protected(policy) => {
                note(policy, [&mailbox], &Fact::Recipient(address), out);
            }
            _ => note(policy, [&mailbox], &Fact::Traffic, out),
        }
    }
}

/// Lists the directories that would be asked about these mailboxes.
pub(super) fn note<'a>(
    policy: &PolicySnapshot,
    mailboxes: impl IntoIterator<Item = &'a Mailbox>,
    fact: &Fact,
    out: &mut Explanation,
) {
    for mailbox in mailboxes {
        if let Some(directory) = policy.domains().directory_of(mailbox) {
            let document = format!("Directory/{directory}");
            let text = format!("{document}, for {}: recipients", policy.domains().key_of(mailbox));
            out.note_as(fact.clone(), text, source(document, "url"));
        }
    }
}
