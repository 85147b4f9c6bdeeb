//! Serves one connection to the socket.
use super::{Service, admission};
use crate::{
    config::MAX_MESSAGE_BYTES,
    envelope::{Refusal, Uid},
    failure::{Exit, Failure},
    machine,
    protocol::{self, FrameLimits, MAX_HEAD_BYTES, ReadError, Reply, Request, Success},
    relay::within,
};
use std::{sync::Arc, time::Instant};
use tokio::{net::UnixStream, sync::Semaphore};

pub(super) async fn serve(service: Arc<Service>, mut stream: UnixStream, uid: Uid, turn: Arc<Semaphore>) {
    let _permit = turn.acquire().await;
    let timeout = service.limits.timeout.0;
    // A message that is too large to be sent is still read if it could be kept.
    let content = service.limits.message_size.max(service.limits.refused_size_per_user).0.min(MAX_MESSAGE_BYTES);
    let answer = match within(timeout, protocol::read(&mut stream, FrameLimits { head: MAX_HEAD_BYTES, content })).await
    {
        Ok((request, content)) => answer(&service, uid, request, content).await,
        Err(error @ ReadError::TooLarge(_)) => {
            service.report(
                &machine::user(uid).await,
                None,
                &[Refusal { recipient: "its recipients".to_owned(), reply: error.to_string() }],
            );
            Err(Exit::DataErr.because(format!("{error}, and is not kept")))
        }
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
    service: &Service,
    uid: Uid,
    request: Request,
    content: Vec<u8>,
) -> Result<(Success, Vec<u8>), Failure> {
    let spool = &service.spool;
    if !matches!(request, Request::Send(_)) {
        service.config_for(uid)?;
    }
    let mut success = Success::Done;
    match request {
        Request::List => {
            let (own, others) = spool.with(move |spool| (spool.list(uid), spool.others(uid))).await;
            let listing =
                if others.messages == 0 { Success::Listing(own) } else { Success::PartialListing(own, others) };
            return Ok((listing, Vec::new()));
        }
        Request::Show(id) => return Ok((Success::Done, spool.with(move |spool| spool.show(uid, id)).await?)),
        Request::Send(call) => {
            success = Success::Sent(admission::send(service, machine::user(uid).await, call, content).await?)
        }
        Request::Flush => spool.with(move |spool| spool.flush(uid, Instant::now())).await,
        Request::Retry(which) => admission::retry(service, uid, which).await?,
        Request::Delete(which) => spool.with(move |spool| spool.delete(uid, which)).await?,
    }
    service.wake.notify_one();
    Ok((success, Vec::new()))
}
