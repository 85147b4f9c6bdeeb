//! The records of TLS and DMARC reports, as relays and the state machine both handle them.
use crate::v1::{self, ReportKind, unread_reports::Cause};
use prost::Message;
use sealane_types::{day_of, is_within};
use sha2::{Digest, Sha256};
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

/// The number of days before today for which received reports are kept.
pub const RETENTION_DAYS: u32 = 30;
/// Maximum bytes of the rows that are counted for one domain in one day: about 1000 sources.
pub const MAX_COUNTED_BYTES: usize = 128 << 10;
/// Maximum bytes of what one reporter has sent about one domain and day: about 300 sources.
pub const MAX_RECEIVED_BYTES: usize = 32 << 10;
/// The bytes that a row takes beyond its fields, for its tag and its length.
const ROW_OVERHEAD: usize = 3;

/// Whether reports about `day` are kept. Tomorrow is allowed for the reporter's time zone.
pub fn is_kept(day: u32, today: u32) -> bool {
    (today.saturating_sub(RETENTION_DAYS)..=today.saturating_add(1)).contains(&day)
}

/// Returns the number of messages in `rows`.
pub fn messages(rows: &[v1::DmarcRow]) -> u64 {
    rows.iter().fold(0, |sum, row| sum.saturating_add(row.messages))
}

/// Joins equal rows. Rows beyond `max_bytes` lose their source and their identifiers, so that few remain
/// of them and every sum stays right. The busiest are kept, but first the failures of sources whose other
/// mail passes: those are the domain's own servers, which a flood of forgeries must not hide.
pub fn compact(rows: Vec<v1::DmarcRow>, max_bytes: usize) -> Vec<v1::DmarcRow> {
    let mut room = max_bytes;
    let mut rows = join(rows);
    let passing = rows.iter().filter(|row| row.passes());
    let genuine: BTreeSet<String> = passing.map(|row| row.source_ip.clone()).collect();
    rows.sort_by_key(|row| row.passes() || !genuine.contains(&row.source_ip));
    let fitted = rows.into_iter().map(|row| match room.checked_sub(row.encoded_len() + ROW_OVERHEAD) {
        Some(left) => {
            room = left;
            row
        }
        None => row.without_source(),
    });
    join(fitted)
}

fn join(rows: impl IntoIterator<Item = v1::DmarcRow>) -> Vec<v1::DmarcRow> {
    let mut joined: BTreeMap<Vec<u8>, v1::DmarcRow> = BTreeMap::new();
    for mut row in rows {
        let messages = std::mem::take(&mut row.messages);
        let same = joined.entry(row.encode_to_vec()).or_insert(row);
        same.messages = same.messages.saturating_add(messages);
    }
    let mut rows = Vec::from_iter(joined.into_values());
    rows.sort_by_key(|row| Reverse(row.messages));
    rows
}

impl v1::DmarcRow {
    /// Whether the messages passed DMARC.
    pub fn passes(&self) -> bool {
        self.is_dkim_aligned || self.is_spf_aligned
    }

    /// Returns the row with only its count and its verdicts.
    #[must_use]
    pub fn without_source(self) -> Self {
        Self {
            messages: self.messages,
            disposition: self.disposition,
            is_dkim_aligned: self.is_dkim_aligned,
            is_spf_aligned: self.is_spf_aligned,
            reason: self.reason,
            ..Self::default()
        }
    }
}

impl v1::ReceivedDmarcReport {
    /// Returns the domain in whose name the mail of `row` was sent, which may lie below that of the report.
    pub fn author<'a>(&'a self, row: &'a v1::DmarcRow) -> &'a str {
        if is_within(&row.header_from, self.domain.trim_start_matches('.')) { &row.header_from } else { &self.domain }
    }

    /// Returns the day under which the report is shown: that of the middle of its period.
    pub fn day(&self) -> u32 {
        day_of(self.begin_s.midpoint(self.end_s).saturating_mul(1000))
    }

    /// Returns the report with its `digest`. This must come before any [`compact`].
    #[must_use]
    pub fn with_digest(self) -> Self {
        let mut digest = Sha256::new();
        for row in join(self.rows.iter().cloned()) {
            digest.update(row.encode_length_delimited_to_vec());
        }
        Self { digest: digest.finalize().to_vec().into(), ..self }
    }

    /// Whether this is `other` sent again. Some reporters use one id on several days or for several domains, and rspamd
    /// uses one for all parts of a large report. Before cluster version 19, reports had no digest.
    pub fn repeats(&self, other: &Self) -> bool {
        let has_same_rows = self.digest.is_empty()
            || self.digest == other.digest
            || (other.digest.is_empty() && messages(&self.rows) == messages(&other.rows));
        (&self.report_id, &self.organization, &self.domain) == (&other.report_id, &other.organization, &other.domain)
            && self.day() == other.day()
            && has_same_rows
    }
}

impl v1::ReceivedTlsReport {
    /// Returns the SHA-256 of all that is kept of the report.
    pub fn digest(&self) -> [u8; 32] {
        Sha256::digest(self.encode_to_vec()).into()
    }
}

impl v1::ReceivedDmarcDay {
    /// Counts messages that gave no figures.
    pub fn add_unread(&mut self, cause: Cause, count: u64) {
        match self.unread.iter_mut().find(|known| known.cause() == cause) {
            Some(known) => known.count = known.count.saturating_add(count),
            None => self.unread.push(v1::UnreadReports { cause: cause.into(), count }),
        }
    }
}

impl v1::OutgoingReportRecord {
    /// Returns the kind of the report.
    pub fn kind(&self) -> ReportKind {
        match self.dmarc {
            Some(_) => ReportKind::Dmarc,
            None => ReportKind::Tls,
        }
    }

    /// Returns the domain that the report is about.
    pub fn domain(&self) -> &str {
        match (&self.dmarc, &self.sessions) {
            (Some(counts), _) => &counts.domain,
            (None, sessions) => sessions.as_ref().map_or("", |s| &s.domain),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compacting_keeps_the_busiest_sources_and_every_sum() {
        let row = |n: u64| v1::DmarcRow {
            source_ip: format!("2001:db8::{n:x}"),
            messages: n,
            is_spf_aligned: n.is_multiple_of(2),
            ..Default::default()
        };
        let rows = compact((1..=1000).chain([1000]).map(row).collect(), 300);
        let (named, rest): (Vec<_>, Vec<_>) = rows.iter().partition(|r| !r.source_ip.is_empty());
        assert_eq!((&*named[0].source_ip, named[0].messages), ("2001:db8::3e8", 2000));
        assert!(named.len() < 20 && rest.len() == 2, "{rows:?}");
        let passing: Vec<_> = rows.iter().filter(|r| r.passes()).cloned().collect();
        assert_eq!((messages(&rows), messages(&passing)), (501_500, 251_500));
        let failure = v1::DmarcRow { messages: 1, is_spf_aligned: false, ..row(2) };
        let flooded = (1..=1000).map(row).chain([failure.clone()]);
        assert!(compact(flooded.collect(), 300).contains(&failure));
    }
}
