//! The revisions of the policy, what each changed, and the way back to one.
use super::changes::Changes;
use crate::{
    page::{Form, Query, StatusPage, Visit},
    ui::{Pager, Time, Tone, short_actor},
};
use askama::Template;
use axum::response::Response;
use sealane_admin_client::policy::{history, is_conflict};
use sealane_cluster_admin::access::Ability;
use sealane_policy::compare;
use sealane_wire::v1;
use serde::Deserialize;
use std::num::NonZeroU64;

const PATH: &str = "/policy/history";
const PAGE_SIZE: u32 = 50;

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Position {
    /// The list begins below this revision, or with the latest if this is 0.
    before: u64,
}

#[derive(Deserialize)]
pub(super) struct Numbered {
    revision: u64,
}

#[derive(Template)]
#[template(path = "policy/history.html")]
pub(super) struct HistoryPage {
    rows: Vec<Row>,
    pager: Pager,
}

struct Row {
    revision: u64,
    summary: String,
    actor: String,
    at: Time,
    is_current: bool,
    /// Whether the history still has its documents.
    is_kept: bool,
    may_restore: bool,
}

#[derive(Template)]
#[template(path = "policy/revision.html")]
struct RevisionPage {
    title: String,
    subtitle: String,
    revision: u64,
    may_restore: bool,
    changes: Changes,
}

#[derive(Template)]
#[template(path = "policy/rollback.html")]
struct RollbackPage {
    question: String,
    token: String,
    revision: u64,
    /// The revision that `changes` starts from.
    expected: u64,
    changes: Changes,
}

pub(super) async fn list(visit: Visit, Query(position): Query<Position>) -> Result<Response, StatusPage> {
    visit.require(Ability::SeePolicy)?;
    let reply = Box::pin(history::list(&visit.cluster, position.before, PAGE_SIZE + 1)).await?;
    let page = HistoryPage::new(&reply, position.before, visit.may(Ability::ChangePolicy));
    Ok(visit.page("Policy history", &page))
}

impl HistoryPage {
    /// `reply` has one change more than a page if there are older ones.
    pub(super) fn new(reply: &v1::PolicyHistoryReply, before: u64, may_change: bool) -> Self {
        let changes = reply.changes.iter().take(PAGE_SIZE as usize).enumerate();
        let rows = changes.map(|(index, change)| Row {
            revision: change.revision,
            summary: history::summarize(change),
            actor: short_actor(&change.actor),
            at: Time::from_ms(change.at_ms),
            is_current: before == 0 && index == 0,
            is_kept: change.revision >= reply.oldest,
            may_restore: may_change && change.revision >= reply.oldest,
        });
        let rows: Vec<Row> = rows.collect();
        let [first, last] = [rows.first(), rows.last()].map(|row| row.map_or(0, |r| r.revision));
        let pager = Pager {
            summary: format!("Revisions {first} to {last}"),
            newer: (before > 0).then(|| PATH.to_owned()),
            older: (reply.changes.len() > rows.len()).then(|| format!("{PATH}?before={last}")),
        };
        Self { rows, pager }
    }
}

pub(super) async fn show(visit: Visit, Query(numbered): Query<Numbered>) -> Result<Response, StatusPage> {
    visit.require(Ability::SeePolicy)?;
    let cluster = &visit.cluster;
    let revision = numbered.revision;
    let (new, latest) =
        tokio::try_join!(Box::pin(history::revision(cluster, revision)), Box::pin(history::list(cluster, 0, 1)))?;
    let (old, subtitle) = if revision > latest.oldest.max(1) {
        let old = Box::pin(history::revision(cluster, revision - 1)).await?;
        (old.documents, format!("What changed since revision {}", revision - 1))
    } else {
        let subtitle = "This is the oldest revision, so all its documents are shown as new";
        (Vec::new(), subtitle.to_owned())
    };
    let is_current = latest.changes.iter().any(|c| c.revision == revision);
    let page = RevisionPage {
        title: format!("Revision {revision}"),
        subtitle,
        revision,
        may_restore: !is_current && visit.may(Ability::ChangePolicy),
        changes: Changes::new(&compare(&old, &new.documents), &old, &new.documents),
    };
    Ok(visit.page(&page.title, &page))
}

/// Shows a dry run of the rollback, and asks whether to make it.
pub(super) async fn confirm(visit: Visit, Query(numbered): Query<Numbered>) -> Result<Response, StatusPage> {
    visit.require(Ability::ChangePolicy)?;
    let revision = numbered.revision;
    let diff = Box::pin(history::diff(&visit.cluster, revision, None)).await?;
    let target = diff.old;
    let current = diff.new;
    let request = v1::PolicyRollbackRequest { revision, expected_revision: current.revision, dry_run: true };
    let reply = Box::pin(history::rollback(&visit.cluster, request)).await?;
    let changes = Changes::new(&reply, &current.documents, &target.documents);
    if changes.is_empty() {
        let notice = format!("A rollback to revision {revision} would change nothing.");
        return Ok(visit.redirect(PATH, Tone::Info, notice));
    }
    let page = RollbackPage {
        question: format!("Roll back to revision {revision}?"),
        token: visit.csrf().to_owned(),
        revision,
        expected: current.revision,
        changes,
    };
    Ok(visit.page("Roll back", &page))
}

pub(super) async fn roll_back(visit: Visit, form: Form) -> Result<Response, StatusPage> {
    visit.require(Ability::ChangePolicy)?;
    // An expected revision of 0 would turn off the check for a concurrent change.
    let (Ok(revision), Ok(expected)) =
        (form.get("revision").parse::<u64>(), form.get("expected").parse::<NonZeroU64>())
    else {
        return Err(StatusPage::bad_request("The form lacks a revision."));
    };
    let request = v1::PolicyRollbackRequest { revision, expected_revision: expected.get(), dry_run: false };
    match Box::pin(history::rollback(&visit.cluster, request)).await {
        Ok(reply) => {
            let notice = format!("Rolled back to revision {revision}, as revision {}.", reply.revision);
            Ok(visit.redirect(PATH, Tone::Good, notice))
        }
        Err(error) if is_conflict(&error) => {
            let again = format!("/policy/rollback?revision={revision}");
            let notice = "The policy has changed meanwhile, so nothing was rolled back. Review the \
                changes again.";
            Ok(visit.redirect(&again, Tone::Warning, notice))
        }
        Err(error) => Err(error.into()),
    }
}
