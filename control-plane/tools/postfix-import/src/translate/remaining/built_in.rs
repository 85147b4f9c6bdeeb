//! The differences from Postfix's defaults, which a site has without writing any setting.
use crate::{config::Scope, report::Origin, translate::listeners::Listeners};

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
    for scope in listeners.all().iter().map(|listener| listener.scope) {
        let level = scope.get("smtpd_tls_security_level");
        let is_required = level.value.eq_ignore_ascii_case("encrypt")
            || scope.get("smtpd_tls_wrappermode").is_yes()
            || (level.value.is_empty() && scope.get("smtpd_enforce_tls").is_yes());
        if !is_required {
            report.needs_step(
                &level.origin,
                "Make sure that your clients use TLS. One without it is refused, even on loopback.",
            );
        }
    }
    for pickup in main.postfix.services.iter().filter(|s| s.command == "pickup") {
        report.needs_step(&pickup.origin, &sendmail_step(main));
    }
    let appends = main.get("append_dot_mydomain");
    if appends.is_yes() {
        report.differs(&appends.origin, "It completes the addresses in tables, but not those that clients send.");
    }
}

/// Returns the step that replaces Postfix's `sendmail`.
fn sendmail_step(main: Scope<'_>) -> String {
    let mut step = "If cron or PHP send mail, run `sealane setup` with --sendmail, and install the \
                    package sealane-sendmail. An account other than root then sends only as itself, \
                    so list its other addresses under senders in sendmail.yaml."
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
