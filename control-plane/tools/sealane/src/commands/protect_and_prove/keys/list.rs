//! `sealane keys list`.
use crate::{
    Connection, Output,
    connect::call_error,
    output::{date, now_ms, print, table},
};
use clap::ValueEnum;
use data_encoding::HEXLOWER;
use sealane_admin_client::policy;
use sealane_cluster_admin::{Cluster, NODE_TIMEOUT};
use sealane_content::{Keyring, SigningCertificate};
use sealane_policy::{KeyLookup, PolicySnapshot, ProtectionRule, document_key, user_key_name};
use sealane_policy_check::PolicyKeys;
use sealane_types::{DomainName, displayable};
use sealane_wire::v1::{
    self, document::Kind, evidence_client::EvidenceClient, learnt_key::State, relay_health_client::RelayHealthClient,
};
use serde::Serialize;
use serde_json::json;
use std::collections::BTreeMap;

/// The digits of a fingerprint that the table shows.
const SHOWN_DIGITS: usize = 16;
/// The number of learnt certificates that are in memory at once.
const LEARNT_AT_ONCE: usize = 2000;

#[derive(ValueEnum, Serialize, Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[serde(rename_all = "lowercase")]
pub(crate) enum KeyKind {
    User,
    Domain,
    Partner,
    Dkim,
    Trace,
    Node,
}

#[derive(Serialize, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Row {
    kind: KeyKind,
    owner: String,
    origin: String,
    #[serde(rename = "use")]
    usage: String,
    expires: Option<String>,
    state: &'static str,
    /// A fingerprint in hexadecimal, or the name of a DKIM or trace key.
    id: String,
}

impl Row {
    fn new(kind: KeyKind, owner: &str, origin: &str, usage: &str, id: String) -> Self {
        Self {
            kind,
            owner: owner.to_owned(),
            origin: origin.to_owned(),
            usage: usage.to_owned(),
            expires: None,
            state: "valid",
            id,
        }
    }

    fn until(self, expires_ms: Option<u64>) -> Self {
        let state = if expires_ms.is_some_and(|ms| ms < now_ms()) { "expired" } else { self.state };
        Self { expires: expires_ms.map(date), state, ..self }
    }

    fn of_certificate(kind: KeyKind, owner: &str, origin: &str, own: &SigningCertificate) -> Self {
        let uses = [(own.is_for_signing && kind != KeyKind::Partner, "sign"), (own.is_for_encryption, "encrypt")];
        let uses: Vec<_> = uses.into_iter().filter_map(|(has, name)| has.then_some(name)).collect();
        let usage = format!("S/MIME {}", if uses.is_empty() { "unused".to_owned() } else { uses.join(", ") });
        let [from_ms, until_ms] =
            <[i64; 2]>::from(own.validity).map(|seconds| u64::try_from(seconds).unwrap_or(0).saturating_mul(1000));
        let state = if from_ms > now_ms() { "not yet valid" } else { "valid" };
        Self { state, ..Self::new(kind, owner, origin, &usage, HEXLOWER.encode(&own.fingerprint)) }
            .until(Some(until_ms))
    }
}

