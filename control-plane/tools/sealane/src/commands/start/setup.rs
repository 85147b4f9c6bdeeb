//! `sealane setup`, which turns a server with the binaries installed into a mail relay, and the
//! commands that add more machines.
mod acme;
pub(crate) mod automation;
mod backups;
mod comments;
mod config_edit;
pub(crate) mod container;
mod dovecot;
mod files;
mod first_policy;
mod gateway;
pub(crate) mod invite;
pub(crate) mod join;
pub(crate) mod machine;
mod msmtp;
pub(crate) mod notices;
mod options;
mod organisation;
mod own_cluster;
mod plan;
mod postfix;
pub(crate) mod probe;
mod providers;
mod restore;
mod sendmail;
pub(crate) mod services;
mod shared_settings;
mod summary;
mod tenant;
mod volume_key;

pub(crate) use machine::{is_public, public_addresses};
pub(crate) use options::SetupArgs;
pub(crate) use plan::{CA, CONFIG, CONTEXTS, PKI, POLICY, RELAY_CONFIG, public_subject};

use crate::{
    Connection, Output, UsageError,
    commands::{
        operate::{backup::saved_machine, doctor},
        protect_and_prove::pki::CertificateAndKey,
        receive_and_send::policy::{apply::warn, current},
    },
    local_config,
    output::print,
    prompt, x509,
};
use anyhow::{Context, ensure};
use files::{FileOutcome, FileSet, Files, Owner, Target};
use first_policy::FirstPolicy;
use futures_util::future::select_all;
use options::{add_settings, ask_for_missing};
use own_cluster::PolicyFile;
use plan::{Listeners, Machine};
use postfix::{Postfix, StoppedPostfix};
use probe::Probes;
use rand::Rng;
use restore::SavedMachine;
use rustls::{client::verify_server_name, server::ParsedCertificate};
use sealane_dns_records::{Purpose, Record};
use sealane_runtime::{pem::PemFile, server_trust::server_name};
use sealane_types::DomainName;
use sealane_wire::v1;
use shared_settings::SharedSettings;
use std::{
    net::{IpAddr, Ipv4Addr},
    path::{Path, PathBuf},
    time::Duration,
};
use summary::SetupSummary;
use tenant::Tenant;
use tokio::signal::unix::{SignalKind, signal};

/// Timeout for a newly started process to answer on its readiness port.
const START_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for the control plane to bootstrap a cluster.
const BOOTSTRAP_TIMEOUT: Duration = Duration::from_secs(120);
/// Timeout for the relay to load the policy and become ready.
const RELAY_READY_TIMEOUT: Duration = Duration::from_secs(60);
/// Length of a generated alphanumeric password, which gives more than 130 bits of entropy.
const PASSWORD_LEN: usize = 26;

/// The target of an installation: this machine, or an image directory.
#[derive(Debug)]
struct InstallTarget {
    root: PathBuf,
    /// Whether the target is the running system, where processes can be started.
    is_live: bool,
    dry_run: bool,
}

impl InstallTarget {
    fn new(root: Option<&Path>, dry_run: bool) -> anyhow::Result<Self> {
        let root = std::path::absolute(root.unwrap_or(Path::new("/")))?;
        let is_live = root == Path::new("/");
        ensure!(
            !is_live || dry_run || machine::is_root(),
            "run this as root: it writes to /etc and starts services. \
             --dry-run lists the files, --root writes elsewhere"
        );
        Ok(Self { root, is_live, dry_run })
    }

    fn acts(&self) -> bool {
        self.is_live && !self.dry_run
    }

    /// Returns the systemd units, unless a package installed them, and for an image the account
    /// definitions.
    fn system_parts(&self, machine: &Machine, programs: Option<&Path>) -> anyhow::Result<Vec<FileSet>> {
        let packaged = |path: &str| self.root.join(path).exists();
        let mut parts = Vec::new();
        if !packaged("usr/lib/systemd/system/sealane-control-plane.service") {
            parts.extend(plan::units(plan::UNITS, &self.programs(programs)?));
        }
        if !self.is_live {
            parts.extend(plan::accounts(machine));
        }
        Ok(parts)
    }

