//! What the condition of a Flow rule reads of the content: `subject`, `size` and `header('Name')`.
//!
//! Each field becomes a variable when the condition is parsed, so a relay knows in advance which
//! fields to decode. Values are in lower case, like all that conditions read. The condition's own
//! texts are put into the same form, or `header('X-Spam-Flag') == 'YES'` would never hold.
use crate::address::fold;
use cel::{
    Value,
    common::ast::{CallExpr, Expr, LiteralValue},
};

pub(super) const SUBJECT: &str = "subject";
pub(super) const SIZE: &str = "size";
pub(super) const HEADER: &str = "header";
/// Maximum bytes of a field name, which must fit on a line of 78 with its colon and a space.
const MAX_NAME_BYTES: usize = 76;

/// The parts of the content that one condition reads.
#[derive(Debug, Default)]
pub(super) struct ContentReads {
    /// The names of the fields, in lower case.
    pub(super) fields: Vec<String>,
    pub(super) has_size: bool,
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

impl ContentReads {
    /// Replaces the fields in `condition` with variables, and makes its texts ignore case.
    pub(super) fn mark(condition: &mut Expr) -> Result<Self, String> {
        let mut found = Self::default();
        found.visit(condition)?;
        Ok(found)
    }

    /// Returns the variables with their values. `fields` has an entry for each of `self.fields`. What is not known is
    /// left out, so the condition fails unless the other side of an `&&` or `||` decides it.
    pub(super) fn variables(&self, fields: &[Option<&str>], size: Option<u64>) -> Vec<(String, Value)> {
        let fields = self.fields.iter().zip(fields).filter_map(|(name, text)| Some((variable(name), (*text)?.into())));
        let size = size.filter(|_| self.has_size).map(|size| i64::try_from(size).unwrap_or(i64::MAX));
        let size = size.map(|size| (SIZE.to_owned(), Value::Int(size)));
        fields.chain(size).collect()
    }

    /// Returns the variables for a message without any field.
    pub(super) fn samples(&self) -> Vec<(String, Value)> {
        self.variables(&vec![Some(""); self.fields.len()], Some(1))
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
            Expr::Ident(name) => self.has_size |= name == SIZE,
            Expr::Literal(LiteralValue::String(text)) => *text = fold(text.inner()).into(),
            Expr::Call(call) if call.func_name == HEADER => {
                *expression = self.field(field_name(call)?);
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

fn field_name(call: &CallExpr) -> Result<&str, String> {
    if let (None, [argument]) = (&call.target, call.args.as_slice())
        && let Expr::Literal(LiteralValue::String(name)) = &argument.expr
        && is_field_name(name.inner())
    {
        return Ok(name.inner());
    }
    Err("header takes a field name in quotes and without a colon: write header('List-Id')".into())
}
