//! The two steps of an action on queued mail: the confirmation, and the change.
//!
//! The confirmation carries the id of every message that it has counted, and the change touches no
//! other. Mail that arrives while somebody reads the question is therefore left alone, unless the
//! confirmation says that the destination itself is held or released.
use super::{ActionButton, PATH};
use crate::{
    page::{Form, StatusPage, Visit},
    pages::messages::labels::{abridged, counted},
    ui::{Count, Gaps, Tone},
};
use askama::Template;
use axum::response::Response;
use sealane_admin_client::{queue, unreached};
use sealane_cluster_admin::{CallError, Change, Selection, access::Ability};
use sealane_types::MessageId;
use sealane_wire::v1::{self, change_messages_request::Action};
use std::collections::BTreeSet;

/// Maximum number of messages in one action. Their ids have to fit into a form of 1 MiB.
const MAX_MESSAGES: usize = 30_000;
/// Maximum number of destinations in one action. The queue is read once for each.
const MAX_DESTINATIONS: usize = 500;

/// What a form asks for.
pub(super) struct Order {
    button: ActionButton,
    /// The domains whose recipients are changed. Empty: all recipients of the messages.
    pub(super) destinations: Vec<String>,
    pub(super) ids: BTreeSet<MessageId>,
    /// The page to return to.
    pub(super) back: String,
}

impl Order {
    pub(super) fn parse(form: &Form) -> Result<Self, StatusPage> {
        let destinations = form.all("destination");
        let destinations: BTreeSet<String> = destinations.iter().map(|d| queue::destination(d.trim())).collect();
        // To the cluster, an empty destination means all of them.
        if destinations.contains("") || destinations.len() > MAX_DESTINATIONS {
            let detail = format!("destination: give up to {MAX_DESTINATIONS} domains");
            return Err(StatusPage::bad_request(detail));
        }
        let ids = form.all("id").join(" ");
        let ids = ids.split_whitespace().map(str::parse::<MessageId>);
        let ids: Result<BTreeSet<_>, _> = ids.collect();
        let back = form.get("back");
        let is_own = back.starts_with(PATH) || back.starts_with("/messages");
        let is_valid = is_own && back.bytes().all(|byte| byte.is_ascii_graphic());
        Ok(Self {
            button: ActionButton::named(form.get("action"))?,
            destinations: destinations.into_iter().collect(),
            ids: ids.map_err(|error| StatusPage::bad_request(error.to_string()))?,
            back: (if is_valid { back } else { PATH }).to_owned(),
        })
    }

    fn change(&self, destination: &str, reason: &str) -> Change {
        Change {
            action: self.button.action,
            reason: reason.to_owned(),
            destination: destination.to_owned(),
            ..Change::default()
        }
    }

    /// Whether the destinations themselves are held or released, as by `sealane queue hold --new`.
    fn covers_later_mail(&self, visit: &Visit) -> bool {
        matches!(self.button.action, Action::Hold | Action::Release)
            && !self.destinations.is_empty()
            && visit.may(Ability::HoldDestination)
    }
}

#[derive(Template)]
#[template(path = "queue/confirm.html")]
pub(super) struct Confirmation {
    /// Such as "Bounce 12 messages".
    command: String,
    question: String,
    style: &'static str,
    button: ActionButton,
    needs_reason: bool,
    covers_later_mail: bool,
    destinations: Vec<String>,
    destination_names: String,
    /// The ids, separated by spaces, because a form may have only so many fields.
    ids: String,
    back: String,
    gaps: Gaps,
    /// The CSRF token.
    token: String,
}

impl Confirmation {
    pub(super) fn new(order: Order, covers_later_mail: bool, gaps: &v1::Gaps, token: &str) -> Self {
        let button = order.button;
        let object = match order.ids.len() {
            0 => counted(order.destinations.len(), "destination"),
            count => counted(count, "message"),
        };
        let ids: Vec<String> = order.ids.iter().map(MessageId::to_string).collect();
        Self {
            command: format!("{} {object}", button.label),
            question: format!("{} {object}?", button.label),
            style: match button.action {
                Action::Return | Action::Delete => "danger",
                _ => "primary",
            },
            button,
            needs_reason: button.action == Action::Hold,
            covers_later_mail,
            destination_names: abridged(&order.destinations),
            destinations: order.destinations,
            ids: ids.join(" "),
            back: order.back,
            gaps: Gaps::new(Some(gaps)),
            token: token.to_owned(),
        }
    }
}

