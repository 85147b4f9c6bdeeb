//! Finds the next hops that the operator is responsible for, and that fail while mail is queued for
//! them: the hosts of static routes, and the mailbox servers of served domains.
//!
//! Like the queue summary, this reads only the delivery index, and holds its lock for a short time
//! at once. Destinations are grouped by policy document, so a smart host is one entry however many
//! domains it carries.
use super::{
    Dispatch,
    index::Index,
    words::{failed_for_requiretls, format_reply},
};
use sealane_policy::PolicySnapshot;
use sealane_runtime::clock::Now;
use sealane_scheduler::{HopFault, LastError, QueueCounts, destination_domain, split_destination};
use sealane_types::{DomainName, GroupId, MessageId};
use sealane_wire::v1::{
    self,
    failing_route::Cause,
    reply::{Origin, Scope},
};
use std::{
    cmp::Reverse,
    collections::{BTreeMap, btree_map::Entry},
};

/// Maximum number of routes in a reply.
const MAX_ROUTES: usize = 100;
/// Maximum number of destinations that are named for one route.
const MAX_DESTINATIONS: usize = 4;

/// Describes the failure of an attempt at the wall-clock time `at_ms`.
pub(super) fn last_error(reply: &v1::Reply, at_ms: u64) -> LastError {
    LastError { at_ms, fault: hop_fault(reply), cause: reply.cause.as_str().into(), text: format_reply(reply).into() }
}

/// Returns the fault of the next hop that `reply` shows, if any.
fn hop_fault(reply: &v1::Reply) -> Option<HopFault> {
    // Relays turn every failed login into a local 4.7.0 that names the host. A next hop cannot
    // imitate this, because its own replies have a code.
    if reply.code == 0 && reply.enhanced == "4.7.0" && !reply.remote.is_empty() {
        return Some(HopFault::Login);
    }
    match reply.effective_origin() {
        Origin::Unreachable | Origin::Broken => Some(HopFault::Unreachable),
        Origin::Tls if failed_for_requiretls(reply) => None,
        Origin::Tls => Some(HopFault::Tls),
        Origin::Host if reply.scope() == Scope::SourceAddress => Some(HopFault::Refusing),
        Origin::Host | Origin::Relay | Origin::Unspecified => None,
    }
}

/// Why the next hop of one destination accepts no mail.
#[derive(Debug, PartialEq, Eq)]
struct Failure {
    cause: Cause,
    /// The wall-clock time in milliseconds, or 0 if it is not known.
    at_ms: u64,
    text: String,
}

/// Returns `None` if the next hop works, even if it defers single messages. `parked` is a message that a
/// pause holds back.
fn failure(index: &Index, destination: &str, parked: Option<MessageId>, now: Now) -> Option<Failure> {
    if let Some(stall) = index.stalls.get(destination, now.steady_ms) {
        return Some(Failure { cause: Cause::Unreachable, at_ms: now.wall_ms, text: stall.to_owned() });
    }
    let pause = parked.and_then(|id| index.scheduler.parked(id, destination, now.steady_ms));
    let last = index.scheduler.last_failure(destination).or(pause.map(|(_, error)| error));
    let cause = match last.and_then(|error| error.fault) {
        Some(HopFault::Login) => Cause::Login,
        Some(HopFault::Unreachable) => Cause::Unreachable,
        Some(HopFault::Tls) => Cause::Tls,
        Some(HopFault::Refusing) => Cause::Refusing,
        None if index.scheduler.refuses(destination) => Cause::Refusing,
        None => return None,
    };
    Some(Failure {
        cause,
        at_ms: last.map_or(0, |error| error.at_ms),
        text: last.map(|error| error.text.to_string()).unwrap_or_default(),
    })
}

/// Returns the document that routes the mail for `destination`, and whether its domain is served. Returns `None` for
/// somebody else's domain that is reached by its MX records.
fn document_of(policy: &PolicySnapshot, destination: &str) -> Option<(String, bool)> {
    let (name, rule) = split_destination(destination);
    let served = DomainName::parse(name).is_ok_and(|domain| policy.domains().serves(&domain));
    let document = match rule {
        Some(rule) => format!("Flow/{}", rule.split('/').next().unwrap_or(rule)),
        None if !served && policy.destination(name).is_mx_only() => return None,
        None => policy.route_document(name).unwrap_or_else(|| policy.domains().key(name)),
    };
    Some((document, served))
}

