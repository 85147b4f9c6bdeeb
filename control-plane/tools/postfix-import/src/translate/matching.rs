//! What Access and Flow rules share: their conditions, and the documents that hold them.
mod condition;
mod disjunction;
mod rule_set;
mod selection;

pub(super) use condition::{Condition, Field, literal};
pub(super) use disjunction::Disjunction;
pub(super) use rule_set::RuleSet;
pub(super) use selection::{Lookup, Selection, merged, select};
