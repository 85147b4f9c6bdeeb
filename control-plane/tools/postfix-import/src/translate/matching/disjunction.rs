//! Many conditions, against which another can be tested without a comparison with each.
use super::{Condition, Field, condition::Patterns};
use std::collections::BTreeMap;

/// The mail that meets any of several conditions. The default matches none.
#[derive(Debug, Default)]
pub(crate) struct Disjunction<'a> {
    /// The united patterns of the conditions with one field, as the lines of a table are.
    by_field: BTreeMap<Field, Patterns>,
    others: Vec<&'a Condition>,
}

impl<'a> Disjunction<'a> {
    pub(crate) fn insert(&mut self, condition: &'a Condition) {
        match condition.only_field() {
            Some((field, patterns)) => self.by_field.entry(field).or_default().insert_all(patterns),
            None => self.others.push(condition),
        }
    }

    /// Whether [`Condition::overlaps`] holds for any of the conditions.
    pub(crate) fn overlaps(&self, condition: &Condition) -> bool {
        let in_one_field = self.by_field.iter().any(|(field, united)| {
            let own = condition.patterns(*field);
            own.is_none_or(|own| own.overlaps(united))
        });
        in_one_field || self.others.iter().any(|other| other.overlaps(condition))
    }
}
