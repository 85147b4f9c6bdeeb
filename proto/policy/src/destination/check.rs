//! Validation of a Destination.
use super::{providers, replies};
use crate::{
    document::{FieldError, err, name_is_domain},
    egress, route,
};
use sealane_records::v1::{self, tls_requirement::Level};

/// The largest allowed value of a destination limit.
const MAX_LIMIT: u32 = 1_000_000;
/// The shortest allowed time until a delay notification, in milliseconds.
const MIN_DELAY_NOTICE_MS: u64 = 600_000;

pub(crate) fn check(x: &v1::DestinationDocument) -> Result<(), FieldError> {
    if let Some(parent) = x.name.strip_prefix("*.") {
        return err("name", format!("{:?}: write \".{parent}\" for all that is below it", x.name));
    }
    if x.name != "*" {
        name_is_domain("name", x.name.strip_prefix('.').unwrap_or(&x.name))?;
    }
    providers::check(x)?;
    replies::check(&x.replies)?;
    if let Some(r) = &x.route {
        route::check(r)?;
    }
    if let Some(t) = &x.tls {
        tls(t)?;
    }
    if let Some(r) = &x.retry {
        if r.delays_ms.contains(&0) {
            return err("retry.delays", "a delay of 0 would try without pause");
        }
        if r.lifetime_ms == 0 || r.tls_lifetime_ms == 0 {
            return err("retry.lifetime", "must not be 0");
        }
    }
    if let Some(e) = &x.egress {
        egress::check(e)?;
    }
    if let Some(n) = &x.delay_notice {
        for (field, after) in [("retry.delayNotice", n.after_ms), ("retry.tlsDelayNotice", n.tls_after_ms)] {
            if (1..MIN_DELAY_NOTICE_MS).contains(&after) {
                return err(field, "is below 10m: write a longer time, or never");
            }
        }
    }
    x.limits.as_ref().map_or(Ok(()), limits)
}

pub(crate) fn limits(l: &v1::Limits) -> Result<(), FieldError> {
    for (field, value) in [
        ("limits.connections", Some(l.connections)),
        ("limits.messagesPerConnection", Some(l.messages_per_connection)),
        ("limits.messagesPerMinute", l.messages_per_minute),
        ("limits.connectionsPerMinute", l.connections_per_minute),
    ] {
        if value == Some(0) {
            return err(field, "0 would stop all mail");
        }
        if value.is_some_and(|n| n > MAX_LIMIT) {
            return err(field, format!("is above {MAX_LIMIT}"));
        }
    }
    Ok(())
}

fn tls(t: &v1::TlsRequirement) -> Result<(), FieldError> {
    let level = Level::try_from(t.level).or_else(|_| err("tls.level", "unknown"))?;
    if level == Level::Fingerprint && t.pins.is_empty() {
        return err("tls.pins", "fingerprint needs at least one pin");
    }
    crate::server_tls::check_names_and_pins(&t.names, &t.pins)
}
