//! Gives an outcome to the settings and services that no translation has used.
mod advice;
mod built_in;
mod unused;

use super::{listeners::Listeners, routing::Router};
use crate::{
    Outcome,
    config::{Scope, Service, Setting, Tables, words},
};

/// The delivery agents. One that nothing selects is idle.
const TRANSPORTS: [&str; 7] = ["smtp", "lmtp", "pipe", "local", "virtual", "error", "discard"];

pub(super) fn report(main: Scope<'_>, listeners: &Listeners<'_>, router: &Router<'_>) {
    built_in::report(main, listeners);
    for service in &main.postfix.services {
        let is_idle = TRANSPORTS.contains(&service.command.as_str()) && !main.report.has_outcome(&service.origin);
        let (outcome, note) = if is_idle && !service.overrides.is_empty() && !router.transports.is_complete() {
            (Outcome::Differs, "It is not imported, but a table that cannot be read may select it.")
        } else if service.command == "spawn"
            && service.kind != "inet"
            && !unused::is_mentioned(main, &service.name.to_ascii_lowercase())
        {
            (Outcome::NotNeeded, "Nothing uses this service.")
        } else {
            service_outcome(service)
        };
        main.report.otherwise(&service.origin, outcome, note);
        for (name, setting) in &service.overrides {
            if is_idle {
                main.report.otherwise(&setting.origin, outcome, note)
            } else {
                report_setting(main.of(Some(service)), name, setting)
            }
        }
    }
    for (name, setting) in &main.postfix.settings {
        report_setting(main, name, setting);
    }
    // What is left is a variable, or a parameter that the importer does not know.
    let overrides = main.postfix.services.iter().flat_map(|s| s.overrides.values());
    let (expanded, others): (Vec<_>, Vec<_>) = overrides
        .chain(main.postfix.settings.values())
        .map(|setting| &setting.origin)
        .filter(|origin| !main.report.has_outcome(origin))
        .partition(|origin| main.postfix.is_variable(origin));
    for origin in expanded {
        main.report.mark_custom(origin, "variable");
        main.report.translated(origin, "It is expanded where other settings refer to it.");
    }
    // Only an expansion finds variables, and nothing has expanded the overrides of a service that
    // is not imported.
    for service in &main.postfix.services {
        for setting in service.overrides.values() {
            let _ = main.of(Some(service)).expand(&setting.value);
        }
    }
    for origin in others {
        if main.postfix.is_variable(origin) {
            let note = "It is a variable, with no effect of its own. The overrides in master.cf \
                        that refer to it are not imported, and are listed separately.";
            main.report.mark_custom(origin, "variable");
            main.report.not_needed(origin, note);
        } else {
            main.report.not_possible(origin, advice::UNKNOWN);
        }
    }
}

fn service_outcome(service: &Service) -> (Outcome, &'static str) {
    match service.command.as_str() {
        "spawn" => (Outcome::NotPossible, "Sealane starts no programs. Run it as a service with a hook."),
        "qmqpd" => (Outcome::NotPossible, "Sealane has no QMQP. Let the clients use SMTP."),
        command if TRANSPORTS.contains(&command) => (Outcome::NotNeeded, "No translated route uses this transport."),
        _ => (Outcome::NotNeeded, "It is an internal part of Postfix."),
    }
}

fn report_setting(scope: Scope<'_>, name: &str, setting: &Setting) {
    let report = scope.report;
    let origin = &setting.origin;
    if report.has_outcome(origin) {
        return;
    }
    // Some parameters are not expanded, and may have any use of `$`.
    let value = scope.expand(&setting.value).unwrap_or_else(|_| setting.value.clone());
    let services = &scope.postfix.services;
    if name.starts_with("postscreen_") && services.iter().all(|s| s.command != "postscreen") {
        report.not_needed(origin, "No service runs postscreen.");
        return;
    }
    let of_override =
        advice::of_override(name).filter(|_| origin.file == "master.cf" && value != scope.of(None).get(name).value);
    let Some((outcome, note)) = of_override.or_else(|| advice::find(name, value.trim())) else {
        return;
    };
    if name == "mydomain" && scope.postfix.is_variable(origin) {
        report.translated(origin, "It is expanded where other settings refer to it.");
        return;
    }
    if outcome == Outcome::NotPossible
        && of_override.is_none()
        && let Some(reason) = unused::reason(scope, name, &value)
    {
        report.not_needed(origin, &reason);
        return;
    }
    report.record(origin, outcome, note);
    if outcome == Outcome::NotPossible && (name.ends_with("_maps") || name.ends_with("_checks")) {
        for entry in Tables::open_quietly(scope.postfix, origin, &words(&value)).entries() {
            report.otherwise(&entry.origin, outcome, note);
        }
    }
}
