//! The networks that `permit_mynetworks` matches.
use crate::{
    config::{Key, Scope, elements},
    networks::{self, NetworkSet},
};
use sealane_types::Network;

/// Returns the networks of `mynetworks`. What cannot be translated is left out.
pub(super) fn read(scope: Scope<'_>) -> Vec<Network> {
    let list = scope.get("mynetworks");
    let report = scope.report;
    if list.origin.is_default() {
        let style = scope.get("mynetworks_style");
        let note = "Only loopback is trusted, because the machine's other addresses are not in the \
                    configuration. Put the output of `postconf mynetworks` into main.cf, and import again.";
        match style.value.as_str() {
            "host" => report.differs(&style.origin, note),
            _ => report.not_possible(&style.origin, note),
        }
        return networks::loopback();
    }
    if list.origin.file == "master.cf" {
        report.translated(&list.origin, "networks of a Submitter.");
    }
    let mut found = Vec::new();
    let mut excluded = NetworkSet::default();
    for element in elements(scope.postfix, &list.origin, &list.value) {
        let matched = match &element.key {
            Some(Key::Networks(all)) => Some(all.clone()),
            Some(Key::Exact(key)) if key.contains('/') && element.is_from_table => {
                let note = "Postfix finds no network in an indexed table, only addresses.";
                report.not_needed(&element.origin, note);
                continue;
            }
            Some(Key::Exact(key)) => networks::parse(key).map(|network| vec![network]),
            Some(Key::Pattern(_)) | None => None,
        };
        if let Some(matched) = matched {
            if element.origin != list.origin {
                report.translated(&element.origin, "networks of a Submitter.");
            }
            if element.is_excluded {
                excluded.insert_all(&matched)
            } else {
                found.extend(excluded.subtract_from(&matched))
            }
            continue;
        }
        let note = match &element.key {
            Some(Key::Exact(key)) => format!("{key:?} is not a network. Write its addresses."),
            _ => "Add the addresses to the networks of the Submitter.".to_owned(),
        };
        report.not_possible(&element.origin, &note);
        if element.is_excluded {
            let note = "The networks after an exclusion that cannot be translated are left out.";
            report.not_possible(&list.origin, note);
            break;
        }
    }
    found
}
