//! Warnings about the conditions of Access and Flow rules that can never hold.
use super::{
    EXISTS, MISSING, NO_MAIL, applies_to,
    condition::{Condition, Dialect},
    rule::can_be_answer,
    shadow,
};
use crate::{ListenerRole, PolicySnapshot, fold};
use cel::common::ast::{Expr, LiteralValue, operators};
use sealane_records::v1::{AccessDocument, AccessRule};

/// The values of `spf`, `dkim`, `dmarc` and `arc` (RFC 8601 section 2.7).
pub(crate) const RESULT_WORDS: [&str; 8] =
    ["pass", "fail", "softfail", "neutral", "none", "policy", "temperror", "permerror"];

/// A variable that a condition compares with a text.
struct Comparison<'a> {
    variable: &'a str,
    text: &'a str,
    extent: Extent,
}

/// How much of a variable a comparison covers.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Extent {
    Whole,
    Part,
    /// The text is a regular expression.
    Pattern,
}

/// Returns the warnings about the rules of one Access document.
pub(crate) fn hints(document: &AccessDocument, policy: &PolicySnapshot) -> Vec<String> {
    let mut out = shadow::hints(&document.name, policy);
    for rule in &document.rules {
        let hints = condition_hints(rule, Dialect::Access, policy).into_iter();
        out.extend(hints.map(|hint| format!("rules: {}: {hint}", rule.name)));
    }
    out
}

pub(crate) fn flow_condition_hints(rule: &AccessRule, policy: &PolicySnapshot) -> Vec<String> {
    condition_hints(rule, Dialect::Flow, policy)
}

fn condition_hints(rule: &AccessRule, dialect: Dialect, policy: &PolicySnapshot) -> Vec<String> {
    let empty =
        |field| format!("{field}: is an empty list, so the rule matches no mail. To match all, leave the field out");
    let mut out: Vec<String> = rule.empty_conditions.iter().map(empty).collect();
    for list in &rule.lists {
        let never = list.answers.iter().filter(|text| text.parse().is_ok_and(|network| !can_be_answer(&network)));
        out.extend(never.map(|text| {
            format!(
                "lists: {}: answers: {text} never counts: a list answers from 127.0.0.0/8, \
                 and 127.255.255.0/24 means an error",
                list.zone
            )
        }));
    }
    let Ok(Some(condition)) = Condition::read(&rule.condition, dialect) else {
        return out;
    };
    let mut all = Vec::new();
    collect(condition.expression(), &mut all);
    let names_submission = all.iter().any(|c| (c.variable, c.text) == ("listener", "submission"));
    if (condition.reads("submitter") || names_submission) && !applies_to(rule, ListenerRole::Submission) {
        out.push(
            "if: is about submitters, but the rule does not apply to their mail: add the line listener: submission"
                .to_owned(),
        );
    }
    if condition.needs_message() && !applies_to(rule, ListenerRole::Mx) {
        out.push("if: spf, dkim, dmarc and arc are always none, because submissions are not checked".to_owned());
    }
    out.extend(all.iter().filter_map(|comparison| comparison.fault(policy)).map(|fault| format!("if: {fault}")));
    out
}

impl Comparison<'_> {
    /// Says why the variable can never match the text, if so.
    fn fault(&self, policy: &PolicySnapshot) -> Option<String> {
        let Self { variable, text, extent } = *self;
        let never = |why: String| Some(format!("{variable} never matches '{text}': {why}"));
        if extent == Extent::Pattern {
            return never("it is in lower case, so write the pattern in lower case".to_owned())
                .filter(|_| needs_capital(text));
        }
        if fold(text) != text {
            return never(format!("it is in lower case, so write '{}'", fold(text)));
        }
        let values: &[&str] = match variable {
            "from" | "to" | "helo" | "clientName" if text.contains('*') => {
                return never(format!(
                    "* is no wildcard here, so write {variable}.endsWith('…') or {variable}.matches('…')"
                ));
            }
            "client" if text.contains(['/', '*']) => {
                return never(format!("write the field client: {text}"));
            }
            _ if extent == Extent::Part || text.is_empty() => return None,
            "helo" | "clientName" if text.starts_with('.') => {
                return never(format!("write {variable}.endsWith('{text}')"));
            }
            "from" | "to" if text.starts_with('@') => {
                return never(format!("write {variable}.endsWith('{text}')"));
            }
            "submitter" => {
                let mut names = policy.submitters().documents.keys();
                // A file without any Submitter is only a part of the policy.
                let is_unknown = policy.submitters().any() && !names.any(|name| name.to_lowercase() == text);
                return never("there is no such Submitter".to_owned()).filter(|_| is_unknown);
            }
            "spf" | "dkim" | "dmarc" | "arc" => &RESULT_WORDS,
            "fromDomain" => &[EXISTS, MISSING, NO_MAIL],
            "listener" => &["mx", "submission"],
            "tls" => &["1.2", "1.3"],
            _ => return None,
        };
        never(format!("it is one of {}", values.join(", "))).filter(|_| !values.contains(&text))
    }
}

/// Whether a regular expression has a capital letter before any group, class, alternative or escaped letter, and
/// so cannot match without one.
fn needs_capital(pattern: &str) -> bool {
    let plain = pattern.replace("\\.", ".");
    let start = plain.split(['(', '[', '\\']).next().unwrap_or_default();
    !pattern.contains('|') && start.contains(|c: char| c.is_ascii_uppercase())
}

fn collect<'a>(expression: &'a Expr, out: &mut Vec<Comparison<'a>>) {
    let call = match expression {
        Expr::Call(call) => call,
        Expr::Comprehension(each) => return collect(&each.loop_step.expr, out),
        _ => return,
    };
    let operands: Vec<&Expr> = call.target.as_deref().into_iter().chain(&call.args).map(|o| &o.expr).collect();
    operands.iter().for_each(|operand| collect(operand, out));
    let extent = match call.func_name.as_str() {
        operators::EQUALS | operators::NOT_EQUALS | operators::IN => Extent::Whole,
        "contains" | "startsWith" | "endsWith" => Extent::Part,
        "matches" => Extent::Pattern,
        _ => return,
    };
    let ([Expr::Ident(name), other] | [other, Expr::Ident(name)]) = operands[..] else {
        return;
    };
    let items = match other {
        Expr::List(list) => list.elements.iter().map(|item| &item.expr).collect(),
        one => vec![one],
    };
    for item in items {
        if let Expr::Literal(LiteralValue::String(text)) = item {
            // `Comparisons` has put a sign before `from` and `to`.
            let variable = name.trim_start_matches(['+', '-']);
            out.push(Comparison { variable, text: text.inner(), extent });
        }
    }
}
