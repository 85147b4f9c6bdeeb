//! The brakes that are on, and the two decisions about each: to release its mail, or to delete that of a period.
use crate::{
    page::{Form, StatusPage, Visit},
    pages::messages::labels::counted,
    ui::{self, Tone},
};
use askama::Template;
use axum::response::Response;
use sealane_admin_client::{
    brakes::{self, Brake},
    message::period,
    queue,
    text::date,
    unreached,
};
use sealane_cluster_admin::{Change, access::Ability};
use sealane_runtime::world::now_ms;
use sealane_wire::v1::{self, change_messages_request::Action};

pub(super) const PATH: &str = "/queue/brakes";

#[derive(Template)]
#[template(path = "queue/brakes.html")]
struct BrakesPage {
    /// Each brake, with the search for those who have received its login's mail.
    brakes: Vec<(Brake, String)>,
    may_decide: bool,
    /// The CSRF token.
    token: String,
}

pub(super) async fn page(visit: Visit) -> Result<Response, StatusPage> {
    visit.require(Ability::SeeBrakes)?;
    let all = Box::pin(brakes::list(&visit.cluster)).await?;
    let with_search = |brake: Brake| {
        let since = date(brake.period_ms);
        let url =
            ui::url("/messages", &[("submitter", &brake.login.to_string()), ("since", &since), ("state", "delivered")]);
        (brake, url)
    };
    let brakes = all.into_iter().map(with_search).collect();
    let page = BrakesPage { brakes, may_decide: visit.may(Ability::EndBrake), token: visit.csrf().to_owned() };
    Ok(visit.page("Brakes", &page))
}

/// What a form asks for, and the page that confirms it.
#[derive(Template)]
#[template(path = "queue/confirm_brake.html")]
struct Decision {
    login: v1::SenderLogin,
    /// The period whose mail is deleted, in Unix milliseconds. `None`: the mail is released.
    deletes: Option<(u64, u64)>,
    question: String,
    token: String,
}

fn period_text(since_ms: u64, until_ms: u64) -> String {
    let since = if since_ms > 0 { format!("since {} and ", date(since_ms)) } else { String::new() };
    format!("{since}before {}", date(until_ms))
}

impl Decision {
    fn parse(visit: &Visit, form: &Form) -> Result<Self, StatusPage> {
        visit.require(Ability::EndBrake)?;
        let login = v1::SenderLogin::new(form.get("submitter"), form.get("user"));
        let login = login.ok_or_else(|| StatusPage::bad_request("submitter: is missing"))?;
        let time = |field, parse: fn(&str) -> Result<u64, String>, default| match form.get(field).trim() {
            "" => Ok(default),
            text => parse(text).map_err(|why| StatusPage::bad_request(format!("{field}: {why}"))),
        };
        let deletes = match form.get("action") {
            "release" => None,
            // Mail that arrives while somebody reads the question is left alone.
            "delete" => Some((time("since", period::since, 0)?, time("until", period::until, u64::MAX)?.min(now_ms()))),
            _ => return Err(StatusPage::bad_request("action: release or delete")),
        };
        Ok(Self { question: format!("Release the mail of {login}?"), login, deletes, token: visit.csrf().to_owned() })
    }

    fn deletion(&self) -> Option<Change> {
        let (since_ms, until_ms) = self.deletes?;
        let braked_login = Some(self.login.clone());
        Some(Change { action: Action::Delete, braked_login, since_ms, until_ms: Some(until_ms), ..Change::default() })
    }
}

pub(super) async fn confirm(visit: Visit, form: Form) -> Result<Response, StatusPage> {
    let mut decision = Decision::parse(&visit, &form)?;
    if let Some(change) = decision.deletion() {
        let count = Box::pin(visit.cluster.select(&change)).await?.ids().count();
        if count == 0 {
            return Ok(visit.redirect(PATH, Tone::Info, "The brake holds no mail of that period."));
        }
        decision.question = format!("Delete {} of {}?", counted(count, "message"), decision.login);
    }
    Ok(visit.page(&decision.question, &decision))
}

pub(super) async fn apply(visit: Visit, form: Form) -> Result<Response, StatusPage> {
    let decision = Decision::parse(&visit, &form)?;
    let (tone, text) = if let Some(change) = decision.deletion() {
        let selection = Box::pin(visit.cluster.select(&change)).await?;
        match Box::pin(queue::apply(&visit.cluster, &change, &selection)).await {
            Ok(done) => {
                (Tone::Good, format!("{} deleted. The brake stays on.", counted(done.changed.len(), "message")))
            }
            Err(error) => {
                let (done, cause) = (counted(error.changed, "message"), unreached::describe(&error.cause));
                (Tone::Bad, format!("{done} deleted, and then the action failed: {cause}"))
            }
        }
    } else if Box::pin(visit.cluster.end_brake(&decision.login)).await? {
        (Tone::Good, format!("The brake of {} is off, and its mail is due now.", decision.login))
    } else {
        (Tone::Info, "That brake is not on, or the cluster has not stored it yet.".to_owned())
    };
    Ok(visit.redirect(PATH, tone, text))
}
