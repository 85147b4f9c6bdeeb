//! The function `matches` of conditions. Each pattern is compiled at its first use and then kept, because
//! that takes a millisecond, and a condition is evaluated for every address behind an alias.
use cel::{
    Context,
    common::ast::{Expr, LiteralValue},
    extractors::This,
};
use regex::{Regex, RegexBuilder};
use std::{
    collections::HashMap,
    sync::{Arc, OnceLock},
};

/// The unit in which the size of a compiled regular expression is counted, in bytes. One of more than
/// a unit is *large*.
const PATTERN_UNIT_BYTES: usize = 1 << 16;
/// The sizes that are tried for a regular expression, in units. The class `\w` alone fills most of a
/// unit, because it has the letters of all scripts.
const PATTERN_UNITS: [usize; 8] = [1, 2, 3, 4, 6, 8, 12, 16];

/// The regular expressions of one condition, by their text.
#[derive(Debug, Default)]
pub(super) struct Patterns(Arc<HashMap<String, OnceLock<Regex>>>);

impl Patterns {
    /// Validates and adds the argument of `matches`, and returns its size in units.
    pub(super) fn add(&mut self, argument: Option<&Expr>) -> Result<u64, String> {
        let Some(Expr::Literal(LiteralValue::String(text))) = argument else {
            return Err("matches takes a pattern in quotes".to_owned());
        };
        let refused = |why: &str| Err(format!("matches: {:?}: {why}", text.inner()));
        for units in PATTERN_UNITS {
            let mut builder = RegexBuilder::new(text.inner());
            match builder.size_limit(units * PATTERN_UNIT_BYTES).build() {
                Ok(_) => {
                    Arc::make_mut(&mut self.0).insert(text.inner().to_owned(), OnceLock::new());
                    return Ok(units as u64);
                }
                Err(regex::Error::CompiledTooBig(_)) => {}
                Err(e) => return refused(e.to_string().lines().last().unwrap_or_default().trim()),
            }
        }
        refused("exceeds the size limit of 1 MiB when compiled: repeat less, or write [a-z0-9] in place of \\w")
    }

    pub(super) fn forget_compiled(&mut self) {
        for compiled in Arc::make_mut(&mut self.0).values_mut() {
            compiled.take();
        }
    }

    /// Declares `matches` for one evaluation.
    pub(super) fn declare(&self, context: &mut Context<'_, '_>) {
        if self.0.is_empty() {
            return;
        }
        let all = self.0.clone();
        let matches = move |This(text): This<Arc<String>>, pattern: Arc<String>| {
            let compile = || Regex::new(&pattern).expect("`add` has compiled it");
            match all.get(pattern.as_str()) {
                Some(compiled) => Ok(compiled.get_or_init(compile).is_match(&text)),
                None => Err(cel::ExecutionError::function_error("matches", "takes one pattern")),
            }
        };
        let declared = context.add_function("matches", matches);
        declared.expect("cel is built without its own `matches`");
    }
}
