//! The expansion of `$name` and `${name?value}` in parameter values (postconf(5), "Description").
use super::syntax::enclosed;
use std::cmp::Ordering;

/// Maximum nesting of references, as in Postfix.
const MAX_DEPTH: usize = 100;
/// Maximum number of references that are followed for one value. They can multiply at each level.
const MAX_REFERENCES: usize = 1000;
/// Maximum bytes that are scanned for one value.
const MAX_SCANNED_BYTES: usize = 8 << 20;

const MALFORMED: &str = "has a malformed ${…} expression";

/// Expands `text`. `lookup` returns the unexpanded value of a parameter.
pub(super) fn expand<'a>(text: &str, lookup: &dyn Fn(&str) -> &'a str) -> Result<String, &'static str> {
    let mut expansion = Expansion { lookup, references: 0, scanned: 0 };
    expansion.text(text, 0)
}

struct Expansion<'l, 'a> {
    lookup: &'l dyn Fn(&str) -> &'a str,
    references: usize,
    scanned: usize,
}

impl Expansion<'_, '_> {
    fn text(&mut self, mut text: &str, depth: usize) -> Result<String, &'static str> {
        self.scanned += text.len();
        self.references += 1;
        if depth > MAX_DEPTH || self.references > MAX_REFERENCES || self.scanned > MAX_SCANNED_BYTES {
            return Err("refers to itself, or expands to too much text");
        }
        let mut result = String::new();
        while let Some((literal, rest)) = text.split_once('$') {
            result += literal;
            if let Some(rest) = rest.strip_prefix('$') {
                result.push('$');
                text = rest;
                continue;
            }
            let (expression, rest) = match rest.chars().next() {
                Some('{') => enclosed(rest, '{', '}').ok_or(MALFORMED)?,
                Some('(') => enclosed(rest, '(', ')').ok_or(MALFORMED)?,
                _ => split_name(rest),
            };
            result += &self.expression(expression.trim_ascii_start(), depth + 1)?;
            text = rest;
        }
        Ok(result + text)
    }

    fn expression(&mut self, expression: &str, depth: usize) -> Result<String, &'static str> {
        let (holds, choices) = match enclosed(expression, '{', '}') {
            Some((left, rest)) => {
                let (operator, rest) = rest.split_at(rest.find('{').ok_or(MALFORMED)?);
                let (right, rest) = enclosed(rest, '{', '}').ok_or(MALFORMED)?;
                let left = self.text(left, depth)?;
                let right = self.text(right, depth)?;
                let holds = compare(&left, operator.trim_ascii(), &right).ok_or(MALFORMED)?;
                if rest.trim_ascii().is_empty() {
                    return Ok(if holds { "true" } else { "" }.to_owned());
                }
                (holds, rest)
            }
            None => {
                let (name, rest) = split_name(expression);
                if name.is_empty() {
                    return Err("has a $ without a name. Write $$ for the character itself");
                }
                let value = (self.lookup)(name);
                if rest.trim_ascii().is_empty() {
                    return self.text(value, depth);
                }
                // Postfix tests the value before it is expanded.
                (!value.is_empty(), rest)
            }
        };
        let (then, otherwise) = branches(choices.trim_ascii_start()).ok_or(MALFORMED)?;
        self.text(if holds { then } else { otherwise }, depth)
    }
}

fn split_name(text: &str) -> (&str, &str) {
    let end = text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    text.split_at(end.unwrap_or(text.len()))
}

/// Splits `?a`, `:b` or `?{a}:{b}` into the texts for true and for false.
fn branches(text: &str) -> Option<(&str, &str)> {
    fn braced(text: &str) -> Option<(&str, &str)> {
        enclosed(text.trim_ascii_start(), '{', '}')
    }
    if let Some(otherwise) = text.strip_prefix(':') {
        return Some(("", braced(otherwise).map_or(otherwise, |(inner, _)| inner)));
    }
    let then = text.strip_prefix('?')?;
    match braced(then) {
        None => Some((then, "")),
        Some((then, rest)) if rest.trim_ascii().is_empty() => Some((then, "")),
        Some((then, rest)) => {
            let otherwise = rest.trim_ascii_start().strip_prefix(':')?;
            Some((then, braced(otherwise).map_or(otherwise, |(inner, _)| inner)))
        }
    }
}

fn compare(left: &str, operator: &str, right: &str) -> Option<bool> {
    let level = |text: &str| -> Option<Vec<u64>> {
        let parts = text.split('.').chain(["0", "0"]).take(3);
        parts.map(|part| part.trim().parse().ok()).collect()
    };
    let (operator, order) = match operator.strip_suffix("level") {
        Some(operator) => (operator, level(left)?.cmp(&level(right)?)),
        None => match (left.parse::<u64>(), right.parse::<u64>()) {
            (Ok(left), Ok(right)) => (operator, left.cmp(&right)),
            _ => (operator, left.cmp(right)),
        },
    };
    let test = match operator {
        "==" => Ordering::is_eq,
        "!=" => Ordering::is_ne,
        "<" => Ordering::is_lt,
        "<=" => Ordering::is_le,
        ">" => Ordering::is_gt,
        ">=" => Ordering::is_ge,
        _ => return None,
    };
    Some(test(order))
}
