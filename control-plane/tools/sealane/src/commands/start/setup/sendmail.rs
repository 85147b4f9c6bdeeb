//! `sealane setup --sendmail`, which connects the package sealane-sendmail to this machine's relay node.
use super::{
    PASSWORD_LEN,
    files::{FileSet, Owner, Target},
    plan::{CA, Machine, list, quoted},
    random_text, services,
};
use sealane_sendmail::CONFIG_PATH;
use std::path::Path;

/// The policy file with the Submitter for this machine's spool.
pub(super) const POLICY: &str = "/etc/sealane/sendmail-submitter.yaml";
const UNIT: &str = "sealane-sendmail.service";

/// Returns the configuration and the Submitter, which share a new password. Accounts get the first of `domains`.
pub(super) fn files(machine: &Machine, domains: &[String]) -> Option<FileSet> {
    let password = quoted(&random_text(PASSWORD_LEN));
    // A served domain has mailboxes and aliases of its own, which /etc/aliases must not override.
    let local_names = if domains.contains(&machine.hostname) {
        String::new()
    } else {
        format!("localNames: [{}]\n", quoted(&machine.hostname))
    };
    let configuration = format!(
        "# Written by sealane. docs/sendmail.md describes every field. After a change: systemctl restart {UNIT}\n\
         relays: [\"127.0.0.1:587\"]\ndomain: {}\n{local_names}login:\n  username: sendmail\n  password: {password}\n\
         systemRoots: true\ntls:\n  clusterCa: {CA}\n\
         # The addresses that accounts other than root may use besides their own:\n\
         # senders:\n#   www-data: [shop@example.org]\n",
        quoted(domains.first()?),
    );
    let senders = domains.iter().flat_map(|d| [format!("@{d}"), format!("@.{d}")]);
    let policy = format!(
        "# Written by sealane. After a change: sealane policy apply -f {POLICY}\n\
         kind: Submitter\nname: sendmail\npassword: {password}\nsenders: {}\nfrom: strict\ndeduplicate: true\n",
        list(&Vec::from_iter(senders))
    );
    let targets = [CONFIG_PATH, POLICY].map(|path| Target::secret(path, Owner::Root));
    Some(FileSet::secret(targets.into(), || Ok(vec![configuration, policy])))
}

/// Restarts the spool service if its package is installed. It does not start without a configuration.
pub(super) fn restart() -> anyhow::Result<()> {
    if services::has_systemd() && is_installed() {
        services::run("systemctl", &["restart", UNIT])?;
    }
    Ok(())
}

fn is_installed() -> bool {
    Path::new("/usr/lib/systemd/system").join(UNIT).exists()
}

/// Returns the paragraph that ends the output of setup.
pub(super) fn advice(is_configured: bool) -> &'static str {
    if !is_configured {
        "\n\nIf cron or PHP send mail on this machine, run this command again with --sendmail."
    } else if is_installed() {
        ""
    } else {
        "\n\nsendmail is configured. To put it in place of Postfix's or Exim's: \
         apt-get install ./sealane-sendmail_*.deb"
    }
}
