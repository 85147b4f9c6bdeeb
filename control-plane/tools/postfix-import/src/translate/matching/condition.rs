//! The conditions of a rule, in a form in which two can be intersected.
use crate::{
    networks,
    prefix_map::PrefixMap,
    yaml::{Fields, Value},
};
use sealane_types::Network;
use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
};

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

/// The values of one field, by their [`Field::prefix_key`].
pub(super) type Patterns = PrefixMap<String>;

/// A conjunction. The default matches all mail.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Condition {
    /// The patterns are shared, because chaining repeats a large rule many times.
    fields: BTreeMap<Field, Rc<Patterns>>,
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

    /// Returns a key that begins with the key of every pattern that matches all that `pattern` does.
    fn prefix_key(self, pattern: &str) -> Vec<u8> {
        if self == Self::Client
            && let Some(network) = networks::parse(pattern)
        {
            return networks::prefix_key(&network);
        }
        // Names nest from their end. `@.example` covers more than what ends with it literally.
        let domain = pattern.strip_prefix('@');
        let suffix = domain.filter(|d| d.starts_with('.')).unwrap_or(pattern);
        let mut key: Vec<u8> = suffix.bytes().rev().collect();
        let is_parent = pattern.starts_with('.') && !pattern.contains('@');
        if domain.is_none() && !is_parent {
            // A whole address or host name covers only itself.
            key.push(0);
        }
        key
    }
}

impl Condition {
    /// Returns `None` if there are no patterns, because such a condition matches nothing.
    pub(crate) fn of(field: Field, patterns: impl IntoIterator<Item = String>) -> Option<Self> {
        let entries = patterns.into_iter().map(|p| (field.prefix_key(&p), p));
        let patterns: Patterns = entries.collect();
        (!patterns.is_empty()).then(|| Self { fields: [(field, Rc::new(patterns))].into(), ..Self::default() })
    }

    pub(crate) fn test(expression: impl Into<String>) -> Self {
        Self::default().with_test(expression)
    }

    pub(crate) fn listed(list: Value) -> Self {
        Self { lists: [list].into(), ..Self::default() }
    }

    pub(crate) fn with_test(mut self, expression: impl Into<String>) -> Self {
        self.tests.push(expression.into());
        self
    }

    pub(crate) fn is_always(&self) -> bool {
        *self == Self::default()
    }

    pub(crate) fn patterns(&self, field: Field) -> Option<&Patterns> {
        self.fields.get(&field).map(Rc::as_ref)
    }

    /// Returns the networks of the field `client`, if the condition has it.
    pub(crate) fn clients(&self) -> Option<Vec<Network>> {
        let patterns = self.patterns(Field::Client)?.values();
        Some(patterns.filter_map(|p| networks::parse(p)).collect())
    }

    /// Returns the condition's field, if it has exactly one.
    pub(super) fn only_field(&self) -> Option<(Field, &Patterns)> {
        let (field, patterns) = self.fields.first_key_value()?;
        (self.fields.len() == 1).then_some((*field, Rc::as_ref(patterns)))
    }

    /// Whether the condition consists of one field and nothing else.
    pub(crate) fn is_simple(&self) -> bool {
        self.fields.len() == 1 && self.lists.is_empty() && self.tests.is_empty()
    }

    /// Returns the number of patterns in all fields.
    pub(crate) fn pattern_count(&self) -> usize {
        self.fields.values().map(|patterns| patterns.len()).sum()
    }

    /// Whether some mail may meet both conditions. Lists and tests are assumed to allow that.
    pub(crate) fn overlaps(&self, other: &Self) -> bool {
        self.fields.iter().all(|(field, own)| {
            let patterns = other.patterns(*field);
            patterns.is_none_or(|patterns| patterns.overlaps(own))
        })
    }

    /// Whether `other` consists only of tests and lists that this condition has too.
    pub(crate) fn repeats(&self, other: &Self) -> bool {
        other.fields.is_empty()
            && other.tests.iter().all(|test| self.tests.contains(test))
            && other.lists.is_subset(&self.lists)
    }