    /// Returns the units of a timer, unless a package has installed them.
    fn timer_units(&self, units: [(&str, &str); 2], programs: Option<&Path>) -> anyhow::Result<Vec<FileSet>> {
        if units.iter().all(|(name, _)| self.root.join("usr/lib/systemd/system").join(name).exists()) {
            return Ok(Vec::new());
        }
        Ok(plan::units(units, &self.programs(programs)?))
    }

    fn programs(&self, given: Option<&Path>) -> anyhow::Result<String> {
        let folder = match given {
            Some(folder) => folder.to_owned(),
            None if !self.is_live => PathBuf::from("/usr/bin"),
            None => {
                let me = std::env::current_exe().context("locating this program")?;
                me.parent().unwrap_or(Path::new("/usr/bin")).to_owned()
            }
        };
        for name in ["control-plane", "relay-node"] {
            let program = folder.join(name);
            ensure!(
                !self.is_live || program.is_file(),
                "{} is missing: put it beside `sealane`, or name its folder with --programs",
                program.display()
            );
        }
        Ok(folder.display().to_string())
    }
}

fn checked_address(given: Option<IpAddr>) -> IpAddr {
    let mut found = machine::addresses().into_iter();
    given.or_else(|| found.next()).unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST))
}

pub(crate) fn full_name(flag: &str, name: &str) -> anyhow::Result<String> {
    let name = name.trim().trim_end_matches('.').to_ascii_lowercase();
    let parsed = DomainName::parse(&name).with_context(|| format!("{flag} {name:?}"))?;
    ensure!(parsed.is_fully_qualified(), "{flag} {name:?}: give the whole name, such as mx.example.org");
    Ok(name)
}

/// Returns the host and the port of `--route`.
fn split_route(route: &str) -> anyhow::Result<(&str, Option<u16>)> {
    let (host, port) = match route.rsplit_once(':') {
        Some((host, port)) if !host.contains(':') || host.ends_with(']') => {
            let number = port.parse().ok().filter(|number| *number > 0);
            (host, Some(number.with_context(|| format!("--route {route:?}: {port:?} is not a valid port"))?))
        }
        _ => (route, None),
    };
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let is_known = host.parse::<IpAddr>().is_ok() || DomainName::parse(host).is_ok();
    ensure!(is_known, "--route {route:?}: give host or host:port");
    Ok((host, port))
}

/// Reads the SMTP certificate chain and its key, and checks that they match each other and cover
/// `hostname`.
fn public_pair(certificate: &Path, key: Option<&Path>, hostname: &str) -> anyhow::Result<CertificateAndKey> {
    let key = key.context("--certificate needs --key, the file with its key")?;
    let chain = PemFile::read(certificate)?;
    let secret = PemFile::read(key)?;
    let own = chain.with_key(&secret)?;
    let first = own.cert.first().context("the chain is empty")?;
    let info = x509::info(first)?;
    ensure!(
        info.covers(hostname),
        "{}: the certificate is for {}, not for {hostname}",
        certificate.display(),
        info.names.join(", ")
    );
    let text = |file: &PemFile| {
        String::from_utf8(file.bytes().to_vec()).with_context(|| format!("{}: no PEM file", file.path().display()))
    };
    Ok(CertificateAndKey { certificate: text(&chain)?, key: text(&secret)? })
}

fn is_self_signed(certificate: &Path) -> bool {
    x509::first(certificate).and_then(|own| x509::info(&own)).is_ok_and(|info| info.is_self_signed)
}

