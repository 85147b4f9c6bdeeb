//! Access rules that depend on cluster-wide state: rate limits and greylisting.
use super::{
    Decision, Facts, Lookup, Ruling,
    reach::{Addresses, Reach},
    rule::Rule,
};
use crate::{CanonicalAddress, yaml::ms};
use sealane_records::v1::{AccessRule, access_rule::Decision as Then, rate::Per};
use sealane_types::Reply;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// A rate limit counter and its limit.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct RateCounter {
    /// The counter's key: the rule's name and the values of its `per` fields.
    pub key: String,
    /// The recipient, if recipients are counted. Empty if the message counts once.
    pub unit: String,
    /// The number allowed per period, which is also the largest burst.
    pub most: u32,
    /// The period in milliseconds.
    pub per_ms: u64,
}

/// The greylist keys and delay for one recipient.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct GreylistKey {
    /// The key that identifies a known sender: the client's network and the sender's domain.
    pub sender: String,
    /// The greylist triplet: the client's network, the sender and the recipient.
    pub message: String,
    /// How long a first attempt is deferred, in milliseconds.
    pub delay_ms: u64,
}

/// Returns the client's /24 or /48, for greylisting and `per: network`. Large senders retry from
/// another address in the same network.
fn network(client: IpAddr) -> IpAddr {
    match client.to_canonical() {
        IpAddr::V4(a) => Ipv4Addr::from(u32::from(a) & !0xff).into(),
        IpAddr::V6(a) => Ipv6Addr::from(u128::from(a) & !(u128::MAX >> 48)).into(),
    }
}

/// Returns the key for `per: client`. An IPv6 host may use all of its /64 (RFC 4291 section 2.5.4).
fn host(client: IpAddr) -> IpAddr {
    match client.to_canonical() {
        IpAddr::V6(a) => Ipv6Addr::from(u128::from(a) & !u128::from(u64::MAX)).into(),
        a => a,
    }
}

fn by(per: Per, facts: &Facts<'_>, from: Option<&CanonicalAddress>, to: &CanonicalAddress) -> Option<String> {
    match per {
        Per::Client => facts.client.map(|c| host(c).to_string()),
        Per::Network => facts.client.map(|c| network(c).to_string()),
        Per::Submitter => facts.submitter.map(str::to_owned),
        Per::FromDomain => from.map(|from| from.domain().to_owned()),
        Per::ToDomain => Some(to.domain().to_owned()),
    }
}

/// Returns the phrase that tells the client, in a refusal, what the rate is counted by.
fn words(per: &[Per]) -> &'static str {
    match per {
        [Per::Client] => " from your address",
        [Per::Network] => " from your network",
        [Per::Submitter] => " from you",
        [Per::FromDomain] => " from this domain",
        [Per::ToDomain] => " to this domain",
        _ => "",
    }
}

/// Formats a wait such as "3m". It rounds up, so that a client that obeys it is not too early.
fn rounded(wait_ms: u64) -> String {
    let unit = match wait_ms {
        0..120_000 => 1_000,
        120_000..7_200_000 => 60_000,
        _ => 3_600_000,
    };
    ms(wait_ms.div_ceil(unit) * unit)
}

/// Whether the rule is a rate limit or greylisting, and so needs a query to the control plane.
pub(super) fn is_limit(spec: &AccessRule) -> bool {
    spec.rate.is_some() || spec.then() == Then::Greylist
}

/// Builds the control-plane query for mail that matches the rule. Returns `None` if the mail lacks
/// a value that the rule counts by, in which case the rule does not apply.
pub(super) fn question(rule: &Rule, facts: &Facts<'_>, addresses: &Addresses<'_>, reach: &Reach) -> Option<Lookup> {
    let spec = rule.spec();
    let from = addresses.from.as_ref();
    let to = addresses.reached(reach)?;
    let Some(rate) = &spec.rate else {
        let network = network(facts.client?);
        let sender = from.map(CanonicalAddress::base).unwrap_or_default();
        return Some(Lookup::GreylistKey(GreylistKey {
            sender: format!("{network} {}", from.map_or("", CanonicalAddress::domain)),
            message: format!("{network} {sender} {}", to.base()),
            delay_ms: spec.delay_ms,
        }));
    };
    let mut key = rule.key().to_owned();
    for per in rate.per() {
        key.push(' ');
        key.push_str(&by(per, facts, from, to)?);
    }
    // Each extension of a mailbox gets a copy of its own, so each counts.
    let unit = addresses.to.first().filter(|_| rate.recipients);
    Some(Lookup::RateCounter(RateCounter {
        key,
        unit: unit.map(CanonicalAddress::text).unwrap_or_default(),
        most: rate.most,
        per_ms: rate.per_ms,
    }))
}

/// Returns the ruling for mail that is over the rate or greylisted for another `wait_ms`.
pub(super) fn ruling(rule: &Rule, wait_ms: u64) -> Ruling {
    let spec = rule.spec();
    let key = rule.key();
    let again = rounded(wait_ms);
    let why = match (&spec.rate, spec.text.as_str()) {
        (None, "") => "Greylisted".to_owned(),
        (Some(rate), "") => {
            let what = if rate.recipients { "recipients" } else { "messages" };
            let per: Vec<Per> = rate.per().collect();
            let most = rate.most;
            let span = ms(rate.per_ms);
            format!("More than {most} {what} in {span}{}", words(&per))
        }
        (_, text) => text.to_owned(),
    };
    let text = format!("{why}, try again in {again} (rule {key})");
    let decision = match spec.then() {
        Then::Slow => Decision::Slow(std::time::Duration::from_millis(spec.delay_ms)),
        _ => Decision::Refuse(Reply::new(450, (4, 7, 1), text)),
    };
    Ruling { rule: key.to_owned(), decision }
}
