//! Explains which source address is used for mail to a domain, and how far its IP warm-up has
//! progressed.
use crate::{Connection, output::now_ms};
use sealane_policy::{PolicySnapshot, day_limit, warm_up_receiver};
use sealane_types::day_of;
use sealane_wire::v1::{self, transport_client::TransportClient};

/// Describes a source of outgoing mail, such as "192.0.2.5, called out.example.org".
fn source(e: &v1::Egress) -> String {
    let from = match (e.address.as_str(), e.proxy.as_str()) {
        ("", "") => "any relay node".to_owned(),
        ("", proxy) => format!("the proxy {proxy}"),
        (address, _) => address.to_owned(),
    };
    match e.hostname.as_str() {
        "" => from,
        hostname => format!("{from}, called {hostname}"),
    }
}

/// Describes the warm-up state of an address that has sent `sent` messages to a receiver today.
fn progress(e: &v1::Egress, w: &v1::WarmUp, sent: u32, day: u32) -> String {
    let from = source(e);
    let now = match day_limit(w, day) {
        None => return format!("Mail comes from {from}, where the relay node has it."),
        Some(0) => format!("No mail comes from {from} yet: it begins to warm up later."),
        Some(daily_limit) => format!("{sent} of {daily_limit} messages of today came from {from}."),
    };
    match &w.otherwise {
        Some(otherwise) => format!("{now} The rest comes from {}.", source(otherwise)),
        None => format!("{now} The rest comes from other addresses of the cluster."),
    }
}

/// Describes the source of mail to `domain`, disregarding per-submitter addresses. Returns `None`
/// if the policy sets no source.
pub(crate) async fn explain(
    connection: &Connection,
    policy: &PolicySnapshot,
    domain: &str,
    provider: Option<&str>,
) -> anyhow::Result<Option<String>> {
    let Some(egress) = policy.egress("", domain) else {
        return Ok(None);
    };
    let Some(warm_up) = &egress.warm_up else {
        return Ok(Some(format!("Mail comes from {}.", source(egress))));
    };
    let receiver = warm_up_receiver(&policy.destination(domain), provider);
    let reply = connection.first(|c| {
        let destination = receiver.as_deref().unwrap_or(domain).to_owned();
        let request = v1::ListWarmUpsRequest { destination };
        async move { TransportClient::new(c).list_warm_ups(request).await }
    });
    let known = reply.await?.warm_ups;
    let known = known.iter().find(|w| [&egress.address, &egress.proxy].contains(&&w.address));
    let sent = known.map_or(0, |w| w.messages);
    let day = day_of(now_ms());
    Ok(Some(progress(egress, warm_up, sent, day)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warm_up_progress_is_described_for_each_phase() {
        let egress = |address: &str, hostname: &str| v1::Egress {
            address: address.into(),
            hostname: hostname.into(),
            ..Default::default()
        };
        let warm_up = v1::WarmUp {
            begins: 10,
            per_day: vec![50, 100],
            otherwise: Some(egress("192.0.2.5", "out.example.org").into()),
        };
        let describe = |day| progress(&egress("192.0.2.9", ""), &warm_up, 7, day);
        let rest = "The rest comes from 192.0.2.5, called out.example.org.";
        let today = "7 of 100 messages of today came from 192.0.2.9.";
        assert_eq!(describe(11), format!("{today} {rest}"));
        assert!(describe(9).starts_with("No mail comes from 192.0.2.9 yet"));
        assert!(!describe(12).contains("rest"));
    }
}
