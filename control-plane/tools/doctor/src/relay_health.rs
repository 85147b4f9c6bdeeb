//! Presents what the relays report: whether they validate DNSSEC, and which directories, hooks and callouts fail.
//!
//! The findings are warnings. Older relays and nodes have no reports, and cause no findings.
use super::{Concern, Finding, advise, fail, ok, runbook, under, warn};
use crate::finding::at_most;
use sealane_cluster_admin::{Cluster, NODE_TIMEOUT};
use sealane_policy::{document_key, trusts_addresses};
use sealane_types::sanitize;
use sealane_wire::v1::{
    self,
    relay_health_client::RelayHealthClient,
    relay_report::{ClientAddress, Dnssec},
};
use std::collections::BTreeMap;

/// Maximum number of relays that one finding names.
const MAX_NAMED_RELAYS: usize = 5;
/// Maximum number of failures of directories that are listed.
const MAX_LISTED_FAILURES: usize = 20;
/// Maximum length of a text from a relay, in bytes.
const MAX_FOREIGN_BYTES: usize = 400;

/// Returns one report for each relay that any node has one of.
pub(super) async fn fetch(cluster: &Cluster) -> Vec<v1::RelayReport> {
    let ask = |channel| async move {
        let mut client = RelayHealthClient::new(channel);
        client.list_relay_reports(v1::ListRelayReportsRequest {}).await
    };
    let replies = cluster.ask_all(NODE_TIMEOUT, ask).await.replies;
    let reports = replies.into_iter().flat_map(|reply| reply.reports);
    let by_relay: BTreeMap<_, _> = reports.map(|r| (r.relay.clone(), r)).collect();
    by_relay.into_values().collect()
}

/// Returns the findings about DNSSEC, directories, hooks and callouts. Relays that report the same share one.
pub fn check(reports: &[v1::RelayReport]) -> Vec<Finding> {
    let mut all = dnssec(reports);
    all.extend(under(runbook::SERVICE, [directories(reports), hooks(reports), callouts(reports)].concat()));
    all.extend(under(runbook::TENANT, untrusted_providers(reports)));
    all
}

pub(super) fn printable(text: &str) -> String {
    sanitize(text.as_bytes(), MAX_FOREIGN_BYTES)
}

fn named(relays: &[&v1::RelayReport]) -> String {
    let names = relays.iter().take(MAX_NAMED_RELAYS);
    let names: Vec<String> = names.map(|report| printable(&report.relay)).collect();
    match relays.len() - names.len() {
        0 => names.join(", "),
        more => format!("{} and {more} more", names.join(", ")),
    }
}

fn dnssec(reports: &[v1::RelayReport]) -> Vec<Finding> {
    const SUBJECT: &str = "DNSSEC";
    let mut by_state: BTreeMap<Dnssec, Vec<&v1::RelayReport>> = BTreeMap::new();
    for report in reports {
        by_state.entry(report.dnssec()).or_default().push(report);
    }
    let finding = |(state, relays): (Dnssec, Vec<&v1::RelayReport>)| {
        let names = named(&relays);
        let off = format!("validation is off at {names}, so DANE is not checked");
        Some(match state {
            Dnssec::Unspecified => return None,
            Dnssec::Validated => ok(SUBJECT, format!("validation is on at {names}")).with_concern(Concern::FaultIfLost),
            Dnssec::Delegated => ok(
                SUBJECT,
                format!("validation is left to the name servers of {names}; whether they validate is not checked"),
            ),
            Dnssec::Ignored => {
                advise(SUBJECT, format!("{off}: resolver.dnssec is ignore"), "set resolver.dnssec to auto or require")
            }
            Dnssec::Unavailable => warn(
                SUBJECT,
                format!("{off}: {}", printable(&relays.first()?.dnssec_cause)),
                "use name servers for which `dig +dnssec . DNSKEY` shows RRSIG records",
            )
            .with_concern(Concern::FaultIfLost),
        })
    };
    by_state.into_iter().filter_map(finding).collect()
}

/// Returns the finding for a hook of which `failure` is true, such as "it refuses connections".
pub fn hook_failure(hook: &str, failure: &str, fails_open: bool) -> Finding {
    let effect = if fails_open { "its mail passes unchecked" } else { "its mail is deferred" };
    warn("hook", format!("{hook}: {failure}, so {effect}"), "start or repair it, or correct `checks.hooks`")
        .about(hook)
        .under(runbook::SERVICE)
}

