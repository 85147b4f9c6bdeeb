//! The result of a check.
use crate::runbook;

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

/// Who is told of a finding that is not `ok`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Concern {
    /// It stops mail, takes protection from it, or will do so. Notices tell of it, and the URL is not called.
    Fault,
    /// A fault that shows that a message was decrypted. Only addresses in served domains are told.
    Confidential,
    /// A fault of the notices themselves, which must not cause another. It only stops the calls of the URL.
    Quiet,
    /// Advice on a site where the check has never passed, and a fault on one where it has.
    FaultIfLost,
    /// Advice, or a consequence of another finding. Only `doctor` shows it.
    Advice,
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
    /// What tells it from others with the same subject, for as long as it lasts. It may be empty.
    pub instance: String,
    pub concern: Concern,
    /// Its section of docs/trouble.md.
    pub runbook: &'static str,
    /// Whether it is about the machine that runs the check.
    pub is_local: bool,
}

impl Finding {
    pub fn about(self, instance: impl Into<String>) -> Self {
        Self { instance: instance.into(), ..self }
    }

    pub fn with_concern(self, concern: Concern) -> Self {
        Self { concern, ..self }
    }

    /// Sets the section of the manual, unless the finding has one.
    pub fn under(self, runbook: &'static str) -> Self {
        if self.runbook == runbook::ANY { Self { runbook, ..self } } else { self }
    }
}

/// Applies [`Finding::under`] to each of the `findings`.
pub fn under(runbook: &'static str, findings: impl IntoIterator<Item = Finding>) -> impl Iterator<Item = Finding> {
    findings.into_iter().map(move |finding| finding.under(runbook))
}

/// Like [`under`], for findings about the machine that runs the check.
pub fn local(runbook: &'static str, findings: impl IntoIterator<Item = Finding>) -> impl Iterator<Item = Finding> {
    under(runbook, findings).map(|finding| Finding { is_local: true, ..finding })
}

pub fn ok(subject: &str, text: impl Into<String>) -> Finding {
    Finding {
        severity: Severity::Ok,
        subject: subject.to_owned(),
        text: text.into(),
        help: String::new(),
        instance: String::new(),
        concern: Concern::Fault,
        runbook: runbook::ANY,
        is_local: false,
    }
}

/// Returns a warning of which nobody gets a notice.
pub fn advise(subject: &str, text: impl Into<String>, help: impl Into<String>) -> Finding {
    warn(subject, text, help).with_concern(Concern::Advice)
}

pub fn warn(subject: &str, text: impl Into<String>, help: impl Into<String>) -> Finding {
    Finding { severity: Severity::Warn, help: help.into(), ..ok(subject, text) }
}

pub fn fail(subject: &str, text: impl Into<String>, help: impl Into<String>) -> Finding {
    Finding { severity: Severity::Fail, help: help.into(), ..ok(subject, text) }
}

/// Returns the first `max` findings, and one that counts the others.
pub(crate) fn at_most(max: usize, findings: impl IntoIterator<Item = Finding>) -> Vec<Finding> {
    let mut all = Vec::from_iter(findings);
    let more = all.len().saturating_sub(max);
    all.truncate(max + 1);
    if let Some(last) = all.get_mut(max) {
        (last.text, last.instance) = (format!("and {more} more of this kind"), "more".to_owned());
    }
    all
}

/// Returns "1 message is" or such as "2 messages are".
pub fn messages_are(count: u64) -> String {
    if count == 1 { "1 message is".to_owned() } else { format!("{count} messages are") }
}
