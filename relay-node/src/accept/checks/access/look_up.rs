//! The look-ups that Access and Flow rules need: DNS queries, and the cluster's rate and greylist state.
use crate::auth::throttle::Throttle;
use crate::resolve::{ResolveError, Resolver, SenderDomain};
use futures_util::future::join_all;
use sealane_policy::{Findings, Lookup};
use sealane_types::{DomainName, Mailbox, ReversePath};
use std::net::IpAddr;

/// The result of a look-up, as [`Findings`] stores it. `None` means that the look-up failed
/// temporarily.
type Found = Option<Vec<String>>;

/// Runs all `lookups` concurrently, and returns each with its result.
pub(in crate::accept::checks) async fn look_up(
    resolver: &Resolver,
    throttle: &Throttle,
    lookups: Vec<Lookup>,
    client: Option<IpAddr>,
    from: &ReversePath,
) -> Vec<(Lookup, Found)> {
    join_all(lookups.into_iter().map(|lookup| async move {
        let counted = match &lookup {
            Lookup::RateCounter(tally) => Some(throttle.tally(tally).await),
            Lookup::GreylistKey(mail) => Some(throttle.check_greylist(mail).await),
            _ => None,
        };
        if let Some(wait) = counted {
            return (lookup, wait.map(|ms| vec![ms.to_string()]));
        }
        let found = one(resolver, &lookup, client, from).await;
        if let Err(e) = &found {
            let client = client.map(|a| a.to_string()).unwrap_or_default();
            tracing::info!(%lookup, client, sender = %from, error = %e, "an access rule has no answer");
        }
        (lookup, found.ok())
    }))
    .await
}

async fn one(
    resolver: &Resolver,
    lookup: &Lookup,
    client: Option<IpAddr>,
    from: &ReversePath,
) -> Result<Vec<String>, ResolveError> {
    Ok(match (lookup, client) {
        (Lookup::FromDomain, _) => {
            let domain = from.mailbox().and_then(Mailbox::domain);
            match domain {
                None => Vec::new(),
                Some(domain) => vec![about(resolver, domain).await?.to_owned()],
            }
        }
        (_, None) | (Lookup::RateCounter(_) | Lookup::GreylistKey(_), _) => Vec::new(),
        (Lookup::ClientName, Some(client)) => resolver.confirmed_names(client).await?,
        (Lookup::List(zone), Some(client)) => {
            let answers = resolver.listed(zone, client).await?;
            answers.iter().map(ToString::to_string).collect()
        }
    })
}

async fn about(resolver: &Resolver, domain: &DomainName) -> Result<&'static str, ResolveError> {
    if domain.literal().is_some() {
        return Ok(Findings::EXISTS);
    }
    Ok(match resolver.sender_domain(domain.as_str()).await? {
        SenderDomain::Exists => Findings::EXISTS,
        SenderDomain::Missing => Findings::MISSING,
        SenderDomain::NoMail => Findings::NO_MAIL,
    })
}
