//! Finds out which safe settings a route allows, with the resolver and the TLS decision of any delivery.
use super::{
    DeliveryOptions,
    send::{
        connect::{Connector, Requirements, Session},
        connection::Stream,
        driver::DriverEvent,
    },
};
use crate::{
    queue::lease::{Envelope, HopFailure},
    resolve::{Resolved, Resolver, StaticRoute},
    tls::TlsConnector,
};
use anyhow::{Context, anyhow};
use sealane_policy::Destination;
use sealane_runtime::server_trust::pin_of;
use sealane_smtp::client::{Action, Recipient, RecipientOutcome, Transaction};
use sealane_types::{EnhancedStatus, Mailbox};
use sealane_wire::v1::{self, tls_requirement::Level};
use std::time::Duration;

/// The timeout for each reply. Postfix delays a refusal by a second, and Exchange by five.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);

/// Opens a session with the route of `probe`, and asks it for the postmaster and for an address that nobody has.
pub(crate) async fn probe(
    probe: &v1::RouteProbe,
    resolver: &Resolver,
    tls: TlsConnector,
    hostname: String,
    options: DeliveryOptions,
) -> anyhow::Result<v1::RouteProbeResult> {
    let addresses = ["postmaster".to_owned(), format!("nobody-{:016x}", rand::random::<u64>())];
    let [known, unknown] = addresses.map(|local| format!("{local}@{}", probe.domain));
    let envelope = Envelope::for_callout(Mailbox::parse(&known)?).context("the domain is missing")?;
    let connector = Connector::new(hostname, tls, resolver.guard(), options);
    let open = async |level: Level| {
        let tls = v1::TlsRequirement { level: level.into(), ..Default::default() };
        let entry = Destination::new(probe.route.as_ref(), Some(&tls), Default::default(), Default::default());
        let resolved = match entry.route.as_ref().context("the route is missing")? {
            route if route.socket.is_empty() => {
                resolver.resolve(&envelope.destination, Some(&StaticRoute::of(route))).await?
            }
            route => Resolved::unix_socket(&route.socket),
        };
        let requirements = Requirements::new(&entry, &envelope, &resolved).map_err(|e| anyhow!(e.describe()))?;
        let mut failure: Option<HopFailure> = None;
        for hop in &resolved.hops {
            match Box::pin(connector.session(hop, requirements.of(hop), None)).await {
                Ok(session) => return Ok(session),
                Err(error) => failure = Some(error),
            }
        }
        Err(anyhow!(failure.context("it has no address")?.describe()))
    };
    let mut session = open(Level::Encrypt).await?;
    let pin = match &session.driver.stream {
        Stream::Left(tls) => tls.get_ref().1.peer_certificates().and_then(|chain| pin_of(chain.first()?)),
        Stream::Right(_) => None,
    };
    let outcomes = call_out(&mut session, [known, unknown]).await;
    session.driver.quit(Duration::from_secs(2)).await;
    let verified = open(Level::Secure).await;
    let is_verified = verified.is_ok();
    if let Ok(mut session) = verified {
        session.driver.quit(Duration::from_secs(2)).await;
    }
    let pin = pin.map(|pin| sealane_evidence::hex(&pin)).unwrap_or_default();
    Ok(v1::RouteProbeResult { is_verified, pin, refuses_unknown: refuses_unknown(&outcomes) })
}

async fn call_out(session: &mut Session, addresses: [String; 2]) -> Vec<RecipientOutcome> {
    let recipients = addresses.map(|address| Recipient { address, ..Default::default() });
    session.driver.session.begin(Transaction { recipients: recipients.into(), is_callout: true, ..Default::default() });
    match session.driver.step(|_| STEP_TIMEOUT).await {
        DriverEvent::Action(Action::Done(outcomes)) => outcomes,
        _ => Vec::new(),
    }
}

/// Judges the outcomes for the postmaster and for the unknown address. A server that refuses both may refuse every
/// callout, and `recipients: ask` would then refuse all mail.
fn refuses_unknown(outcomes: &[RecipientOutcome]) -> bool {
    let [postmaster, RecipientOutcome::Failed(unknown)] = outcomes else {
        return false;
    };
    let status = unknown.reply.enhanced;
    let is_about_address = !unknown.is_shared && matches!(status, Some(EnhancedStatus(5, 1, 1 | 10)));
    // A callout takes X.7.z for an acceptance.
    unknown.reply.code >= 500
        && status.is_none_or(|status| status.1 != 7)
        && (is_about_address || matches!(postmaster, RecipientOutcome::Delivered(_)))
}
