//! The differences from Postfix's defaults, which a site has without writing any setting.
use crate::{
    alias_file,
    config::{Scope, assignment},
    report::Origin,
    translate::listeners::Listeners,
};

const DIFFERENCES: [(&str, &str); 7] = [
    (
        "postmaster and null sender",
        "Every Domain accepts mail for its postmaster. No rule refuses a postmaster unless it \
         names the address, and none refuses a bounce because of its sender. postmaster without a \
         domain is that of the first Domain by name, and not that of myorigin.",
    ),
    (
        "unknown recipients",
        "A submitter's mail for an unknown mailbox of your domains is accepted, and bounces if \
         the next hop refuses it.",
    ),
    (
        "addresses",
        "localhost and address literals are not served, user%host and host!user are not \
         rewritten, and only submitters may leave out a domain. A mailbox gets a message once, \
         even if several of its recipients lead there.",
    ),
    (
        "protocol",
        "A NUL, mixed line ends, or a bare CR outside a submission get 550, and port 25 refuses a client that does not \
         wait for the reply to EHLO.",
    ),
    (
        "header fields",
        "Sealane adds Relay-Trace and Authentication-Results, and completes From, Date and \
         Message-ID in all submissions. Of message_drop_headers, it removes only Bcc and \
         Resent-Bcc, from submissions.",
    ),
    (
        "MX hosts",
        "DANE and MTA-STS are enforced where a domain publishes them. Mail for an MX host with a \
         private address bounces, unless you set allowPrivateDestinations.",
    ),
    (
        "queue",
        "Timeouts, limits and retries are Sealane's. By default a sender is told of a delay \
         after 4 hours, and mail that fails for lack of TLS bounces after a day.",
    ),
];

pub(super) fn report(main: Scope<'_>, listeners: &Listeners<'_>) {
    let report = main.report;
    for (topic, note) in DIFFERENCES {
        report.differs(&Origin::built_in(topic), note);
    }
    for listener in listeners.all() {
        if !listener.requires_tls() {
            report.needs_step(
                &listener.scope.get("smtpd_tls_security_level").origin,
                "Make sure that your clients use TLS. One without it is refused, even on loopback.",
            );
        }
    }
    for pickup in main.postfix.services.iter().filter(|s| s.command == "pickup") {
        report.needs_step(&pickup.origin, &sendmail_step(main));
    }
    if let Some(account) = sieve_account(main) {
        let step = format!(
            "If Dovecot runs Sieve scripts, run `sealane setup` with --sendmail --forwarder {account}, and give a Domain \
             srs: true. Otherwise redirect, vacation and reject fail. The account is Dovecot's mail_uid."
        );
        report.needs_step(&Origin::built_in("Sieve"), &step);
    }
    for (account, path) in forward_files(main) {
        let step = format!("Sealane follows no .forward file. Give {account} an alias instead, and remove {path}.");
        report.needs_step(&Origin::built_in(&path), &step);
    }
    let appends = main.get("append_dot_mydomain");
    if appends.is_yes() {
        report.differs(&appends.origin, "It completes the addresses in tables, but not those that clients send.");
    }
}

/// Returns the account under which Dovecot delivers, if a setting or a service names Dovecot as a delivery agent.
fn sieve_account(main: Scope<'_>) -> Option<String> {
    let postfix = main.postfix;
    let agents = ["virtual_transport", "mailbox_transport", "local_transport", "mailbox_command"];
    let is_dovecot = |name: &str| ["dovecot", "lmtp"].iter().any(|word| main.get(name).value.contains(word));
    agents.into_iter().find(|name| is_dovecot(name))?;
    let configuration = ["local.conf", "conf.d/10-mail.conf", "dovecot.conf"].into_iter();
    let texts = Vec::from_iter(configuration.flat_map(|file| postfix.text(&format!("/etc/dovecot/{file}"))));
    let mut settings = texts.iter().flat_map(|text| text.lines()).filter_map(assignment);
    let given = settings.find_map(|(name, value)| (name == "mail_uid").then_some(value));
    let is_name = |name: &&str| name.starts_with(char::is_alphabetic) && name.chars().all(char::is_alphanumeric);
    Some(given.filter(is_name).unwrap_or("vmail").to_owned())
}

/// Returns the accounts that have a `.forward` file, each with its path.
fn forward_files(main: Scope<'_>) -> Vec<(String, String)> {
    let passwd = main.postfix.text("/etc/passwd").unwrap_or_default();
    let files = alias_file::accounts(&passwd).map(|(name, home)| (name.to_owned(), format!("{home}/.forward")));
    files.filter(|(_, path)| main.postfix.text(path).is_ok()).collect()
}

/// Returns the step that replaces Postfix's `sendmail`.
fn sendmail_step(main: Scope<'_>) -> String {
    let mut step = "If cron or PHP send mail, run `sealane setup` with --sendmail, and install the \
                    package sealane-sendmail. An account other than root then sends under its own address, \
                    unless senders in sendmail.yaml lists the one that it gives."
        .to_owned();
    let aliases = main.get("alias_maps");
    let tables = aliases.words();
    let mut files = tables.iter().filter_map(|table| {
        let (kind, path) = table.split_once(':')?;
        ["hash", "btree", "lmdb", "cdb", "dbm"].contains(&kind).then_some(path)
    });
    if let Some(file) = files.next().filter(|file| *file != "/etc/aliases") {
        step += &format!(" Set aliases to {file} there.");
    }
    step
}