    /// Returns the condition that both hold, or `None` if they exclude each other.
    pub(crate) fn and(&self, other: &Self) -> Option<Self> {
        if !self.overlaps(other) {
            return None;
        }
        let mut both = self.clone();
        for (field, patterns) in &other.fields {
            // Two patterns are disjoint or one covers the other, so the narrower ones remain.
            let common = match self.patterns(*field) {
                Some(own) => Rc::new(own.intersection(patterns)),
                None => Rc::clone(patterns),
            };
            both.fields.insert(*field, common);
        }
        both.lists.extend(other.lists.iter().cloned());
        let new_tests = other.tests.iter().filter(|test| !self.tests.contains(test));
        both.tests.extend(new_tests.cloned());
        Some(both)
    }

    /// Widens this condition to match `other` too, if both consist of the same single field.
    pub(crate) fn absorb(&mut self, other: &Self) -> bool {
        if !self.is_simple() || !other.is_simple() {
            return false;
        }
        match self.fields.iter_mut().zip(&other.fields).next() {
            Some(((a, own), (b, more))) if a == b && own.len() + more.len() <= MAX_VALUES => {
                Rc::make_mut(own).insert_all(more);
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
        let field = |(field, patterns): (&Field, &Rc<Patterns>)| {
            let name = field.name();
            let one = |pattern: &String| match pattern.strip_prefix('@') {
                Some(parent) if parent.starts_with('.') => {
                    format!("{name}.endsWith({})", literal(parent))
                }
                Some(_) => format!("{name}.endsWith({})", literal(pattern)),
                None => format!("{name} == {}", literal(pattern)),
            };
            let any: Vec<String> = sorted(patterns).into_iter().map(one).collect();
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

    pub(crate) fn reads_recipient(&self) -> bool {
        let reads = |test: &String| test.trim_start_matches(['!', '(']).starts_with("to");
        self.fields.contains_key(&Field::To) || self.tests.iter().any(reads)
    }

    /// Returns the field that makes a rule see only the recipient of RCPT, if the condition reads it.
    pub(crate) fn before_aliases(&self) -> Fields {
        Fields::default().with_some("followAliases", self.reads_recipient().then_some(false))
    }

    pub(crate) fn to_fields(&self) -> Fields {
        let mut fields = Fields::default();
        for (field, patterns) in &self.fields {
            fields = fields.with(field.name(), Value::list(sorted(patterns)));
        }
        let lists = self.lists.len() as u64;
        fields
            .with_some("lists", (lists > 0).then(|| Value::list(self.lists.clone())))
            .with_some("score", (lists > 1).then_some(lists))
            .with_some("if", (!self.tests.is_empty()).then(|| self.tests.join(" && ")))
    }
}

/// Returns the patterns in alphabetical order.
fn sorted(patterns: &Patterns) -> BTreeSet<&String> {
    patterns.values().collect()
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

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn of_two_patterns_the_narrower_remains_or_none() {
        for (field, wider, narrower, is_covered) in [
            (Field::Client, "10.0.0.0/8", "10.1.0.0/16", true),
            (Field::Client, "10.0.0.0/16", "10.1.0.0/16", false),
            (Field::Client, "2001:db8::/32", "2001:db8::1/128", true),
            (Field::Client, "::/0", "10.0.0.0/8", false),
            (Field::From, "@a.example", "ann@a.example", true),
            (Field::From, "@a.example", "ann@b.a.example", false),
            (Field::From, "@a.example", "@.a.example", false),
            (Field::From, "@.a.example", "ann@b.a.example", true),
            (Field::From, "@.a.example", "@.b.a.example", true),
            (Field::From, "@.a.example", "@ba.example", false),
            (Field::To, "ann@a.example", "ann@a.example", true),
            (Field::To, "ann@a.example", "joann@a.example", false),
            (Field::Helo, ".a.example", "mx.a.example", true),
            (Field::Helo, "a.example", "mx.a.example", false),
        ] {
            let of = |pattern: &str| Condition::of(field, [pattern.to_owned()]).unwrap();
            let wider = of(wider);
            let narrower = of(narrower);
            let expected = is_covered.then(|| narrower.clone());
            assert_eq!(wider.and(&narrower), expected, "{wider:?}");
            assert_eq!(narrower.and(&wider), expected, "{wider:?}");
        }
    }
}