/// The failing routes, each with the mail of all its destinations.
#[derive(Debug, Default)]
struct Routes(BTreeMap<(String, bool, i32, String), v1::FailingRoute>);

impl Routes {
    /// Adds a destination, unless it is somebody else's domain that is reached by its MX records.
    fn add(&mut self, policy: &PolicySnapshot, destination: &str, waiting: u64, failure: Failure) {
        let Some((document, served)) = document_of(policy, destination) else { return };
        self.merge(v1::FailingRoute {
            document,
            served,
            cause: failure.cause.into(),
            destinations: vec![destination_domain(destination).to_owned()],
            waiting,
            failed_at_ms: failure.at_ms,
            failure: failure.text,
            ..Default::default()
        });
    }

    fn merge(&mut self, route: v1::FailingRoute) {
        match self.0.entry(route.key()) {
            Entry::Vacant(entry) => drop(entry.insert(route)),
            Entry::Occupied(mut entry) => {
                entry.get_mut().add(route);
                entry.get_mut().destinations.truncate(MAX_DESTINATIONS);
            }
        }
    }

    fn largest(self) -> Vec<v1::FailingRoute> {
        let mut routes: Vec<_> = self.0.into_values().collect();
        routes.sort_by_key(|route| Reverse(route.waiting));
        routes.truncate(MAX_ROUTES);
        routes
    }
}

impl Dispatch {
    /// Returns the failing routes of the shards that this node leads. Held mail does not count,
    /// because it waits for an operator and not for the next hop.
    pub(crate) fn failing_routes(&self) -> v1::ListFailingRoutesReply {
        let shards = self.index().built_shards();
        let rules = self.rules();
        let now = self.now();
        let mut routes = Routes::default();
        for (name, counts) in self.queue_counts() {
            let waiting = QueueCounts { held: 0, ..counts }.waiting();
            if waiting == 0 || rules.holds.contains_key(destination_domain(&name)) {
                continue;
            }
            let failure = failure(&self.index(), &name, counts.parked_example, now);
            if let Some(failure) = failure {
                routes.add(&rules.policy, &name, waiting, failure);
            }
        }
        v1::ListFailingRoutesReply {
            routes: routes.largest(),
            overdue: self.overdue_routes(&rules.policy),
            shards: shards.into_iter().map(|GroupId(n)| n).collect(),
        }
    }

