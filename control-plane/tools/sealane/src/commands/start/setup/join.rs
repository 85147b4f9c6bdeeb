//! `sealane join`: adds a new machine to the cluster, using an invitation.
use super::{
    InstallTarget, RELAY_READY_TIMEOUT, automation, checked_address,
    files::{FileOutcome, FileSet, Files, Owner, Target},
    invite::{Invitation, VERSION},
    is_public, machine, notices,
    plan::{self, CA, Listeners, Machine},
    prepare, services, start,
    summary::{files_json, files_text, not_started},
    volume_key,
};
use crate::{
    Output,
    commands::{protect_and_prove::pki::renewal::is_same_ca, start::setup::Stage},
    input,
    output::print,
    x509,
};
use anyhow::{Context, bail, ensure};
use clap::Args;
use serde_json::json;
use std::{
    net::IpAddr,
    path::{Path, PathBuf},
    time::Duration,
};

/// Timeout for the new control-plane node to become ready. It may first have to copy replicas from
/// other nodes.
pub(super) const JOIN_TIMEOUT: Duration = Duration::from_secs(600);
/// Maximum size of an invitation, in bytes.
const MAX_INVITATION_BYTES: usize = 1 << 20;

#[derive(Args, Debug)]
pub(crate) struct JoinArgs {
    /// A file written by `sealane node invite`; - is standard input.
    #[arg(value_name = "INVITATION")]
    file: PathBuf,
    /// The address at which the other machines reach this one. Default: the one in the invitation,
    /// or else its address on the interface with the default route.
    #[arg(long, value_name = "IP")]
    address: Option<IpAddr>,
    /// Directory with the control-plane and relay-node binaries. Default: the directory of this
    /// program.
    #[arg(long, value_name = "DIR")]
    programs: Option<PathBuf>,
    /// Write the files below this directory and start nothing, for building an image.
    #[arg(long, value_name = "DIR")]
    root: Option<PathBuf>,
    /// List the files that would be written, without changing anything.
    #[arg(long)]
    dry_run: bool,
}

fn read(file: &Path) -> anyhow::Result<Invitation> {
    parse(&input::read(file, MAX_INVITATION_BYTES)?).with_context(|| file.display().to_string())
}

fn parse(bytes: &[u8]) -> anyhow::Result<Invitation> {
    let text = sealane_yaml::text(bytes)?;
    let whole: serde_json::Value =
        serde_json::from_str(&text).context("this invitation is incomplete: copy the file again")?;
    let version = whole.get("version").and_then(serde_json::Value::as_u64);
    ensure!(
        version == Some(VERSION.into()),
        "version {} of invitations is not known: install the version of Sealane that the other machines have",
        version.map_or("?".to_owned(), |v| v.to_string())
    );
    serde_json::from_value(whole).context("this invitation is incomplete: copy the file again")
}

/// Returns the CA's certificate, and the identities of both nodes.
fn identities(invitation: &Invitation, machine: &Machine) -> Vec<FileSet> {
    let stem = |name: String| format!("/etc/sealane/{name}");
    vec![
        FileSet::text(Target::open(CA), invitation.ca.clone()),
        plan::given(&stem(machine.control_name()), Owner::Control, &invitation.control_plane),
        plan::given(&stem(machine.relay_name()), Owner::Relay, &invitation.relay_node),
    ]
}

/// Replaces the identities of a machine that has joined before. Its processes load them without a restart.
fn renew(invitation: &Invitation, machine: &Machine, site: &InstallTarget, output: Output) -> anyhow::Result<()> {
    let mut files = Files::below(&site.root)?;
    let name = machine.control_name();
    ensure!(
        files.exists(&format!("/etc/sealane/{name}.crt")),
        "this invitation renews {name}, which is not on this machine"
    );
    let given = sealane_runtime::pem::certificates(invitation.ca.as_bytes())?;
    let own = x509::first(&files.real(CA))?;
    ensure!(given.iter().any(|ca| is_same_ca(&own, ca)), "this invitation is from another cluster");
    let parts = identities(invitation, machine).into_iter().chain(invitation.doctor.as_ref().map(notices::given));
    let outcomes = files.write(parts.map(FileSet::replacing).collect(), site.dry_run)?;
    print(output, &json!({ "files": files_json(&outcomes, site.dry_run) }), || {
        files_text(&outcomes, site.dry_run)
            + "\nThe nodes load these within seconds. Delete the invitation: it has keys."
    });
    Ok(())
}

