//! The result of checking the ledger.

use std::collections::BTreeMap;
use std::fmt;

use anyhow::{Result, ensure};

/// The counts and violations found by one check of the ledger.
#[derive(Debug, Clone, Default)]
pub struct Verdict {
    /// The number of distinct messages offered.
    pub offered: usize,
    /// Attempts, and how they ended.
    pub attempts: usize,
    pub accepted: usize,
    pub temporary: usize,
    pub permanent: usize,
    pub unknown: usize,
    pub broken: usize,
    /// The number of distinct messages that arrived for all their recipients.
    pub delivered: usize,
    /// Deliveries beyond the first (or beyond the number of 250s) of a message to a recipient.
    pub duplicates: usize,
    /// The number of DSNs received.
    pub dsns: usize,
    /// The number of recipients that were reported in a bounce.
    pub reported: usize,
    /// Wrong DSNs: repeated, misaddressed, or about a recipient that did not fail.
    pub false_dsns: Vec<String>,
    /// Messages that arrived without a 250, after an attempt whose outcome the client did not
    /// learn.
    pub unanswered_arrivals: usize,
    /// Messages that arrived despite a 4xx. Either every attempt was refused or broke before the
    /// final dot, or more copies were queued than there were accepted and unanswered attempts.
    pub refused_arrivals: Vec<String>,
    /// Messages that were accepted, but neither delivered nor bounced.
    pub lost: Vec<String>,
    /// Messages that arrived although they were never offered, or were always refused with 5xx.
    pub phantoms: Vec<String>,
    /// Arrived with other content, another envelope, bare line ends, or without TLS.
    pub damaged: Vec<String>,
    /// Distinct texts of refusals and how often they came.
    pub refusals: BTreeMap<String, usize>,
}

impl fmt::Display for Verdict {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "offered={} attempts={} 250={} 4xx={} 5xx={} unknown={} broken={} delivered={} dups={} dsns={} reported={} \
             false-reports={} unanswered-arrivals={} refused-arrivals={} lost={} phantoms={} damaged={}",
            self.offered,
            self.attempts,
            self.accepted,
            self.temporary,
            self.permanent,
            self.unknown,
            self.broken,
            self.delivered,
            self.duplicates,
            self.dsns,
            self.reported,
            self.false_dsns.len(),
            self.unanswered_arrivals,
            self.refused_arrivals.len(),
            self.lost.len(),
            self.phantoms.len(),
            self.damaged.len()
        )?;
        for (text, times) in self.refusals.iter().take(8) {
            write!(formatter, "\n    {times} x {text}")?;
        }
        Ok(())
    }
}

impl Verdict {
    /// Checks that no mail was lost, invented or changed, and that at least one message was
    /// accepted.
    ///
    /// # Errors
    /// Names the first few messages that break a rule.
    pub fn holds(&self) -> Result<()> {
        ensure!(self.accepted > 0, "vacuous: nothing was accepted: {self}");
        ensure!(self.lost.is_empty(), "lost after 250: {:?}: {self}", first(&self.lost));
        ensure!(self.phantoms.is_empty(), "delivered but not offered: {:?}: {self}", first(&self.phantoms));
        ensure!(self.false_dsns.is_empty(), "false reports: {:?}: {self}", first(&self.false_dsns));
        ensure!(
            self.refused_arrivals.is_empty(),
            "delivered, but it had been refused: {:?}: {self}",
            first(&self.refused_arrivals)
        );
        ensure!(self.damaged.is_empty(), "damaged: {:?}: {self}", first(&self.damaged));
        Ok(())
    }
}

fn first(list: &[String]) -> &[String] {
    list.get(..5).unwrap_or(list)
}
