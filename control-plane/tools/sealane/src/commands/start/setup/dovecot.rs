//! Connects the relay to the Dovecot of its machine, through sockets of its own.
use super::first_policy::{BRAKE_COMMENT, USER_BRAKE};
use super::{
    files::{FileOutcome, FileSet, Files, Target},
    services,
};
use std::{fs, path::Path, time::Duration};

pub(super) const DROP_IN: &str = "/etc/dovecot/conf.d/90-sealane.conf";
pub(super) const AUTH: &str = "/run/dovecot/auth-sealane";
pub(super) const LMTP: &str = "/run/dovecot/lmtp-sealane";
const FOLDERS: [&str; 2] = ["etc/dovecot", "etc/dovecot/conf.d"];
/// How long Dovecot may take to open the sockets.
const RELOAD_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) fn drop_in() -> FileSet {
    let service = |name: &str, path: &str| {
        format!("service {name} {{\n  unix_listener {path} {{\n    user = sealane-relay\n    mode = 0600\n  }}\n}}\n")
    };
    let comment = "# Written by sealane. The relay node checks logins and delivers mail through these sockets.\n";
    FileSet::text(Target::open(DROP_IN), [comment.to_owned(), service("auth", AUTH), service("lmtp", LMTP)].concat())
}

/// Returns the documents that let Dovecot's users log in.
pub(super) fn documents() -> String {
    format!(
        "---\nkind: Directory\nname: dovecot\nprotocol: dovecot\nurl: \"unix:{AUTH}\"\n---\n\
         # Each of Dovecot's users may send as their login name.\nkind: Submitter\nname: users\ndirectory: dovecot\n\
         {BRAKE_COMMENT}brake: {{ recipients: {USER_BRAKE} }}\n"
    )
}

/// Returns the lines of Dovecot's configuration below `root`, without comments. There are none without Dovecot.
pub(super) fn configuration(root: &Path) -> Vec<String> {
    let entries = FOLDERS.iter().flat_map(|folder| fs::read_dir(root.join(folder))).flatten().flatten();
    let files = entries.map(|entry| entry.path()).filter(|path| path.extension().is_some_and(|end| end == "conf"));
    let text: String = files.flat_map(fs::read_to_string).map(|text| text + "\n").collect();
    text.lines().map(str::trim).filter(|line| !line.starts_with('#')).map(str::to_owned).collect()
}

/// Returns the service to which a `configuration` gives the socket at `path`.
pub(super) fn service_at<'a>(configuration: &'a [String], path: &str) -> Option<&'a str> {
    let mut service = None;
    for line in configuration {
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["service", name, ..] => service = Some(name),
            ["unix_listener", own, ..] if own == path || path.ends_with(&format!("/run/dovecot/{own}")) => {
                return service;
            }
            _ => {}
        }
    }
    None
}

/// Returns the account under which Dovecot delivers, and so runs Sieve scripts, if all users share one.
pub(super) fn account() -> Option<String> {
    let configured = services::output("doveconf", &["-h", "mail_uid"]).unwrap_or_default();
    let name = Some(configured.trim()).filter(|name| !name.is_empty()).unwrap_or("vmail");
    let entry = services::output("getent", &["passwd", name]).ok()?;
    entry.split(':').next().map(str::to_owned).filter(|name| name != "root")
}

/// Writes the drop-in, and has a running Dovecot open its sockets. One that is down opens them when it starts.
pub(super) async fn connect(
    files: &mut Files,
    acts: bool,
    dry_run: bool,
) -> anyhow::Result<Vec<(String, FileOutcome)>> {
    let outcomes = files.write(vec![drop_in()], dry_run)?;
    let is_open = || [AUTH, LMTP].iter().all(|path| Path::new(path).exists());
    if acts && !is_open() && services::run("doveadm", &["reload"]).is_ok() {
        services::wait_for(is_open, RELOAD_TIMEOUT).await;
    }
    Ok(outcomes)
}