fn of_document(document: &v1::Document, revoked: &Revoked) -> Vec<Row> {
    let origin = document_key(document);
    let mut rows = Vec::new();
    let mut add_own = |kind, owner: Option<&str>, keys: &[v1::SmimeKey]| {
        for own in keys.iter().flat_map(|key| SigningCertificate::from_pem(key.certificate_pem.as_bytes())) {
            let owner = owner.or(own.addresses.first().map(String::as_str)).unwrap_or_default();
            rows.push(Row::of_certificate(kind, owner, &origin, &own));
        }
    };
    match &document.kind {
        Some(Kind::UserKey(user)) => add_own(KeyKind::User, Some(&user.name), &user.smime),
        Some(Kind::Protection(x)) => {
            add_own(KeyKind::User, None, &x.smime_users);
            add_own(KeyKind::Domain, Some(&x.name), x.smime.as_slice());
            rows.extend(
                x.openpgp
                    .iter()
                    .map(|_| Row::new(KeyKind::Domain, &x.name, &origin, "OpenPGP sign, encrypt", String::new())),
            );
            for own in SigningCertificate::all(x.recipients_pem.as_bytes()) {
                let row = Row::of_certificate(KeyKind::Partner, &own.addresses[0], &origin, &own);
                rows.push(if revoked.contains(&(x.name.clone(), own.fingerprint)) {
                    Row { state: "revoked", ..row }
                } else {
                    row
                });
            }
            let keyring = Keyring::read(x.recipient_keys.as_bytes()).unwrap_or_default();
            for (owner, fingerprint, ends) in keyring.list() {
                let row = Row::new(KeyKind::Partner, &owner, &origin, "OpenPGP encrypt", HEXLOWER.encode(&fingerprint));
                // A key that is not usable for another reason than its age is revoked.
                let state = if keyring.is_usable(&fingerprint, now_ms() / 1000) { "valid" } else { "revoked" };
                rows.push(Row { state, ..row }.until(ends.map(|seconds| seconds.saturating_mul(1000))));
            }
        }
        Some(Kind::DkimKey(x)) => rows.extend(x.keys.iter().map(|key| Row {
            state: match key.state() {
                v1::dkim_key::State::Pending => "pending",
                v1::dkim_key::State::Retired => "retired",
                v1::dkim_key::State::Active | v1::dkim_key::State::Unspecified => "valid",
            },
            ..Row::new(KeyKind::Dkim, &x.name, &origin, "DKIM sign", key.selector.clone())
        })),
        _ => {}
    }
    rows
}

/// The partners' certificates that a CRL of the policy lists, each as its document's name and its fingerprint.
type Revoked = std::collections::BTreeSet<(String, Vec<u8>)>;

fn revoked(policy: &PolicySnapshot) -> Revoked {
    let mut all = Revoked::new();
    for rule in policy.protections().iter() {
        let x = rule.document();
        let trust = sealane_content::Trust::default();
        let mut certificates = sealane_content::Recipients::from_pem(x.recipients_pem.as_bytes()).unwrap_or_default();
        certificates.revoke(&trust.with_revocations(x.revocations_pem.as_bytes()).unwrap_or_default());
        all.extend(certificates.revoked().map(|fingerprint| (x.name.clone(), fingerprint)));
    }
    all
}

/// `is_trusted` is false if the policy no longer lets a relay use the certificate.
fn of_learnt(key: &v1::LearntKey, is_trusted: bool) -> Row {
    let origin = format!("learnt for {}", key.domain);
    let row = Row::new(KeyKind::Partner, &key.address, &origin, "S/MIME encrypt", HEXLOWER.encode(&key.fingerprint));
    let row = Row { state: if is_trusted { "valid" } else { "not trusted" }, ..row }.until(Some(key.not_after_ms));
    match key.state() {
        State::Usable => row,
        State::Revoked => Row { state: "revoked", ..row },
        State::Blocked => Row { state: "blocked", ..row },
    }
}

/// Returns the learnt certificates of an address, or of all if that is empty, as a relay would judge them now.
async fn all_learnt(cluster: &Cluster, policy: &PolicySnapshot, address: &str) -> anyhow::Result<Vec<Row>> {
    let mut rows = Vec::new();
    let mut entries = cluster.learnt_keys(address).await.map_err(call_error)?;
    entries.retain(v1::LearntKey::is_certificate);
    for listed in entries.chunks(LEARNT_AT_ONCE) {
        let addresses: Vec<_> = listed.iter().map(|key| key.address.clone()).collect();
        let certificates = cluster.learnt_certificates(&addresses).await;
        let keys = PolicyKeys::at(now_ms() / 1000).with_learnt(certificates);
        for key in listed {
            let rule = DomainName::parse(&key.domain).ok().and_then(|domain| policy.protections().of(&domain));
            let learning = rule.map(ProtectionRule::document).filter(|document| document.learning.is_some());
            let is_trusted = learning.is_some_and(|document| keys.has_learnt(document, &key.address) != Some(false));
            rows.push(of_learnt(key, is_trusted));
        }
    }
    Ok(rows)
}

