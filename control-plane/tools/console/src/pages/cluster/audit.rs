//! The audit log, newest first, with a search and pages.
use crate::ui::{self, Count, Gaps, Pager, Time};
use askama::Template;
use sealane_wire::v1;
use serde::Deserialize;

pub(super) const PATH: &str = "/cluster/audit";
/// The number of most recent records that can be searched and paged through.
pub(super) const MAX_RECORDS: usize = 2000;
const PAGE_SIZE: usize = 50;

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Search {
    /// Words that a record must all contain, in any letter case.
    q: String,
    /// The number of matching records before the page.
    skip: usize,
}

#[derive(Template)]
#[template(path = "cluster/audit.html")]
pub(super) struct AuditPage {
    words: String,
    gaps: Gaps,
    entries: Vec<Entry>,
    pager: Pager,
    /// Why there are no entries, if there are none.
    explanation: String,
}

struct Entry {
    at: Time,
    actor: String,
    action: String,
    detail: String,
}

impl AuditPage {
    pub(super) fn new(trail: v1::AuditTrail, search: Search) -> Self {
        let searched = trail.records.len();
        let words = search.q.to_lowercase();
        let all = trail.records.into_iter().rev().filter_map(|record| record.entry).map(entry);
        let found: Vec<Entry> = all.filter(|entry| entry.has_all(&words)).collect();
        let total = found.len();
        let first = if search.skip < total { search.skip } else { 0 };
        let end = total.min(first + PAGE_SIZE);
        let link = |skip: usize| ui::url(PATH, &[("q", &search.q), ("skip", &skip.to_string())]);
        let mut summary = format!("{} to {end} of {total}", first + 1);
        if searched == MAX_RECORDS {
            summary += ". The command \"sealane audit --limit\" also shows older records.";
        }
        let pager = Pager {
            summary,
            newer: (first > 0).then(|| link(first.saturating_sub(PAGE_SIZE))),
            older: (end < total).then(|| link(end)),
        };
        let explanation = match searched as u64 {
            0 => "Nobody has changed anything yet.".to_owned(),
            count => format!("None of the latest {} has all these words.", Count(count)),
        };
        Self {
            words: search.q,
            gaps: Gaps::new(trail.gaps.as_ref()),
            entries: found.into_iter().skip(first).take(PAGE_SIZE).collect(),
            pager,
            explanation,
        }
    }
}

fn entry(entry: v1::AuditEntry) -> Entry {
    Entry {
        at: Time::from_ms(entry.at_ms),
        actor: ui::short_actor(&entry.actor),
        action: entry.action,
        detail: entry.detail,
    }
}

impl Entry {
    /// `words` are in lower case.
    fn has_all(&self, words: &str) -> bool {
        let text = format!("{} {} {}", self.actor, self.action, self.detail).to_lowercase();
        words.split_whitespace().all(|word| text.contains(word))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a page of 120 records, of which Ann made the even ones.
    fn page(q: &str, skip: usize) -> AuditPage {
        let record = |n: usize| v1::audit_trail::Record {
            group: 0,
            entry: Some(v1::AuditEntry {
                actor: format!("spiffe://demo/admin/{}", ["Ann", "Bob"][n % 2]),
                action: "release".into(),
                detail: format!("<i>{n}"),
                ..Default::default()
            }),
        };
        let trail = v1::AuditTrail { records: (0..120).map(record).collect(), ..Default::default() };
        AuditPage::new(trail, Search { q: q.into(), skip })
    }

    #[test]
    fn the_newest_matches_come_first_and_the_links_keep_the_search() {
        let first = page("RELEASE ann", 0);
        let newest = &first.entries[0];
        assert_eq!((&*newest.actor, &*newest.detail), ("admin/Ann", "<i>118"));
        assert!(!first.to_string().contains("<i>"));
        let older = Some("/cluster/audit?q=RELEASE+ann&skip=50");
        assert_eq!(first.pager.older.as_deref(), older);
        assert_eq!(first.pager.newer, None);
        let last = page("ann", 50);
        assert_eq!(last.pager.summary, "51 to 60 of 60");
        assert_eq!((last.entries.len(), last.pager.older), (10, None));
    }

    #[test]
    fn a_page_beyond_the_end_is_the_first_and_an_empty_result_says_why() {
        assert_eq!(page("", usize::MAX).pager.summary, "1 to 50 of 120");
        let html = page("carl", 0).to_string();
        assert!(html.contains("None of the latest 120"));
    }
}
