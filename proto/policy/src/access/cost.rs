//! An upper bound on the bytes that a condition handles, computed without evaluating it.
//!
//! Counting steps is not enough: each `.map(a, a + a)` takes a few steps and doubles a value. So
//! every expression gets a bound on the size of its value, and is charged that size each time it is
//! evaluated. The sum bounds both memory and time. All arithmetic saturates.
use cel::common::ast::{CallExpr, ComprehensionExpr, Expr, LiteralValue, operators};

/// The fixed overhead of a value in bytes, apart from its content.
const VALUE_BYTES: u64 = 32;
/// The charge for evaluating one expression, in bytes.
const STEP_BYTES: u64 = 512;
/// The assumed length of a name, an address or a header field, in bytes.
pub(super) const FACT_BYTES: u64 = 256;
/// The charge for each byte that is matched against a pattern, which may have many states.
const MATCH_FACTOR: u64 = 256;

/// Returns the bound for a condition in which `certificateNames` has at most `names` items.
pub(super) fn bytes(condition: &Expr, names: u64) -> u64 {
    Scope::new(Charges::All, names).estimate(condition).cost
}

/// Returns a bound on the memory for the texts and lists that a condition builds, if the variables in
/// `long_texts` have these lengths in bytes. Reading such a text is not charged, because that takes linear time.
pub(super) fn allocated_bytes(condition: &Expr, names: u64, long_texts: &[(&str, u64)]) -> u64 {
    let mut scope = Scope::new(Charges::Allocations, names);
    scope.variables.extend(long_texts.iter().map(|(name, bytes)| (*name, Size::text(*bytes))));
    scope.estimate(condition).cost
}

/// What an estimate counts.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Charges {
    All,
    Allocations,
}

/// An upper bound on the size of a value. The default is that of a number or a boolean.
#[derive(Clone, Default)]
struct Size {
    /// Bytes of a text, or items of a list.
    length: u64,
    /// The bound on each item, if the value may be a list.
    item: Option<Box<Size>>,
}

impl Size {
    fn text(length: u64) -> Self {
        Self { length, item: None }
    }

    fn list(length: u64, item: Self) -> Self {
        let item = Some(Box::new(item));
        Self { length, item }
    }

    fn item(self) -> Self {
        self.item.map(|item| *item).unwrap_or_default()
    }

    fn bytes(&self) -> u64 {
        let each = self.item.as_ref().map_or(1, |item| item.bytes());
        self.length.saturating_mul(each).saturating_add(VALUE_BYTES)
    }

    /// Returns a bound that holds for both values.
    fn either(self, other: Self) -> Self {
        let item = match (self.item, other.item) {
            (Some(a), Some(b)) => Some(Box::new(a.either(*b))),
            (a, b) => a.or(b),
        };
        let length = self.length.max(other.length);
        Self { length, item }
    }

    fn concatenated(self, other: Self) -> Self {
        Self { length: self.length.saturating_add(other.length), ..self.either(other) }
    }
}

/// Bounds on the size of an expression's value, and on the bytes processed to compute it.
struct Estimate {
    size: Size,
    cost: u64,
}

struct Scope<'a> {
    /// The variables that are not plain facts, innermost last.
    variables: Vec<(&'a str, Size)>,
    charges: Charges,
}

impl<'a> Scope<'a> {
    fn new(charges: Charges, names: u64) -> Self {
        let names = Size::list(names, Size::text(FACT_BYTES));
        Self { variables: vec![("certificateNames", names)], charges }
    }

    fn estimate(&mut self, expression: &'a Expr) -> Estimate {
        let mut cost = 0_u64;
        let size = match expression {
            Expr::Literal(LiteralValue::String(text)) => Size::text(text.inner().len() as u64),
            Expr::Literal(LiteralValue::Bytes(bytes)) => Size::text(bytes.inner().len() as u64),
            Expr::Literal(_) | Expr::Unspecified => Size::default(),
            Expr::Ident(name) => {
                let variable = self.variables.iter().rfind(|(known, _)| known == name);
                variable.map_or(Size::text(FACT_BYTES), |(_, size)| size.clone())
            }
            Expr::Select(select) => self.charge(&select.operand.expr, &mut cost),
            Expr::List(list) => {
                let items = list.elements.iter().map(|item| self.charge(&item.expr, &mut cost));
                let item = items.fold(Size::default(), Size::either);
                Size::list(list.elements.len() as u64, item)
            }
            Expr::Call(call) => self.call(call, &mut cost),
            Expr::Comprehension(each) => self.comprehension(each, &mut cost),
            // Maps and structs are rejected before the cost is estimated.
            Expr::Map(_) | Expr::Struct(_) => Size::text(u64::MAX),
        };
        let own = match (self.charges, expression) {
            (Charges::All, _) => STEP_BYTES.saturating_add(size.bytes()),
            (Charges::Allocations, Expr::List(_)) => size.bytes(),
            (Charges::Allocations, Expr::Call(call)) if call.func_name == operators::ADD => size.bytes(),
            (Charges::Allocations, _) => 0,
        };
        let cost = cost.saturating_add(own);
        Estimate { size, cost }
    }

    /// Adds the cost of an expression to `total`, and returns its size.
    fn charge(&mut self, expression: &'a Expr, total: &mut u64) -> Size {
        let Estimate { size, cost } = self.estimate(expression);
        *total = total.saturating_add(cost);
        size
    }

    fn call(&mut self, call: &'a CallExpr, cost: &mut u64) -> Size {
        let operands = call.target.as_deref().into_iter().chain(&call.args);
        let sizes: Vec<Size> = operands.map(|o| self.charge(&o.expr, cost)).collect();
        let mut sizes = sizes.into_iter();
        let first = sizes.next().unwrap_or_default();
        match call.func_name.as_str() {
            operators::ADD => sizes.fold(first, Size::concatenated),
            operators::CONDITIONAL => sizes.fold(Size::default(), Size::either),
            operators::INDEX | operators::OPT_INDEX => first.item(),
            "matches" if self.charges == Charges::All => {
                *cost = cost.saturating_add(first.bytes().saturating_mul(MATCH_FACTOR));
                Size::default()
            }
            // All other operators and functions return a number or a truth value.
            _ => Size::default(),
        }
    }

    /// Macros accumulate a number, a truth value, or a list that begins empty and to which each
    /// round appends in place. So no round costs more than the first one.
    fn comprehension(&mut self, each: &'a ComprehensionExpr, cost: &mut u64) -> Size {
        let range = self.charge(&each.iter_range.expr, cost);
        let start = self.charge(&each.accu_init.expr, cost);
        let rounds = range.length;
        let outer = self.variables.len();
        let item = range.item();
        if let Some(second) = &each.iter_var2 {
            self.variables.push((second, item.clone()));
        }
        self.variables.push((&each.iter_var, item.clone()));
        self.variables.push((&each.accu_var, start));
        // The item is copied even if nothing reads it.
        let mut round = item.bytes();
        self.charge(&each.loop_cond.expr, &mut round);
        let mut accumulated = self.charge(&each.loop_step.expr, &mut round);
        *cost = cost.saturating_add(round.saturating_mul(rounds));
        accumulated.length = accumulated.length.saturating_mul(rounds);
        self.variables.truncate(outer);
        self.variables.push((&each.accu_var, accumulated));
        let result = self.charge(&each.result.expr, cost);
        self.variables.truncate(outer);
        result
    }
}
