//! Serves one connection to the socket.
use super::Service;
use crate::{
    compose::Call,
    envelope::Uid,
    failure::{Exit, Failure},
    machine,
    protocol::{self, FrameLimits, ReadError, Reply, Request, Success},
    relay::within,
    spool::blocking,
};
use std::{sync::Arc, time::Instant};
use tokio::{net::UnixStream, sync::Semaphore};

/// Maximum size of a request without its message, in bytes. It is mostly the recipients.
const MAX_HEAD_BYTES: u64 = 1 << 20;

pub(super) async fn serve(service: Arc<Service>, mut stream: UnixStream, uid: Uid, turn: Arc<Semaphore>) {
    let _permit = turn.acquire().await;
    let timeout = service.config.limits.timeout.0;
    let limits = FrameLimits { head: MAX_HEAD_BYTES, content: service.config.limits.message_size.0 };
    let answer = match within(timeout, protocol::read(&mut stream, limits)).await {
        Ok((request, content)) => answer(&service, uid, request, content).await,
        Err(error @ ReadError::TooLarge(_)) => Err(Exit::DataErr.because(error.to_string())),
        Err(error) => Err(Exit::TempFail.because(error.to_string())),
    };
    let (reply, content): (Reply, _) = match answer {
        Ok((success, content)) => (Ok(success), content),
        Err(failure) => {
            // cron and PHP discard what sendmail prints.
            tracing::info!(uid = uid.0, reason = failure.text, "request refused");
            (Err(failure), Vec::new())
        }
    };
    if let Err(error) = within(timeout, protocol::write(&mut stream, &reply, &content)).await {
        tracing::debug!(uid = uid.0, %error, "the caller has not read its reply");
    }
}

async fn answer(
    service: &Arc<Service>,
    uid: Uid,
    request: Request,
    content: Vec<u8>,
) -> Result<(Success, Vec<u8>), Failure> {
    let spool = &service.spool;
    let now = Instant::now();
    match request {
        Request::List => {
            let listing = spool.with(move |spool| spool.list(uid)).await;
            return Ok((Success::Listing(listing), Vec::new()));
        }
        Request::Show(id) => {
            let content = spool.with(move |spool| spool.show(uid, id)).await?;
            return Ok((Success::Done, content));
        }
        Request::Send(call) => send(service, uid, call, content).await?,
        Request::Flush => spool.with(move |spool| spool.flush(uid, now)).await,
        Request::Retry(which) => spool.with(move |spool| spool.retry(uid, which, now)).await?,
        Request::Delete(which) => spool.with(move |spool| spool.delete(uid, which)).await?,
    }
    service.wake.notify_one();
    Ok((Success::Done, Vec::new()))
}

async fn send(service: &Arc<Service>, uid: Uid, call: Call, input: Vec<u8>) -> Result<(), Failure> {
    let user = machine::user(uid).await;
    let shared = service.clone();
    let composing = move || machine::compose(&shared.config, &user, &call, &input);
    let (id, composed) = blocking(composing).await?;
    for warning in &composed.warnings {
        tracing::warn!(%id, warning, "the aliases need a correction");
    }
    let message = composed.message;
    let sender = message.envelope.sender.clone();
    let recipients = message.envelope.pending.len();
    if recipients == 0 {
        tracing::info!(%id, uid = uid.0, "message discarded, because its aliases lead to /dev/null");
        return Ok(());
    }
    let adding = move |spool: &mut crate::spool::Spool| spool.add(id, &message, Instant::now());
    service.spool.with(adding).await?;
    tracing::info!(%id, uid = uid.0, sender, recipients, "message spooled");
    Ok(())
}
