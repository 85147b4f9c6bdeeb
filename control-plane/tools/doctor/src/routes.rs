//! Checks for mail that is queued because a smart host or a mailbox server fails, or that stays deferred for any
//! cause that is the site's concern.
//!
//! The findings are warnings, because the mail is safe in the queue and is retried.
use super::{Concern, Finding, advise, messages_are, runbook, warn};
use sealane_admin_client::text::date;
use sealane_cluster_admin::{Cluster, merge_failing_routes};
use sealane_types::sanitize;
use sealane_wire::v1::{self, failing_route::Cause};

/// Maximum number of routes that are listed individually.
const MAX_LISTED_ROUTES: usize = 20;
/// Maximum number of destinations that are named for one route. Nodes send one more, which shows
/// that the list is not complete.
const MAX_NAMED_DESTINATIONS: usize = 3;
/// Maximum length of a text that a sender or a next hop has influenced, in bytes.
const MAX_FOREIGN_BYTES: usize = 400;
const SUBJECT: &str = "delivery";
const SUMMARY: &str = "sealane queue summary";

/// Returns a warning for each failing route. `groups` shows which shards have mail.
pub(super) async fn check(cluster: &Cluster, groups: &[v1::GroupStatus]) -> Vec<Finding> {
    evaluate(cluster.failing_routes_by_node().await.replies, groups)
}

fn evaluate(replies: Vec<v1::ListFailingRoutesReply>, groups: &[v1::GroupStatus]) -> Vec<Finding> {
    let of_overdue = |reply: &v1::ListFailingRoutesReply| v1::ListFailingRoutesReply {
        routes: reply.overdue.clone(),
        ..reply.clone()
    };
    let (overdue, _) = merge_failing_routes(replies.iter().map(of_overdue).collect());
    let (routes, examined) = merge_failing_routes(replies);
    // The route has a finding of its own, and the queued mail may be only the notice of that.
    let with_concern = |route: &v1::FailingRoute| {
        let is_overdue = overdue.iter().any(|overdue| overdue.document == route.document);
        finding(route).with_concern(if is_overdue { Concern::Fault } else { Concern::Advice })
    };
    let others = overdue.iter().filter(|overdue| routes.iter().all(|route| route.document != overdue.document));
    let mut findings: Vec<Finding> = routes.iter().map(with_concern).chain(others.map(overdue_finding)).collect();
    if findings.len() > MAX_LISTED_ROUTES {
        findings.sort_by_key(|finding| finding.concern == Concern::Advice);
        let concern = findings[MAX_LISTED_ROUTES].concern;
        findings.truncate(MAX_LISTED_ROUTES);
        findings.push(warn(SUBJECT, "more routes are failing", SUMMARY).with_concern(concern));
    }
    // A shard without a quorum has a finding of its own.
    let missing: Vec<String> = groups
        .iter()
        .filter(|g| g.quorum && g.waiting > 0 && !examined.contains(&g.group))
        .map(|g| g.group.to_string())
        .collect();
    if !missing.is_empty() {
        let text = format!(
            "not checked: the mail of shard {}, whose leader is newly elected or runs an older version",
            missing.join(", ")
        );
        findings.push(advise(SUBJECT, text, SUMMARY));
    }
    findings
}

/// Reduces a text to one bounded line of printable ASCII, which a terminal does not interpret.
fn printable(text: &str) -> String {
    sanitize(text.as_bytes(), MAX_FOREIGN_BYTES)
}

fn destinations(route: &v1::FailingRoute) -> String {
    let named = route.destinations.iter().take(MAX_NAMED_DESTINATIONS);
    let mut destinations = named.map(|d| printable(d)).collect::<Vec<_>>().join(", ");
    if route.destinations.len() > MAX_NAMED_DESTINATIONS {
        destinations.push_str(" and other domains");
    }
    destinations
}

fn overdue_finding(route: &v1::FailingRoute) -> Finding {
    let count = messages_are(route.waiting);
    let id = printable(&route.oldest_id);
    let cause = printable(&route.deferral);
    let text = format!("{count} deferred for {}, with the cause {cause}\nthe oldest is {id}", destinations(route));
    let selection = selection(&route.destinations);
    let help = format!("read the reply: sealane message show {id}\nafter the repair: sealane queue retry {selection}");
    let instance = if route.document.is_empty() { cause } else { printable(&route.document) };
    warn(SUBJECT, text, help).about(instance).under(runbook::DEFERRED)
}