    fn overdue_routes(&self, policy: &PolicySnapshot) -> Vec<v1::FailingRoute> {
        let mut routes = Routes::default();
        for ((destination, cause), overdue) in self.troubles().overdue {
            let (document, served) = document_of(policy, &destination).unwrap_or_default();
            routes.merge(v1::FailingRoute {
                document,
                served,
                deferral: cause.to_owned(),
                destinations: vec![destination_domain(&destination).to_owned()],
                waiting: overdue.count,
                oldest_id: overdue.oldest.to_string(),
                ..Default::default()
            });
        }
        routes.largest()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use sealane_scheduler::{Attempt, BloomFilter, Limit, NewItem, PauseScope, Traits, Verdict, destination_via};

    const NAME: &str = "a.example";

    fn policy(yaml: &str) -> PolicySnapshot {
        let documents = sealane_policy::parse_yaml(yaml, "t", &mut || [9; 16]).unwrap();
        let set = v1::PolicySet { revision: 1, documents: documents.iter().map(|d| d.wire().clone()).collect() };
        PolicySnapshot::from_wire(&set).unwrap()
    }

    fn failed(cause: Cause, at_ms: u64) -> Failure {
        let text = format!("at {at_ms}");
        Failure { cause, at_ms, text }
    }

    #[test]
    fn a_fault_is_read_from_the_status_and_never_from_the_text() {
        use HopFault::{Login, Tls, Unreachable};
        for (code, enhanced, origin, remote, expected) in [
            (0, "4.7.0", Origin::Relay, "mx", Some(Login)),
            (0, "4.4.1", Origin::Unreachable, "mx", Some(Unreachable)),
            (0, "4.4.2", Origin::Broken, "mx", Some(Unreachable)),
            (0, "4.7.5", Origin::Tls, "mx", Some(Tls)),
            (451, "4.7.0", Origin::Host, "mx", None),
            // Certified mail that its recipient has not accepted yet.
            (0, "4.7.0", Origin::Relay, "", None),
        ] {
            let reply = v1::Reply {
                code,
                enhanced: enhanced.into(),
                origin: origin.into(),
                remote: remote.into(),
                text: "mx does not take our login".into(),
                ..Default::default()
            };
            assert_eq!(hop_fault(&reply), expected, "{reply:?}");
        }
    }

    #[test]
    fn a_next_hop_fails_until_it_accepts_mail_and_a_full_mailbox_is_no_failure() {
        let mut index = Index::default();
        index.scheduler.upsert(NewItem {
            id: MessageId::from_slice(&[1; 16]).unwrap(),
            destination: NAME,
            sender: &Default::default(),
            traits: Traits::default(),
            prefer: "",
            due_ms: 60_000,
            expires_ms: 900_000,
            held: false,
            priority: 0,
            bloom_filter: BloomFilter::default(),
            uneven: false,
            trouble: Default::default(),
        });
        let limits = |_: &str| Limit { leases: 8, first: 8, rated: false };
        let cause = |index: &Index| failure(index, NAME, None, Now::default()).map(|f| f.cause);
        let record = |index: &mut Index, at_ms, fault| {
            let error = || LastError { fault, ..LastError::default() };
            index.scheduler.record_error(NAME, at_ms, error);
        };
        let id = MessageId::from_slice(&[2; 16]).unwrap();
        let epoch = 1;
        index.scheduler.leased(id, NAME, epoch, 60_000);
        let report = |index: &mut Index, verdict| {
            let attempt = Attempt { id, epoch, verdict, provider: None };
            index.scheduler.report(attempt, 0, 0, &limits);
        };
        record(&mut index, 1, None);
        assert_eq!(cause(&index), None);
        record(&mut index, 2, Some(HopFault::Login));
        assert_eq!(cause(&index), Some(Cause::Login));
        report(&mut index, Verdict::Delivered);
        // Reloading the deferred message must not bring its old fault back.
        record(&mut index, 2, Some(HopFault::Login));
        assert_eq!(cause(&index), None);
        report(&mut index, Verdict::Refused(PauseScope::Hop, LastError::default()));
        assert_eq!(cause(&index), Some(Cause::Refusing));
        index.stalls.insert(NAME, "not responding".into(), 0);
        assert_eq!(cause(&index), Some(Cause::Unreachable));
    }

    #[test]
    fn a_smart_host_is_one_entry_and_hides_no_served_domain() {
        let policy = policy(
            "kind: Destination\nname: \"*\"\nroute: smart.example\n---\n\
             kind: Domain\nname: own.example\nrecipients: any\nroute: box.example\n",
        );
        let mut routes = Routes::default();
        for n in (1000..9000).rev() {
            routes.add(&policy, &format!("d{n}.example"), 125, failed(Cause::Login, n));
        }
        let down = failed(Cause::Unreachable, 7);
        routes.add(&policy, "own.example", 1, down);
        let [smart, own] = &routes.largest()[..] else { unreachable!("two routes") };
        assert_eq!((&*smart.document, smart.served), ("Destination/*", false));
        assert_eq!((smart.waiting, &*smart.failure), (1_000_000, "at 8999"));
        assert_eq!(smart.destinations.len(), MAX_DESTINATIONS);
        assert_eq!(smart.destinations[0], "d1000.example");
        assert_eq!((&*own.document, own.served), ("Domain/own.example", true));
    }

    #[test]
    fn the_failing_route_of_a_flow_rule_names_its_document() {
        let mut routes = Routes::default();
        let routed = destination_via(NAME, "move/users");
        routes.add(&PolicySnapshot::default(), &routed, 1, failed(Cause::Unreachable, 1));
        let route = routes.largest().remove(0);
        assert_eq!((&*route.document, &*route.destinations[0]), ("Flow/move", NAME));
    }

    #[test]
    fn without_a_route_only_served_domains_are_listed_and_their_number_is_bounded() {
        let domain = |n| format!("kind: Domain\nname: d{n}.example\nrecipients: any\n");
        let domains: Vec<String> = (0..=MAX_ROUTES).map(domain).collect();
        let policy = policy(&domains.join("---\n"));
        let mut routes = Routes::default();
        routes.add(&policy, NAME, 9, failed(Cause::Unreachable, 1));
        assert!(routes.0.is_empty());
        for n in 0..=MAX_ROUTES {
            routes.add(&policy, &format!("d{n}.example"), 1, failed(Cause::Tls, 1));
        }
        assert_eq!(routes.largest().len(), MAX_ROUTES);
    }
}
