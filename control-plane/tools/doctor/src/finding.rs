//! The result of a check.

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    Ok,
    /// Mail is flowing, but less reliably or securely than it could.
    Warn,
    /// Mail is not flowing, or will stop soon.
    Fail,
}

impl Severity {
    /// Returns the highest severity among the findings.
    pub fn worst(findings: &[Finding]) -> Self {
        findings.iter().map(|f| f.severity).max().unwrap_or(Self::Ok)
    }

    /// Returns the keyword in tables. JSON has it in lower case.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Warn => "warn",
            Self::Fail => "FAIL",
        }
    }
}

/// The result of one check.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    pub severity: Severity,
    /// What was checked, such as "quorum" or a domain.
    pub subject: String,
    /// What was found, in one or more lines.
    pub text: String,
    /// The suggested fix. Empty if none is needed.
    pub help: String,
}

pub fn ok(subject: &str, text: impl Into<String>) -> Finding {
    Finding { severity: Severity::Ok, subject: subject.to_owned(), text: text.into(), help: String::new() }
}

pub fn warn(subject: &str, text: impl Into<String>, help: impl Into<String>) -> Finding {
    Finding { severity: Severity::Warn, help: help.into(), ..ok(subject, text) }
}

pub fn fail(subject: &str, text: impl Into<String>, help: impl Into<String>) -> Finding {
    Finding { severity: Severity::Fail, help: help.into(), ..ok(subject, text) }
}
