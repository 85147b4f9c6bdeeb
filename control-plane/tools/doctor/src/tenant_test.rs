//! Lets the relays try a tenant, and presents what they have found. The findings name no mail address.
use super::{Finding, fail, ok, relay_health, relay_health::printable, warn};
use sealane_cluster_admin::{Cluster, NODE_TIMEOUT};
use sealane_types::Mailbox;
use sealane_wire::v1::{
    self, relay_health_client::RelayHealthClient, tested_message::Judgement, tested_recipient::Outcome,
};
use std::{collections::BTreeMap, time::Duration};
use tokio::time::{Instant, sleep};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long the nodes may refuse the test. An earlier one keeps them busy for ten seconds after its end.
const START_TIMEOUT: Duration = Duration::from_secs(12);
/// The time for a relay to hear of the test, to run two callouts, and to report.
const CALLOUTS_TIMEOUT: Duration = Duration::from_secs(80);

/// What each relay has found, by its name.
type Results = BTreeMap<String, v1::TenantTestResult>;

/// A test, which lasts for as long as one of its methods runs.
#[derive(Debug)]
pub struct TenantTest<'a> {
    cluster: &'a Cluster,
    request: v1::TenantTest,
}

impl<'a> TenantTest<'a> {
    /// Prepares a test with a `mailbox` that exists in the tenant. `id` must be random.
    pub fn new(cluster: &'a Cluster, mailbox: &Mailbox, id: u64) -> Self {
        Self { cluster, request: v1::TenantTest { id, mailbox: mailbox.to_string() } }
    }

    /// Returns what each relay has found of the route to the tenant.
    pub async fn route(&self) -> Result<Vec<Finding>, String> {
        let results =
            self.poll(CALLOUTS_TIMEOUT, |all| !all.is_empty() && all.values().all(|r| r.known.is_some())).await?;
        if results.is_empty() {
            return Err("no relay is connected".to_owned());
        }
        let findings = results.iter().flat_map(|(relay, result)| match (&result.known, &result.unknown) {
            (Some(known), Some(unknown)) => of_route(relay, known, unknown),
            _ => {
                vec![fail("route", format!("{relay} has not run the test"), "check that it runs, and has this release")]
            }
        });
        Ok(findings.collect())
    }

    /// Waits for a message from the mailbox, and returns how it was judged.
    pub async fn message(&self, timeout: Duration) -> Result<Vec<Finding>, String> {
        let results = self.poll(timeout, |all| all.values().any(|result| !result.messages.is_empty())).await?;
        let found = Vec::from_iter(results.values().flat_map(|result| &result.messages).map(of_message));
        let help =
            "check that the tenant's outbound connector leads to the relays, and that it accepts their certificate";
        Ok(if found.is_empty() { vec![fail("test message", "none has arrived in time", help)] } else { found })
    }

    /// Keeps the test running until the results of the connected relays are `enough`. Returns those of all relays that
    /// were connected meanwhile.
    async fn poll(&self, timeout: Duration, enough: impl Fn(&Results) -> bool) -> Result<Results, String> {
        let start = Instant::now();
        let mut taken_at = start;
        let mut all = Results::new();
        loop {
            let ask = |channel| async move { RelayHealthClient::new(channel).test_tenant(self.request.clone()).await };
            let answers = self.cluster.ask_all(NODE_TIMEOUT, ask).await;
            if !answers.replies.is_empty() {
                taken_at = Instant::now();
            } else if taken_at.elapsed() >= START_TIMEOUT {
                let cause = answers.unreached.first().map_or("", |node| &node.cause);
                return Err(format!("no node has taken the test: {cause}"));
            }
            let connected = Results::from_iter(relay_health::fetch(self.cluster).await.into_iter().map(|report| {
                let result = report.tenant_test.filter(|result| result.id == self.request.id);
                (printable(&report.relay), result.unwrap_or_default())
            }));
            let is_over = enough(&connected) || start.elapsed() >= timeout;
            all.extend(connected);
            if is_over {
                return Ok(all);
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

fn of_route(relay: &str, known: &v1::TestedRecipient, unknown: &v1::TestedRecipient) -> Vec<Finding> {
    let at = format!("{relay} to {}", printable(&known.remote));
    let said = |recipient: &v1::TestedRecipient| format!("{:?}", printable(&recipient.reply));
    let chain = format!("its chain ends at {:?}", printable(&known.root));
    if known.verification.is_empty() {
        let help = "check the route's host, and whether this relay can connect to its port";
        return vec![fail("route", format!("{at}: no session: {}", said(known)), help)];
    }
    let mut all = Vec::new();
    if let Some(why) = known.verification.strip_prefix("failed:") {
        let help = "correct the route's host, or add that root to trustedCas if the provider documents it";
        all.push(fail("certificate", format!("{at}: does not verify: {}; {chain}", printable(why)), help));
        if known.outcome() == Outcome::Unspecified {
            return all;
        }
    } else {
        all.push(ok("certificate", format!("{at}: verifies as {}; {chain}", printable(&known.verification))));
    }
    match known.outcome() {
        Outcome::RelayRefused => {
            let help = "let the inbound connector name the relay's public certificate, and route.clientCertificate too";
            all.push(fail("connector", format!("{at}: refuses this relay: {}", said(known)), help));
            return all;
        }
        Outcome::Unspecified => {
            all.push(fail(
                "known recipient",
                format!("{at}: no answer: {}", said(known)),
                "correct the cause, and try again",
            ));
            return all;
        }
        Outcome::Rejected => {
            let help = "check the mailbox and the route's host, unless the reply names another cause, such as a ban";
            all.push(fail("known recipient", format!("{at}: refused: {}", said(known)), help));
            return all;
        }
        Outcome::Accepted => all.extend([
            ok(
                "connector",
                format!("{at}: lets this relay in, which proves its certificate once the tenant is closed"),
            ),
            ok("known recipient", format!("{at}: accepted")),
        ]),
    }
    all.push(match unknown.outcome() {
        Outcome::Rejected => ok("unknown recipient", format!("{at}: refused: {}", said(unknown))),
        Outcome::Accepted => warn(
            "unknown recipient",
            format!("{at}: accepted, so such mail bounces later, perhaps to a forged sender"),
            "make the domain authoritative in the tenant, or list the recipients in the Domain",
        ),
        Outcome::RelayRefused | Outcome::Unspecified => {
            fail("unknown recipient", format!("{at}: no answer: {}", said(unknown)), "try again")
        }
    });
    all
}

fn of_message(message: &v1::TestedMessage) -> Finding {
    const SUBJECT: &str = "test message";
    let stamps: String = message.stamps.iter().map(|stamp| format!("\n{}", printable(stamp))).collect();
    let because = |what: &str| format!("{what}, because {}{stamps}", printable(&message.reason));
    match message.judgement() {
        Judgement::Own => ok(SUBJECT, format!("counts as the tenant's own{stamps}")),
        Judgement::AutomaticReply => ok(SUBJECT, format!("counts as an automatic reply, which gets DKIM{stamps}")),
        Judgement::Forwarded => warn(
            SUBJECT,
            because("counts as forwarded and is not signed"),
            "see tenant.connectorNetworks and tenant.signAutomaticReplies in docs/tenants.md",
        ),
        Judgement::NoTenant | Judgement::Unspecified => fail(
            SUBJECT,
            because("does not count as the tenant's"),
            "correct tenant.id or tenant.secret of the Submitter",
        ),
        Judgement::NoProvider => fail(
            SUBJECT,
            because("its client does not count as the provider"),
            "correct tenant.certificates, or add the root to trustedCas if the provider documents it",
        ),
    }
}
