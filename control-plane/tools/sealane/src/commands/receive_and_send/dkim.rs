//! `sealane dkim`: DKIM signing keys and their DNS records.
mod publication;
mod rotation;

use crate::{
    Connection, Output,
    commands::receive_and_send::policy::{apply::send, current},
    output::{print, table},
};
use anyhow::{Context, ensure};
use clap::{Args, Subcommand, ValueEnum};
use jiff::ToSpan;
use publication::PublicationStatus;
use rotation::{begin, switch};
use sealane_admin_client::dns::{stored, today};
use sealane_dns_records::is_obsolete;
use sealane_wire::v1::{
    self,
    dkim_key::{Algorithm, State},
    document::Kind,
};
use serde_json::{Value, json};
use std::{net::SocketAddr, time::Duration};

/// The interval between DNS checks while waiting for new records.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Subcommand, Debug)]
pub(crate) enum DkimCommand {
    /// List all DKIM keys and their states.
    List,
    /// Print the TXT records to publish, in zone file format.
    Records {
        /// Show only this domain's records.
        domain: Option<String>,
    },
    /// Switch to new DKIM keys once their DNS records are published.
    ///
    /// Generates the keys and prints their records, waits until DNS serves them, and then signs
    /// with the new keys. Keep the old records until the date in the last line of the output,
    /// because mail signed with the old keys may still be in transit.
    ///
    /// If the command is interrupted, run it again: it continues with the same keys.
    ///
    ///   sealane dkim rotate example.org
    #[command(verbatim_doc_comment)]
    Rotate(RotateArgs),
}

#[derive(Args, Debug)]
pub(crate) struct RotateArgs {
    /// The domain of the From field. If it has no keys yet, this creates its first ones.
    domain: String,
    /// Algorithms of the new keys. With both, every message gets two signatures.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "rsa,ed25519")]
    algorithm: Vec<KeyKind>,
    /// Also sign mail from the domain's subdomains.
    #[arg(long)]
    subdomains: bool,
    /// Number of days for which the old records must stay published. Signatures are valid for seven
    /// days.
    #[arg(long, value_name = "DAYS", default_value_t = 8, value_parser = clap::value_parser!(u16).range(0..=3650))]
    keep: u16,
    /// Check DNS only once. If a record is missing, the new keys stay unused until a later run
    /// finds it.
    #[arg(long)]
    no_wait: bool,
    /// The DNS server to query, as address:port. Default: this machine's name servers.
    #[arg(long, alias = "nameserver")]
    name_server: Option<SocketAddr>,
}

#[derive(ValueEnum, Debug, Clone, Copy, PartialEq, Eq)]
enum KeyKind {
    Rsa,
    Ed25519,
}

impl From<KeyKind> for Algorithm {
    fn from(kind: KeyKind) -> Self {
        match kind {
            KeyKind::Rsa => Self::Rsa,
            KeyKind::Ed25519 => Self::Ed25519,
        }
    }
}

fn keys_of(document: v1::Document) -> Option<v1::DkimKeyDocument> {
    match document.kind {
        Some(Kind::DkimKey(x)) => Some(x),
        _ => None,
    }
}

async fn documents(connection: &Connection, domain: Option<&str>) -> anyhow::Result<(u64, Vec<v1::DkimKeyDocument>)> {
    let set = current(connection).await?;
    let wanted = domain.map(stored);
    let all =
        set.documents.into_iter().filter_map(keys_of).filter(|d| wanted.as_ref().is_none_or(|name| *name == d.name));
    Ok((set.revision, all.collect()))
}

/// The state of a DKIM key. A stored key without a state is active.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum KeyState {
    Pending,
    Active,
    Retired,
}

impl KeyState {
    fn of(key: &v1::DkimKey) -> Self {
        match key.state() {
            State::Pending => Self::Pending,
            State::Retired => Self::Retired,
            State::Active | State::Unspecified => Self::Active,
        }
    }

    fn as_str(self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Active => "active",
            Self::Retired => "retired",
        }
    }
}

