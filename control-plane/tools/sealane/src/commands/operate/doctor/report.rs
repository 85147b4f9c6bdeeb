//! Collects and prints the findings of `sealane doctor`.
use super::{Finding, Severity};
use crate::{
    Output,
    output::{print, table},
};
use anyhow::ensure;
use serde_json::{Value, json};
use std::io::IsTerminal;

/// The width of the column of subjects on a terminal, in characters. A longer subject moves its text.
const SUBJECT_WIDTH: usize = 26;

#[derive(Debug)]
pub(crate) struct Report {
    output: Output,
    /// Whether each finding is printed at once, because somebody is watching.
    is_live: bool,
    findings: Vec<Finding>,
}

impl Report {
    pub(crate) fn new(output: Output) -> Self {
        Self { output, is_live: output == Output::Table && std::io::stdout().is_terminal(), findings: Vec::new() }
    }

    pub(crate) fn extend(&mut self, findings: impl IntoIterator<Item = Finding>) {
        for finding in findings {
            if self.is_live {
                say!("{}", line(&finding));
            }
            self.findings.push(finding);
        }
    }

    pub(crate) fn findings(&self) -> &[Finding] {
        &self.findings
    }

    /// Returns all findings as JSON, and those that need attention as text.
    pub(super) fn summary(&self) -> (Value, String) {
        let lines = self.findings.iter().filter(|finding| finding.severity > Severity::Ok).map(|f| line(f) + "\n");
        let lines: String = lines.collect();
        let text = if lines.is_empty() {
            format!("\nAll {} checks of sealane doctor pass.", self.findings.len())
        } else {
            format!("\nThese checks do not pass yet. sealane doctor repeats them:\n\n{lines}")
        };
        (as_json(&self.findings), text)
    }

    /// Prints what has not been printed yet. Fails if a finding has at least the severity `fatal`.
    pub(super) fn finish(self, fatal: Severity) -> anyhow::Result<()> {
        let all = &self.findings;
        if !self.is_live {
            show(all, self.output);
        }
        let failed = all.iter().filter(|f| f.severity >= fatal).count();
        ensure!(failed == 0, "{failed} of {} checks failed", all.len());
        Ok(())
    }
}

fn text_with_help(finding: &Finding) -> String {
    match finding.help.as_str() {
        "" => finding.text.clone(),
        help => format!("{}\n→ {help}", finding.text),
    }
}

fn line(finding: &Finding) -> String {
    let text = text_with_help(finding).replace('\n', &format!("\n{:4}  {:SUBJECT_WIDTH$}  ", "", ""));
    format!("{:4}  {:SUBJECT_WIDTH$}  {text}", finding.severity.as_str(), finding.subject)
}

fn as_json(all: &[Finding]) -> Value {
    let checks = all.iter().map(|f| {
        json!({ "level": f.severity.as_str().to_lowercase(), "subject": f.subject, "text": f.text, "help": f.help })
    });
    checks.collect()
}

fn show(all: &[Finding], output: Output) {
    let worst = Severity::worst(all);
    let value = json!({ "level": worst.as_str().to_lowercase(), "checks": as_json(all) });
    print(output, &value, || {
        let mut t = table(&["", "SUBJECT", "FOUND"]);
        for f in all {
            t.add_row([f.severity.as_str(), &f.subject, &text_with_help(f)]);
        }
        t.to_string()
    });
}