fn random_text(length: usize) -> String {
    let letters = rand::distr::Alphanumeric;
    let mut random = rand::rng();
    (0..length).map(|_| char::from(random.sample(letters))).collect()
}

fn first_policy(args: &SetupArgs, machine: &Machine, domains: Vec<String>, tenant: Option<Tenant>) -> FirstPolicy {
    FirstPolicy {
        only_sends: false,
        domains,
        route: args.route.clone(),
        tenant,
        letters: args.organisation.field(),
        submitter: args.submitter.clone(),
        default_domain: None,
        has_dovecot: args.dovecot,
        mta_sts_mx: machine.acme.as_ref().map(|_| machine.hostname.clone()),
        certified_name: Some(machine.hostname.clone())
            .filter(|name| args.certificate.as_deref().is_none_or(|file| is_valid_for(file, name))),
    }
}

fn is_valid_for(certificate: &Path, host: &str) -> bool {
    let (Ok(own), Some(name)) = (x509::first(certificate), server_name(host)) else {
        return false;
    };
    ParsedCertificate::try_from(&own).is_ok_and(|own| verify_server_name(&own, &name).is_ok())
}

/// Returns the file of the first policy. Its routes are probed when it is written, which is after the relay's configuration.
fn policy_file(policy: FirstPolicy, postfix: Option<Postfix>, may_probe: bool) -> FileSet {
    FileSet::secret(vec![Target::secret(POLICY, Owner::Root)], move || {
        let password = random_text(PASSWORD_LEN);
        let write =
            |probes: &Probes| postfix.as_ref().map_or_else(|| policy.text(&password, probes), |p| p.policy(probes));
        Ok(vec![probe::safe_policy(write, may_probe)])
    })
}

/// Returns all files for the machine that bootstraps a new cluster.
fn bootstrap_files(
    args: &SetupArgs,
    key: Option<&Path>,
    site: &InstallTarget,
    machine: &Machine,
    policy: &FirstPolicy,
    own_policy: Option<&PolicyFile>,
    postfix: Option<&Postfix>,
) -> anyhow::Result<Vec<FileSet>> {
    let mut parts = machine.first_identities(&site.root);
    parts.extend(match (&args.certificate, &machine.acme) {
        (Some(certificate), _) => {
            let pair = public_pair(certificate, args.certificate_key.as_deref().or(key), &machine.hostname)?;
            Some(plan::given(plan::PUBLIC, Owner::Relay, &pair).replacing())
        }
        (None, Some(acme)) => acme.ca_file(),
        (None, None) => Some(plan::self_signed(&machine.hostname)),
    });
    parts.extend(machine.encrypts.then(|| volume_key::part(&site.root, machine.data)));
    parts.extend(machine.configurations());
    if !args.restore.is_given() {
        parts.extend(args.policy.is_none().then(|| policy_file(policy.clone(), postfix.cloned(), site.acts())));
        parts.push(providers::file());
    }
    parts.push(plan::context(machine));
    parts.extend(site.system_parts(machine, args.programs.as_deref())?);
    if args.sendmail {
        let imported = postfix.map(|postfix| first_policy::documents(&postfix.policy(&Probes::default())));
        let documents = own_policy.map(|file| file.documents.clone()).or(imported).unwrap_or_default();
        parts.extend(sendmail::files(&site.root, machine, &policy.domains, &documents));
    }
    if args.msmtp {
        parts.extend(msmtp::files(&machine.hostname, &policy.domains));
    }
    // Scripts may rely on the positions of the other files in the output.
    parts.push(notices::issued(&site.root, &machine.name));
    parts.extend(notices::units(site, args.programs.as_deref())?);
    if !args.restore.is_given() {
        let postmaster = Vec::from_iter(policy.domains.first().map(|domain| format!("postmaster@{domain}")));
        parts.push(notices::policy_file(if args.notify.is_empty() { &postmaster } else { &args.notify })?);
    }
    if machine.is_automated {
        parts.extend(automation::files(site, args.programs.as_deref())?);
    }
    parts.extend(args.backup.files(site, args.programs.as_deref())?);
    parts.extend(sendmail::forwarder_file(&site.root, &args.forwarder)?);
    Ok(parts)
}