fn algorithm(key: &v1::DkimKey) -> sealane_dkim::Algorithm {
    match key.algorithm() {
        Algorithm::Ed25519 => sealane_dkim::Algorithm::Ed25519,
        Algorithm::Rsa | Algorithm::Unspecified => sealane_dkim::Algorithm::Rsa,
    }
}

/// Returns the name and the value of a key's TXT record.
fn record(domain: &str, key: &v1::DkimKey) -> (String, String) {
    (format!("{}._domainkey.{domain}", key.selector), sealane_dkim::value(algorithm(key), &key.public_key))
}

fn as_json(document: &v1::DkimKeyDocument, key: &v1::DkimKey) -> Value {
    let (name, value) = record(&document.name, key);
    json!({
        "domain": document.name, "subdomains": document.subdomains, "selector": key.selector,
        "algorithm": algorithm(key).name(), "state": KeyState::of(key).as_str(), "publishedUntil": key.published_until,
        "record": { "name": name, "type": "TXT", "strings": sealane_dkim::strings(&value), "value": value },
    })
}

fn zone_line(domain: &str, key: &v1::DkimKey) -> String {
    let (name, value) = record(domain, key);
    let strings = sealane_dkim::strings(&value).join("\" \"");
    format!("{name}. IN TXT ( \"{strings}\" )")
}

/// Returns the keys whose DNS records must be published, each with its document.
fn published(all: &[v1::DkimKeyDocument]) -> Vec<(&v1::DkimKeyDocument, &v1::DkimKey)> {
    let today = today();
    let pairs = all.iter().flat_map(|d| d.keys.iter().map(move |k| (d, k)));
    pairs.filter(|(_, k)| !is_obsolete(k, today)).collect()
}

fn show_records(all: &[v1::DkimKeyDocument], requested_output: Option<Output>) {
    let records = published(all);
    if requested_output == Some(Output::Json) {
        let records: Vec<Value> = records.iter().map(|(d, k)| as_json(d, k)).collect();
        say!("{}", json!({ "records": records }));
    } else {
        for (d, k) in records {
            say!("{}", zone_line(&d.name, k));
        }
    }
}

pub(crate) async fn run(
    command: DkimCommand,
    connection: &Connection,
    requested_output: Option<Output>,
    output: Output,
) -> anyhow::Result<()> {
    match command {
        DkimCommand::List => {
            let (_, all) = documents(connection, None).await?;
            let keys: Vec<_> = all.iter().flat_map(|d| d.keys.iter().map(move |k| (d, k))).collect();
            let value: Vec<Value> = keys.iter().map(|(d, k)| as_json(d, k)).collect();
            print(output, &json!({ "keys": value }), || {
                let mut t = table(&["DOMAIN", "SELECTOR", "KIND", "STATE", "RECORD"]);
                for (d, k) in keys {
                    let record = match k.state() {
                        State::Retired if is_obsolete(k, today()) => "remove it".to_owned(),
                        State::Retired => format!("until {}", k.published_until),
                        _ => "needed".to_owned(),
                    };
                    let kind = algorithm(k).name();
                    t.add_row([&d.name, &k.selector, kind, KeyState::of(k).as_str(), &record]);
                }
                t.to_string()
            });
            Ok(())
        }
        DkimCommand::Records { domain } => {
            let (_, all) = documents(connection, domain.as_deref()).await?;
            if let Some(domain) = domain {
                ensure!(!all.is_empty(), "{domain} has no keys: `sealane dkim rotate {domain}` makes some");
            }
            show_records(&all, requested_output);
            Ok(())
        }
        DkimCommand::Rotate(args) => rotate(args, connection, requested_output).await,
    }
}

/// Applies a DkimKey document, and returns the new policy revision and the document as stored.
async fn apply(
    connection: &Connection,
    document: v1::DkimKeyDocument,
    expected_revision: u64,
) -> anyhow::Result<(u64, v1::DkimKeyDocument)> {
    let name = document.name.clone();
    let request = v1::PolicyApplyRequest {
        documents: vec![v1::Document { kind: Some(Kind::DkimKey(document)) }],
        expected_revision,
        ..Default::default()
    };
    let applied = send(connection, request).await?;
    // Poll, because the node that answers may not have applied the new revision yet.
    let until = tokio::time::Instant::now() + Duration::from_secs(10);
    loop {
        let (revision, mut all) = documents(connection, Some(&name)).await?;
        match all.pop() {
            Some(stored) if revision >= applied.revision => return Ok((revision, stored)),
            _ if tokio::time::Instant::now() > until => {
                anyhow::bail!("the policy is being changed concurrently: run the same command again")
            }
            _ => tokio::time::sleep(Duration::from_millis(100)).await,
        }
    }
}

