//! The timer that runs `sealane notices run`: its files for `setup` and `join`, and `sealane notices install`.
use super::{
    InstallTarget,
    files::{FileSet, Files, Owner, Target},
    own_cluster,
    plan::{self, CA, CONFIG, PKI, list},
    services,
    summary::{files_json, files_text},
};
use crate::{
    Connection, Output,
    commands::{
        protect_and_prove::pki::{CertificateAndKey, CertificateAuthority, Subject},
        receive_and_send::policy::apply,
    },
    connect::call_error,
    input,
    output::print,
};
use anyhow::{Context, ensure};
use clap::Args;
use sealane_runtime::identity::{Identity, Role};
use sealane_wire::{
    DOCTOR_PREFIX,
    v1::{self, document::Kind},
};
use serde_json::json;
use std::path::{Path, PathBuf};

/// The policy file with the Notices document of a new cluster.
pub(super) const POLICY: &str = "/etc/sealane/notices.yaml";
/// The files of the timer's identity, without their extensions.
pub(crate) const IDENTITY: &str = "/etc/sealane/doctor";
pub(super) const TIMER: &str = "sealane-doctor.timer";
const UNITS: [(&str, &str); 2] = [
    ("sealane-doctor.service", include_str!("../../../../systemd/sealane-doctor.service")),
    (TIMER, include_str!("../../../../systemd/sealane-doctor.timer")),
];
/// Maximum size of an identity that another machine has issued, in bytes.
const MAX_IDENTITY_BYTES: usize = 64 << 10;

#[derive(Args, Debug)]
pub(crate) struct InstallArgs {
    /// On a machine without the CA: the output of `notices install --for`; - is standard input.
    #[arg(value_name = "IDENTITY")]
    identity: Option<PathBuf>,
    /// An address that gets notices; may be given several times, and replaces those in the policy. Default: the
    /// postmaster.
    #[arg(long, value_name = "ADDRESS", value_delimiter = ',', conflicts_with_all = ["identity", "machine", "root"])]
    to: Vec<String>,
    /// Install nothing, and print the identity for another machine: 2 for that of control-plane-2. It has a private key.
    #[arg(long = "for", value_name = "NAME", conflicts_with_all = ["identity", "root"])]
    machine: Option<String>,
    /// Write the files below this directory and start nothing, for building an image.
    #[arg(long, value_name = "DIR")]
    root: Option<PathBuf>,
}

/// Whether this machine has the timer's identity.
pub(crate) fn is_installed() -> bool {
    Path::new(&format!("{IDENTITY}.crt")).exists()
}

pub(crate) fn use_identity(connection: &mut Connection) {
    connection.cert = Some(format!("{IDENTITY}.crt").into());
    connection.key = Some(format!("{IDENTITY}.key").into());
    connection.ca = Some(CA.into());
}

/// Describes the identity of the timer on the machine whose nodes have this suffix.
pub(super) fn subject(machine: &str) -> Subject {
    plan::subject(&format!("{DOCTOR_PREFIX}{}", machine.trim_start_matches("control-plane-")), Role::Viewer)
}

/// Returns the files of the identity that this machine's CA will issue.
pub(super) fn issued(root: &Path, machine: &str) -> FileSet {
    plan::issued(root, IDENTITY, Owner::Root, subject(machine))
}

pub(super) fn given(pair: &CertificateAndKey) -> FileSet {
    plan::given(IDENTITY, Owner::Root, pair)
}

/// Returns the units, unless a package has installed them.
pub(super) fn units(site: &InstallTarget, programs: Option<&Path>) -> anyhow::Result<Vec<FileSet>> {
    site.timer_units(UNITS, programs)
}

/// Returns the Notices document of a new site. Fails if an address is invalid.
pub(super) fn document(to: &[String]) -> anyhow::Result<(String, Vec<v1::Document>)> {
    let to = if to.is_empty() { String::new() } else { format!("to: {}", list(to)) };
    let text = format!(
        "# Written by sealane setup. It is applied only once: make changes with sealane policy edit.\nkind: Notices\nname: site\n\
         # Who is told when mail stops. Name an address outside your domains too.\n{to}\n\
         # A monitor such as healthchecks.io, which alerts you when the calls stop.\n# pingUrl: https://hc-ping.com/UUID\n\
         # Hold a bounce to one of your own senders if it cannot be delivered.\nkeepBounces: true\n"
    );
    let (documents, _) = sealane_policy::parse_with_passwords(&text, "the addresses for notices")?;
    Ok((text, documents))
}

