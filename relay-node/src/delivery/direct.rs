//! Delivers one notice without the cluster. It resolves the hosts and decides on TLS as any delivery does.
use super::{
    DeliveryOptions,
    send::{
        connect::{Connector, Requirements, Session},
        driver::DriverEvent,
    },
};
use crate::{
    queue::lease::{Envelope, HopFailure},
    resolve::{Resolver, StaticRoute},
    tls::TlsConnector,
};
use anyhow::{Context, bail};
use bytes::BytesMut;
use sealane_policy::Destination;
use sealane_smtp::client::{Action, DotStuffer, Needs, Recipient, RecipientOutcome, Transaction};
use sealane_types::Mailbox;
use sealane_wire::v1;
use std::time::Duration;

/// The timeout for each reply, and for writing the content.
const STEP_TIMEOUT: Duration = Duration::from_secs(30);

/// Tries each host of each path until one accepts `notice`. The error has the failure of each.
pub(crate) async fn deliver(
    notice: &v1::DirectNotice,
    resolver: &Resolver,
    tls: TlsConnector,
    hostname: String,
    options: DeliveryOptions,
) -> anyhow::Result<()> {
    let recipient = notice.recipient.as_ref().context("the notice has no recipient")?;
    let envelope = Envelope::for_callout(Mailbox::parse(&recipient.address)?).context("the address has no domain")?;
    let connector = Connector::new(hostname, tls, resolver.guard(), options);
    let mut failures = Vec::new();
    for path in &recipient.paths {
        let entry = Destination::new(path.route.as_ref(), path.tls.as_ref(), Default::default(), Default::default());
        let route = entry.route.as_ref().map(StaticRoute::of);
        let resolved = match resolver.resolve(&envelope.destination, route.as_ref()).await {
            Ok(resolved) => resolved,
            Err(error) => {
                failures.push(error.to_string());
                continue;
            }
        };
        let requirements = match Requirements::new(&entry, &envelope, &resolved) {
            Ok(requirements) => requirements,
            Err(failure) => {
                failures.push(failure.describe());
                continue;
            }
        };
        for hop in &resolved.hops {
            let session = match requirements.refusal(hop) {
                Some(refusal) => Err(refusal),
                None => Box::pin(connector.session(hop, requirements.of(hop), None)).await,
            };
            let sent = match session {
                Ok(session) => send(session, notice, &recipient.address).await.map_err(|f| f.at(&hop.remote())),
                Err(failure) => Err(failure),
            };
            match sent {
                Ok(()) => return Ok(()),
                Err(failure) => failures.push(failure.describe()),
            }
        }
    }
    bail!("{}", sealane_types::sanitize(failures.join("; ").as_bytes(), 1000))
}

async fn send(Session { mut driver, .. }: Session, notice: &v1::DirectNotice, to: &str) -> Result<(), HopFailure> {
    driver.session.begin(Transaction {
        // Nothing bounces or answers mail with the null reverse-path, so a notice causes no further one.
        reverse_path: String::new(),
        recipients: vec![Recipient { address: to.to_owned(), ..Default::default() }],
        needs: Needs { size: notice.content.len() as u64, ..Needs::default() },
        ..Default::default()
    });
    loop {
        match driver.step(|_| STEP_TIMEOUT).await {
            DriverEvent::Action(Action::SendBody) => {
                let mut stuffer = DotStuffer::default();
                let mut stuffed = BytesMut::new();
                stuffer.stuff(&notice.content, &mut stuffed);
                stuffer.finish(&mut stuffed);
                match driver.write(stuffed, STEP_TIMEOUT).await {
                    Ok(()) => driver.session.body_sent(),
                    Err(why) => driver.session.lost(why),
                }
            }
            DriverEvent::Action(Action::Done(outcomes)) => {
                driver.quit(Duration::from_secs(2)).await;
                return match outcomes.into_iter().next() {
                    Some(RecipientOutcome::Delivered(_)) => Ok(()),
                    Some(RecipientOutcome::Failed(failure)) => Err(HopFailure::refused(failure.reply)),
                    None => break,
                };
            }
            DriverEvent::Action(_) | DriverEvent::Over => break,
        }
    }
    Err(HopFailure::own((4, 5, 0), "protocol error"))
}