async fn of_traces(cluster: &Cluster) -> anyhow::Result<Vec<Row>> {
    let ask = |channel| async move { EvidenceClient::new(channel).list_trace_keys(v1::ListTraceKeysRequest {}).await };
    let listed = cluster.ask_first(ask).await.map_err(call_error)?;
    let row = |line: &String, usage| {
        let mut parts = line.split('+');
        let name = parts.next().unwrap_or_default();
        let id = parts.next().unwrap_or_default();
        Row::new(KeyKind::Trace, name, "generated", usage, id.to_owned())
    };
    let mut rows: Vec<_> = listed.keys.iter().map(|line| row(line, "sign traces")).collect();
    rows.iter_mut().rev().skip(1).for_each(|earlier| earlier.state = "retired");
    rows.extend(listed.cosigners.iter().map(|line| row(line, "cosign checkpoints")));
    Ok(rows)
}

/// Returns the identities of the processes that are running.
async fn of_nodes(cluster: &Cluster) -> Vec<Row> {
    let ask = |channel| async move {
        RelayHealthClient::new(channel).list_relay_reports(v1::ListRelayReportsRequest {}).await
    };
    let answers = cluster.ask_all(NODE_TIMEOUT, ask).await;
    crate::connect::report_unreached(&answers.unreached);
    let reports = answers.replies.into_iter().flat_map(|reply| reply.reports);
    let relays: BTreeMap<_, _> = reports.map(|report| (report.relay, report.identity_expires_ms)).collect();
    let relays = relays.into_iter().map(|(name, ms)| (name, "relay identity", ms));
    let nodes = cluster
        .survey(NODE_TIMEOUT)
        .await
        .identity_expiries()
        .into_iter()
        .map(|(address, ms)| (address, "control-plane identity", ms));
    let row = |(name, usage, ms): (String, _, u64)| {
        Row::new(KeyKind::Node, &name, "the cluster's CA", usage, String::new()).until((ms > 0).then_some(ms))
    };
    nodes.chain(relays).map(row).collect()
}

pub(super) async fn run(
    owner: Option<&str>,
    kind: Option<KeyKind>,
    connection: &Connection,
    output: Output,
) -> anyhow::Result<()> {
    let cluster = connection.cluster().await?;
    let address = owner.and_then(user_key_name);
    let is_wanted = |this| kind.is_none_or(|wanted| wanted == this);
    let set = policy::current(&cluster).await.map_err(call_error)?;
    let policy = PolicySnapshot::from_wire(&set)?;
    let revoked = revoked(&policy);
    let mut rows: Vec<Row> = set.documents.iter().flat_map(|document| of_document(document, &revoked)).collect();
    if is_wanted(KeyKind::Partner) {
        rows.extend(Box::pin(all_learnt(&cluster, &policy, address.as_deref().unwrap_or_default())).await?);
    }
    if is_wanted(KeyKind::Trace) {
        rows.extend(of_traces(&cluster).await?);
    }
    if is_wanted(KeyKind::Node) {
        rows.extend(Box::pin(of_nodes(&cluster)).await);
    }
    let owner = address.or(owner.map(str::to_lowercase));
    let is_owner = |row: &Row| {
        owner
            .as_ref()
            .is_none_or(|owner| row.owner.to_lowercase() == *owner || row.owner.rsplit('@').next() == Some(owner))
    };
    rows.retain(|row| is_wanted(row.kind) && is_owner(row));
    rows.sort();
    print(output, &json!({ "keys": rows }), || {
        let mut out = table(&["KIND", "OWNER", "ORIGIN", "USE", "EXPIRES", "STATE", "ID"]);
        for row in &rows {
            let kind = format!("{:?}", row.kind).to_lowercase();
            let day = row.expires.as_deref().map_or("-", |at| at.split('T').next().unwrap_or(at));
            let id = if row.kind <= KeyKind::Partner { row.id.get(..SHOWN_DIGITS).unwrap_or("-") } else { &row.id };
            out.add_row([kind.as_str(), &row.owner, &row.origin, &row.usage, day, row.state, id].map(displayable));
        }
        out.to_string()
    });
    Ok(())
}
