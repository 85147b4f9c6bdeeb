//! What `policy explain` says of directories. It does not ask them, because only relays have the
//! password.
use super::{Explanation, Question};
use crate::PolicySnapshot;
use sealane_types::Mailbox;
use std::{collections::BTreeSet, fmt};

/// A login that a directory would verify.
#[derive(Debug, Clone, Copy)]
pub(super) struct Login<'a> {
    pub(super) submitter: &'a str,
    directory: &'a str,
}

impl fmt::Display for Login<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            submitter,
            directory,
        } = self;
        let what = "the password and the user's own addresses";
        write!(
            f,
            "Directory/{directory}, for Submitter/{submitter}: {what}"
        )
    }
}

/// Returns the directory login for a user who is not a submitter with credentials of its own. The
/// question may also name the submitter that has the directory.
pub(super) fn login<'a>(policy: &'a PolicySnapshot, question: &Question) -> Option<Login<'a>> {
    let user = question.user.as_deref();
    let user = user.filter(|user| !policy.submitters().can_log_in(user))?;
    let named = policy.directories().submitters().find(|(s, _)| *s == user);
    let (submitter, directory) = named.or_else(|| policy.directories().submitters().next())?;
    Some(Login {
        submitter,
        directory,
    })
}

/// Lists the directories that would be asked about these mailboxes.
pub(super) fn note<'a>(
    policy: &PolicySnapshot,
    mailboxes: impl IntoIterator<Item = &'a Mailbox>,
    out: &mut Explanation,
) {
    let describe = |mailbox| {
        let (directory, domain) = (
            policy.domains().directory_of(mailbox)?,
            policy.domains().key_of(mailbox),
        );
        Some(format!("Directory/{directory}, for {domain}: recipients"))
    };
    let mut lines: BTreeSet<_> = mailboxes.into_iter().filter_map(describe).collect();
    lines.retain(|line| !out.not_asked.contains(line));
    out.not_asked.extend(lines);
}