/// Counts the messages of a selection, and asks whether to change them.
pub(super) async fn confirm(visit: Visit, form: Form) -> Result<Response, StatusPage> {
    let mut order = Order::parse(&form)?;
    visit.require(Ability::Change(order.button.action))?;
    let covers_later_mail = order.covers_later_mail(&visit);
    let mut held = Vec::new();
    if covers_later_mail {
        // However low its limit, a summary has all destinations that are held.
        let summary = Box::pin(visit.cluster.summarize_queue(1)).await?;
        held = summary.destinations;
        held.retain(|d| !d.hold.is_empty());
    }
    let mut gaps = v1::Gaps::default();
    for destination in &order.destinations {
        let change = order.change(destination, "");
        let mut selection = Box::pin(visit.cluster.select(&change)).await?;
        if change.action == Action::Release && held.iter().any(|d| d.destination == *destination) {
            // Only the destination's hold will end.
            let held_individually: BTreeSet<MessageId> = selection.ids().copied().collect();
            selection = Box::pin(visit.cluster.select(&all_mail_for(destination))).await?;
            selection.retain(|id| !held_individually.contains(id));
        } else if selection.held_by_rules > 0 {
            // What rules have held is released only once nothing else is held.
            let manual = Box::pin(visit.cluster.select(&Change { only_manual: true, ..change })).await?;
            if manual.ids().next().is_some() {
                selection = manual;
            }
        }
        order.ids.extend(selection.ids().copied());
        if order.ids.len() > MAX_MESSAGES {
            let text = format!(
                "The console changes up to {} messages at once. Select fewer, or use the command \
                 \"sealane queue\".",
                Count(MAX_MESSAGES as u64)
            );
            return Ok(visit.redirect(&order.back, Tone::Warning, text));
        }
        if !selection.gaps.missing_shards.is_empty() {
            gaps = selection.gaps;
        }
    }
    if order.ids.is_empty() && !covers_later_mail {
        let mut text = format!("The selection has no mail to {}.", order.button.name);
        if order.button.action == Action::Release && !order.destinations.is_empty() {
            text += " If a destination is held as a whole, an admin without limits must end that hold.";
        }
        return Ok(visit.redirect(&order.back, Tone::Info, text));
    }
    let page = Confirmation::new(order, covers_later_mail, &gaps, visit.csrf());
    Ok(visit.page(&page.question, &page))
}

/// Returns a change that selects every message for `destination`. A release would not select those
/// that wait only because the whole destination is held.
fn all_mail_for(destination: &str) -> Change {
    Change { action: Action::Hold, destination: destination.to_owned(), ..Change::default() }
}

/// The ids of the messages that a change has reached. A message with several of the destinations
/// counts once.
#[derive(Default)]
pub(super) struct Progress {
    pub(super) changed: BTreeSet<String>,
    /// Those of `changed` in which the change waits for an attempt to end.
    pub(super) after_attempt: BTreeSet<String>,
    /// Those of `changed` that were deleted during an attempt.
    pub(super) in_attempt: BTreeSet<String>,
    /// Those of `changed` that a brake still holds.
    pub(super) braked: BTreeSet<String>,
    pub(super) delivering: BTreeSet<String>,
    /// The certified messages that cannot be withdrawn any more.
    pub(super) accepted: BTreeSet<String>,
    /// The withdrawn messages that had been opened on the pick-up page.
    pub(super) opened: BTreeSet<String>,
}

/// Changes the confirmed messages, and says on the next page what has happened.
pub(super) async fn apply(visit: Visit, form: Form) -> Result<Response, StatusPage> {
    let order = Order::parse(&form)?;
    visit.require(Ability::Change(order.button.action))?;
    let reason = form.get("reason").trim();
    if order.button.action == Action::Hold && reason.is_empty() {
        return Err(StatusPage::bad_request("Say why the mail is held."));
    }
    let mut progress = Progress::default();
    let result = Box::pin(change_all(&visit, &order, reason, &mut progress)).await;
    let (tone, text) = match result {
        Ok(()) => progress.report(&order),
        Err(error) if progress.changed.is_empty() => return Err(error.into()),
        Err(error) => {
            let done = counted(progress.changed.len(), "message");
            let outcome = order.button.outcome;
            let cause = unreached::describe(&error);
            let text = format!("At least {done} {outcome}, and then the action failed: {cause}");
            (Tone::Bad, text)
        }
    };
    Ok(visit.redirect(&order.back, tone, text))
}

