//! The secrets in the routes of Flow rules.
//!
//! Each route is treated as that of a Destination document which is named after the rule, so
//! whatever keeps a Destination's secrets does the same here.
use super::name_of;
use crate::{FieldError, document_key, secrets::logins};
use sealane_records::{
    Secret, Secrets,
    v1::{self, document::Kind},
};
use std::slice;

fn as_destination(name: &str, route: &v1::Route) -> v1::Document {
    let destination =
        v1::DestinationDocument { name: name.to_owned(), route: Some(route.clone()), ..Default::default() };
    v1::Document { kind: Some(Kind::Destination(destination)) }
}

fn destination_of(rule: &v1::FlowRule) -> Option<v1::Document> {
    Some(as_destination(name_of(rule), rule.route.as_ref()?))
}

/// Whether a route contains anything that only relays may read.
pub(super) fn has_secret(route: &v1::Route) -> bool {
    route.clone().hide(Secret::UNHASHED)
}

/// Fills in the omitted secrets of a Flow document from the `stored` rules of the same names.
/// Returns whether it filled any.
pub(crate) fn keep_passwords(document: &mut v1::Document, stored: &[v1::Document]) -> Result<bool, FieldError> {
    let Some(Kind::Flow(flow)) = &mut document.kind else {
        return Ok(false);
    };
    let old = stored.iter().find_map(|d| match &d.kind {
        Some(Kind::Flow(old)) if old.name == flow.name => Some(&old.rules),
        _ => None,
    });
    let old: Vec<_> = old.into_iter().flatten().filter_map(destination_of).collect();
    let mut kept = false;
    for rule in &mut flow.rules {
        let Some(mut destination) = destination_of(rule) else {
            continue;
        };
        let key = document_key(&destination);
        let place = format!("Flow/{}: rules: {}", flow.name, name_of(rule));
        let filled = logins::keep_passwords(slice::from_mut(&mut destination), &old);
        kept |= filled.map_err(|e| FieldError { field: e.field.replacen(&key, &place, 1), ..e })?;
        rule.route = logins::route(&destination).cloned();
    }
    Ok(kept)
}
