//! The editor. A text is applied only if exactly that text has had a dry run against the revision
//! that is still in force. After any other outcome, the editor returns with the person's text.
use super::{changes::Changes, current, document_url, find, redacted_yaml};
use crate::{
    page::{Form, Query, StatusPage, Visit},
    ui::Tone,
};
use askama::Template;
use axum::response::{IntoResponse, Response};
use data_encoding::HEXLOWER;
use http::StatusCode;
use sealane_admin_client::{
    policy::{self, Draft, DraftError, Scope, history, replay::replay},
    unreached,
};
use sealane_cluster_admin::{CallError, access::Ability};
use sealane_policy::{HIDDEN, PolicyError, stored_key, stored_verifier, unknown_submitters};
use sealane_runtime::blocking;
use sealane_wire::v1::{self, document::Kind};
use serde::Deserialize;
use sha2::{Digest, Sha256};

/// Maximum number of passwords in one text. Hashing one takes about 50 ms.
const MAX_PASSWORDS: usize = 100;
const VERIFIER_FIELD: &str = "passwordVerifier:";

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Named {
    key: String,
}

#[derive(Template)]
#[template(path = "policy/edit.html")]
pub(super) struct Editor {
    title: String,
    back: String,
    token: String,
    /// The document that the text replaces. It is empty if the text adds documents.
    key: String,
    /// The revision that the text is based on.
    revision: u64,
    yaml: String,
    message: Option<Message>,
    changes: Option<Changes>,
    /// The digest of a text whose dry run has succeeded, which the button Apply sends back.
    previewed: Option<String>,
}

struct Message {
    tone: Tone,
    title: &'static str,
    detail: String,
}

/// How a text that was not refused has fared.
enum Outcome {
    Previewed(Box<Changes>),
    Applied { revision: u64 },
}