async fn change_all(visit: &Visit, order: &Order, reason: &str, progress: &mut Progress) -> Result<(), CallError> {
    let cluster = &visit.cluster;
    if order.destinations.is_empty() {
        let ids: Vec<String> = order.ids.iter().map(MessageId::to_string).collect();
        let change = order.change("", reason);
        let selection = Selection::of_ids(&ids)?;
        return progress.apply(visit, &change, &selection).await;
    }
    for destination in &order.destinations {
        if order.covers_later_mail(visit) {
            let waiting = Box::pin(cluster.select(&all_mail_for(destination))).await?;
            let is_hold = order.button.action == Action::Hold;
            let changed = if is_hold {
                queue::hold_destination(cluster, destination, reason).await?
            } else {
                queue::release_destination(cluster, destination).await?
            };
            // A hold on the destination covers its queued messages, whose own holds stay as they are.
            if is_hold || !changed.is_empty() {
                let confirmed = waiting.ids().filter(|id| order.ids.contains(*id));
                progress.changed.extend(confirmed.map(MessageId::to_string));
                continue;
            }
        }
        // Only a new selection knows which messages have other recipients that must be spared.
        let change = order.change(destination, reason);
        let mut selection = Box::pin(cluster.select(&change)).await?;
        selection.retain(|id| order.ids.contains(id));
        progress.apply(visit, &change, &selection).await?;
    }
    Ok(())
}

impl Progress {
    async fn apply(&mut self, visit: &Visit, change: &Change, selection: &Selection) -> Result<(), CallError> {
        for batch in selection.batches() {
            let reply = Box::pin(visit.cluster.change(change, &batch)).await?;
            self.changed.extend(reply.changed);
            self.after_attempt.extend(reply.after_attempt);
            self.in_attempt.extend(reply.in_attempt);
            self.braked.extend(reply.braked);
            self.delivering.extend(reply.delivering);
            self.accepted.extend(reply.accepted);
            self.opened.extend(reply.opened);
        }
        Ok(())
    }

    /// Accounts for every confirmed message.
    pub(super) fn report(&self, order: &Order) -> (Tone, String) {
        let changed = self.changed.len();
        let outcome = order.button.outcome;
        if order.ids.is_empty() && !order.destinations.is_empty() {
            let destinations = counted(order.destinations.len(), "destination");
            return (Tone::Good, format!("{destinations} {outcome}."));
        }
        let delivering = self.delivering.difference(&self.changed).count();
        let rest = order.ids.len().saturating_sub(changed + delivering);
        let later = self.after_attempt.len();
        let mut text = format!("{} {outcome}.", counted(changed.saturating_sub(later + self.braked.len()), "message"));
        if !self.braked.is_empty() {
            text += &format!(" {} still held by a brake.", counted(self.braked.len(), "message"));
        }
        if later > 0 {
            let count = counted(later, "message");
            text += &format!(" {count} in delivery will be {outcome} unless that attempt succeeds.");
        }
        if !self.in_attempt.is_empty() {
            let count = counted(self.in_attempt.len(), "message");
            text += &format!(" An attempt that was in progress may still deliver {count}.");
        }
        if !self.opened.is_empty() {
            let count = counted(self.opened.len(), "message");
            text += &format!(" {count} had already been opened on the pick-up page.");
        }
        if !self.accepted.is_empty() {
            let count = counted(self.accepted.len(), "certified message");
            text += &format!(" {count} had been accepted, and cannot be withdrawn.");
        }
        let busy = delivering.saturating_sub(self.accepted.difference(&self.changed).count());
        if busy > 0 {
            let count = counted(busy, "message");
            text += &format!(" {count} not changed, because a delivery is in progress.");
        }
        if rest > 0 {
            let count = counted(rest, "message");
            text += &format!(" {count} not changed: gone, out of reach, or in another state.");
        }
        let noted = [&self.in_attempt, &self.braked, &self.opened, &self.accepted].map(BTreeSet::len);
        match later + delivering + rest + noted.iter().sum::<usize>() {
            0 => (Tone::Good, text),
            _ => (Tone::Warning, text),
        }
    }
}
