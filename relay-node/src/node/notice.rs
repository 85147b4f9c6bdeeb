//! `relay-node --deliver-notice`, which `sealane notices run` calls when the cluster cannot deliver a notice.
use super::services::Internet;
use crate::{
    config::RelayNodeConfig,
    delivery::direct,
    resolve::sts::{StsPolicy, StsPolicyStore},
    tls::TlsConnector,
};
use anyhow::Context;
use futures_util::future::BoxFuture;
use prost::Message;
use sealane_wire::v1;
use std::{io::Read, sync::Arc, time::Duration};

/// Maximum size of the input, in bytes.
const MAX_INPUT_BYTES: u64 = 4 << 20;
/// The timeout for all hosts together. The timer runs again after five minutes.
const TIMEOUT: Duration = Duration::from_secs(120);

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

/// Delivers the notice on standard input. It loads none of the node's certificates, because they may be the fault.
pub async fn deliver_notice(config: RelayNodeConfig) -> anyhow::Result<()> {
    let mut input = Vec::new();
    std::io::stdin().take(MAX_INPUT_BYTES).read_to_end(&mut input).context("standard input")?;
    let notice = v1::DirectNotice::decode(input.as_slice()).context("standard input")?;
    sealane_runtime::server_trust::use_system_roots(config.system_roots);
    let Internet { roots, resolver, .. } = Internet::new(&config, Arc::new(NoCache))?;
    let tls = TlsConnector::with_roots(roots);
    let delivery = Box::pin(direct::deliver(&notice, &resolver, tls, config.hostname, config.delivery));
    tokio::time::timeout(TIMEOUT, delivery).await.context("no host has answered in time")?
}