/// Returns the finding for a port of a relay or of a control-plane node.
pub(super) fn closed_port(node: &str, port: &v1::ClosedPort) -> Finding {
    let [node, setting, address, cause] = [node, &port.setting, &port.address, &port.cause].map(printable);
    let text = format!("{node} cannot open {address} for {setting}: {cause}");
    let help = "stop the program that `ss -ltnp` names there, or correct the setting. The port is tried again";
    let finding =
        if setting.starts_with("listeners.") { fail("listener", text, help) } else { warn("listener", text, help) };
    finding.about(format!("{node} {setting}")).under(runbook::PORT)
}

pub(super) fn issuers(reports: &[v1::RelayReport]) -> Vec<Finding> {
    let failures = reports.iter().flat_map(|report| report.issuer_failures.iter().map(move |f| (f, &report.relay)));
    let by_issuer: BTreeMap<_, _> = failures.map(|(f, relay)| (&f.issuer, [&f.issuer, relay, &f.cause])).collect();
    let finding = |texts: [&String; 3]| {
        let [issuer, relay, cause] = texts.map(|text| printable(text));
        let text = format!("{issuer}: {relay} cannot load its keys, so logins with new ones fail: {cause:?}");
        warn("token issuer", text, "repair the issuer's server, or correct `login.issuers.keys`").about(issuer)
    };
    at_most(MAX_LISTED_FAILURES, by_issuer.into_values().map(finding))
}

/// Returns a finding for each document that trusts clients by an address which the relays do not see.
pub(super) fn address_trust(reports: &[v1::RelayReport], policy: &[v1::Document]) -> Vec<Finding> {
    const SUBJECT: &str = "trust by address";
    const HELP: &str = "let these clients log in, and remove their networks from the document";
    let any = |state| reports.iter().any(|report| report.client_address() == state);
    let finding = |document: &v1::Document| {
        let key = printable(&document_key(document));
        let text = |effect| format!("{key} trusts addresses, but the relays see that of a proxy or a node: {effect}");
        let finding = if any(ClientAddress::Lost) {
            fail(SUBJECT, text("anybody may be trusted, as by an open relay"), HELP)
        } else if any(ClientAddress::LostInside) {
            warn(SUBJECT, text("whoever can reach the port may be trusted"), HELP)
        } else if any(ClientAddress::Ignored) {
            warn(SUBJECT, text("no client is trusted"), HELP)
        } else {
            return None;
        };
        Some(finding.about(key))
    };
    at_most(MAX_LISTED_FAILURES, policy.iter().filter(|document| trusts_addresses(document)).filter_map(finding))
}

pub(super) fn completed_hosts(reports: &[v1::RelayReport]) -> Vec<Finding> {
    let hosts = reports.iter().flat_map(|report| &report.completed_hosts);
    let hosts: BTreeMap<_, _> = hosts.map(|one| (printable(&one.host), printable(&one.completed))).collect();
    let finding = |(host, completed): (String, String)| {
        let text = format!("mail for {host} goes to {completed}, because a search domain has completed the name");
        let help = format!("write the route with a final dot: `{host}.`, or `{completed}.` if that is meant");
        warn("search domain", text, &help).about(host)
    };
    at_most(MAX_LISTED_FAILURES, hosts.into_iter().map(finding))
}

fn untrusted_providers(reports: &[v1::RelayReport]) -> Vec<Finding> {
    let providers = reports.iter().filter_map(|report| report.untrusted_provider.as_ref());
    let roots: BTreeMap<_, _> = providers.map(|provider| (&provider.submitter, &provider.root)).collect();
    let finding = |(submitter, root): (&String, &String)| {
        let document = format!("Submitter/{}", printable(submitter));
        let text = format!(
            "{document}: outgoing mail is deferred, because the certificate of a host in the provider's networks does \
             not verify. It has expired, or its root is not trusted: {:?}",
            printable(root)
        );
        let help =
            "check the clock. If the provider documents that root and it is new, add it to trustedCas within a day";
        warn("tenant", text, help).about(document)
    };
    at_most(MAX_LISTED_FAILURES, roots.into_iter().map(finding))
}

fn callouts(reports: &[v1::RelayReport]) -> Vec<Finding> {
    let failures = reports.iter().flat_map(|report| &report.callout_failures);
    let by_document: BTreeMap<_, _> = failures.map(|failure| (&failure.document, &failure.cause)).collect();
    let finding = |(document, cause): (&String, &String)| {
        let document = printable(document);
        let text = format!(
            "{document}: incoming mail is deferred, because its recipients cannot be checked\n{:?}",
            printable(cause)
        );
        warn("callout", text, "repair the mailbox server or the route, or list the recipients in that document")
            .about(document)
    };
    at_most(MAX_LISTED_FAILURES, by_document.into_iter().map(finding))
}

