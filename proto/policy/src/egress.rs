//! Egress settings: the source address, EHLO name or proxy of outgoing connections.
pub(crate) mod warm_up;

use crate::{
    document::{FieldError, err},
    yaml::{ConversionError, names::stored_domain, wrong},
};
use schemars::JsonSchema;
use sealane_records::v1;
use sealane_types::DomainName;
use serde::{Deserialize, Serialize};
use std::net::{IpAddr, SocketAddr};
use warm_up::YamlWarmUp;

/// The source address, EHLO host name or proxy for the mail of a Destination or a Submitter.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct YamlEgress {
    /// The source address. If no relay node has this address, mail stays in the queue.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    address: String,
    /// The name sent in EHLO.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    hostname: String,
    /// A SOCKS5 proxy without authentication, such as `10.0.0.5:1080`. Use it instead of `address`,
    /// for example on Kubernetes.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    proxy: String,
    /// Daily limits for a new source address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    warm_up: Option<YamlWarmUp>,
}

impl YamlEgress {
    pub(crate) fn into_wire(self) -> Result<v1::Egress, ConversionError> {
        let hostname = stored_domain(&self.hostname).or_else(|e| wrong("egress.hostname", e))?;
        Ok(v1::Egress {
            address: self.address,
            hostname,
            proxy: self.proxy,
            warm_up: self.warm_up.map(YamlWarmUp::into_wire).transpose()?.map(Into::into),
        })
    }

    pub(crate) fn readable(e: &v1::Egress) -> Self {
        Self {
            address: e.address.clone(),
            hostname: e.hostname.clone(),
            proxy: e.proxy.clone(),
            warm_up: e.warm_up.as_ref().map(|w| YamlWarmUp::readable(w)),
        }
    }
}

pub(crate) fn check(e: &v1::Egress) -> Result<(), FieldError> {
    if *e == v1::Egress::default() {
        return err("egress", "says nothing: write address, hostname or proxy");
    }
    if !e.address.is_empty() && e.address.parse::<IpAddr>().is_err() {
        let reason = format!("{:?} is no IP address: write one of a relay node", e.address);
        return err("egress.address", reason);
    }
    if !e.hostname.is_empty() {
        DomainName::parse(&e.hostname).or_else(|why| err("egress.hostname", format!("{:?}: {why}", e.hostname)))?;
    }
    let proxy = e.proxy.parse::<SocketAddr>();
    if !e.proxy.is_empty() && !proxy.is_ok_and(|a| a.port() > 0) {
        let reason = format!("{:?}: write address and port, as in 10.0.0.5:1080", e.proxy);
        return err("egress.proxy", reason);
    }
    if !e.proxy.is_empty() && !e.address.is_empty() {
        return err("egress.proxy", "has an address of its own: leave out egress.address");
    }
    match &e.warm_up {
        Some(_) if e.address.is_empty() && e.proxy.is_empty() => {
            err("egress.warmUp", "is for an address or a proxy: name one")
        }
        Some(w) => warm_up::check(w),
        None => Ok(()),
    }
}
