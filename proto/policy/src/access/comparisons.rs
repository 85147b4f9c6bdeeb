//! Finds where a condition compares `from` or `to`, so that the comparison can also be tried with
//! the other forms of an address: without extensions, and behind aliases.
//!
//! Evaluating the whole condition for each name would be wrong. A rule that rejects
//! `to != 'sales@a.example'` would then reject that very alias, because its members have other
//! names. So each comparison gets a variable of its own, by whether it is negated. Any other use,
//! such as `size(to)` or `from == to`, keeps the address that the client named.
use cel::common::ast::{CallExpr, Expr, operators};

/// Functions that compare their target with a text.
const TEXT_TESTS: [&str; 4] = ["contains", "startsWith", "endsWith", "matches"];

/// The variables that replace one address in comparisons. Their names are not valid CEL
/// identifiers, so a condition cannot use them directly.
#[derive(Debug, Clone, Copy)]
pub(super) struct Variables {
    /// The variable for comparisons in which a match makes the condition true.
    pub(super) positive: &'static str,
    /// The variable for comparisons in which a match makes the condition false.
    pub(super) negated: &'static str,
}

pub(super) const FROM: Variables = Variables { positive: "+from", negated: "-from" };
pub(super) const TO: Variables = Variables { positive: "+to", negated: "-to" };

/// Which addresses a condition compares.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Comparisons {
    pub(super) from: bool,
    pub(super) to: bool,
}

impl Comparisons {
    /// Replaces `from` and `to` in the comparisons of `condition` with [`FROM`] and [`TO`].
    pub(super) fn mark(condition: &mut Expr) -> Self {
        let mut found = Self::default();
        found.visit(condition, false);
        found
    }

    fn visit(&mut self, expression: &mut Expr, is_negated: bool) {
        match expression {
            Expr::Call(call) => self.visit_call(call, is_negated),
            // The loop step of `exists` is an `||` and that of `all` an `&&`, so neither negates.
            Expr::Comprehension(each) => {
                let mut items = each.iter_var2.iter().chain([&each.iter_var]);
                if !items.any(|name| is_address_name(name)) {
                    self.visit(&mut each.loop_step.expr, is_negated);
                }
            }
            _ => {}
        }
    }

    fn visit_call(&mut self, call: &mut CallExpr, is_negated: bool) {
        let name = call.func_name.as_str();
        match (name, call.target.as_deref_mut(), call.args.as_mut_slice()) {
            (operators::LOGICAL_AND | operators::LOGICAL_OR, _, operands) => {
                for operand in operands {
                    self.visit(&mut operand.expr, is_negated);
                }
            }
            (operators::LOGICAL_NOT, _, [operand]) => self.visit(&mut operand.expr, !is_negated),
            (operators::CONDITIONAL, _, [_, then, otherwise]) => {
                self.visit(&mut then.expr, is_negated);
                self.visit(&mut otherwise.expr, is_negated);
            }
            (operators::EQUALS | operators::NOT_EQUALS, _, [left, right]) => {
                let is_negated = is_negated != (name == operators::NOT_EQUALS);
                self.replace(&mut left.expr, &right.expr, is_negated);
                self.replace(&mut right.expr, &left.expr, is_negated);
            }
            (operators::IN, _, [item, list]) => {
                self.replace(&mut item.expr, &list.expr, is_negated);
            }
            (_, Some(target), [text]) if TEXT_TESTS.contains(&name) => {
                self.replace(&mut target.expr, &text.expr, is_negated);
            }
            _ => {}
        }
    }

    fn replace(&mut self, operand: &mut Expr, other: &Expr, is_negated: bool) {
        let Expr::Ident(name) = operand else { return };
        let (variables, is_compared) = match name.as_str() {
            _ if reads_address(other) => return,
            "from" => (FROM, &mut self.from),
            "to" => (TO, &mut self.to),
            _ => return,
        };
        *is_compared = true;
        let variable = if is_negated { variables.negated } else { variables.positive };
        variable.clone_into(name);
    }
}

fn is_address_name(name: &str) -> bool {
    matches!(name, "from" | "to")
}

fn reads_address(expression: &Expr) -> bool {
    match expression {
        Expr::Ident(name) => is_address_name(name),
        Expr::List(list) => list.elements.iter().any(|e| reads_address(&e.expr)),
        Expr::Call(call) => {
            let mut operands = call.target.as_deref().into_iter().chain(&call.args);
            operands.any(|e| reads_address(&e.expr))
        }
        Expr::Comprehension(each) => reads_address(&each.iter_range.expr) || reads_address(&each.loop_step.expr),
        _ => false,
    }
}