/// Why a text has had no effect, or perhaps none.
#[derive(Debug, thiserror::Error)]
enum EditError {
    #[error(transparent)]
    Invalid(#[from] PolicyError),
    #[error(transparent)]
    Draft(#[from] DraftError),
    #[error("It has more than {} passwords. Use sealane policy apply.", MAX_PASSWORDS)]
    TooManyPasswords,
    #[error("the policy has changed since this text was loaded")]
    Conflict,
    /// The cluster refused the change, or did not answer.
    #[error(transparent)]
    Call(CallError),
}

pub(super) async fn open(visit: Visit, Query(named): Query<Named>) -> Result<Response, StatusPage> {
    visit.require(Ability::ChangePolicy)?;
    let key = stored_key(&named.key);
    let policy = current(&visit).await?;
    let yaml = if key.is_empty() { String::new() } else { redacted_yaml(find(&policy, &key)?) };
    let editor = Editor::new(visit.csrf(), &key, policy.revision, &yaml);
    Ok(visit.page(&editor.title, &editor))
}

pub(super) async fn submit(visit: Visit, form: Form) -> Result<Response, StatusPage> {
    // The control plane checks the role too, but only after the passwords have been hashed.
    visit.require(Ability::ChangePolicy)?;
    let Ok(revision) = form.get("revision").parse::<u64>() else {
        return Err(StatusPage::bad_request("The form lacks a revision."));
    };
    let mut editor = Editor::new(visit.csrf(), form.get("key"), revision, form.get("text"));
    let dry_run = form.get("apply") != editor.digest();
    let result = Box::pin(editor.send(&visit, dry_run)).await;
    let status = match result {
        Ok(Outcome::Applied { revision }) => {
            let notice = format!("Applied. The policy is at revision {revision}.");
            return Ok(visit.redirect("/policy/history", Tone::Good, notice));
        }
        Ok(Outcome::Previewed(changes)) => editor.show_preview(*changes),
        Err(EditError::Conflict) => {
            let meanwhile = Box::pin(history::diff(&visit.cluster, revision, None)).await;
            editor.show_conflict(meanwhile.ok())
        }
        Err(EditError::Call(CallError::Refused(status))) => editor.show_mistake(unreached::cause(&status)),
        Err(EditError::Call(error)) => editor.show_outage(&error),
        Err(mistake) => editor.show_mistake(mistake.to_string()),
    };
    Ok((status, visit.page(&editor.title, &editor)).into_response())
}

impl Editor {
    pub(super) fn new(token: &str, key: &str, revision: u64, text: &str) -> Self {
        let (title, back) = match key {
            "" => ("Add documents".to_owned(), "/policy".to_owned()),
            key => (format!("Edit {key}"), document_url(key)),
        };
        Self {
            title,
            back,
            token: token.to_owned(),
            key: key.to_owned(),
            revision,
            yaml: text.replace("\r\n", "\n"),
            message: None,
            changes: None,
            previewed: None,
        }
    }

    pub(super) fn digest(&self) -> String {
        let edit = format!("{}\n{}\n{}", self.revision, self.key, self.yaml);
        HEXLOWER.encode(&Sha256::digest(edit.as_bytes()))
    }

    async fn send(&self, visit: &Visit, dry_run: bool) -> Result<Outcome, EditError> {
        let base = current(visit).await.map_err(EditError::Call)?;
        if base.revision != self.revision {
            return Err(EditError::Conflict);
        }
        let text = with_stored_verifier(&self.yaml, find(&base, &self.key).ok());
        let draft = blocking::in_place(|| Draft::parse(text.as_bytes(), "policy"))?;
        if draft.password_count() > MAX_PASSWORDS {
            return Err(EditError::TooManyPasswords);
        }
        let scope = match self.key.as_str() {
            "" => Scope::Nothing,
            key => Scope::Document(key.to_owned()),
        };
        let mut warnings = if dry_run { blocking::in_place(|| draft.warnings()) } else { Vec::new() };
        let request = v1::PolicyApplyRequest { dry_run, ..draft.into_request(&base, &scope)? };
        let reply = match Box::pin(policy::apply(&visit.cluster, request.clone())).await {
            Ok(reply) => reply,
            Err(error) if policy::is_conflict(&error) => return Err(EditError::Conflict),
            Err(error) => return Err(EditError::Call(error)),
        };
        Ok(if dry_run {
            warnings.extend(unknown_submitters(&request.documents, &base.documents));
            let changes = Changes::new(&reply, &base.documents, &request.documents);
            let mut replayed = None;
            if !changes.is_empty() {
                match Box::pin(replay(&visit.cluster, base.documents, &request)).await {
                    Ok(replay) => replayed = Some(replay),
                    Err(why) => warnings.push(format!("Recent mail was not replayed: {why}")),
                }
            }
            Outcome::Previewed(Box::new(changes.with_preview(warnings, replayed)))
        } else {
            Outcome::Applied { revision: reply.revision }
        })
    }

    fn announce(&mut self, tone: Tone, title: &'static str, detail: impl Into<String>) {
        let detail = detail.into();
        self.message = Some(Message { tone, title, detail });
    }

    fn show_preview(&mut self, changes: Changes) -> StatusCode {
        if !changes.is_empty() {
            let detail = "Nothing has changed yet. Review the changes, and then apply them.";
            self.announce(Tone::Info, "The dry run succeeded", detail);
            self.previewed = Some(self.digest());
        }
        self.changes = Some(changes);
        StatusCode::OK
    }

    fn show_mistake(&mut self, detail: String) -> StatusCode {
        self.announce(Tone::Bad, "The text cannot be applied", detail);
        StatusCode::UNPROCESSABLE_ENTITY
    }

    fn show_outage(&mut self, error: &CallError) -> StatusCode {
        let cause = unreached::describe(error);
        let detail = format!("{cause}\nIf you applied the text, the history shows whether it took effect.");
        self.announce(Tone::Bad, "The control plane does not answer", detail);
        StatusCode::SERVICE_UNAVAILABLE
    }

    /// Shows the concurrent change. Only then may the text be based on the new revision.
    pub(super) fn show_conflict(&mut self, meanwhile: Option<history::Diff>) -> StatusCode {
        let detail = match meanwhile {
            Some(diff) => {
                self.revision = diff.new.revision;
                let old = &diff.old.documents;
                let new = &diff.new.documents;
                self.changes = Some(Changes::new(&diff.changes, old, new));
                "Your text was not applied. Below is what has changed. Add to your text what must \
                stay, and make another dry run."
            }
            None => "Your text was not applied. Copy it, and open the editor again.",
        };
        self.announce(Tone::Warning, "The policy has changed meanwhile", detail);
        StatusCode::CONFLICT
    }
}

/// Puts the verifier of the `edited` Submitter in the place of the placeholder that the editor
/// showed. The control plane keeps other secrets that are omitted, but would remove this one.
pub(super) fn with_stored_verifier(text: &str, edited: Option<&v1::Document>) -> String {
    let Some(Kind::Submitter(submitter)) = edited.and_then(|d| d.kind.as_ref()) else {
        return text.to_owned();
    };
    let mut lines: Vec<String> = text.split('\n').map(str::to_owned).collect();
    let is_placeholder = |line: &str| line.trim_start().starts_with(VERIFIER_FIELD) && line.contains(HIDDEN);
    // Only the first, so that a copy of the document does not silently get the same password.
    if let Some(line) = lines.iter_mut().find(|line| is_placeholder(line)) {
        let indentation = " ".repeat(line.len() - line.trim_start().len());
        let quoted = serde_json::Value::from(stored_verifier(submitter));
        *line = format!("{indentation}{VERIFIER_FIELD} {quoted}");
    }
    lines.join("\n")
}
