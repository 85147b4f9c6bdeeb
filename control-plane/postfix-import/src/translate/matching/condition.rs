//! The conditions of a rule, in a form in which two can be intersected.
use crate::{
    names, networks,
    yaml::{Fields, Value},
};
use sealane_types::Network;
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of values in one field of a rule.
const MAX_VALUES: usize = 10_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Field {
    Client,
    ClientName,
    Helo,
    From,
    To,
}

type Patterns = BTreeSet<String>;

/// A conjunction. The default matches all mail.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Condition {
    fields: BTreeMap<Field, Patterns>,
    /// DNS lists that must all contain the client.
    lists: BTreeSet<Value>,
    /// Expressions in CEL.
    tests: Vec<String>,
}

impl Field {
    /// Returns the name of the field, which is also its variable in CEL.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Client => "client",
            Self::ClientName => "clientName",
            Self::Helo => "helo",
            Self::From => "from",
            Self::To => "to",
        }
    }

    /// Whether one of `patterns` matches everything that `pattern` does.
    pub(crate) fn covers(self, patterns: &Patterns, pattern: &str) -> bool {
        let has = |wider: &str| patterns.contains(wider);
        has(pattern)
            || match (self, pattern.rsplit_once('@')) {
                (Self::Client, _) => networks::parse(pattern).is_some_and(|network| {
                    let wider = (0..network.prefix()).map(|p| Network::around(network.base(), p));
                    wider.flatten().any(|wider| has(&wider.to_string()))
                }),
                (Self::From | Self::To, Some((_, domain))) => std::iter::once(domain)
                    .chain(names::parents(domain))
                    .any(|wider| has(&format!("@{wider}"))),
                _ => names::parents(pattern).any(has),
            }
    }

    /// Two patterns are disjoint or one covers the other, so the narrower ones are the intersection.
    fn intersect(self, left: &Patterns, right: &Patterns) -> Patterns {
        let from_left = left.iter().filter(|pattern| self.covers(right, pattern));
        let from_right = right.iter().filter(|pattern| self.covers(left, pattern));
        from_left.chain(from_right).cloned().collect()
    }
}

impl Condition {
    /// Returns `None` if there are no patterns, because such a condition matches nothing.
    pub(crate) fn of(field: Field, patterns: impl IntoIterator<Item = String>) -> Option<Self> {
        let patterns: Patterns = patterns.into_iter().collect();
        (!patterns.is_empty()).then(|| Self {
            fields: [(field, patterns)].into(),
            ..Self::default()
        })
    }

    pub(crate) fn test(expression: impl Into<String>) -> Self {
        Self::default().with_test(expression)
    }

    pub(crate) fn listed(list: Value) -> Self {
        Self {
            lists: [list].into(),
            ..Self::default()
        }
    }

    pub(crate) fn with_test(mut self, expression: impl Into<String>) -> Self {
        self.tests.push(expression.into());
        self
    }

    pub(crate) fn is_always(&self) -> bool {
        *self == Self::default()
    }

    pub(crate) fn patterns(&self, field: Field) -> Option<&Patterns> {
        self.fields.get(&field)
    }

    /// Returns the condition that both hold, or `None` if they exclude each other.
    pub(crate) fn and(&self, other: &Self) -> Option<Self> {
        let mut both = self.clone();
        for (field, patterns) in &other.fields {
            let common = match self.fields.get(field) {
                Some(own) => field.intersect(own, patterns),
                None => patterns.clone(),
            };
            if common.is_empty() {
                return None;
            }
            both.fields.insert(*field, common);
        }
        both.lists.extend(other.lists.iter().cloned());
        let new_tests = other.tests.iter().filter(|test| !self.tests.contains(test));
        both.tests.extend(new_tests.cloned());
        Some(both)
    }

    /// Widens this condition to match `other` too, if both consist of the same single field.
    pub(crate) fn absorb(&mut self, other: &Self) -> bool {
        let is_simple = |c: &Self| c.fields.len() == 1 && c.lists.is_empty() && c.tests.is_empty();
        if !is_simple(self) || !is_simple(other) {
            return false;
        }
        match self.fields.iter_mut().zip(&other.fields).next() {
            Some(((a, own), (b, more))) if a == b && own.len() + more.len() <= MAX_VALUES => {
                own.extend(more.iter().cloned());
                true
            }
            _ => false,
        }
    }

    /// Narrows a condition on addresses or header fields to the mail that `other` does not match.
    pub(crate) fn except(self, other: &Self) -> Self {
        let Some(mut common) = self.and(other) else {
            return self;
        };
        common.tests.clone_from(&other.tests);
        self.with_test(format!("!{}", common.expression()))
    }

    /// Returns a condition on addresses as an expression in parentheses.
    fn expression(&self) -> String {
        let field = |(field, patterns): (&Field, &Patterns)| {
            let name = field.name();
            let one = |pattern: &String| match pattern.strip_prefix('@') {
                Some(parent) if parent.starts_with('.') => {
                    format!("{name}.endsWith({})", literal(parent))
                }
                Some(_) => format!("{name}.endsWith({})", literal(pattern)),
                None => format!("{name} == {}", literal(pattern)),
            };
            let any: Vec<String> = patterns.iter().map(one).collect();
            format!("({})", any.join(" || "))
        };
        let tests = self.tests.iter().cloned();
        let all: Vec<String> = self.fields.iter().map(field).chain(tests).collect();
        match all.as_slice() {
            [] => "true".to_owned(),
            [one] if !self.fields.is_empty() => one.clone(),
            _ => format!("({})", all.join(" && ")),
        }
    }

    pub(crate) fn to_fields(&self) -> Fields {
        let mut fields = Fields::default();
        for (field, patterns) in &self.fields {
            fields = fields.with(field.name(), Value::list(patterns));
        }
        let lists = self.lists.len() as u64;
        fields
            .with_some(
                "lists",
                (lists > 0).then(|| Value::list(self.lists.clone())),
            )
            .with_some("score", (lists > 1).then_some(lists))
            .with_some(
                "if",
                (!self.tests.is_empty()).then(|| self.tests.join(" && ")),
            )
    }
}

/// Returns `text` as a string literal of CEL.
pub(crate) fn literal(text: &str) -> String {
    let mut quoted = String::from("'");
    for c in text.chars() {
        match c {
            '\\' | '\'' => quoted.extend(['\\', c]),
            c if c.is_control() => quoted += &format!("\\u{:04x}", u32::from(c)),
            c => quoted.push(c),
        }
    }
    quoted + "'"
}