/// Returns the name of the mail server, from the command line or from the backup.
fn hostname(given: Option<&str>, saved: Option<&SavedMachine<'_>>) -> anyhow::Result<String> {
    let given = given.map(|name| full_name("--hostname", name)).transpose()?;
    match (given, saved.map(|saved| &saved.relay.hostname)) {
        (Some(given), Some(saved)) if !given.eq_ignore_ascii_case(saved) => {
            anyhow::bail!("--hostname: the backup has the configuration of {saved}. Leave the option out")
        }
        (Some(name), _) => Ok(name),
        (None, Some(name)) => Ok(name.clone()),
        (None, None) => Err(UsageError("this backup has no configuration: add --hostname".to_owned()).into()),
    }
}

/// The state of the services after an installation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// Only files were written, for an image or a dry run.
    Written,
    /// The services are not running, and there is no systemd to start them.
    NotStarted,
    Running,
}

pub(crate) async fn run(mut args: SetupArgs, connection: &Connection, output: Output) -> anyhow::Result<()> {
    let site = InstallTarget::new(args.root.as_deref(), args.dry_run)?;
    let may_ask = !args.yes && !site.dry_run && prompt::has_terminal();
    let is_new = !Files::below(&site.root)?.exists(POLICY);
    for domain in &mut args.domain {
        *domain = full_name("--domain", domain)?;
    }
    let has_switched = args.from_postfix && site.is_live && services::relay_answers().await;
    ensure!(
        !args.from_postfix || is_new || has_switched || !site.is_live,
        "nothing was changed: {POLICY} is from an earlier switch, and Postfix's settings may have changed since. To \
         import them again, move it and {RELAY_CONFIG} away, and run this command again"
    );
    ensure!(!(has_switched && is_new), "nothing was changed: Sealane runs here already, with a policy of its own");
    let postfix = args.from_postfix.then(|| Postfix::examine(&mut args, &site, may_ask && is_new)).transpose()?;
    if may_ask && is_new && (args.from_postfix || args.tenant.gateway.gateway) {
        ask_for_missing(&mut args)?;
    }
    if args.tenant.gateway.gateway && (args.hostname.is_none() || args.domain.is_empty()) {
        return Err(UsageError("--gateway needs --hostname and --domain".to_owned()).into());
    }
    let Some(postfix) = postfix else {
        return Box::pin(install(args, &site, None, connection, output)).await;
    };
    if !is_new {
        warn([format!("this machine has switched already, so nothing is imported: change {POLICY} instead")]);
        return Box::pin(install(args, &site, Some(&postfix), connection, output)).await;
    }
    eprintln!("{}", postfix.plan());
    ensure!(!may_ask || prompt::agrees("Switch now?")?, "nothing was changed");
    // Ending the installation drops the guard that starts Postfix again.
    let mut signals = [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()].map(signal);
    let interrupted = select_all(signals.iter_mut().flatten().map(|signal| Box::pin(signal.recv())));
    tokio::select! {
        biased;
        _ = interrupted => anyhow::bail!("interrupted"),
        done = Box::pin(install(args, &site, Some(&postfix), connection, output)) => done,
    }
}

