//! The `if` conditions of Access and Flow rules, in the Common Expression Language (CEL).
//!
//! The supported subset loops only over lists, so a condition's cost is bounded before it runs.
use super::{
    Facts, Findings,
    comparisons::Comparisons,
    content_reads::{ARRIVED_PROTECTED, ContentReads, HAS_LABEL, HAS_TAG, HEADER, SIZE, SUBJECT},
    cost,
    patterns::Patterns,
    values::{value, variables},
};
use crate::ListenerRole;
use cel::{Context, Env, Value, common::ast::Expr, parser::Expression};
use sealane_records::v1;
use sealane_types::{Mailbox, ReversePath};
use sealane_yaml::closest_name;
use std::{
    collections::BTreeSet,
    fmt,
    sync::{Arc, LazyLock},
};

/// Maximum length of a condition in bytes.
const MAX_CONDITION_BYTES: usize = 1000;
/// Maximum nesting depth of brackets.
const MAX_DEPTH: u16 = 16;
/// Maximum number of evaluation steps.
const MAX_STEPS: u64 = 10_000;
/// Maximum bytes that a condition may read and build, as estimated by [`cost`].
const MAX_COST_BYTES: u64 = 16 << 20;
/// Steps charged for each unit of the size of a regular expression. This also bounds their memory.
const PATTERN_STEPS: u64 = 500;
/// Maximum number of certificate names that a condition sees.
pub(super) const MAX_NAMES: usize = 100;

/// The variables that a condition can read.
const FACTS: [&str; 15] = [
    "client",
    "clientName",
    "helo",
    "from",
    "to",
    "fromDomain",
    "listener",
    "tls",
    "certificate",
    "certificateNames",
    "submitter",
    "spf",
    "dkim",
    "dmarc",
    "arc",
];
/// The variables that are known only after the message has been received and checked.
pub(crate) const RESULTS: [&str; 4] = ["spf", "dkim", "dmarc", "arc"];
/// The functions that a condition can call, apart from operators.
const FUNCTIONS: [&str; 5] = ["size", "contains", "startsWith", "endsWith", "matches"];

static LANGUAGE: LazyLock<Arc<Env>> = LazyLock::new(|| Arc::new(Env::stdlib()));

/// The kind of rule that a condition belongs to. Only Flow rules can read the content.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Dialect {
    Access,
    Flow,
}

/// A parsed and validated condition.
pub(super) struct Condition {
    expression: Expression,
    reads: BTreeSet<&'static str>,
    content: ContentReads,
    comparisons: Comparisons,
    /// An upper bound on the steps of one evaluation.
    steps: u64,
    has_large_pattern: bool,
    patterns: Patterns,
    /// The reason why the condition is too costly, if it is. Evaluating it then fails at once.
    excess: Option<String>,
}

impl fmt::Debug for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Condition").field(&self.reads).finish()
    }
}

impl Condition {
    /// Parses a condition of a document that is being applied. Returns `None` for an empty text.
    pub(super) fn parse(text: &str) -> Result<Option<Self>, String> {
        let condition = Self::stored(text)?;
        condition.iter().try_for_each(Self::check_cost)?;
        Ok(condition)
    }

    pub(super) fn check_cost(&self) -> Result<(), String> {
        self.excess.clone().map_or(Ok(()), Err)
    }

    pub(super) fn has_large_pattern(&self) -> bool {
        self.has_large_pattern
    }

    /// Checks that the `rule` with this condition keeps it from the relays that cannot load it.
    pub(super) fn check_marked(&self, rule: &v1::AccessRule) -> Result<(), String> {
        if self.has_large_pattern && !rule.has_large_pattern {
            return Err("has a pattern above the size limit of 64 KiB: set has_large_pattern".into());
        }
        if self.content.reads_requests() && !rule.reads_requests {
            return Err("has hasTag, hasLabel or arrivedProtected: set reads_requests".into());
        }
        Ok(())
    }

    /// Reads a condition that may have been stored under other limits. One that costs too much is
    /// no error here, because the whole policy would not load.
    pub(super) fn stored(text: &str) -> Result<Option<Self>, String> {
        Self::read(text, Dialect::Access)
    }

