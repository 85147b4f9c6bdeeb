//! What `sealane` has `relay-node` do without the cluster: deliver a notice, and probe a route.
//!
//! Neither loads the node's certificates, because they may be the fault, or not exist yet.
use super::services::Internet;
use crate::{
    config::RelayNodeConfig,
    delivery::{direct, probe},
    resolve::sts::{StsPolicy, StsPolicyStore},
    tls::TlsConnector,
};
use anyhow::Context;
use futures_util::future::BoxFuture;
use prost::Message;
use sealane_wire::v1;
use std::{
    io::{Read, Write},
    sync::Arc,
    time::Duration,
};

/// Maximum size of the input, in bytes.
const MAX_INPUT_BYTES: u64 = 4 << 20;
/// The timeout for all hosts together. The timer runs again after five minutes.
const TIMEOUT: Duration = Duration::from_secs(120);
/// The timeout for a probe, for which somebody is waiting.
const PROBE_TIMEOUT: Duration = Duration::from_secs(20);

/// Stands for the cluster's cache of MTA-STS policies, so that the domain's policy is fetched.
#[derive(Debug)]
struct NoCache;

impl StsPolicyStore for NoCache {
    fn stored_policy<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Result<Option<StsPolicy>, String>> {
        Box::pin(async { Ok(None) })
    }
    fn save_policy<'a>(&'a self, _: &'a str, _: &'a StsPolicy) -> BoxFuture<'a, ()> {
        Box::pin(async {})
    }
}

/// Returns the request on standard input, and what the node would reach other servers with.
fn prepare<T: Message + Default>(config: &RelayNodeConfig) -> anyhow::Result<(T, Internet)> {
    let mut input = Vec::new();
    std::io::stdin().take(MAX_INPUT_BYTES).read_to_end(&mut input).context("standard input")?;
    let request = T::decode(input.as_slice()).context("standard input")?;
    sealane_runtime::server_trust::use_system_roots(config.system_roots);
    Ok((request, Internet::new(config, Arc::new(NoCache))?))
}

/// Probes the route on standard input, and writes the result to standard output.
pub async fn probe_route(config: RelayNodeConfig) -> anyhow::Result<()> {
    let (request, Internet { roots, resolver, .. }) = prepare::<v1::RouteProbe>(&config)?;
    let tls = TlsConnector::with_roots(roots);
    let probing = Box::pin(probe::probe(&request, &resolver, tls, config.hostname, config.delivery));
    let result = tokio::time::timeout(PROBE_TIMEOUT, probing).await.context("it has not answered in time")??;
    Ok(std::io::stdout().write_all(&result.encode_to_vec())?)
}

/// Delivers the notice on standard input.
pub async fn deliver_notice(config: RelayNodeConfig) -> anyhow::Result<()> {
    let (notice, Internet { roots, resolver, .. }) = prepare::<v1::DirectNotice>(&config)?;
    let tls = TlsConnector::with_roots(roots);
    let delivery = Box::pin(direct::deliver(&notice, &resolver, tls, config.hostname, config.delivery));
    tokio::time::timeout(TIMEOUT, delivery).await.context("no host has answered in time")?
}