async fn install(
    mut args: SetupArgs,
    site: &InstallTarget,
    postfix: Option<&Postfix>,
    connection: &Connection,
    output: Output,
) -> anyhow::Result<()> {
    let backup = args.restore.header()?;
    let saved = backup.as_ref().and_then(|header| header.machine.as_ref()).map(SavedMachine::new).transpose()?;
    let hostname = hostname(args.hostname.as_deref(), saved.as_ref())?;
    let domains = args.domain.clone();
    let route = args.route.take().map(|route| route.strip_prefix("unix:").unwrap_or(&route).to_owned());
    args.route = route.or_else(|| args.dovecot.then(|| dovecot::LMTP.to_owned()));
    args.route.as_deref().filter(|route| !route.starts_with('/')).map(split_route).transpose()?;
    // Another root may be for another machine, whose DNS is not ours.
    let found = if args.root.is_none() { args.tenant.look_up(&domains, args.route.as_deref()).await } else { None };
    let tenant = args.tenant.settings(&domains, args.route.as_deref(), found)?;
    // A mistake in the file is reported before the machine is changed.
    let own_policy = args.policy.as_deref().map(PolicyFile::read).transpose()?;
    let addresses = machine::addresses();
    let mut files = Files::below(&site.root)?;
    args.organisation.check()?;
    let mut machine = Machine {
        name: "1".to_owned(),
        pickup_url: tenant.is_some().then(|| format!("https://{hostname}")),
        hostname,
        address: checked_address(args.address),
        peers: Vec::new(),
        bootstraps: true,
        shards: backup.as_ref().map(|header| header.shards),
        encrypts: volume_key::is_wanted(&files, true),
        is_automated: automation::is_wanted(&files),
        v6: addresses.iter().any(|a| a.is_ipv6() && is_public(a)),
        acme: args.acme.settings(&domains)?,
        listeners: Listeners::All,
        data: plan::DATA,
        shared: SharedSettings::default(),
    };
    let mut unpacked = Vec::new();
    if let Some(saved) = &saved {
        saved.replace_with(&mut machine, args.restore.all_lost).await?;
        prepare(site, &machine).await?;
        unpacked = saved.unpack(&machine, site.dry_run)?;
        // From here on, this is a machine that was set up before.
        files = Files::below(&site.root)?;
        machine.encrypts = volume_key::is_wanted(&files, true);
        machine.is_automated = automation::is_wanted(&files);
        let acme = saved.relay.certificate.acme().filter(|_| !site.dry_run);
        machine.acme = acme.map(acme::AcmeSettings::of).transpose()?.or(machine.acme);
    }
    add_settings(&mut machine, &args, postfix)?;
    let first = first_policy(&args, &machine, domains, tenant);
    let parts =
        bootstrap_files(&args, connection.key.as_deref(), site, &machine, &first, own_policy.as_ref(), postfix)?;
    if args.restore.is_given() {
        files.adopt(if saved.is_some() { saved_machine::FOLDER } else { PKI }, &parts);
    }
    files.refuse_foreign(&parts)?;
    let is_new = !files.exists(POLICY);
    args.dovecot &= is_new || files.wrote(dovecot::DROP_IN);
    files.refuse_foreign(args.dovecot.then(dovecot::drop_in).as_slice())?;
    let switching = postfix.filter(|_| site.acts() && is_new);
    let stopped = if switching.is_some() { Some(StoppedPostfix::stop(machine.has_https()).await?) } else { None };
    prepare(site, &machine).await?;
    let drop_in =
        if args.dovecot { dovecot::connect(&mut files, site.acts(), site.dry_run).await? } else { Vec::new() };
    switching.map(Postfix::check_sockets).transpose()?;
    let mut outcomes = files.write(parts, site.dry_run)?;
    outcomes.extend(drop_in);
    outcomes.retain(|(path, _)| unpacked.iter().all(|(other, _)| other != path));
    outcomes.extend(unpacked);
    if !site.dry_run {
        sendmail::add_forwarders(&files, &args.forwarder)?;
    }
    let stage = start(site, &outcomes).await?;
    // Its configuration may also be a copy from a lost machine.
    let has_sendmail = files.exists(sealane_sendmail::CONFIG_PATH);
    let mut restored = None;
    let mut replicas = 1;
    if stage == Stage::Running {
        let timeout = if machine.bootstraps { BOOTSTRAP_TIMEOUT } else { join::JOIN_TIMEOUT };
        services::until_ready(services::CONTROL, timeout).await?;
        if !machine.bootstraps {
            replicas = own_cluster::status().await?.replicas;
        } else if args.restore.is_given() {
            restored = Some(args.restore.run(&machine, &own_cluster::connection()).await?);
        } else {
            let status = own_cluster::status().await?;
            replicas = status.replicas;
            // Later changes must never be overwritten.
            if status.policy_revision == 0 {
                match &own_policy {
                    Some(policy) => policy.apply_first().await?,
                    None => PolicyFile::read(Path::new(POLICY))?.apply_first().await?,
                }
            } else if switching.is_some() {
                // The cluster has the import of an earlier switch.
                PolicyFile::read(Path::new(POLICY))?.apply_first().await?;
            }
            if !args.notify.is_empty() {
                notices::apply(&args.notify).await?;
            }
        }
        if args.sendmail {
            own_cluster::apply_file(sendmail::POLICY)?;
        }
        if !args.forwarder.is_empty() {
            own_cluster::apply_file(sendmail::FORWARDER_POLICY)?;
        }
        if has_sendmail {
            sendmail::restart()?;
        }
        if args.msmtp {
            own_cluster::apply_file(msmtp::POLICY)?;
        }
        services::until_ready(services::RELAY, RELAY_READY_TIMEOUT).await?;
    }
    stopped.map(StoppedPostfix::replace).transpose()?;
    // The password in a file from an earlier run is not that of another policy.
    let policy = std::fs::read_to_string(files.real(POLICY)).ok();
    let policy = policy.filter(|_| !args.restore.is_given() && own_policy.is_none()).unwrap_or_default();
    let documents = match own_policy {
        Some(policy) => policy.documents,
        None if postfix.is_some() => first_policy::documents(&policy),
        None => [first.domain_documents(), first_policy::egress_documents(&policy)].concat(),
    };
    let mut records = dns_records(&machine, &first.domains, &documents);
    // Only the cluster knows the public halves of DKIM keys.
    records.retain(|record| record.purpose != Purpose::Dkim);
    let mut warnings = probe::warnings(&policy);
    if stage == Stage::Running
        && let Ok(stored) = current(&own_cluster::connection()).await
    {
        let of_cluster = dns_records(&machine, &first.domains, &stored.documents).into_iter();
        records.extend(of_cluster.filter(|record| record.purpose == Purpose::Dkim));
        let weaknesses = probe::still_warned_of(&policy, &stored.documents);
        warnings.retain(|warning| weaknesses.iter().any(|weakness| warning.starts_with(&weakness.text())));
    }
    let summary = SetupSummary {
        outcomes,
        stage,
        dry_run: site.dry_run,
        records,
        keeps_records: postfix.is_some(),
        warnings,
        tenant_steps: first.tenant.as_ref().map(|tenant| tenant.steps(&machine.hostname, &policy)),
        restored,
        replicas,
        login: first_policy::password(&policy)
            .filter(|_| postfix.is_none())
            .map(|password| (args.submitter.clone(), password)),
        sender: first.domains.first().map_or(String::new(), |d| format!("postmaster@{d}")),
        is_self_signed: is_self_signed(&files.real(&format!("{}.crt", plan::PUBLIC))),
        lacks_acme: local_config::read(&files.real(RELAY_CONFIG))
            .is_ok_and(|relay: local_config::RelayConfig| relay.certificate.acme().is_none()),
        machine,
    };
    let advice = if site.dry_run || (args.restore.is_given() && !has_sendmail) {
        ""
    } else if args.msmtp && !args.sendmail {
        msmtp::ADVICE
    } else {
        sendmail::advice(has_sendmail)
    };
    let on_backups = if site.dry_run { String::new() } else { args.backup.advice() };
    let way_back = if postfix.is_some() && site.acts() { postfix::WAY_BACK } else { "" };
    let is_backup_due = stage == Stage::Running && (args.backup.is_given() || saved.is_some());
    let first_backup = if is_backup_due { backups::run_first() } else { Ok(()) };
    let mut value = summary.json();
    let mut text = summary.text() + advice + "\n" + &on_backups + way_back;
    if stage == Stage::Running {
        let (checks, found) = Box::pin(doctor::after_setup(&own_cluster::connection())).await;
        value["checks"] = checks;
        text += &found;
    }
    print(output, &value, || text);
    let unused = args.route.as_ref().filter(|route| !is_new && !policy.is_empty() && !policy.contains(*route));
    warn(unused.map(|route| format!("{POLICY} was kept, and does not name {route}: change the route there")));
    warn(summary.warnings.iter().map(|warning| format!("warning: {warning}")));
    first_backup
}