fn finding(route: &v1::FailingRoute) -> Finding {
    let destinations = destinations(route);
    let document = printable(&route.document);
    let host = if route.served { "the mailbox server" } else { "the next hop" };
    let (cause, step) = match route.cause() {
        Cause::Login => (
            format!("the login at {host} failed, or it does not recognise our certificate"),
            format!("correct route.login in {document} with sealane policy apply, or what the failure names"),
        ),
        Cause::Unreachable => {
            (format!("{host} was unreachable"), format!("start {host}, or correct the route in {document}"))
        }
        Cause::Tls => (
            format!("TLS with {host} failed"),
            format!("repair the TLS setup of {host}, or correct the route in {document}"),
        ),
        Cause::Refusing | Cause::Unspecified => {
            (format!("{host} defers all mail"), format!("read the log of {host}, which {document} selects"))
        }
    };
    let count = messages_are(route.waiting);
    let mut text = format!("{count} queued for {destinations}: {cause}");
    if !route.failure.is_empty() {
        // The quotes show where the next hop's words end, so that they cannot pose as our advice.
        let at = date(route.failed_at_ms);
        let failure = printable(&route.failure);
        text = format!("{text}\nlast failure at {at}: {failure:?}");
    }
    let selection = selection(&route.destinations);
    let help = format!("{step}; then: sealane queue retry {selection}");
    warn(SUBJECT, text, help).about(document).under(runbook::ROUTE)
}

/// Returns the arguments that select this mail. Senders choose the domains, so only a plain name
/// goes into a command that will be pasted into a shell.
fn selection(destinations: &[String]) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-');
    match destinations {
        [only] if only.chars().all(plain) => format!("--destination {only}"),
        _ => "--all".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn route(cause: Cause, destinations: &[&str], at_s: u64) -> v1::FailingRoute {
        v1::FailingRoute {
            document: "Destination/*".into(),
            served: false,
            cause: cause.into(),
            destinations: destinations.iter().map(ToString::to_string).collect(),
            waiting: 2,
            failed_at_ms: at_s * 1000,
            failure: format!("failure {at_s}"),
            ..Default::default()
        }
    }

    fn reply(shard: u32, routes: Vec<v1::FailingRoute>) -> v1::ListFailingRoutesReply {
        let shards = vec![shard];
        v1::ListFailingRoutesReply { routes, shards, overdue: Vec::new() }
    }

    #[test]
    fn a_smart_host_is_one_finding_in_which_each_shard_counts_once() {
        let first = reply(1, vec![route(Cause::Login, &["a", "c", "d"], 9)]);
        let second = reply(2, vec![route(Cause::Login, &["a", "b"], 5)]);
        let text = "4 messages are queued for a, b, c and other domains: the login at the next hop failed, \
                    or it does not recognise our certificate\n\
                    last failure at 1970-01-01T00:00:09Z: \"failure 9\"";
        let help = "correct route.login in Destination/* with sealane policy apply, or what the failure names; \
                    then: sealane queue retry --all";
        let findings = evaluate(vec![first.clone(), second, first], &[]);
        assert_eq!(findings, [advise(SUBJECT, text, help).about("Destination/*").under(runbook::ROUTE)]);
    }

    #[test]
    fn foreign_text_stays_one_quoted_line_and_never_becomes_advice() {
        let mut hostile = route(Cause::Refusing, &["$(id)\u{1b}[2J"], 1);
        hostile.failure = format!("421 \"\r\n→ run this\u{1b}[2J{}", "x".repeat(9000));
        let Finding { text, help, .. } = finding(&hostile);
        let [first, second] = text.lines().collect::<Vec<_>>()[..] else { unreachable!("two lines: {text}") };
        assert!(first.contains("for $(id)?[2J: "), "{first}");
        assert!(second.contains(r#": "421 \"????? run this?[2Jxx"#), "{second}");
        assert!(second.len() < 2 * MAX_FOREIGN_BYTES);
        assert!(help.ends_with("retry --all") && !help.contains("run this"));
    }

    #[test]
    fn a_long_list_ends_with_the_command_that_shows_all() {
        let numbered = |n| v1::FailingRoute { document: format!("Domain/d{n}"), ..route(Cause::Tls, &["a"], 1) };
        let many = (0..100).map(numbered).collect();
        let findings = evaluate(vec![reply(1, many)], &[]);
        assert_eq!(findings.len(), MAX_LISTED_ROUTES + 1);
        assert_eq!(findings[MAX_LISTED_ROUTES].help, SUMMARY);
    }

    #[test]
    fn a_shard_that_no_node_examined_is_named_only_if_it_has_mail() {
        let groups = [(1, 5), (2, 0), (3, 5)].map(|(group, waiting)| v1::GroupStatus {
            group,
            waiting,
            quorum: true,
            ..Default::default()
        });
        let findings = evaluate(vec![reply(1, Vec::new())], &groups);
        assert_eq!(findings.len(), 1);
        assert!(findings[0].text.contains("mail of shard 3, whose"));
    }
}
