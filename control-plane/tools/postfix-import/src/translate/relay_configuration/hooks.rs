//! Writes the hooks: the policy services, and then `smtpd_milters` (MILTER_README).
use crate::{
    config::{Scope, endpoint},
    report::Origin,
    translate::{
        access::Delegations,
        listeners::{Listener, Listeners},
        sockets,
    },
    yaml::Fields,
};

pub(super) fn all(main: Scope<'_>, listeners: &Listeners<'_>, delegations: &Delegations) -> Vec<Fields> {
    report_local_milters(main, listeners);
    let mut all = Vec::new();
    for (protocol, groups) in
        [("policy", listeners.group_by(|l| delegations.hooks(l))), ("milter", listeners.group_by(milters))]
    {
        let hooks = groups.iter().flat_map(|(hooks, _, via)| hooks.iter().map(move |hook| (hook, via)));
        for (number, (hook, via)) in (1_u32..).zip(hooks) {
            let head = Fields::default().with("name", format!("{protocol}-{number}")).with("protocol", protocol);
            all.push(head.and(via.to_fields()).and(hook.clone()));
        }
    }
    all
}

fn milters(listener: &Listener<'_>) -> Vec<Fields> {
    let scope = listener.scope;
    let note = "checks.hooks in the relay configuration.";
    let list = scope.take("smtpd_milters", note);
    if listener.has_option("no_milters") {
        return Vec::new();
    }
    let hook = |entry: &str| {
        let (address, settings) = endpoint(entry);
        let Some(url) = sockets::url(scope, address) else {
            let note = "A milter must be on the relay node's machine: run it there, and write \
                        unix:/path or inet:127.0.0.1:PORT.";
            scope.report.not_possible(&list.origin, note);
            return None;
        };
        let differences = "Mail that a milter discards gets 550, and mail whose sender or \
                           recipients it changes is held. A milter cannot change From or \
                           Received.";
        scope.report.differs(&Origin::built_in("milters"), differences);
        let hook = Fields::default()
            .with("url", url)
            .with("onFailure", on_failure(scope, &list.origin, &settings))
            // The clients that relay on port 25 are submitters too.
            .with("submissions", true)
            .with("trustIsLogin", false)
            .with("daemonName", scope.take("milter_macro_daemon_name", note).value)
            .with("afterFlow", true)
            .with("atRcpt", true)
            .with("replaceBody", true);
        Some(hook)
    };
    list.words().into_iter().filter_map(hook).collect()
}

/// `settings` are those that follow the milter's address in the list.
fn on_failure(scope: Scope<'_>, list: &Origin, settings: &[(&str, &str)]) -> &'static str {
    let default = scope.take("milter_default_action", "onFailure of the hooks.");
    let mut origin = &default.origin;
    let mut action = default.value.as_str();
    for (name, value) in settings {
        match *name {
            "default_action" => (origin, action) = (list, *value),
            _ => scope.report.differs(list, "Of a milter's own settings, only default_action is imported."),
        }
    }
    match action.to_ascii_lowercase().as_str() {
        "accept" => {
            let step = "Test each milter with a message. Under `onFailure: accept`, mail passes \
                        unchecked and unsigned if the relay node cannot reach it.";
            scope.report.needs_step(&Origin::built_in("milters"), step);
            "accept"
        }
        "tempfail" => "tempfail",
        _ => {
            scope.report.differs(origin, "Mail is deferred while the milter is down.");
            "tempfail"
        }
    }
}

/// Reports `non_smtpd_milters`. Local programs have to use SMTP, so they meet a listener's milters.
fn report_local_milters(main: Scope<'_>, listeners: &Listeners<'_>) {
    let local = main.get("non_smtpd_milters");
    let is_same = |l: &Listener<'_>| l.scope.get("smtpd_milters").words() == local.words();
    let note = "Local programs send by SMTP, and pass the milters of that listener instead.";
    if listeners.all().iter().all(is_same) {
        main.report.not_needed(&local.origin, note)
    } else {
        main.report.differs(&local.origin, note)
    }
}
