//! The form that adds addresses to a submitter's list.
use super::{counted_addresses, list_url, parse_reason, reason_choices};
use crate::{
    page::{Form, Query, StatusPage, Visit},
    ui::{Choice, Tone},
};
use askama::Template;
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use sealane_admin_client::suppression;
use sealane_cluster_admin::{CallError, access::Ability, cause};
use sealane_types::Mailbox;
use sealane_wire::v1::Suppression;
use serde::Deserialize;
use tonic::{Code, Status};

const TITLE: &str = "Add addresses";

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Preset {
    submitter: String,
}

#[derive(Default, Template)]
#[template(path = "suppressions/add.html")]
pub(super) struct AddPage {
    submitter: String,
    addresses: String,
    reasons: Vec<Choice>,
    note: String,
    /// Why the form was refused. Empty before it is sent.
    mistake: String,
    back: String,
    /// The CSRF token.
    token: String,
}

impl AddPage {
    fn new(submitter: &str, token: &str) -> Self {
        Self {
            submitter: submitter.to_owned(),
            reasons: reason_choices(""),
            back: list_url(submitter),
            token: token.to_owned(),
            ..Self::default()
        }
    }

    /// Returns the form as it was sent, so that the mistake can be corrected.
    pub(super) fn refused(form: &Form, mistake: String, token: &str) -> Self {
        Self {
            addresses: form.get("addresses").to_owned(),
            reasons: reason_choices(form.get("reason")),
            note: form.get("note").to_owned(),
            mistake,
            ..Self::new(form.get("submitter").trim(), token)
        }
    }
}

pub(super) async fn open(visit: Visit, Query(preset): Query<Preset>) -> Result<Response, StatusPage> {
    visit.require(Ability::ChangeSuppressions)?;
    Ok(visit.page(TITLE, &AddPage::new(&preset.submitter, visit.csrf())))
}

pub(super) async fn submit(visit: Visit, form: Form) -> Result<Response, StatusPage> {
    visit.require(Ability::ChangeSuppressions)?;
    let submitter = form.get("submitter").trim();
    match add(&visit, submitter, &form).await {
        Ok(added) => {
            let added = counted_addresses(added);
            let text = format!("{added} added to the list of {submitter}.");
            Ok(visit.redirect(&list_url(submitter), Tone::Good, text))
        }
        // A person with limits is denied the list of another submitter, or of a misspelt one.
        Err(CallError::Refused(status)) if matches!(status.code(), Code::InvalidArgument | Code::PermissionDenied) => {
            let page = AddPage::refused(&form, cause(&status), visit.csrf());
            Ok((StatusCode::UNPROCESSABLE_ENTITY, visit.page(TITLE, &page)).into_response())
        }
        Err(error) => Err(error.into()),
    }
}

async fn add(visit: &Visit, submitter: &str, form: &Form) -> Result<u64, CallError> {
    let addresses = parse_addresses(form.get("addresses")).map_err(CallError::Refused)?;
    let reason = parse_reason(form.get("reason")).map_err(CallError::Refused)?;
    let cluster = &visit.cluster;
    let note = form.get("note").trim();
    Box::pin(suppression::add(cluster, submitter, &addresses, reason, note)).await
}

/// Returns the lines that are not empty. They have to fit into one call, so that a node checks all of
/// them before it adds the first.
pub(super) fn parse_addresses(text: &str) -> Result<Vec<String>, Status> {
    let lines = text.trim_start_matches('\u{feff}').lines().map(str::trim);
    let filled = lines.filter(|line| !line.is_empty());
    let addresses: Vec<String> = filled.map(str::to_owned).collect();
    if !(1..=Suppression::MAX_BATCH).contains(&addresses.len()) {
        return Err(Status::invalid_argument(format!(
            "Give 1 to {} addresses, each on its own line. For more, use the command \
             \"sealane suppression add --file\".",
            Suppression::MAX_BATCH
        )));
    }
    let is_row = |line: &&String| Mailbox::parse(line).is_ok_and(|mailbox| !mailbox.is_plain());
    if let Some(row) = addresses.iter().find(is_row) {
        return Err(Status::invalid_argument(format!(
            "{row:?} has a separator before the @. Give only the address on each line."
        )));
    }
    Ok(addresses)
}
