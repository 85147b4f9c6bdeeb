//! The options of `sealane setup`, the questions for those that are missing, and the settings that they add.
use super::{
    acme, backups, full_name, organisation,
    plan::{Machine, RELAY_CONFIG},
    postfix::Postfix,
    restore,
    shared_settings::Fields,
    tenant,
};
use crate::prompt;
use anyhow::Context;
use clap::Args;
use sealane_config::{control::ControlPlaneConfig, relay::RelayNodeConfig};
use sealane_types::Mailbox;
use std::{net::IpAddr, path::PathBuf};

/// Where rspamd's normal worker listens by default.
pub(super) const RSPAMD_URL: &str = "http://127.0.0.1:11333/checkv2";

#[derive(Args, Debug)]
pub(crate) struct SetupArgs {
    /// The name of this mail server, as in its MX record.
    #[arg(long, value_name = "NAME", required_unless_present_any = ["restore", "from_postfix", "gateway"])]
    pub(super) hostname: Option<String>,
    /// A domain to relay mail for; may be given several times.
    #[arg(long, value_name = "DOMAIN", required_unless_present_any = ["restore", "from_postfix", "gateway"])]
    pub(super) domain: Vec<String>,
    /// Your mailbox server, which receives the mail for your domains: host, host:port, or the path of an LMTP socket. It
    /// is tried, and then asked for each recipient and held to its certificate if that works.
    #[arg(long, value_name = "HOST")]
    pub(super) route: Option<String>,
    /// Take the place of this machine's Postfix, with its domains, aliases, rules, smart host, DKIM keys, Dovecot and
    /// rspamd. It shows what it would do, and on a terminal asks. If anything fails, Postfix runs again.
    #[arg(long, conflicts_with_all = ["route", "submitter", "policy", "restore", "provider", "msmtp", "relay_settings"])]
    pub(super) from_postfix: bool,
    /// With --from-postfix: let the clients in `mynetworks` go on sending without a login.
    #[arg(long, requires = "from_postfix")]
    pub(super) mynetworks: bool,
    /// Deliver to this machine's Dovecot unless --route is given, and let its users log in. This writes a file into
    /// /etc/dovecot/conf.d.
    #[arg(long, conflicts_with_all = ["policy", "restore", "provider", "from_postfix"])]
    pub(super) dovecot: bool,
    /// Have rspamd scan incoming mail, which is deferred while it is down. Default: that of this machine.
    #[arg(long, value_name = "URL", num_args = 0..=1, default_missing_value = RSPAMD_URL, conflicts_with = "restore")]
    pub(super) rspamd: Option<String>,
    /// Keep the records for proofs of delivery for this time, such as 400d. Default: 7d.
    #[arg(long, value_name = "TIME", conflicts_with = "restore", value_parser = time_span)]
    pub(super) keep_proofs: Option<String>,
    /// The first user or application that may send outgoing mail. Its password is generated.
    #[arg(long, value_name = "NAME", default_value = "app")]
    pub(super) submitter: String,
    /// An address that is told when mail stops; may be given several times. Name one outside your domains too.
    /// Default: the postmaster of the first domain.
    #[arg(long, value_name = "ADDRESS", value_delimiter = ',', conflicts_with = "restore")]
    pub(super) notify: Vec<String>,
    /// Start with this policy file, instead of writing a first one. No mail is accepted before it is
    /// in force, so use it on a machine to which your MX record already leads.
    #[arg(
        long,
        value_name = "FILE",
        conflicts_with_all = ["route", "submitter", "restore", "microsoft_365", "google_workspace"]
    )]
    pub(super) policy: Option<PathBuf>,
    /// Add the fields in this file to the relay node's configuration, such as `checks` with its hooks.
    #[arg(long, value_name = "FILE")]
    pub(super) relay_settings: Option<PathBuf>,
    /// Certificate chain for the SMTP listeners, with its key in --key. Default: a self-signed
    /// certificate.
    #[arg(long, value_name = "FILE")]
    pub(super) certificate: Option<PathBuf>,
    /// The key of a certificate that setup has found itself.
    #[arg(skip)]
    pub(super) certificate_key: Option<PathBuf>,
    #[command(flatten)]
    pub(super) acme: acme::AcmeArgs,
    #[command(flatten)]
    pub(super) tenant: tenant::TenantArgs,
    #[command(flatten)]
    pub(super) organisation: organisation::Organisation,
    #[command(flatten)]
    pub(super) backup: backups::BackupArgs,
    #[command(flatten)]
    pub(super) restore: restore::RestoreArgs,
    /// The address at which other machines of the cluster reach this one. Default: its address on
    /// the interface with the default route.
    #[arg(long, value_name = "IP")]
    pub(super) address: Option<IpAddr>,
    /// Directory with the control-plane and relay-node binaries. Default: the directory of this
    /// program.
    #[arg(long, value_name = "DIR")]
    pub(super) programs: Option<PathBuf>,
    /// Write the files below this directory and start nothing, for building an image.
    #[arg(long, value_name = "DIR")]
    pub(super) root: Option<PathBuf>,
    /// Also write /etc/sealane/sendmail.yaml and apply its Submitter, so that cron and PHP can send
    /// mail through the package sealane-sendmail.
    #[arg(long)]
    pub(super) sendmail: bool,
    /// With --sendmail: let this account pass on other people's mail, as Dovecot's must for Sieve. Its
    /// mail is not signed, except for automatic replies. May be given several times.
    #[arg(long, value_name = "ACCOUNT", requires = "sendmail")]
    pub(super) forwarder: Vec<String>,
    /// Also write /etc/msmtprc, so that cron and PHP can send mail through msmtp's sendmail. Every
    /// account on this machine can then send from your domains.
    #[arg(long)]
    pub(super) msmtp: bool,
    /// Ask nothing, also on a terminal.
    #[arg(long)]
    pub(super) yes: bool,
    /// List the files that would be written, without changing anything.
    #[arg(long)]
    pub(super) dry_run: bool,
}

