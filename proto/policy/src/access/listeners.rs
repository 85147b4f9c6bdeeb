//! Where a rule applies. `listener` selects by the role of the mail, and `via` by the port that the
//! client connected to. They differ for a submitter on port 25, and between the submission ports.
use crate::{
    Listener, ListenerRole,
    content::{name_of, parse_keyword},
    document::{FieldError, err},
    yaml::{ConversionError, words::Words},
};
use sealane_records::v1::{AccessRule, access_rule};

/// The values of `via`, which are the keys of `listeners` in a relay's configuration.
const NAMES: [(&str, Listener); 5] = [
    ("mx", Listener::Mx),
    ("submission", Listener::Submission),
    ("submissions", Listener::Submissions),
    ("smtpsRelay", Listener::SmtpsRelay),
    ("https", Listener::Https),
];

fn via(rule: &AccessRule) -> impl Iterator<Item = Listener> {
    rule.via.iter().filter_map(|name| Listener::from_name(name))
}

/// Reads one value of `via`, which may also have the name that entry records use.
pub(crate) fn parse_listener(word: &str) -> Result<Listener, ConversionError> {
    Listener::from_name(word).map_or_else(|| parse_keyword("via", word, NAMES), Ok)
}

pub(crate) fn listener_name(listener: Listener) -> String {
    name_of(listener, NAMES)
}

/// Converts `via` to the names of entry records.
pub(super) fn stored(given: Words) -> Result<Vec<String>, ConversionError> {
    let one = |word: &String| parse_listener(word).map(|listener| listener.as_str().to_owned());
    given.into_texts().iter().map(one).collect()
}

pub(super) fn readable(rule: &AccessRule) -> Words {
    via(rule).map(listener_name).collect()
}

pub(super) fn check(rule: &AccessRule) -> Result<(), FieldError> {
    if rule.via.len() > NAMES.len() || via(rule).count() != rule.via.len() {
        return err("via", "has an unknown listener, or too many");
    }
    let roles = [ListenerRole::Mx, ListenerRole::Submission];
    let is_possible = |via| roles.iter().any(|role| applies_at(rule, *role, via) && role.occurs_at(via));
    match via(rule).find(|via| !is_possible(*via)) {
        Some(via) => err("via", format!("{} gets no mail that `listener` selects", name_of(via, NAMES))),
        None => Ok(()),
    }
}

/// Whether a rule applies to mail of this role on any listener.
pub(crate) fn applies_to(rule: &AccessRule, role: ListenerRole) -> bool {
    let wanted = match role {
        ListenerRole::Mx => access_rule::Listener::Mx,
        ListenerRole::Submission => access_rule::Listener::Submission,
    };
    if !rule.listener.is_empty() {
        rule.listener().any(|listener| listener == wanted)
    } else if rule.via.is_empty() {
        role == ListenerRole::Mx
    } else {
        via(rule).any(|via| role.occurs_at(via))
    }
}

/// Whether a rule applies to mail of this role on this listener.
pub(super) fn applies_at(rule: &AccessRule, role: ListenerRole, via: Listener) -> bool {
    applies_to(rule, role) && (rule.via.is_empty() || rule.via.iter().any(|name| name == via.as_str()))
}
