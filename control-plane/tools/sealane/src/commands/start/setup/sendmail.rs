//! `sealane setup --sendmail`, which connects the package sealane-sendmail to this machine's relay node.
use super::{
    PASSWORD_LEN, config_edit,
    files::{FileSet, Files, Owner, Target},
    first_policy,
    plan::{CA, Machine, list, quoted},
    random_text, services,
};
use anyhow::{Context, ensure};
use sealane_sendmail::CONFIG_PATH;
use sealane_types::DomainName;
use sealane_wire::v1;
use std::{collections::BTreeSet, fs, path::Path};

/// The policy file with the Submitter for this machine's spool.
pub(super) const POLICY: &str = "/etc/sealane/sendmail-submitter.yaml";
/// The same for the accounts that forward mail.
pub(super) const FORWARDER_POLICY: &str = "/etc/sealane/sendmail-forwarder.yaml";
const FORWARDER: &str = "sendmail-forwarder";
const UNIT: &str = "sealane-sendmail.service";

/// Returns the configuration and the Submitter, which share a new password. Accounts get the first of `domains`.
pub(super) fn files(root: &Path, machine: &Machine, domains: &[String], policy: &[v1::Document]) -> Option<FileSet> {
    let password = quoted(&random_text(PASSWORD_LEN));
    // Debian's programs complete local names with this one.
    let mailname = fs::read_to_string(root.join("etc/mailname")).unwrap_or_default();
    let mailname =
        mailname.split_whitespace().next().and_then(|name| DomainName::parse(name.trim_end_matches('.')).ok());
    let mut names = BTreeSet::from_iter(mailname.map(|name| name.as_str().to_owned()));
    names.insert(machine.hostname.clone());
    // A served domain has mailboxes and aliases of its own, which /etc/aliases must not override.
    let keys = BTreeSet::from_iter(policy.iter().map(sealane_policy::document_key));
    let is_served = |name: &String| domains.contains(name) || keys.contains(&format!("Domain/{name}"));
    let names = Vec::from_iter(names.into_iter().filter(|name| !is_served(name)));
    let local_names = if names.is_empty() { String::new() } else { format!("localNames: {}\n", list(&names)) };
    let configuration = format!(
        "# Written by sealane. docs/sendmail.md describes every field. After a change: systemctl restart {UNIT}\n\
         relays: [\"127.0.0.1:587\"]\ndomain: {}\n{local_names}login:\n  username: sendmail\n  password: {password}\n\
         systemRoots: true\ntls:\n  clusterCa: {CA}\n\
         # Mail from an address that its account may not use leaves under the account's own, with the other in Reply-To.\n\
         rewriteSenders: true\n\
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

/// Returns the Submitter for these `accounts`, if there are any.
pub(super) fn forwarder_file(root: &Path, accounts: &[String]) -> anyhow::Result<Option<FileSet>> {
    for account in accounts {
        ensure!(account != "root", "--forwarder: root cannot be one. Give Dovecot's mail_uid, such as vmail");
        let is_known = root != Path::new("/") || services::run("getent", &["passwd", account]).is_ok();
        ensure!(is_known, "--forwarder: this machine has no account {account:?}. Give the name of Dovecot's mail_uid");
    }
    let policy = format!(
        "# Written by sealane. After a change: sealane policy apply -f {FORWARDER_POLICY}\n\
         kind: Submitter\nname: {FORWARDER}\npassword: {}\nsenders: [\"*\"]\nonlyForwards: true\ndeduplicate: true\n",
        quoted(&random_text(PASSWORD_LEN))
    );
    let target = Target::secret(FORWARDER_POLICY, Owner::Root);
    Ok((!accounts.is_empty()).then(|| FileSet::secret(vec![target], || Ok(vec![policy]))))
}

/// Adds `accounts` to the forwarders in the configuration, which may be from an earlier run.
pub(super) fn add_forwarders(files: &Files, accounts: &[String]) -> anyhow::Result<()> {
    if accounts.is_empty() {
        return Ok(());
    }
    let password = first_policy::password(&fs::read_to_string(files.real(FORWARDER_POLICY))?);
    let password = quoted(&password.with_context(|| format!("{FORWARDER_POLICY} has no password"))?);
    config_edit::update(&files.real(CONFIG_PATH), |text, present| {
        let earlier = present.get("forwarders").and_then(|field| field["accounts"].as_array()).into_iter().flatten();
        let all =
            BTreeSet::from_iter(earlier.filter_map(|name| name.as_str()).chain(accounts.iter().map(String::as_str)));
        let all = list(&Vec::from_iter(all.into_iter().map(str::to_owned)));
        let field =
            format!("forwarders:\n  accounts: {all}\n  login:\n    username: {FORWARDER}\n    password: {password}\n");
        config_edit::with_field(&text, &field)
    })?;
    Ok(())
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
