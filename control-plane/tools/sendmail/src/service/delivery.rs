//! Submits the messages that are due, and records what the relay replies.
use super::Service;
use crate::{
    compose,
    envelope::{Refusal, SpoolId, User},
    machine,
    relay::Connection,
    spool::blocking,
};
use std::{sync::Arc, time::Instant};

/// The number of messages after which the spool is asked again, so that new mail need not wait for a whole backlog.
const BATCH: usize = 50;

pub(super) async fn run(service: Arc<Service>) {
    let mut connection = None;
    loop {
        let due = service.spool.with(|spool| spool.due(Instant::now())).await;
        if due.is_empty() {
            if let Some(idle) = connection.take() {
                Connection::quit(idle).await;
            }
            let woken = service.wake.notified();
            match service.spool.with(|spool| spool.next_due()).await {
                Some(due) => _ = tokio::time::timeout_at(due.into(), woken).await,
                None => woken.await,
            }
            continue;
        }
        for (done, id) in due.iter().enumerate().take(BATCH) {
            let open = match connection.take().filter(Connection::is_ready) {
                Some(open) => Ok(open),
                None => Connection::open(&service.config, &blocking(machine::hostname).await).await,
            };
            match open {
                Ok(open) => attempt(&service, connection.insert(open), *id).await,
                Err(reason) => {
                    defer(&service, due[done..].to_vec(), reason).await;
                    break;
                }
            }
        }
    }
}

async fn attempt(service: &Arc<Service>, connection: &mut Connection, id: SpoolId) {
    let message = match service.spool.with(move |spool| spool.read(id)).await {
        Ok(Some(message)) => message,
        Ok(None) => return,
        Err(error) => return defer(service, vec![id], error.to_string()).await,
    };
    let outcomes = connection.submit(&message).await;
    // A retry may have added recipients in the meantime. They follow those of the outcomes, and stay pending.
    let recorded = service.spool.with(move |spool| {
        spool.change(id, |envelope| {
            let attempt = envelope.record(outcomes);
            // Nobody could be told about a refused notice, and the message that it is about is still there.
            if envelope.is_notice {
                envelope.refused.clear();
            }
            (attempt, !envelope.pending.is_empty())
        })
    });
    let Some((attempt, is_pending)) = recorded.await else {
        return;
    };
    if let Some(reply) = attempt.accepted {
        tracing::info!(%id, reply, "message submitted");
    }
    if is_pending {
        let reason = attempt.deferred.unwrap_or_else(|| "not tried yet".to_owned());
        defer(service, vec![id], reason).await;
    }
    for Refusal { recipient, reply } in &attempt.refused {
        tracing::error!(%id, recipient, reply, "message refused");
    }
    if !attempt.refused.is_empty() && !message.envelope.is_notice {
        notify_root(service, id, message.envelope.owner, attempt.refused).await;
    }
}

async fn defer(service: &Service, ids: Vec<SpoolId>, reason: String) {
    let deferring = service.spool.with(move |spool| {
        let now = Instant::now();
        for id in ids {
            if spool.defer(id, &reason, now) {
                tracing::warn!(%id, reason, "message deferred");
            }
        }
    });
    deferring.await;
}

async fn notify_root(service: &Arc<Service>, id: SpoolId, owner: User, refusals: Vec<Refusal>) {
    let shared = service.clone();
    let (notice_id, notice) = blocking(move || {
        machine::with_site(&shared.config, |site, stamp| compose::notice(site, stamp, id, &owner, &refusals))
    })
    .await;
    let added = service.spool.with(move |spool| match notice? {
        notice if notice.envelope.pending.is_empty() => Ok(()),
        notice => spool.add(notice_id, &notice, Instant::now()),
    });
    if let Err(error) = added.await {
        tracing::error!(%id, %error, "root cannot be told about a refused message");
    }
}
