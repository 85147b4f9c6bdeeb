//! `sealane dns`: the DNS records to publish.
use crate::{
    Connection, Output, certificate,
    dkim::{stored, today},
    local_config::{self, RelayConfig},
    policy::current,
    setup::{RELAY_CONFIG, full_name, public_addresses},
    x509,
};
use anyhow::{bail, ensure};
use clap::{Args, Subcommand};
use sealane_dns_records::{Host, PublicKey, Record, records, zone};
use sealane_runtime::pem::PemFile;
use sealane_wire::v1::{self, document::Kind};
use serde_json::{Value, json};
use std::path::PathBuf;

#[derive(Subcommand, Debug)]
pub(crate) enum DnsCommand {
    /// Print every record to publish for a domain, in zone file format.
    ///
    /// These are MX, SPF, DKIM, DMARC, MTA-STS, TLS-RPT, TLSA and SRV records. `sealane doctor`
    /// checks what is published.
    ///
    ///   sealane dns records example.org
    #[command(verbatim_doc_comment)]
    Records(RecordsArgs),
}

#[derive(Args, Debug)]
pub(crate) struct RecordsArgs {
    /// A domain that has a Domain or a DkimKey document.
    domain: String,
    /// A host name of the relays; may be given several times. Default: those of all relays if they
    /// use ACME, or else that of this machine's relay node.
    #[arg(long, value_name = "NAME")]
    hostname: Vec<String>,
    /// Configuration of this machine's relay node.
    #[arg(long, value_name = "FILE", default_value = RELAY_CONFIG)]
    relay_node: PathBuf,
}

pub(crate) async fn run(
    DnsCommand::Records(args): DnsCommand,
    connection: &Connection,
    requested_output: Option<Output>,
) -> anyhow::Result<()> {
    let domain = stored(args.domain.trim().trim_end_matches('.'));
    ensure!(
        !domain.starts_with('.'),
        "{domain} stands for subdomains and has no records of its own: name a subdomain, such as \
         sub{domain}"
    );
    let host_name = |n: &String| full_name("--hostname", &stored(n.trim().trim_end_matches('.')));
    let names = args.hostname.iter().map(host_name);
    let names = names.collect::<anyhow::Result<Vec<_>>>()?;
    let policy = current(connection).await?;
    let covers = |document: &v1::Document| match &document.kind {
        Some(Kind::Domain(d)) => d.name.starts_with('.') && domain.ends_with(d.name.as_str()),
        _ => false,
    };
    if !domains(&policy).contains(&domain) && !policy.documents.iter().any(covers) {
        bail!("{domain} has no Domain or DkimKey document: sealane policy get lists them");
    }
    let relay = args.relay_node.exists();
    let relay = relay.then(|| local_config::read::<RelayConfig>(&args.relay_node));
    let relay = relay.transpose()?;
    let acme = certificate::in_use(connection, relay.as_ref()).await?;
    let hosts = hosts(names, relay.as_ref(), acme.as_ref());
    ensure!(
        !hosts.is_empty(),
        "the relays' host name is not known on this machine: add --hostname mx.example.org"
    );
    let all = records(&hosts, &[domain], &policy.documents, today());
    // Zone file lines are the default even in a pipe, so that they can be appended to one.
    match requested_output {
        Some(Output::Json) => say!("{}", json!({ "records": as_json(&all) })),
        Some(Output::Table) | None => say!("{}", zone(&all)),
    }
    Ok(())
}

pub(crate) fn as_json(records: &[Record]) -> Vec<Value> {
    let one = |r: &Record| {
        json!({
            "name": r.name, "type": r.data.type_name(), "data": r.data.to_string(), "note": r.note,
            "purpose": r.purpose.as_str(),
        })
    };
    records.iter().map(one).collect()
}

/// Returns the domains that the policy serves or signs for, in order. A pattern for subdomains has
/// no records of its own.
pub(crate) fn domains(policy: &v1::PolicySet) -> Vec<String> {
    let name = |document: &v1::Document| match &document.kind {
        Some(Kind::Domain(d)) => Some(d.name.clone()),
        Some(Kind::DkimKey(d)) => Some(d.name.clone()),
        _ => None,
    };
    let mut names: Vec<String> = policy.documents.iter().filter_map(name).collect();
    names.retain(|name| !name.starts_with('.'));
    names.sort();
    names.dedup();
    names
}

/// Returns what is known about the hosts in `names` or, if that is empty, about all known hosts.
pub(crate) fn hosts(
    mut names: Vec<String>,
    relay: Option<&RelayConfig>,
    acme: Option<&v1::AcmeState>,
) -> Vec<Host> {
    let own_name = relay.map(|r| r.hostname.trim_end_matches('.').to_ascii_lowercase());
    if names.is_empty() {
        let announced = acme.iter().flat_map(|state| &state.hosts);
        names.extend(announced.filter(|h| h.is_hostname).map(|h| h.name.clone()));
        names.extend(own_name.clone().filter(|own| !names.contains(own)));
    }
    let shared_key = acme.filter(|state| !state.public_key.is_empty());
    let shared_key = shared_key.map(|state| PublicKey {
        spki: state.public_key.to_vec(),
        is_kept: true,
    });
    let host = |name: String| {
        let local = relay.filter(|_| own_name.as_ref() == Some(&name));
        let keys = local.into_iter().flat_map(keys_in_files);
        Host {
            addresses: local.map(|_| public_addresses()),
            keys: keys.chain(shared_key.clone()).collect(),
            name,
        }
    };
    names.into_iter().map(host).collect()
}

/// Returns the keys of the relay's certificate files. It returns none if one is unreadable, because
/// an incomplete set of TLSA records stops mail.
fn keys_in_files(relay: &RelayConfig) -> Vec<PublicKey> {
    let key = |files: &local_config::CertificateFiles| {
        let chain = PemFile::read(&files.certificate)
            .ok()?
            .certificates()
            .ok()?;
        Some(PublicKey {
            spki: x509::public_key(chain.first()?)?,
            is_kept: false,
        })
    };
    let keys: Option<Vec<_>> = relay.certificate.all().iter().map(key).collect();
    keys.unwrap_or_default()
}
