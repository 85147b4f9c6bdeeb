//! `sealane dns`: the DNS records to publish.
use crate::{
    Connection, Output,
    commands::{
        receive_and_send::policy::current,
        start::{
            certificate,
            setup::{RELAY_CONFIG, full_name, public_addresses},
        },
    },
    connect::call_error,
    local_config::{self, RelayConfig},
    x509,
};
use anyhow::{bail, ensure};
use clap::{Args, Subcommand};
use sealane_admin_client::{
    acme,
    dns::{has_records, hosts, stored, today},
};
use sealane_dns_records::{Host, PublicKey, Record, records, zone};
use sealane_runtime::pem::PemFile;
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
    let names = args.hostname.iter().map(host_name).collect::<anyhow::Result<Vec<_>>>()?;
    let policy = current(connection).await?;
    if !has_records(&policy, &domain) {
        bail!("{domain} has no Domain or DkimKey document: sealane policy get lists them");
    }
    let relay = args.relay_node.exists();
    let relay = relay.then(|| local_config::read::<RelayConfig>(&args.relay_node));
    let relay = relay.transpose()?;
    let entries = connection.entries()?;
    let usage = certificate::usage(relay.as_ref());
    let acme = acme::in_use(&entries, usage).await.map_err(call_error)?;
    let local = relay.as_ref().map(local_host);
    let hosts = hosts(names, local.as_ref(), acme.as_ref());
    ensure!(!hosts.is_empty(), "the relays' host name is not known on this machine: add --hostname mx.example.org");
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

/// Returns the host of this machine's relay.
pub(crate) fn local_host(relay: &RelayConfig) -> Host {
    Host {
        name: relay.hostname.trim_end_matches('.').to_ascii_lowercase(),
        addresses: Some(public_addresses()),
        keys: keys_in_files(relay),
    }
}

/// Returns the keys of the relay's certificate files. It returns none if one is unreadable, because
/// an incomplete set of TLSA records stops mail.
fn keys_in_files(relay: &RelayConfig) -> Vec<PublicKey> {
    let key = |files: &local_config::CertificateFiles| {
        let chain = PemFile::read(&files.certificate).ok()?.certificates().ok()?;
        Some(PublicKey { spki: x509::public_key(chain.first()?)?, is_kept: false })
    };
    let keys: Option<Vec<_>> = relay.certificate.all().iter().map(key).collect();
    keys.unwrap_or_default()
}
