//! Reads environment variables by the rules of OpenTelemetry's "Environment Variable
//! Specification": an empty value counts as absent, and an invalid one is ignored with a warning.
use crate::telemetry::Signal;
use std::fmt::Display;

/// The largest count or number of milliseconds that a variable may give.
const MAX_NUMBER: u32 = 1 << 24;

/// Returns the value of an environment variable.
pub(in crate::telemetry) type Environment<'a> = &'a dyn Fn(&str) -> Option<String>;

pub(super) struct Variables<'a> {
    environment: Environment<'a>,
    /// What the operator should correct. No warning quotes a value.
    pub(super) warnings: Vec<String>,
}

impl<'a> Variables<'a> {
    pub(super) fn new(environment: Environment<'a>) -> Self {
        Self { environment, warnings: Vec::new() }
    }

    pub(super) fn warn(&mut self, warning: String) {
        if !self.warnings.contains(&warning) {
            self.warnings.push(warning);
        }
    }

    pub(super) fn text(&self, name: &str) -> Option<String> {
        let value = (self.environment)(name)?;
        Some(value.trim().to_owned()).filter(|value| !value.is_empty())
    }

    pub(super) fn parse<T, E: Display>(&mut self, name: &str, parse: impl FnOnce(&str) -> Result<T, E>) -> Option<T> {
        parse(&self.text(name)?).inspect_err(|e| self.warn(format!("{name} is ignored: {e}"))).ok()
    }

    /// Returns the value that belongs to the variable's word, in upper or lower case.
    pub(super) fn choice<T: Clone>(&mut self, name: &str, choices: &[(&str, T)]) -> Option<T> {
        self.parse(name, |text| {
            let found = choices.iter().find(|c| c.0.eq_ignore_ascii_case(text));
            found.map(|(_, value)| value.clone()).ok_or_else(|| {
                let words: Vec<&str> = choices.iter().map(|(word, _)| *word).collect();
                format!("write one of {}", words.join(", "))
            })
        })
    }

    pub(super) fn is_true(&mut self, name: &str) -> bool {
        self.choice(name, &[("true", true), ("false", false)]) == Some(true)
    }

    pub(super) fn number(&mut self, name: &str) -> Option<u32> {
        self.parse(name, |text| {
            let number = text.parse().ok().filter(|n| (1..=MAX_NUMBER).contains(n));
            number.ok_or_else(|| format!("write a whole number from 1 to {MAX_NUMBER}"))
        })
    }

    /// Returns the name of the variable that decides an `option` of the exporter: that of the
    /// signal if it is set, and otherwise the general one.
    pub(super) fn exporter(&self, signal: Signal, option: &str) -> String {
        let specific = of_signal(signal, option);
        match self.text(&specific) {
            Some(_) => specific,
            None => format!("OTEL_EXPORTER_OTLP_{option}"),
        }
    }
}

/// Returns a name such as `OTEL_EXPORTER_OTLP_TRACES_ENDPOINT`.
pub(super) fn of_signal(signal: Signal, option: &str) -> String {
    let signal = signal.as_str().to_ascii_uppercase();
    format!("OTEL_EXPORTER_OTLP_{signal}_{option}")
}