    /// Like [`Self::stored`], for a rule of either kind.
    pub(super) fn read(text: &str, dialect: Dialect) -> Result<Option<Self>, String> {
        if text.is_empty() {
            return Ok(None);
        }
        if text.len() > MAX_CONDITION_BYTES {
            return Err(format!("has {} bytes, at most {MAX_CONDITION_BYTES} are taken", text.len()));
        }
        if depth(text) > usize::from(MAX_DEPTH) {
            return Err(format!("has more than {MAX_DEPTH} brackets inside of each other"));
        }
        let parser = LANGUAGE.parser().max_recursion_depth(4 * MAX_DEPTH);
        let mut expression = parser.parse(text).map_err(|e| {
            let first = e.errors.first().map(|e| e.msg.clone());
            first.unwrap_or_else(|| "is no condition".to_owned())
        })?;
        let content = match dialect {
            Dialect::Access => ContentReads::default(),
            Dialect::Flow => ContentReads::mark(&mut expression.expr)?,
        };
        let mut analysis = Analysis {
            dialect,
            reads: BTreeSet::new(),
            has_large_pattern: false,
            patterns: Patterns::default(),
            items: content.samples().into_iter().map(|(n, _)| n).collect(),
        };
        let steps = analysis.steps(&expression.expr)?;
        let excess = if steps > MAX_STEPS {
            let patterns = if analysis.has_large_pattern { ", or its patterns simpler" } else { "" };
            Some(format!("may take {steps} steps, at most {MAX_STEPS} are allowed: make its lists shorter{patterns}"))
        } else if cost::bytes(&expression.expr, MAX_NAMES as u64) > MAX_COST_BYTES {
            Some(format!(
                "may process more than {} MiB of text and lists: join and repeat fewer values",
                MAX_COST_BYTES >> 20
            ))
        } else {
            None
        };
        let mut condition = Self {
            comparisons: Comparisons::mark(&mut expression.expr),
            expression,
            reads: analysis.reads,
            content,
            steps,
            has_large_pattern: analysis.has_large_pattern,
            patterns: analysis.patterns,
            excess,
        };
        if condition.excess.is_none() {
            condition.check_types()?;
            // Only relays evaluate conditions again, so other programs need not keep that memory.
            condition.patterns.forget_compiled();
        }
        Ok(Some(condition))
    }

    /// Evaluates the condition on sample values, to detect type errors early.
    fn check_types(&self) -> Result<(), String> {
        let (Ok(from), Ok(null), Ok(to)) =
            (ReversePath::parse("a@b.example"), ReversePath::parse(""), Mailbox::parse("c@d.example"))
        else {
            return Ok(());
        };
        for from in [&from, &null] {
            let facts = Facts::of_addresses(ListenerRole::Mx, from, &to);
            let findings = Findings::default();
            let values = self.facts().map(|name| (name, value(name, &facts, &findings)));
            let from = from.to_string();
            let to = to.to_string();
            let compared = variables((&from, &to), (&from, &to));
            self.holds(values.chain(compared), &self.content.samples(), &[])?;
        }
        Ok(())
    }

    /// Whether the condition reads the variable `fact`.
    pub(super) fn reads(&self, fact: &str) -> bool {
        self.reads.contains(fact)
    }

    /// Whether the condition reads `to`, and nothing else.
    pub(super) fn reads_only_recipient(&self) -> bool {
        self.reads.iter().eq(&["to"]) && self.content.is_empty()
    }

    /// Whether the condition reads an SPF, DKIM, DMARC or ARC result.
    pub(super) fn needs_message(&self) -> bool {
        self.results().next().is_some()
    }

    /// Returns the checks whose results the condition reads.
    pub(super) fn results(&self) -> impl Iterator<Item = &'static str> {
        RESULTS.into_iter().filter(|name| self.reads(name))
    }

    pub(super) fn expression(&self) -> &Expr {
        &self.expression.expr
    }

    /// Returns the variables that the condition reads and that are known at RCPT.
    pub(super) fn facts(&self) -> impl Iterator<Item = &'static str> {
        let names = self.reads.iter().copied();
        names.filter(|name| !RESULTS.contains(name))
    }

    pub(super) fn content(&self) -> &ContentReads {
        &self.content
    }

    /// Returns the cost of one evaluation in a [`crate::RuleBudget`]. The fixed part also pays for the
    /// address that a Flow rule keeps until the content has arrived.
    pub(super) fn cost(&self) -> u64 {
        50 + self.steps.min(MAX_STEPS) / 4
    }

    pub(super) fn comparisons(&self) -> Comparisons {
        self.comparisons
    }

    /// Evaluates the condition. A check that is missing from `results` has the value "none".
    pub(super) fn holds(
        &self,
        values: impl Iterator<Item = (&'static str, Value)>,
        content: &[(String, Value)],
        results: &[(&str, &str)],
    ) -> Result<bool, String> {
        if let Some(why) = &self.excess {
            return Err(format!("its condition {why}"));
        }
        let mut context = Context::with_env(LANGUAGE.clone());
        self.patterns.declare(&mut context);
        let content = content.iter().map(|(name, value)| (name.as_str(), value.clone()));
        let mut long_texts = Vec::new();
        for (name, value) in values.map(|(name, value)| (name as &str, value)).chain(content) {
            if let Value::String(text) = &value
                && text.len() as u64 > cost::FACT_BYTES
            {
                long_texts.push((name, text.len() as u64));
            }
            context.add_variable_from_value(name, value);
        }
        // The bound of `read` holds only for texts of the length that it assumes.
        if !long_texts.is_empty()
            && cost::allocated_bytes(self.expression(), MAX_NAMES as u64, &long_texts) > MAX_COST_BYTES
        {
            return Err(format!(
                "its condition would build more than {} MiB of text from this message",
                MAX_COST_BYTES >> 20
            ));
        }
        for name in self.results() {
            let found = results.iter().find(|(check, _)| *check == name);
            context.add_variable_from_value(name, found.map_or("none", |(_, result)| *result));
        }
        match context.resolve(&self.expression) {
            Ok(Value::Bool(holds)) => Ok(holds),
            Ok(_) => Err("its condition is neither true nor false".to_owned()),
            Err(e) => Err(e.to_string()),
        }
    }
}

