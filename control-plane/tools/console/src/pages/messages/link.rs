//! The actions on the pick-up link of one recipient: withdrawing it after a confirmation, and mailing its notice again.
use super::{labels::message_url, parse_id};
use crate::{
    page::{Form, StatusPage, Visit},
    ui::Tone,
};
use askama::Template;
use axum::{extract::Path, response::Response};
use sealane_admin_client::message::letter::describe_change;
use sealane_cluster_admin::{CallError, access::Ability};
use sealane_wire::v1::{self, change_link_request::Action};

#[derive(Template)]
#[template(path = "messages/withdraw.html")]
struct Confirmation {
    recipient: String,
    /// The page of the message, and the target of the form.
    back: String,
    target: String,
    /// The CSRF token.
    token: String,
}

pub(super) async fn confirm(visit: Visit, Path(id): Path<String>, form: Form) -> Result<Response, StatusPage> {
    visit.require(Ability::ChangeLink)?;
    let back = message_url(&parse_id(&id)?.to_string());
    let recipient = form.get("recipient").to_owned();
    let page = Confirmation { recipient, target: format!("{back}/link"), back, token: visit.csrf().to_owned() };
    Ok(visit.page("Withdraw the link?", &page))
}

pub(super) async fn change(visit: Visit, Path(id): Path<String>, form: Form) -> Result<Response, StatusPage> {
    visit.require(Ability::ChangeLink)?;
    let action = match form.get("action") {
        "withdraw" => Action::Withdraw,
        "resend" => Action::Resend,
        _ => return Err(StatusPage::bad_request("action: withdraw or resend")),
    };
    let id = parse_id(&id)?.to_string();
    let request = v1::ChangeLinkRequest { id, recipient: form.get("recipient").to_owned(), action: action.into() };
    let (tone, text) = match Box::pin(visit.cluster.change_link(&request)).await {
        Ok(reply) if action == Action::Withdraw && reply.opened_at_ms > 0 => {
            (Tone::Warning, describe_change(&request, &reply))
        }
        Ok(reply) => (Tone::Good, describe_change(&request, &reply)),
        Err(CallError::Refused(status)) => (Tone::Bad, format!("Nothing was changed: {}.", status.message())),
        Err(unreachable) => return Err(unreachable.into()),
    };
    Ok(visit.redirect(&message_url(&request.id), tone, text))
}
