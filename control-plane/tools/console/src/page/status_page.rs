//! Pages that only say what has happened, and what to do about it.
use super::layout;
use crate::{router::SignedIn, ui::Tone};
use askama::Template;
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use sealane_admin_client::unreached;
use sealane_cluster_admin::CallError;
use sealane_wire::v1;
use std::time::Duration;
use tonic::{Code, Status};

/// Timeout for the status of each node, when the console looks for the cause of an outage.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(2);

/// The page for an error, or for a step of signing in or out.
///
/// As a response it is still empty. The router puts it into the layout, so that whatever fails
/// needs to know nothing of the session.
#[derive(Debug, Clone, Template)]
#[template(path = "status_page.html")]
pub struct StatusPage {
    status: StatusCode,
    tone: Tone,
    /// Whether nodes failed to answer a call, for which a lost quorum may be the reason.
    is_outage: bool,
    title: &'static str,
    advice: &'static str,
    /// The words of a node, of the provider or of a parser.
    detail: String,
    actions: Vec<Action>,
}

#[derive(Debug, Clone)]
struct Action {
    label: &'static str,
    url: String,
    is_post: bool,
}

impl StatusPage {
    pub fn new(status: StatusCode, title: &'static str, advice: &'static str) -> Self {
        let tone = match status {
            StatusCode::OK => Tone::Good,
            StatusCode::UNAUTHORIZED | StatusCode::NOT_FOUND => Tone::Info,
            _ if status.is_client_error() => Tone::Warning,
            _ => Tone::Bad,
        };
        Self { status, tone, is_outage: false, title, advice, detail: String::new(), actions: Vec::new() }
    }

    pub fn with_detail(self, detail: impl Into<String>) -> Self {
        let detail = detail.into();
        Self { detail, ..self }
    }

    pub fn with_link(self, label: &'static str, url: impl Into<String>) -> Self {
        self.with_action(label, url.into(), false)
    }

    /// Adds a button that posts to `url` without a CSRF token, which only the login accepts.
    pub(crate) fn with_button(self, label: &'static str, url: &str) -> Self {
        self.with_action(label, url.to_owned(), true)
    }

    fn with_action(mut self, label: &'static str, url: String, is_post: bool) -> Self {
        self.actions.push(Action { label, url, is_post });
        self
    }

    pub fn bad_request(detail: impl Into<String>) -> Self {
        let advice = "Go back, correct it, and try again.";
        Self::new(StatusCode::BAD_REQUEST, "The request is not valid", advice).with_detail(detail)
    }

    pub fn forbidden(detail: impl Into<String>) -> Self {
        let title = "Your role does not allow this";
        let advice = "Ask an administrator if you need it.";
        Self::new(StatusCode::FORBIDDEN, title, advice).with_detail(detail)
    }

    pub fn not_found(detail: impl Into<String>) -> Self {
        let advice = "The link is wrong or out of date, or leads to something that you may not see.";
        Self::new(StatusCode::NOT_FOUND, "Not found", advice).with_detail(detail)
    }

    pub(crate) fn busy(detail: impl Into<String>) -> Self {
        let title = "A limit has been reached";
        let advice = "Try again in a moment.";
        Self::new(StatusCode::TOO_MANY_REQUESTS, title, advice).with_detail(detail)
    }

    pub(crate) fn timed_out() -> Self {
        let advice = "If you asked for a change, look whether it was made before you try again.";
        Self::new(StatusCode::GATEWAY_TIMEOUT, "This took too long", advice)
    }

    fn outage(detail: String) -> Self {
        let title = "The control plane does not answer";
        let advice = "Check that its nodes run, and that the console can reach them. If you asked \
            for a change, look whether it was made before you try again.";
        Self { is_outage: true, ..Self::new(StatusCode::SERVICE_UNAVAILABLE, title, advice).with_detail(detail) }
    }