/// Checks a length of time, and returns it as it was written.
fn time_span(text: &str) -> Result<String, String> {
    text.parse::<sealane_yaml::ConfigSpan>().map(|_| text.to_owned())
}

/// Asks for what a gateway, or a site that replaces Postfix, should not go without.
pub(super) fn ask_for_missing(args: &mut SetupArgs) -> anyhow::Result<()> {
    if args.hostname.is_none() {
        args.hostname = prompt::ask("This server's name, such as mx.example.org:", |name| full_name("the name", name))?;
    }
    if args.domain.is_empty() {
        args.domain.extend(prompt::ask("Your mail domain:", |name| full_name("the domain", name))?);
    }
    if !args.from_postfix {
        args.organisation.complete()?;
    }
    if args.notify.is_empty() {
        let address = |text: &str| Ok(Mailbox::parse(text).context("that is no address")?.to_string());
        let outside = prompt::ask("An outside address that is told when mail stops (Enter for none):", address)?;
        let postmaster = args.domain.first().filter(|_| outside.is_some()).map(|domain| format!("postmaster@{domain}"));
        args.notify.extend(postmaster.into_iter().chain(outside));
    }
    args.backup.complete()
}

/// Enters the settings that the options add to the configurations of `machine`, and checks them.
pub(super) fn add_settings(machine: &mut Machine, args: &SetupArgs, postfix: Option<&Postfix>) -> anyhow::Result<()> {
    if let Some(postfix) = postfix {
        (machine.listeners, machine.shared.relay_node) = postfix.relay_settings()?;
    }
    let mut name = RELAY_CONFIG.to_owned();
    if let Some(file) = &args.relay_settings {
        machine.shared.relay_node.extend(Fields::read(file)?);
        name += &format!(" with the fields of {}", file.display());
    }
    if let Some(url) = &args.rspamd {
        machine.shared.relay_node.add_rspamd(url)?;
    }
    if postfix.is_some() || args.relay_settings.is_some() || args.rspamd.is_some() {
        sealane_config::parse::<RelayNodeConfig>(&machine.relay_node(), &name, |_| Ok(()), |_| Ok(()))?;
    }
    if let Some(time) = &args.keep_proofs {
        machine.shared.control_plane.keep_proofs(time);
        sealane_config::parse::<ControlPlaneConfig>(&machine.control_plane(), "--keep-proofs", |_| Ok(()), |_| Ok(()))?;
    }
    Ok(())
}
