//! Submission without a spool. The exit code is all that the caller learns, so it is 0 only if a relay has accepted
//! the message for every valid recipient.
use crate::{
    compose::{self, Call, Composed},
    config::Config,
    envelope::Uid,
    failure::{Exit, Failure},
    machine,
    protocol::Sent,
    relay::Connection,
};
use sealane_smtp::client::RecipientOutcome;
use sealane_types::classifier::Stage;
use tokio::net::UnixStream;

pub(super) async fn send(config: &Config, call: &Call, input: &[u8]) -> Result<Sent, Failure> {
    let user = machine::user(own_uid()?).await;
    let stamp = machine::stamp();
    let Composed { mut message, warnings } =
        machine::with_site(config, |site| compose::compose(site, stamp, &user, call, input))?;
    // The warnings name the entries that are no addresses.
    message.envelope.refused.clear();
    let mut exit = Exit::Unavailable;
    // A relay limits the recipients of a transaction, so go on while it accepts some.
    while !message.envelope.pending.is_empty() {
        let opened = Connection::open(config, message.envelope.origin, &machine::hostname()).await;
        let mut connection = opened.map_err(|why| Exit::TempFail.because(why))?;
        let outcomes = connection.submit(&message).await;
        connection.quit().await;
        if outcomes.iter().any(is_unknown_recipient) {
            exit = Exit::NoUser;
        }
        let attempt = message.envelope.record(outcomes);
        if attempt.accepted.is_none() && !message.envelope.pending.is_empty() {
            return Err(Exit::TempFail.because(attempt.deferred.unwrap_or_default()));
        }
    }
    let refused: Vec<String> =
        message.envelope.refused.iter().map(|r| format!("{}: {}", r.recipient, r.reply)).collect();
    if refused.is_empty() {
        Ok(Sent { id: stamp.id.to_string(), warnings })
    } else {
        Err(exit.because([refused, warnings].concat().join("; ")))
    }
}

fn is_unknown_recipient(outcome: &RecipientOutcome) -> bool {
    matches!(outcome, RecipientOutcome::Failed(why) if why.permanent && why.stage == Stage::Rcpt)
}

/// Returns this process's user as the service would see it.
fn own_uid() -> Result<Uid, Failure> {
    let credentials = UnixStream::pair().and_then(|(ours, _theirs)| ours.peer_cred());
    let credentials = credentials.map_err(|error| Exit::TempFail.because(error.to_string()))?;
    Ok(Uid(credentials.uid()))
}
