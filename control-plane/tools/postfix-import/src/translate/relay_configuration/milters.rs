//! Translates `smtpd_milters` and `non_smtpd_milters` into hooks (MILTER_README).
use crate::{
    config::{Scope, assignment, unbraced, words},
    translate::{
        listeners::{Listeners, MX},
        routing::in_queue_directory,
    },
    yaml::Fields,
};
use std::net::IpAddr;

#[derive(Debug)]
struct Milter {
    url: String,
    on_failure: &'static str,
    filters_mx: bool,
}

pub(super) fn hooks(main: Scope<'_>, listeners: &Listeners<'_>) -> Vec<Fields> {
    let mut milters: Vec<Milter> = Vec::new();
    let servers = listeners.all().iter();
    let lists = servers.map(|listener| (listener.scope, "smtpd_milters", listener.name == MX));
    for (scope, name, is_mx) in lists.chain([(main, "non_smtpd_milters", false)]) {
        let list = scope.take(
            name,
            "checks.hooks in the relay configuration. Submissions pass all of them.",
        );
        for entry in list.words() {
            let settings = words(unbraced(entry));
            // The milters of local mail are usually the same, and have the paths of the server.
            let server = listeners
                .mx()
                .filter(|_| name != "smtpd_milters")
                .map_or(scope, |mx| mx.scope);
            let Some(url) = settings.first().and_then(|address| url(server, address)) else {
                let note = "A milter must be on the relay node's machine: run it there, and write \
                            unix:/path or inet:127.0.0.1:PORT.";
                scope.report.not_possible(&list.origin, note);
                continue;
            };
            match milters.iter_mut().find(|milter| milter.url == url) {
                Some(known) => known.filters_mx |= is_mx,
                None => milters.push(Milter {
                    url,
                    on_failure: on_failure(scope, unbraced(entry)),
                    filters_mx: is_mx,
                }),
            }
        }
    }
    let hook = |(number, milter): (u32, Milter)| {
        Fields::default()
            .with("name", format!("milter-{number}"))
            .with("protocol", "milter")
            .with("url", milter.url)
            .with("onFailure", milter.on_failure)
            // The clients that relay on port 25 are submitters too.
            .with("submissions", true)
            .with_some("mx", (!milter.filters_mx).then_some(false))
    };
    (1..).zip(milters).map(hook).collect()
}

fn url(scope: Scope<'_>, address: &str) -> Option<String> {
    match address.split_once(':')? {
        ("unix" | "local", path) => {
            // A server in a chroot finds even an absolute path below the queue directory.
            let path = if scope.is_chrooted() {
                path.trim_start_matches('/')
            } else {
                path
            };
            Some(format!("unix:{}", in_queue_directory(scope, path)))
        }
        ("inet", endpoint) => {
            let (host, port) = endpoint.rsplit_once(':')?;
            let ip = host.trim_matches(['[', ']']).parse::<IpAddr>();
            let is_loopback = host == "localhost" || ip.is_ok_and(|ip| ip.is_loopback());
            (is_loopback && port.parse::<u16>().is_ok()).then(|| address.to_owned())
        }
        _ => None,
    }
}

/// `entry` is a milter's address, perhaps followed by settings of its own.
fn on_failure(scope: Scope<'_>, entry: &str) -> &'static str {
    let default = scope.take(
        "milter_default_action",
        "onFailure of the hooks: accept or tempfail.",
    );
    let own = entry
        .split(',')
        .filter_map(assignment)
        .find(|(name, _)| *name == "default_action");
    match own.map_or(default.value.as_str(), |(_, action)| action) {
        "accept" => "accept",
        _ => "tempfail",
    }
}