/// Returns the deepest nesting of brackets, including those inside string literals.
fn depth(text: &str) -> usize {
    let mut now = 0_usize;
    let mut max = 0;
    for c in text.chars() {
        match c {
            '(' | '[' | '{' => now += 1,
            ')' | ']' | '}' => now = now.saturating_sub(1),
            _ => {}
        }
        max = max.max(now);
    }
    max
}

/// A static analysis that collects a condition's variables and bounds its evaluation steps.
struct Analysis {
    dialect: Dialect,
    reads: BTreeSet<&'static str>,
    has_large_pattern: bool,
    patterns: Patterns,
    /// The variables for the content, and the loop variables of macros such as `exists`.
    items: Vec<String>,
}

impl Analysis {
    fn steps(&mut self, expression: &Expr) -> Result<u64, String> {
        let steps = match expression {
            Expr::Unspecified | Expr::Literal(_) => 0,
            Expr::Ident(name) => {
                if !self.items.contains(name) {
                    let fact = FACTS.iter().find(|fact| *fact == name);
                    let fact = fact.ok_or_else(|| {
                        let known = self.known(&FACTS, &[SUBJECT, SIZE, ARRIVED_PROTECTED]);
                        unknown(name, "nothing to read", &known)
                    })?;
                    self.reads.insert(fact);
                }
                0
            }
            Expr::Select(select) => self.steps(&select.operand.expr)?,
            Expr::List(list) => self.sum(list.elements.iter())?,
            Expr::Call(call) => {
                let name = call.func_name.as_str();
                let is_operator = !name.starts_with(|c: char| c.is_ascii_alphabetic());
                if !is_operator && !FUNCTIONS.contains(&name) {
                    let known = self.known(&FUNCTIONS, &[HEADER, HAS_TAG, HAS_LABEL]);
                    return Err(unknown(name, "no function", &known));
                }
                let mut steps = 0;
                if name == "matches" {
                    let units = self.patterns.add(call.args.last().map(|a| &a.expr))?;
                    self.has_large_pattern |= units > 1;
                    steps += PATTERN_STEPS * units;
                }
                let operands = call.target.as_deref().into_iter().chain(&call.args);
                self.sum(operands)?.saturating_add(steps)
            }
            Expr::Comprehension(each) => {
                let range = self.sum([&each.iter_range, &each.accu_init])?;
                let outer = self.items.len();
                self.items.push(each.iter_var.clone());
                self.items.extend(each.iter_var2.clone());
                self.items.push(each.accu_var.clone());
                let one = self.sum([&each.loop_cond, &each.loop_step])?;
                let result = self.steps(&each.result.expr)?;
                self.items.truncate(outer);
                let times = length(&each.iter_range.expr);
                range.saturating_add(one.saturating_mul(times)).saturating_add(result)
            }
            Expr::Map(_) | Expr::Struct(_) => {
                return Err("has braces: only lists are known".to_owned());
            }
        };
        Ok(steps.saturating_add(1))
    }

    /// Returns the names to suggest for an unknown one.
    fn known<'a>(&self, common: &[&'a str], of_flow: &[&'a str]) -> Vec<&'a str> {
        match self.dialect {
            Dialect::Access => common.to_vec(),
            Dialect::Flow => [common, of_flow].concat(),
        }
    }

    fn sum<'a>(&mut self, all: impl IntoIterator<Item = &'a Expression>) -> Result<u64, String> {
        all.into_iter().try_fold(0_u64, |sum, one| Ok(sum.saturating_add(self.steps(&one.expr)?)))
    }
}

