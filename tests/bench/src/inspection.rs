//! Checks of the delivered mail, which show that a system has done the work that a case measures.

use std::sync::{Mutex, MutexGuard};

use anyhow::{Result, bail, ensure};
use memchr::memmem;

/// The number of messages that are kept whole, at even distances over the run.
const SAMPLES: usize = 50;

/// What the header of every delivered message must contain, and what has been found so far.
#[derive(Debug)]
pub(crate) struct Inspection {
    required: &'static [&'static str],
    /// One in this many messages is kept.
    sample_interval: usize,
    findings: Mutex<Findings>,
}

#[derive(Debug, Default)]
struct Findings {
    inspected: usize,
    failed: usize,
    /// The header of the first message that lacked a required text.
    first_failure: Option<String>,
    samples: Vec<Vec<u8>>,
}

impl Inspection {
    /// Prepares the inspection of a run of `messages` messages.
    pub(crate) fn new(required: &'static [&'static str], messages: usize) -> Self {
        Self { required, sample_interval: messages.div_ceil(SAMPLES).max(1), findings: Mutex::default() }
    }

    /// Inspects a delivered message.
    pub(crate) fn record(&self, message: &[u8]) {
        let header = &message[..memmem::find(message, b"\r\n\r\n").unwrap_or(0)];
        let contains = |text: &&str| memmem::find(header, text.as_bytes()).is_some();
        let mut findings = self.findings();
        if !self.required.iter().all(contains) {
            findings.failed += 1;
            findings.first_failure.get_or_insert_with(|| String::from_utf8_lossy(header).into_owned());
        }
        if findings.inspected.is_multiple_of(self.sample_interval) {
            findings.samples.push(message.to_vec());
        }
        findings.inspected += 1;
    }

    /// Ends the inspection, and returns the messages that were kept.
    ///
    /// # Errors
    /// When a header lacked a required text, or no message was inspected.
    pub(crate) fn finish(&self) -> Result<Vec<Vec<u8>>> {
        let findings = std::mem::take(&mut *self.findings());
        ensure!(findings.inspected > 0, "no message was inspected");
        if let Some(header) = findings.first_failure {
            bail!(
                "{} of {} delivered messages lack one of {:?}. The first has this header:\n{header}",
                findings.failed,
                findings.inspected,
                self.required
            );
        }
        Ok(findings.samples)
    }

    fn findings(&self) -> MutexGuard<'_, Findings> {
        self.findings.lock().expect("no panic while held")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_header_without_a_required_text_fails_the_run() {
        let inspection = Inspection::new(&["spf=pass", "dkim=pass"], 2);
        inspection.record(b"Results: spf=pass; dkim=pass\r\n\r\nbody\r\n");
        inspection.record(b"Results: spf=pass; dkim=fail\r\n\r\ndkim=pass\r\n");
        let error = inspection.finish().expect_err("a failure").to_string();
        assert!(error.starts_with("1 of 2 "), "{error}");
        assert!(error.ends_with("dkim=fail"), "{error}");
    }
}
