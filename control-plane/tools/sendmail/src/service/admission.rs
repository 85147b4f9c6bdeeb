//! Takes messages into the spool: new ones, and refused ones that are tried again.
//!
//! cron and PHP keep no copy, so a message that cannot be sent is kept as it came. Only `compose` gives it recipients, and
//! always for the account that handed it in, whoever asks for the retry.
use super::Service;
use crate::{
    compose::{self, Call, Composed, Stamp},
    envelope::{Message, SpoolId, Uid, Uncomposed, User},
    failure::{Exit, Failure},
    machine,
    protocol::{Selection, Sent},
    spool::{Spool, blocking, unusable},
};
use std::{sync::Arc, time::Instant};

pub(super) async fn send(service: &Service, user: User, call: Call, input: Vec<u8>) -> Result<Sent, Failure> {
    let stamp = machine::stamp();
    let id = stamp.id;
    let is_postponed = service.config.is_err();
    let kept = Arc::new((call, input));
    let failure = match compose_and_add(service, stamp, &user, kept.clone(), |_| true).await {
        Ok(warnings) => return Ok(Sent { id: id.to_string(), warnings }),
        Err(failure) => failure,
    };
    let (call, input) = Arc::unwrap_or_clone(kept);
    let uncomposed = Uncomposed { call, is_postponed };
    let message = Message::uncomposed(user.clone(), stamp.time.as_second(), uncomposed, input, &failure.text);
    let refusals = message.envelope.refused.clone();
    match service.spool.with(move |spool| spool.add(id, &message, Instant::now())).await {
        Ok(()) if is_postponed => {
            let warning = format!("the message waits until the configuration is corrected: {failure}");
            Ok(Sent { id: id.to_string(), warnings: vec![warning] })
        }
        Ok(()) => {
            service.report(&user, Some(id), &refusals);
            Err(failure.exit.because(format!("{failure}. The message is kept as {id}")))
        }
        Err(why) => {
            service.report(&user, None, &refusals);
            let exit = if is_postponed { why.exit } else { failure.exit };
            Err(exit.because(format!("{failure}. The message is not kept: {why}")))
        }
    }
}

/// Composes a call with its input, and adds the message if it `is_wanted` by then. Returns the warnings for the caller.
async fn compose_and_add(
    service: &Service,
    stamp: Stamp,
    user: &User,
    given: Arc<(Call, Vec<u8>)>,
    is_wanted: impl FnOnce(&Spool) -> bool + Send + 'static,
) -> Result<Vec<String>, Failure> {
    let (config, owner, id) = (service.config_for(user.uid)?, user.clone(), stamp.id);
    let composing =
        move || machine::with_site(&config, |site| compose::compose(site, stamp, &owner, &given.0, &given.1));
    let Composed { message, warnings } = blocking(composing).await?;
    for warning in &warnings {
        tracing::warn!(%id, warning, "an entry gets no mail");
    }
    let envelope = message.envelope.clone();
    let uid = user.uid;
    let adding = service.spool.with(move |spool| match () {
        () if !is_wanted(spool) => Ok(()),
        () if !message.envelope.pending.is_empty() => spool.add(id, &message, Instant::now()),
        () if spool.is_uncomposed(id) => spool.delete(uid, Selection::One(id)),
        () => Ok(()),
    });
    adding.await?;
    match envelope.pending.len() {
        0 => tracing::info!(%id, uid = uid.0, "message discarded, because its aliases lead to /dev/null"),
        recipients => tracing::info!(%id, uid = uid.0, sender = envelope.sender, recipients, "message spooled"),
    }
    service.report(user, Some(id), &envelope.refused);
    Ok(warnings)
}

/// Tries the selected messages again. One that is refused again does not hold up the others.
pub(super) async fn retry(service: &Service, caller: Uid, selection: Selection) -> Result<(), Failure> {
    let mut faults = Vec::new();
    for id in service.spool.with(move |spool| spool.select(caller, selection)).await? {
        faults.extend(retry_one(service, id).await.err().map(|fault| (id, fault)));
        service.wake.notify_one();
    }
    Failure::of_several(&faults)
}

/// Composes the messages that came while the configuration was invalid.
pub(super) async fn compose_postponed(service: &Service) {
    let postponed = |spool: &mut Spool| {
        let found = spool.envelopes().filter(|(_, envelope)| envelope.is_postponed());
        Vec::from_iter(found.map(|(id, envelope)| (id, envelope.clone())))
    };
    for (id, mut envelope) in service.spool.with(postponed).await {
        if let Err(failure) = retry_one(service, id).await {
            envelope.stay_refused(&failure.text);
            service.report(&envelope.owner, Some(id), &envelope.refused);
        }
    }
}

async fn retry_one(service: &Service, id: SpoolId) -> Result<(), Failure> {
    let Some(message) = service.spool.with(move |spool| spool.read(id)).await.map_err(|error| unusable(&error))? else {
        return Ok(());
    };
    let Some(kept) = message.envelope.uncomposed.clone() else {
        let config = service.config.clone()?;
        let origin = blocking(move || machine::with_site(&config, |site| compose::check_again(site, &message))).await?;
        if service.spool.with(move |spool| spool.retry(id, origin, Instant::now())).await {
            return Err(Exit::DataErr.because("a recipient is no valid address: send the message to it anew"));
        }
        return Ok(());
    };
    let Message { envelope, content } = message;
    // The message keeps its date. The check finds out whether another retry has composed it meanwhile.
    let stamp = Stamp { id, time: jiff::Timestamp::from_second(envelope.arrived_s).unwrap_or_default() };
    let is_wanted = move |spool: &Spool| spool.is_uncomposed(id);
    let composed = compose_and_add(service, stamp, &envelope.owner, Arc::new((kept.call, content)), is_wanted).await;
    if let Err(Failure { text, .. }) = composed.clone() {
        service.spool.with(move |spool| spool.change(id, |envelope| envelope.stay_refused(&text))).await;
    }
    composed.map(drop)
}