    pub fn title(&self) -> &'static str {
        self.title
    }

    /// Asks the nodes whether an outage is due to a lost quorum, which an error does not say.
    pub(crate) async fn diagnosed(self, signed_in: &SignedIn) -> Self {
        if !self.is_outage {
            return self;
        }
        let cluster = signed_in.cluster().await;
        let survey = Box::pin(cluster.survey(SURVEY_TIMEOUT)).await;
        self.with_groups(&survey.status().unwrap_or_default().groups)
    }

    fn with_groups(self, groups: &[v1::GroupStatus]) -> Self {
        if groups.iter().all(|group| group.quorum) {
            return self;
        }
        let page = Self {
            title: "The cluster has no quorum",
            advice: "Too few control-plane nodes reach each other. Start those that are down. A \
                change that you asked for may still take effect when they are back.",
            ..self
        };
        page.with_link("See the nodes", "/cluster")
    }

    /// Returns the page as the browser gets it.
    pub(crate) fn in_layout(&self, signed_in: Option<&SignedIn>) -> Response {
        (self.status, layout::page(signed_in, self.title, self)).into_response()
    }
}

impl IntoResponse for StatusPage {
    fn into_response(self) -> Response {
        let mut response = self.status.into_response();
        response.extensions_mut().insert(self);
        response
    }
}

impl From<CallError> for StatusPage {
    fn from(error: CallError) -> Self {
        match error {
            CallError::Refused(status) => status.into(),
            CallError::Unreachable(nodes) => {
                let causes = unreached::causes(&nodes);
                let lines = causes.iter().map(|line| line.trim_start());
                Self::outage(lines.collect::<Vec<_>>().join("\n"))
            }
        }
    }
}

impl From<Status> for StatusPage {
    fn from(status: Status) -> Self {
        let detail = unreached::cause(&status);
        let (code, title, advice) = match status.code() {
            Code::PermissionDenied => return Self::forbidden(detail),
            Code::NotFound => return Self::not_found(detail),
            Code::InvalidArgument | Code::OutOfRange => return Self::bad_request(detail),
            Code::ResourceExhausted => return Self::busy(detail),
            Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled | Code::Unknown => {
                return Self::outage(detail);
            }
            Code::FailedPrecondition | Code::Aborted | Code::AlreadyExists => (
                StatusCode::CONFLICT,
                "The cluster has refused this",
                "Something may have changed since you loaded the page. Go back, and reload it.",
            ),
            Code::Unauthenticated => (
                StatusCode::BAD_GATEWAY,
                "The cluster refuses the console's certificate",
                "Give the console a valid identity.",
            ),
            Code::Unimplemented => {
                (StatusCode::BAD_GATEWAY, "A node is too old for this", "Upgrade all control-plane nodes.")
            }
            Code::Ok | Code::Internal | Code::DataLoss => {
                (StatusCode::BAD_GATEWAY, "A node has failed", "Its log says more.")
            }
        };
        Self::new(code, title, advice).with_detail(detail)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_keeps_its_meaning_and_its_words() {
        for (code, status) in [
            (Code::PermissionDenied, 403),
            (Code::NotFound, 404),
            (Code::InvalidArgument, 400),
            (Code::Aborted, 409),
            (Code::Unauthenticated, 502),
            (Code::Unavailable, 503),
        ] {
            let page = StatusPage::from(CallError::Refused(Status::new(code, "why")));
            assert_eq!((page.status.as_u16(), page.detail.as_str()), (status, "why"));
        }
    }

    #[test]
    fn an_outage_is_blamed_on_the_quorum_only_if_a_node_reports_its_loss() {
        let title = |quorums: &[bool]| {
            let groups = quorums.iter().map(|quorum| v1::GroupStatus { quorum: *quorum, ..Default::default() });
            let page = StatusPage::from(CallError::Unreachable(Vec::new()));
            page.with_groups(&groups.collect::<Vec<_>>()).title
        };
        assert_eq!(title(&[]), "The control plane does not answer");
        assert_eq!(title(&[true]), "The control plane does not answer");
        assert_eq!(title(&[true, false]), "The cluster has no quorum");
    }
}
