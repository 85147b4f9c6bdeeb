//! What directories add to relay control: their users send only from their own addresses, and they
//! know the recipients of a domain, with their other addresses and groups.
use super::check::{Check, Context};
use crate::{
    accept::{Refused, envelope::Recipient},
    metrics::Refusal,
};
use sealane_directory::NotExpanded;
use sealane_policy::AcceptedRecipient;
use std::mem;

#[derive(Debug, Default)]
pub(super) struct DirectoryCheck;

impl Check for DirectoryCheck {
    async fn mail(&mut self, cx: Context<'_>) -> Result<(), Refused> {
        let envelope = cx.envelope;
        let client = &cx.envelope.client;
        let (Some(user), Some(submitter)) = (&client.user, &client.submitter) else {
            return Ok(());
        };
        let admitted = user.admit_sender(&envelope.policy, submitter, &envelope.reverse_path);
        admitted.map_err(|reply| Refused { reply, why: Refusal::Sender })
    }

    async fn rcpt(&mut self, cx: Context<'_>, recipient: &mut Recipient) -> Result<(), Refused> {
        let policy = &cx.envelope.policy;
        if recipient.mailboxes.iter().all(|mailbox| policy.domains().directory_of(mailbox).is_none()) {
            return Ok(());
        }
        let taken =
            AcceptedRecipient { named: recipient.named.clone(), mailboxes: mem::take(&mut recipient.mailboxes) };
        let directories = &cx.acceptor.directories;
        let role = cx.envelope.client.role();
        let expanded = Box::pin(directories.expand(policy, role, &taken)).await;
        (recipient.mailboxes, recipient.paths) = expanded.map_err(refused)?;
        Ok(())
    }
}

fn refused(cause: NotExpanded) -> Refused {
    let why = Refusal::Recipient;
    match cause {
        NotExpanded::Refused(reply) => Refused { reply, why },
        // The status is "directory server failure" (RFC 3463 section 3.5).
        NotExpanded::Unavailable => Refused::new(why, 451, (4, 4, 3), "The directory does not answer, try again later"),
    }
}
