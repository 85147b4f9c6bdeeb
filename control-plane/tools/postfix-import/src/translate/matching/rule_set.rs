//! Collects the rules of Access or Flow documents.
use super::Condition;
use crate::{
    report::Origin,
    yaml::{Fields, PolicyFile, Value},
};
use std::collections::HashMap;

/// Maximum number of rules in a document.
const MAX_RULES: usize = 1000;
/// The `order` of a document that does not set one.
const DEFAULT_ORDER: u64 = 100;

#[derive(Debug)]
pub(crate) struct RuleSet {
    kind: &'static str,
    name: String,
    rules: Vec<Fields>,
    /// How often each rule name has been used.
    names: HashMap<String, usize>,
}

impl RuleSet {
    pub(crate) fn new(kind: &'static str, name: &str) -> Self {
        Self { kind, name: name.to_owned(), rules: Vec::new(), names: HashMap::new() }
    }

    /// Adds a rule that is named after its origin. If the policy would refuse the rule, returns a
    /// note for the report instead.
    pub(crate) fn add(
        &mut self,
        origin: &Origin,
        listeners: &[&str],
        when: &Condition,
        action: Fields,
    ) -> Result<(), String> {
        let name = origin.rule_name();
        let uses = self.names.entry(name.clone()).or_default();
        *uses += 1;
        let name = match *uses {
            1 => name,
            n => format!("{name}.{n}"),
        };
        let rule = Fields::default()
            .with("name", name)
            .with("listener", Value::list(listeners.iter().copied()))
            .and(when.to_fields())
            .and(action);
        let alone = Fields::document(self.kind, &self.name).with("rules", Value::list([rule.clone()]));
        alone
            .check()
            .map_err(|why| format!("The policy would refuse the rule ({why}). Write a simpler one by hand."))?;
        self.rules.push(rule);
        Ok(())
    }

    pub(crate) fn write(&self, policy: &mut PolicyFile) {
        for (n, rules) in (0..).zip(self.rules.chunks(MAX_RULES)) {
            let document = match n {
                0 => Fields::document(self.kind, &self.name),
                _ => Fields::document(self.kind, &format!("{}-{}", self.name, n + 1)).with("order", DEFAULT_ORDER + n),
            };
            policy.add(&document.with("rules", Value::list(rules.iter().cloned())));
        }
    }
}