/// Returns the records to publish for the `domains` of a policy.
fn dns_records(machine: &Machine, domains: &[String], documents: &[v1::Document]) -> Vec<Record> {
    let host = sealane_dns_records::Host {
        name: machine.hostname.clone(),
        addresses: Some(public_addresses()),
        // The key is not final yet, so `sealane dns records` prints the TLSA record later.
        keys: Vec::new(),
    };
    let today = sealane_admin_client::dns::today();
    let mut records = sealane_dns_records::records(&[host], domains, documents, today);
    // The domain may have these already, and a second record would invalidate the first.
    records.retain(|r| !matches!(r.purpose, Purpose::Dmarc | Purpose::TlsReports));
    records
}

/// Checks that the ports are free, and creates the accounts and the data directory, before any file
/// is written.
async fn prepare(site: &InstallTarget, machine: &Machine) -> anyhow::Result<()> {
    if site.acts() {
        if !services::any_answers().await
            && let Err(taken) = services::ports_are_free(machine.has_https())
        {
            // The ports may belong to a relay from an earlier setup that is still starting and does
            // not answer yet.
            let earlier = Path::new(CA).exists();
            if !earlier || !services::any_answers_within(START_TIMEOUT).await {
                return Err(taken);
            }
        }
        services::add_accounts()?;
        files::volume(Path::new(plan::DATA))?;
    }
    Ok(())
}