async fn rotate(args: RotateArgs, connection: &Connection, requested_output: Option<Output>) -> anyhow::Result<()> {
    let domain = stored(&args.domain);
    let (revision, mut all) = documents(connection, Some(&domain)).await?;
    let old = all.pop().unwrap_or_else(|| v1::DkimKeyDocument { name: domain.clone(), ..Default::default() });
    let kinds = args.algorithm.iter().copied().map(Algorithm::from);
    let wanted = begin(old, kinds, args.subdomains, today());
    let (mut revision, mut document) = apply(connection, wanted, revision).await?;
    let pending = v1::DkimKeyDocument { keys: rotation::pending(&document).cloned().collect(), ..document.clone() };
    let json = requested_output == Some(Output::Json);
    for key in &pending.keys {
        let line = zone_line(&domain, key);
        // In JSON mode, standard output is reserved for the single object printed at the end.
        if json {
            eprintln!("{line}");
        } else {
            say!("{line}");
        }
    }
    loop {
        let missing = missing(args.name_server, &pending).await;
        if missing.is_empty() {
            break;
        }
        if args.no_wait {
            eprintln!(
                "not published yet: {missing}. \
                 Nothing is signed with the new keys: run the same command again once DNS has them"
            );
            if json {
                say!("{}", summary(&document));
            }
            return Ok(());
        }
        eprintln!("waiting for DNS: {missing}");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    // Read the policy again, because it may have changed while we waited for DNS.
    if !args.no_wait {
        let (now, mut all) = documents(connection, Some(&domain)).await?;
        document = all.pop().context("the keys were removed meanwhile")?;
        revision = now;
    }
    let until = today().saturating_add(i32::from(args.keep).days());
    let (_, document) = apply(connection, switch(document, until), revision).await?;
    if json {
        say!("{}", summary(&document));
        return Ok(());
    }
    let of = |wanted: KeyState| {
        let keys = document.keys.iter().filter(|k| KeyState::of(k) == wanted);
        let names: Vec<&str> = keys.map(|k| k.selector.as_str()).collect();
        names.join(" and ")
    };
    say!("{domain} is signed with {}", of(KeyState::Active));
    if !of(KeyState::Retired).is_empty() {
        say!("keep the records of {} until {until}", of(KeyState::Retired));
    }
    Ok(())
}

/// Describes the pending keys whose records are not in DNS yet. Empty if all are published.
async fn missing(server: Option<SocketAddr>, pending: &v1::DkimKeyDocument) -> String {
    let mut missing = Vec::new();
    for key in &pending.keys {
        let (name, _) = record(&pending.name, key);
        match publication::look_up(server, &name, &key.public_key).await {
            PublicationStatus::Published => {}
            found => missing.push(format!("{name}: {found}")),
        }
    }
    missing.join("; ")
}

fn summary(document: &v1::DkimKeyDocument) -> Value {
    let keys = document.keys.iter().map(|k| as_json(document, k));
    json!({ "domain": document.name, "keys": keys.collect::<Vec<_>>() })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn a_txt_record_is_split_into_strings_of_at_most_255_bytes() {
        let key = v1::DkimKey { selector: "s1".into(), public_key: vec![7; 294].into(), ..Default::default() };
        let line = zone_line("a.example", &key);
        let start = "s1._domainkey.a.example. IN TXT ( \"v=DKIM1; k=rsa; p=BwcH";
        assert!(line.starts_with(start) && line.ends_with("\" )"), "{line}");
        assert!(line.split('"').all(|part| part.len() <= 255), "{line}");
        assert_eq!(stored("Bücher.Example."), stored("xn--bcher-kva.example"));
    }
}
