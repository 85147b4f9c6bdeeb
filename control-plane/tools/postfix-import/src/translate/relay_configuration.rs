//! The settings that belong in a relay node's configuration file rather than in the policy.
mod hooks;

use super::{access::Delegations, listeners::Listeners, site::is_placeholder};
use crate::{
    config::Scope,
    names,
    report::Origin,
    yaml::{Fields, Value},
};

pub(super) fn translate(main: Scope<'_>, listeners: &Listeners<'_>, delegations: &Delegations) -> Fields {
    let addresses = listeners
        .all()
        .iter()
        .fold(Fields::default(), |all, listener| all.with(listener.name, listener.address.to_string()));
    let number = |name, field: &str| {
        let setting = main.take(name, &format!("{field} in the relay configuration."));
        let number = setting.value.parse::<u64>().ok().filter(|number| *number > 0);
        if number.is_none() && !setting.value.is_empty() {
            let note = format!("{field} in the relay configuration needs a number above 0.");
            main.report.not_possible(&setting.origin, &note);
        }
        number
    };
    let sessions = Fields::default()
        // Access rules make this check where Postfix does.
        .with("senderDomains", false)
        .with_some("recipients", number("smtpd_recipient_limit", "sessions.recipients"))
        .with_some("errors", number("smtpd_hard_error_limit", "sessions.errors"));
    let per_address = number("smtpd_client_connection_count_limit", "connectionsPerAddress");
    let cas = main.take("smtp_tls_CAfile", "trustedCas in the relay configuration.");
    let size_limit = main.get("message_size_limit");
    let max_size = if size_limit.value == "0" {
        main.report
            .differs(&size_limit.origin, "There is always a limit. To raise it above 64 MiB, set maxMessageSize.");
        None
    } else {
        number("message_size_limit", "maxMessageSize")
    };
    if max_size.is_some_and(|bytes| !bytes.is_multiple_of(1 << 10)) {
        main.report.differs(&size_limit.origin, "maxMessageSize is rounded up to whole KiB.");
    }
    let hooks = hooks::all(main, listeners, delegations);
    let checks = Fields::default().with_some("hooks", (!hooks.is_empty()).then(|| Value::list(hooks)));
    Fields::default()
        .with_some("hostname", hostname(main))
        .with_some("listeners", addresses.non_empty())
        .with_some("certificate", certificates(main, listeners))
        .with_some("maxMessageSize", max_size.map(size))
        .with_some("connectionsPerAddress", per_address)
        .with("sessions", sessions)
        .with_some("delivery", address_family(main).map(|family| Fields::default().with("addressFamily", family)))
        .with_some("trustedCas", Some(cas.value).filter(|path| !path.is_empty()))
        .with_some("checks", checks.non_empty())
}

fn address_family(main: Scope<'_>) -> Option<&'static str> {
    let setting = main.get("inet_protocols");
    let family = ["ipv4", "ipv6"].into_iter().find(|family| setting.value.eq_ignore_ascii_case(family))?;
    main.report.translated(&setting.origin, "The listeners and delivery.addressFamily in the relay configuration.");
    Some(family)
}

fn hostname(main: Scope<'_>) -> Option<String> {
    let setting = main.take("myhostname", "hostname in the relay configuration.");
    let name = names::domain(&setting.value).filter(|name| !is_placeholder(name));
    if name.is_none() {
        let note = "It is not a full name. Set it to the output of `postconf -h myhostname`, and \
                    import again.";
        main.report.not_possible(&setting.origin, note);
    }
    name
}

/// Rounds a number of bytes up to a unit of the configuration.
fn size(bytes: u64) -> String {
    if bytes.is_multiple_of(1 << 20) {
        format!("{}MiB", bytes >> 20)
    } else {
        format!("{}KiB", bytes.div_ceil(1 << 10))
    }
}

/// Returns the certificates of all listeners. Clients choose among them by name.
fn certificates(main: Scope<'_>, listeners: &Listeners<'_>) -> Option<Value> {
    let note = "certificate in the relay configuration.";
    let mut pairs: Vec<Fields> = Vec::new();
    for scope in listeners.all().iter().map(|l| l.scope).chain([main]) {
        let mut found = Vec::new();
        let chain = scope.take("smtpd_tls_chain_files", note);
        match chain.words().as_slice() {
            [] => {}
            [both] => found.push(((*both).to_owned(), (*both).to_owned())),
            [key, certificate] => found.push(((*certificate).to_owned(), (*key).to_owned())),
            _ => {
                let note = "List each certificate with its key in the relay configuration.";
                scope.report.not_possible(&chain.origin, note);
            }
        }
        for kind in ["", "ec"] {
            let certificate = scope.take(&format!("smtpd_tls_{kind}cert_file"), note);
            let key = scope.take(&format!("smtpd_tls_{kind}key_file"), note);
            if chain.value.is_empty() && certificate.value.starts_with('/') {
                found.push((certificate.value, key.value));
            }
        }
        for (certificate, key) in found {
            let step = format!("Let the account sealane-relay read {key} and its certificate.");
            scope.report.needs_step(&Origin::built_in("certificates"), &step);
            let pair = Fields::default().with("certificate", certificate).with("key", key);
            if !pairs.contains(&pair) {
                pairs.push(pair);
            }
        }
    }
    if pairs.len() > 1 {
        let note = "All listeners have all certificates, and a client that requests no name gets \
                    the first.";
        main.report.differs(&Origin::built_in("certificates"), note);
    }
    match pairs.len() {
        0 | 1 => pairs.pop().map(Value::from),
        _ => Some(Value::list(pairs)),
    }
}
