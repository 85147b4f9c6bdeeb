//! What the condition of a Flow rule reads of the content: `subject`, `size`, `header('Name')`, `hasTag('word')`,
//! `hasLabel('name')` and `arrivedProtected`.
//!
//! Each field and each test becomes a variable when the condition is parsed, so a relay knows in advance which
//! fields to decode. Values are in lower case, like all that conditions read. The condition's own
//! texts are put into the same form, or `header('X-Spam-Flag') == 'YES'` would never hold.
use super::requests::{LABELS_FIELD, has_label, has_tag, is_mistyped_id, tag_word};
use crate::address::fold;
use cel::{
    Value,
    common::ast::{CallExpr, Expr, LiteralValue},
    parser::Expression,
};

pub(super) const SUBJECT: &str = "subject";
pub(super) const SIZE: &str = "size";
pub(super) const ARRIVED_PROTECTED: &str = "arrivedProtected";
pub(super) const HEADER: &str = "header";
pub(super) const HAS_TAG: &str = "hasTag";
pub(super) const HAS_LABEL: &str = "hasLabel";
/// Maximum bytes of a field name, which must fit on a line of 78 with its colon and a space.
const MAX_NAME_BYTES: usize = 76;

/// The parts of the content that one condition reads.
#[derive(Debug, Default)]
pub(super) struct ContentReads {
    /// The names of the fields, in lower case.
    pub(super) fields: Vec<String>,
    pub(super) has_size: bool,
    pub(super) has_arrival: bool,
    /// The words of `hasTag`.
    pub(super) tags: Vec<String>,
    /// The ids and names of `hasLabel`.
    pub(super) labels: Vec<String>,
}

/// What conditions can read of a message only at its end. `None` is not known.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct WholeMessage<'a> {
    pub(crate) size: Option<u64>,
    pub(crate) arrived_protected: Option<bool>,
    /// The names and values of the fields with which the messages inside it may ask for protection.
    pub(crate) enclosed: &'a [(&'static str, String)],
}

/// Whether `name` is a field name (RFC 5322 section 3.6.8). An asterisk is refused, because its
/// author would expect it to be a wildcard.
pub(crate) fn is_field_name(name: &str) -> bool {
    let is_allowed = |b: u8| b.is_ascii_graphic() && b != b':' && b != b'*';
    (1..=MAX_NAME_BYTES).contains(&name.len()) && name.bytes().all(is_allowed)
}

/// Returns a field's text as conditions see it: in lower case and NFC, with single spaces.
pub(crate) fn comparable(text: &str) -> String {
    fold(&text.split_whitespace().collect::<Vec<_>>().join(" "))
}

/// Returns the variable for a field. It is no valid identifier, so a condition cannot name it.
fn variable(field: &str) -> String {
    format!("{field}:")
}

/// Returns the variable for a call of `function` with this `argument`.
fn test_variable(function: &str, argument: &str) -> String {
    format!("{function}({argument})")
}

impl ContentReads {
    /// Replaces the fields in `condition` with variables, and makes its texts ignore case.
    pub(super) fn mark(condition: &mut Expr) -> Result<Self, String> {
        let mut found = Self::default();
        found.visit(condition)?;
        Ok(found)
    }

    /// Returns the variables with their values. `fields` has an entry for each of `self.fields`. What is not known is
    /// left out, so the condition fails unless the other side of an `&&` or `||` decides it.
    pub(super) fn variables(&self, fields: &[Option<&str>], whole: WholeMessage<'_>) -> Vec<(String, Value)> {
        let mut all: Vec<(String, Value)> = Vec::new();
        for (name, text) in self.fields.iter().zip(fields).filter_map(|(name, text)| Some((name, (*text)?))) {
            all.push((variable(name), text.into()));
            let enclosed = whole.enclosed.iter().filter(|(own, _)| own == name).map(|(_, text)| text.as_str());
            let texts = std::iter::once(text).chain(enclosed);
            for word in self.tags.iter().filter(|_| name == SUBJECT) {
                all.push((test_variable(HAS_TAG, word), texts.clone().any(|text| has_tag(text, word)).into()));
            }
            for label in self.labels.iter().filter(|_| name == LABELS_FIELD) {
                all.push((test_variable(HAS_LABEL, label), texts.clone().any(|text| has_label(text, label)).into()));
            }
        }
        let size = whole.size.filter(|_| self.has_size).map(|size| i64::try_from(size).unwrap_or(i64::MAX));
        all.extend(size.map(|size| (SIZE.to_owned(), Value::Int(size))));
        let arrival = whole.arrived_protected.filter(|_| self.has_arrival);
        all.extend(arrival.map(|is_protected| (ARRIVED_PROTECTED.to_owned(), is_protected.into())));
        all
    }