fn hooks(reports: &[v1::RelayReport]) -> Vec<Finding> {
    let mut by_hook: BTreeMap<(&str, bool), (&str, Vec<&v1::RelayReport>)> = BTreeMap::new();
    for report in reports {
        for f in &report.hook_failures {
            let entry = by_hook.entry((&f.hook, f.fails_open));
            entry.or_insert((&f.cause, Vec::new())).1.push(report);
        }
    }
    let mut all = Vec::new();
    for ((hook, fails_open), (cause, relays)) in by_hook {
        let failure = format!("the latest call failed at {} with {:?}", named(&relays), printable(cause));
        all.push(hook_failure(&printable(hook), &failure, fails_open));
    }
    at_most(MAX_LISTED_FAILURES, all)
}

fn directories(reports: &[v1::RelayReport]) -> Vec<Finding> {
    const SUBJECT: &str = "directory";
    let mut by_failure: BTreeMap<[&str; 3], Vec<&v1::RelayReport>> = BTreeMap::new();
    for report in reports {
        for f in &report.directory_failures {
            let key = [&f.directory, &f.server, &f.cause].map(String::as_str);
            by_failure.entry(key).or_default().push(report);
        }
    }
    let mut all = Vec::new();
    for (failure, relays) in &by_failure {
        let [directory, server, cause] = failure.map(printable);
        let what = match server.as_str() {
            "" => "the latest look-up".to_owned(),
            server => format!("the latest attempt to use {server}"),
        };
        // The quotes show where the server's words end, so that they cannot pose as our advice.
        let text = format!("Directory/{directory}: {what} failed at {}: {cause:?}", named(relays));
        let help = "repair the server, or correct the document: mail and logins that get no answer are deferred";
        all.push(warn(SUBJECT, text, help).about(directory));
    }
    at_most(MAX_LISTED_FAILURES, all)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Severity;

    fn report(relay: &str, dnssec: Dnssec) -> v1::RelayReport {
        v1::RelayReport {
            relay: relay.into(),
            dnssec: dnssec.into(),
            dnssec_cause: "no signatures".into(),
            ..Default::default()
        }
    }

    #[test]
    fn relays_that_do_not_validate_are_named_with_the_cause() {
        let found = check(&[
            report("a", Dnssec::Validated),
            report("b", Dnssec::Unavailable),
            report("c", Dnssec::Validated),
            report("d", Dnssec::Unspecified),
        ]);
        let found: Vec<_> = found.iter().map(|f| (f.severity, &*f.text)).collect();
        let off = "validation is off at b, so DANE is not checked: no signatures";
        assert_eq!(found, [(Severity::Ok, "validation is on at a, c"), (Severity::Warn, off)]);
    }

    #[test]
    fn trust_by_an_address_that_anybody_can_get_is_a_failure() {
        let text =
            "kind: Submitter\nname: pods\nnetworks: 10.0.0.0/8\nsenders: '*'\n---\nkind: Domain\nname: a.example";
        let policy = sealane_policy::parse_with_passwords(text, "t").map(|parsed| parsed.0).unwrap_or_default();
        for (address, expected) in [
            (ClientAddress::Kept, None),
            (ClientAddress::Lost, Some(Severity::Fail)),
            (ClientAddress::LostInside, Some(Severity::Warn)),
        ] {
            let reports = [v1::RelayReport { client_address: address.into(), ..Default::default() }];
            let found = Vec::from_iter(address_trust(&reports, &policy).iter().map(|finding| finding.severity));
            assert_eq!(found, Vec::from_iter(expected));
        }
    }

    #[test]
    fn a_failing_directory_is_one_warning_that_quotes_the_server() {
        let failing = |relay| v1::RelayReport {
            directory_failures: vec![v1::DirectoryFailure {
                directory: "corp".into(),
                server: "dc1:636".into(),
                cause: "busy\n\u{1b}[2J".into(),
            }],
            ..report(relay, Dnssec::Unspecified)
        };
        let found = check(&[failing("a"), failing("b")]);
        let found: Vec<_> = found.iter().map(|f| (f.severity, &*f.text)).collect();
        let text = "Directory/corp: the latest attempt to use dc1:636 failed at a, b: \"busy??[2J\"";
        assert_eq!(found, [(Severity::Warn, text)]);
    }
}