/// Returns an upper bound on the number of items in a list expression.
fn length(list: &Expr) -> u64 {
    match list {
        Expr::List(list) => list.elements.len() as u64,
        Expr::Comprehension(each) => length(&each.iter_range.expr),
        Expr::Ident(_) => MAX_NAMES as u64,
        _ => MAX_CONDITION_BYTES as u64,
    }
}

fn unknown(name: &str, what: &str, all: &[&str]) -> String {
    let suggestion = match closest_name(name, all.iter().copied()) {
        Some(name) => name.to_owned(),
        None => format!("one of {}", all.join(", ")),
    };
    format!("{name:?} is {what}: write {suggestion}")
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn what_is_wrong_is_found_before_any_mail_comes() {
        let many = format!("[{}].exists(a, [{}].exists(b, a == b))", "1,".repeat(200) + "1", "1,".repeat(200) + "1");
        for (text, expected) in [
            ("helo ==", ""),
            ("hello == 'a'", "write helo"),
            ("helo.lower() == 'a'", "no function"),
            ("timestamp(helo) == timestamp(to)", "no function"),
            ("helo", "neither true nor false"),
            ("helo > 5", "overload"),
            ("certificateNames[0] == 'a'", "out of bounds"),
            ("from.matches(to)", "pattern in quotes"),
            ("from.matches('(a')", "unclosed group"),
            ("from.matches('(a{1000}){1000}')", "size limit"),
            ("{'a': 1}.a == 1", "braces"),
            (many.as_str(), "steps"),
            (&"(".repeat(999), "16 brackets"),
            (&"!".repeat(999), ""),
            (&"a".repeat(1001), "1001 bytes"),
            (&format!("helo{}", "+helo".repeat(190)), ""),
        ] {
            let error = Condition::parse(text).err();
            let found = error.as_ref().is_some_and(|e| e.contains(expected));
            assert!(found, "{text:.60}: {error:?}");
        }
    }

    #[test]
    fn a_pattern_is_compiled_once_for_all_evaluations() {
        for text in [r"helo.matches(r'\w+@\w+')", r"matches(helo, r'\w+@\w+')"] {
            let condition = Condition::parse(text).unwrap().unwrap();
            let holds = |helo: &str| condition.holds([("helo", Value::from(helo))].into_iter(), &[], &[]);
            assert_eq!((holds("a@b"), holds("ab")), (Ok(true), Ok(false)));
            let again = allocation_counter::measure(|| assert_eq!(holds("a@b"), Ok(true)));
            assert!(again.bytes_total < 16 << 10, "{again:?}");
        }
    }

    #[test]
    fn ordinary_patterns_with_unicode_classes_are_accepted_and_marked() {
        for (pattern, is_large) in [(r"DE\d{20}", true), (r"\w+@\w+", true), (r"DE[0-9]{20}", false)] {
            let yaml = format!(
                "kind: Flow\nname: f\nrules:\n- name: r\n  hold: x\n  if: subject.matches(r'{pattern}')\n---\n\
                 kind: Access\nname: a\nrules:\n- name: r\n  then: reject\n  if: helo.matches(r'{pattern}')\n"
            );
            for document in crate::parse_with_passwords(yaml, "t").unwrap().0 {
                let encoded = prost::Message::encode_to_vec(&document);
                let version = sealane_records::versions::DOCUMENT.newest(&encoded).version;
                assert_eq!(version == 12, is_large, "{pattern}");
                crate::Document::check_new(&document).unwrap();
            }
            let condition = Condition::parse(&format!("helo.matches(r'{pattern}')"));
            let checked = condition.unwrap().unwrap().check_marked(&v1::AccessRule::default());
            assert_eq!(checked.is_err(), is_large);
        }
    }

    #[test]
    fn good_conditions_say_what_they_read() {
        for (text, reads) in [
            ("helo == 'localhost' || !helo.contains('.')", &["helo"][..]),
            ("from.matches('^[0-9]+@') && size(to) > 3", &["from", "to"]),
            ("certificateNames.exists(n, n.endsWith('.example'))", &["certificateNames"]),
            ("clientName in ['a.example', 'b.example']", &["clientName"]),
        ] {
            let condition = Condition::parse(text).expect(text).expect(text);
            let all: Vec<&str> = condition.reads.iter().copied().collect();
            assert_eq!(all, reads);
        }
    }
}
