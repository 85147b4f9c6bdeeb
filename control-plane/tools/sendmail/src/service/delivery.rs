//! Submits the messages that are due, and records what the relay replies.
use super::Service;
use crate::{
    compose,
    config::Config,
    envelope::{Message, Origin, SpoolId},
    machine,
    relay::Connection,
    spool::{Spool, blocking},
};
use std::{collections::HashSet, sync::Arc, time::Instant};

/// The number of messages after which the spool is asked again, so that new mail need not wait for a whole backlog.
const BATCH: usize = 50;

pub(super) async fn run(service: &Service, config: &Arc<Config>) {
    loop {
        notify_root(service, config).await;
        service.save_notices().await;
        // Each origin has a login of its own, and the failure of one must not delay the other.
        let mut is_idle = true;
        for origin in [Origin::Written, Origin::Forwarded] {
            let due = service.spool.with(move |spool| spool.due(origin, Instant::now())).await;
            is_idle &= due.is_empty();
            submit_batch(service, config, origin, &due).await;
        }
        if is_idle {
            let woken = service.wake.notified();
            let next_message = service.spool.with(|spool| spool.next_due()).await;
            let next_notice = service.notices().next_due();
            match next_message.into_iter().chain(next_notice).min() {
                Some(due) => _ = tokio::time::timeout_at(due.into(), woken).await,
                None => woken.await,
            }
        }
    }
}

/// Submits the first of the messages that are `due`. If no relay can be reached, it defers them all.
async fn submit_batch(service: &Service, config: &Config, origin: Origin, due: &[SpoolId]) {
    let mut connection = None;
    for (done, &id) in due.iter().enumerate().take(BATCH) {
        let open = match connection.take().filter(Connection::is_ready) {
            Some(open) => Ok(open),
            None => Connection::open(config, origin, &blocking(machine::hostname).await).await,
        };
        let open = match open {
            Ok(open) => connection.insert(open),
            Err(reason) => return defer(service, due[done..].to_vec(), reason).await,
        };
        match service.spool.with(move |spool| spool.read(id)).await {
            Ok(Some(message)) if message.envelope.origin == origin => attempt(service, open, id, message).await,
            Ok(_) => {}
            Err(error) => defer(service, vec![id], error.to_string()).await,
        }
    }
    if let Some(idle) = connection {
        idle.quit().await;
    }
}

async fn attempt(service: &Service, connection: &mut Connection, id: SpoolId, message: Message) {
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
    if !message.envelope.is_notice {
        service.report(&message.envelope.owner, Some(id), &attempt.refused);
    } else if let Some(refusal) = attempt.refused.first() {
        tracing::error!(%id, recipient = refusal.recipient, reply = refusal.reply, "the notice to root was refused");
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

/// Spools the notices that are due.
async fn notify_root(service: &Service, config: &Arc<Config>) {
    let now = Instant::now();
    if service.notices().next_due().is_none_or(|due| due > now) {
        return;
    }
    let with_notice = |spool: &mut Spool| -> HashSet<_> {
        spool.envelopes().filter(|(_, envelope)| envelope.is_notice).map(|(_, envelope)| envelope.owner.uid).collect()
    };
    let waiting = service.spool.with(with_notice).await;
    let due = service.notices().take_due(now, |uid| waiting.contains(&uid));
    for untold in due {
        let (config, stamp, uid) = (config.clone(), machine::stamp(), untold.owner.uid.0);
        let notice = blocking(move || machine::with_site(&config, |site| compose::notice(site, stamp, &untold))).await;
        let added = service.spool.with(move |spool| match notice? {
            notice if notice.envelope.pending.is_empty() => Ok(()),
            notice => spool.add(stamp.id, &notice, Instant::now()),
        });
        if let Err(error) = added.await {
            tracing::error!(uid, %error, "root cannot be told about refused mail");
        }
    }
}