    /// Returns the variables for a message without any field.
    pub(super) fn samples(&self) -> Vec<(String, Value)> {
        let whole = WholeMessage { size: Some(1), arrived_protected: Some(false), enclosed: &[] };
        self.variables(&vec![Some(""); self.fields.len()], whole)
    }

    /// Whether the condition reads nothing of the content.
    pub(super) fn is_empty(&self) -> bool {
        self.fields.is_empty() && !self.has_size && !self.has_arrival
    }

    /// Whether the condition needs the mark `reads_requests`.
    pub(super) fn reads_requests(&self) -> bool {
        self.has_arrival || !self.tags.is_empty() || !self.labels.is_empty()
    }

    fn field(&mut self, name: &str) -> Expr {
        let name = name.to_ascii_lowercase();
        let expression = Expr::Ident(variable(&name));
        if !self.fields.contains(&name) {
            self.fields.push(name);
        }
        expression
    }

    fn visit(&mut self, expression: &mut Expr) -> Result<(), String> {
        match expression {
            Expr::Ident(name) if name == SUBJECT => *expression = self.field(SUBJECT),
            Expr::Ident(name) => {
                self.has_size |= name == SIZE;
                self.has_arrival |= name == ARRIVED_PROTECTED;
            }
            Expr::Literal(LiteralValue::String(text)) => *text = fold(text.inner()).into(),
            Expr::Call(call) if call.func_name == HEADER => {
                let name = text_argument(call).filter(|name| is_field_name(name));
                let wrong = "header takes a field name in quotes and without a colon: write header('List-Id')";
                *expression = self.field(name.ok_or(wrong)?);
            }
            Expr::Call(call) if call.func_name == HAS_TAG => {
                let word = text_argument(call).map(|tag| tag_word(&comparable(tag))).filter(|word| !word.is_empty());
                let word = word.ok_or("hasTag takes a word in quotes: write hasTag('secure')")?;
                self.field(SUBJECT);
                *expression = Expr::Ident(test_variable(HAS_TAG, &word));
                self.tags.push(word);
            }
            Expr::Call(call) if call.func_name == HAS_LABEL => {
                let label = text_argument(call).map(comparable).filter(|label| !label.is_empty());
                let label = label.ok_or("hasLabel takes an id or a name in quotes: write hasLabel('Confidential')")?;
                if is_mistyped_id(&label) {
                    return Err(format!("hasLabel: {label} is no whole id, which has 8, 4, 4, 4 and 12 hex digits"));
                }
                self.field(LABELS_FIELD);
                *expression = Expr::Ident(test_variable(HAS_LABEL, &label));
                self.labels.push(label);
            }
            Expr::Call(call) => self.visit_call(call)?,
            Expr::Select(select) => self.visit(&mut select.operand.expr)?,
            Expr::List(list) => {
                for element in &mut list.elements {
                    self.visit(&mut element.expr)?;
                }
            }
            Expr::Comprehension(each) => {
                let mut items = each.iter_var2.iter().chain([&each.iter_var]);
                if items.any(|name| name == SUBJECT) {
                    return Err("subject cannot name the items of a list".to_owned());
                }
                self.visit(&mut each.iter_range.expr)?;
                self.visit(&mut each.loop_step.expr)?;
            }
            Expr::Literal(_) | Expr::Unspecified | Expr::Map(_) | Expr::Struct(_) => {}
        }
        Ok(())
    }

    fn visit_call(&mut self, call: &mut CallExpr) -> Result<(), String> {
        let mut operands: Vec<_> = call.target.as_deref_mut().into_iter().collect();
        operands.extend(&mut call.args);
        // In lower case a pattern would change its meaning, as `\D` shows.
        if call.func_name == "matches"
            && let Some(last) = operands.pop()
            && let Expr::Literal(LiteralValue::String(pattern)) = &mut last.expr
        {
            *pattern = format!("(?i){}", pattern.inner()).into();
        }
        operands.into_iter().try_for_each(|o| self.visit(&mut o.expr))
    }
}

/// Returns the argument of a function that takes one text in quotes.
fn text_argument(call: &CallExpr) -> Option<&str> {
    match (&call.target, call.args.as_slice()) {
        (None, [Expression { expr: Expr::Literal(LiteralValue::String(text)), .. }]) => Some(text.inner()),
        _ => None,
    }
}