pub(super) fn policy_file(to: &[String]) -> anyhow::Result<FileSet> {
    Ok(FileSet::text(Target::secret(POLICY, Owner::Root), document(to)?.0))
}

/// Gives the policy the Notices document of a new site if it has none, and otherwise only the addresses `to`, if any.
pub(super) async fn apply(to: &[String]) -> anyhow::Result<()> {
    let connection = own_cluster::connection();
    let policy = sealane_admin_client::policy::current(&connection.entries()?).await.map_err(call_error)?;
    let (_, mut documents) = document(to)?;
    let stored = policy.documents.into_iter().find(|document| matches!(document.kind, Some(Kind::Notices(_))));
    if let (Some(Kind::Notices(old)), Some(Kind::Notices(new))) =
        (stored.and_then(|document| document.kind), documents.first_mut().and_then(|document| document.kind.as_mut()))
    {
        if to.is_empty() {
            return Ok(());
        }
        let to = std::mem::take(&mut new.to);
        *new = old;
        new.to = to;
    }
    let request = v1::PolicyApplyRequest { documents, expected_revision: policy.revision, ..Default::default() };
    Box::pin(apply::send(&connection, request)).await.map(drop)
}

/// Returns the identity in `file`, if this machine's CA has issued it for a timer.
fn read_identity(file: &Path, files: &Files) -> anyhow::Result<CertificateAndKey> {
    ensure!(file.exists() || !file.to_string_lossy().contains('@'), "write --to before an address");
    let bytes = input::read(file, MAX_IDENTITY_BYTES)?;
    let wrong = || format!("{}: this is not the output of sealane notices install --for", file.display());
    let pair: CertificateAndKey = serde_json::from_str(&sealane_yaml::text(&bytes)?).with_context(wrong)?;
    let ca = std::fs::read_to_string(files.real(CA)).with_context(|| files.real(CA).display().to_string())?;
    let identity = Identity::from_pem(&pair.certificate, &pair.key, &ca).context("is it from another cluster?")?;
    ensure!(identity.workload().name.starts_with(DOCTOR_PREFIX), wrong());
    Ok(pair)
}

pub(crate) async fn install(args: InstallArgs, output: Output) -> anyhow::Result<()> {
    let site = InstallTarget::new(args.root.as_deref(), false)?;
    let mut files = Files::below(&site.root)?;
    let authority = || {
        CertificateAuthority::read(&files.real(PKI)).context(
            "this machine lacks the CA. On the one that has it, run: \
             sealane notices install --for NAME | ssh root@THIS-MACHINE sealane notices install -",
        )
    };
    if let Some(machine) = &args.machine {
        let authority = authority()?;
        let members = own_cluster::connection().members().await?;
        let is_member = members.iter().any(|node| subject(&node.name).name == subject(machine).name);
        ensure!(is_member, "--for {machine:?}: there is no node control-plane-{machine}: sealane node list");
        say!("{}", serde_json::to_string(&authority.issue(&subject(machine))?)?);
        return Ok(());
    }
    let mut parts = units(&site, None)?;
    if let Some(file) = &args.identity {
        parts.push(given(&read_identity(file, &files)?).replacing());
    } else {
        let machine = plan::machine_name(&files.real(CONFIG))?;
        // Running it again renews the identity.
        parts.push(given(&authority()?.issue(&subject(&machine))?).replacing());
        if site.acts() {
            apply(&args.to).await?;
        }
    }
    let outcomes = files.write(parts, false)?;
    let is_started = site.acts() && services::has_systemd();
    if is_started {
        services::start(&[TIMER])?;
    }
    print(output, &json!({ "files": files_json(&outcomes, false), "running": is_started }), || {
        let next = if is_started {
            "The timer runs."
        } else {
            "Enable sealane-doctor.timer, or let cron run `sealane notices run` as root every five minutes."
        };
        let to = if args.to.is_empty() { String::new() } else { format!("Notices now go to {}. ", args.to.join(", ")) };
        format!("{}\n{to}{next}\nTo see whether notices arrive: sealane notices test", files_text(&outcomes, false))
    });
    Ok(())
}