/// Starts the services with systemd. Without systemd, checks whether they were started by hand.
async fn start(site: &InstallTarget, outcomes: &[(String, FileOutcome)]) -> anyhow::Result<Stage> {
    if !site.acts() {
        return Ok(Stage::Written);
    }
    if services::has_systemd() {
        services::start(&[&plan::unit_names()[..], &automation::timers()].concat())?;
    } else {
        // On a repeated run, the user may have just started the services, so give them time to
        // answer.
        let again = outcomes.iter().all(|(_, outcome)| *outcome != FileOutcome::Written);
        let timeout = if again { START_TIMEOUT } else { Duration::ZERO };
        if !services::any_answers_within(timeout).await {
            return Ok(Stage::NotStarted);
        }
    }
    Ok(Stage::Running)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn names_must_be_fully_qualified_and_are_normalized() {
        assert_eq!(full_name("--hostname", "MX.example.org.").unwrap(), "mx.example.org");
        let error_text = full_name("--hostname", "mx").unwrap_err().to_string();
        assert!(error_text.contains("give the whole name"), "{error_text}");
        assert!(full_name("--domain", "exa mple.org").is_err());
    }

    #[test]
    fn a_route_is_a_host_with_or_without_a_port() {
        for good in ["imap.example.org", "10.0.0.9:2525", "[2001:db8::1]:25", "2001:db8::1"] {
            assert!(split_route(good).is_ok(), "{good}");
        }
        for bad in ["imap.example.org:0", "imap.example.org:smtp", "two words", ""] {
            assert!(split_route(bad).is_err(), "{bad}");
        }
    }
}
