//! Describes how one recipient of a planned envelope is delivered.
use super::{KeySources, Leaving, NextHop, OwedProtection, Source, source};
use crate::{FinalRecipient, FormatChoice, PolicySnapshot, RouteGone, yaml};
use sealane_records::v1;
use sealane_types::DomainName;
use serde::Serialize;

/// How a message would be delivered to one mailbox.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Delivery {
    /// The mailbox, after alias expansion.
    pub mailbox: String,
    /// The alias definition that led to the mailbox, if any.
    pub alias: Option<Source>,
    /// The Flow rule that sends the mailbox a copy, if it is not a recipient.
    pub copy: Option<Source>,
    /// The domain of the SRS address that replaces the envelope sender, if any. It is empty if `<>` does.
    pub srs_domain: Option<String>,
    /// The content protection that the mailbox is owed, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub protection: Option<OwedProtection>,
    /// The setting that keeps the message for pick-up if the mailbox has no key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pickup: Option<Source>,
    /// What the keys make of that protection. It is absent if the message has no plan.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leaves: Option<Leaving>,
    /// The departures from the usual format of signed and encrypted mail.
    #[serde(skip)]
    pub format_choices: Vec<FormatChoice>,
    /// Where a relay would have to look for the mailbox's key, if it is not known.
    #[serde(skip)]
    pub unknown_key: Option<KeySources>,
    /// The setting that sends a UTF-8 header to hosts without SMTPUTF8, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub utf8_header: Option<Source>,
    /// The first next hop, as in [`NextHop::address`].
    pub next_hop: Option<String>,
    /// Whether the route uses implicit TLS instead of STARTTLS.
    pub implicit_tls: bool,
    /// Whether the route uses a partner's dedicated relay port.
    pub smtps_relay: bool,
    /// The user name for logging in to the next hop.
    pub login: Option<String>,
    /// All entries of the route, in order. The fields above and `tls_level` repeat the first.
    pub next_hops: Vec<NextHop>,
    /// Where the route is configured.
    pub route: Source,
    /// The required TLS level, as spelt in `tls.level`.
    pub tls_level: &'static str,
    /// The names that the server's certificate must match, if the policy sets them.
    pub tls_names: Vec<String>,
    /// Where the TLS requirement is configured.
    pub tls: Source,
    /// The delays before the second and later attempts. The last one repeats.
    pub delays: Vec<String>,
    /// The age at which an undelivered message bounces.
    pub lifetime: String,
    /// The age at which it bounces if TLS is the cause.
    pub tls_lifetime: String,
    /// Where the retry schedule is configured.
    pub retry: Source,
    /// Maximum concurrent connections.
    pub connections: u32,
    /// Maximum messages on one connection.
    pub messages_per_connection: u32,
    /// Maximum messages per minute. `None` means no limit.
    pub messages_per_minute: Option<u32>,
    /// Maximum new connections per minute. `None` means no limit.
    pub connections_per_minute: Option<u32>,
    /// Where the limits are configured.
    pub limits: Source,
}

impl PolicySnapshot {
    /// Describes the sender, the route and the limits for a recipient of `envelope`.
    pub(super) fn delivery(&self, envelope: &v1::Envelope, recipient: &FinalRecipient) -> Result<Delivery, RouteGone> {
        let FinalRecipient { number, mailbox, .. } = recipient;
        let domain = mailbox.domain().map_or("", DomainName::as_str);
        let routed = envelope.flow.as_ref().and_then(|flow| flow.route_of(*number));
        let way = match routed {
            Some(route) => self.flow_destination(domain, route)?,
            None => self.destination(domain),
        };
        let srs = envelope.srs.iter().find(|forward| forward.recipients.contains(number));
        let from = |document: Option<String>, field| source(document.unwrap_or_default(), field);
        let retry = &way.retry;
        let (limits, host_document) = self.first_hop_limits(domain, &way);
        let of_domain = from(self.destinations().key_with(domain, |d| d.limits.is_some()), "limits");
        let first = NextHop::of(&way);
        Ok(Delivery {
            mailbox: mailbox.to_string(),
            alias: None,
            copy: None,
            srs_domain: srs.map(|forward| forward.domain.clone()),
            protection: None,
            pickup: None,
            leaves: None,
            format_choices: Vec::new(),
            unknown_key: None,
            utf8_header: self
                .destinations()
                .key_with(domain, |d| d.sends_utf8_header.is_some())
                .filter(|_| self.destinations().sends_utf8_header(domain) == Some(true))
                .map(|document| source(document, "utf8Header")),
            next_hop: first.address,
            implicit_tls: first.implicit_tls,
            smtps_relay: first.smtps_relay,
            login: first.login,
            next_hops: way.entries().map(NextHop::of).collect(),
            route: match routed {
                Some(route) => Source::of_rule("Flow", &route.rule),
                None => from(self.route_document(domain), "route"),
            },
            tls_level: first.tls_level,
            tls_names: way.tls.names.clone(),
            tls: from(self.destinations().key_with(domain, |d| d.tls.is_some()), "tls"),
            delays: retry.delays_ms.iter().map(|ms| yaml::ms(*ms)).collect(),
            lifetime: yaml::ms(retry.lifetime_ms),
            tls_lifetime: yaml::ms(retry.tls_lifetime_ms),
            retry: from(self.destinations().key_with(domain, |d| d.retry.is_some()), "retry"),
            connections: limits.connections,
            messages_per_connection: limits.messages_per_connection,
            messages_per_minute: limits.messages_per_minute,
            connections_per_minute: limits.connections_per_minute,
            limits: host_document.cloned().unwrap_or(of_domain),
        })
    }
}