fn parts(
    invitation: &Invitation,
    machine: &Machine,
    site: &InstallTarget,
    programs: Option<&Path>,
) -> anyhow::Result<Vec<FileSet>> {
    let mut parts = identities(invitation, machine);
    parts.extend(match (&invitation.acme, &invitation.public) {
        (Some(acme), _) => acme.ca_file(),
        (None, Some(pair)) => Some(plan::given(plan::PUBLIC, Owner::Relay, pair)),
        (None, None) => bail!("this invitation has no certificate: copy the file again"),
    });
    parts.extend(machine.encrypts.then(|| volume_key::part(&site.root, machine.data)));
    parts.extend(machine.configurations());
    parts.extend(site.system_parts(machine, programs)?);
    parts.extend(invitation.doctor.as_ref().map(notices::given));
    parts.extend(notices::units(site, programs)?);
    if machine.is_automated {
        parts.extend(automation::files(site, programs)?);
    }
    Ok(parts)
}

pub(crate) async fn run(args: JoinArgs, output: Output) -> anyhow::Result<()> {
    let site = InstallTarget::new(args.root.as_deref(), args.dry_run)?;
    let invitation = read(&args.file)?;
    let mut files = Files::below(&site.root)?;
    let machine = Machine {
        data: plan::DATA,
        name: invitation.name.clone(),
        hostname: invitation.hostname.clone(),
        address: checked_address(args.address.or(invitation.address)),
        peers: invitation.control.clone(),
        bootstraps: false,
        shards: None,
        encrypts: volume_key::is_wanted(&files, invitation.encrypted),
        is_automated: automation::is_wanted(&files),
        v6: machine::addresses().iter().any(|a| a.is_ipv6() && is_public(a)),
        acme: invitation.acme.clone(),
        pickup_url: invitation.pickup_url.clone(),
        listeners: if invitation.mx_only { Listeners::MxOnly } else { Listeners::All },
        shared: invitation.shared.clone(),
    };
    if invitation.renews {
        return renew(&invitation, &machine, &site, output);
    }
    let programs = args.programs.as_deref();
    let planned = files.write(parts(&invitation, &machine, &site, programs)?, true)?;
    if let Some((path, _)) = planned.iter().find(|(_, outcome)| *outcome == FileOutcome::Differs) {
        bail!(
            "nothing was written: {path} belongs to an earlier setup of this machine. \
             To join with this invitation, stop the services, and move /etc/sealane and /var/lib/sealane away"
        );
    }
    prepare(&site, &machine).await?;
    let outcomes = files.write(parts(&invitation, &machine, &site, programs)?, site.dry_run)?;
    let stage = start(&site, &outcomes).await?;
    if stage == Stage::Running {
        services::until_ready(services::CONTROL, JOIN_TIMEOUT).await?;
        services::until_ready(services::RELAY, RELAY_READY_TIMEOUT).await?;
    }
    let value = json!({
        "files": files_json(&outcomes, site.dry_run), "running": stage == Stage::Running,
        "address": machine.address.to_string(),
    });
    print(output, &value, || {
        let text = files_text(&outcomes, site.dry_run);
        if site.dry_run {
            return text;
        }
        let what = match stage {
            Stage::Written => "\nNothing was started.".to_owned(),
            Stage::NotStarted => not_started("sealane join"),
            Stage::Running => format!(
                "\n{} and {} belong to the cluster. Delete the invitation: it has keys. On the first machine `sealane \
                 cluster status` shows the copies.\nPublish an address record of {} for this machine too.",
                machine.control_name(),
                machine.relay_name(),
                machine.hostname
            ),
        };
        text + &what
    });
    Ok(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn a_truncated_invitation_and_a_newer_version_give_different_errors() {
        let error_text = |text: &str| format!("{:#}", parse(text.as_bytes()).unwrap_err());
        assert!(error_text("{ \"version\": 1, \"na").contains("copy the file again"));
        assert!(error_text("{ \"version\": 1 }").contains("copy the file again"));
        assert!(error_text("{ \"version\": 2 }").contains("version 2 of invitations is not known"));
    }
}
