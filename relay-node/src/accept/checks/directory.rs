//! What directories add to relay control: their users send only from their own addresses, and they
//! know the recipients of a domain, with their other addresses and groups.
use super::check::{Check, Context};
use crate::{
    accept::{Refused, envelope::Recipient},
    metrics::Refusal,
};
use sealane_policy::{AcceptedRecipient, DirectoryAnswer, DirectoryAnswers, Expansion};
use sealane_runtime::blocking;
use std::{mem, time::Duration};
use tokio::time::timeout;

/// The time for all look-ups of one recipient. A client waits five minutes for the reply to RCPT
/// (RFC 5321 section 4.5.3.2.3).
const DEADLINE: Duration = Duration::from_secs(60);
/// The work of expanding one address, in bytes of linear work.
const ADDRESS_BYTES: usize = 256;

#[derive(Debug, Default)]
pub(super) struct DirectoryCheck;

impl Check for DirectoryCheck {
    async fn mail(&mut self, cx: Context<'_>) -> Result<(), Refused> {
        let (envelope, client) = (cx.envelope, &cx.envelope.client);
        let (Some(user), Some(submitter)) = (&client.user, &client.submitter) else {
            return Ok(());
        };
        let admitted = user.admit_sender(&envelope.policy, submitter, &envelope.reverse_path);
        admitted.map_err(|reply| Refused {
            reply,
            why: Refusal::Sender,
        })
    }

    async fn rcpt(&mut self, cx: Context<'_>, recipient: &mut Recipient) -> Result<(), Refused> {
        let policy = &cx.envelope.policy;
        if (recipient.mailboxes.iter()).all(|mailbox| policy.directory_of(mailbox).is_none()) {
            return Ok(());
        }
        let expanded = Box::pin(timeout(DEADLINE, expand(cx, recipient))).await;
        expanded.unwrap_or_else(|_| Err(unavailable()))
    }
}

async fn expand(cx: Context<'_>, recipient: &mut Recipient) -> Result<(), Refused> {
    let (policy, role) = (&cx.envelope.policy, cx.envelope.client.role());
    let taken = AcceptedRecipient {
        named: recipient.named.clone(),
        mailboxes: mem::take(&mut recipient.mailboxes),
    };
    let mut answers = DirectoryAnswers::new();
    let mut addresses = taken.mailboxes.len();
    loop {
        let expanding = || policy.expand_recipient(role, &taken, &answers);
        let questions = match blocking::if_large(addresses * ADDRESS_BYTES, expanding) {
            Ok(Expansion::Needs(questions)) => questions,
            Ok(Expansion::Done { mailboxes, paths }) => {
                (recipient.mailboxes, recipient.paths) = (mailboxes, paths);
                return Ok(());
            }
            Err(reply) => {
                let why = Refusal::Recipient;
                return Err(Refused { reply, why });
            }
        };
        for question in questions {
            let answer = cx.acceptor.directories.recipient(policy, &question).await;
            let answer = answer.map_err(|_| unavailable())?;
            if let DirectoryAnswer::Listed(listing) = &answer {
                addresses += listing.address_count();
            }
            answers.insert(question, answer);
        }
    }
}

/// Returns the deferral with the status "directory server failure" (RFC 3463 section 3.5).
fn unavailable() -> Refused {
    let text = "The directory does not answer, try again later";
    Refused::new(Refusal::Recipient, 451, (4, 4, 3), text)
}
