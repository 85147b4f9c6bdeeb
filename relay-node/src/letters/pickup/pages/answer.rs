//! The steps of an answer that concern the link and its pages. The transport reads the form, and submits the mail.
use super::{AFTER_ANSWER, Site, headers, page::AnswerFields, readable_size, screens::Screens};
use crate::letters::pickup::{Action, Link, Visit};
use axum::{http::HeaderMap, response::Response};
use bytes::Bytes;
use sealane_client::PickupError;
use sealane_evidence::{certified::tx, hex, sha256};
use sealane_pickup_view::{AnswerForm, Conversation};
use sealane_policy::ReplyAddress;
use sealane_runtime::world;
use sealane_types::Mailbox;
use sealane_wire::v1::PickupVerdict;
use sealane_wording::{AnswerAttachment, PickupAnswer, Style};
use tokio_util::task::TaskTracker;

/// The maximum size of a form with its files, in bytes.
const MAX_ANSWER_BYTES: u64 = 20_000_000;

/// Why an answer was not sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AnswerProblem {
    /// The request has no session, or does not come from our form.
    NoSession,
    /// The link has ended, or its message is withdrawn or held.
    Gone,
    /// The author cannot get answers.
    NotOffered,
    /// The address for the answer does not exist.
    NoMailbox,
    /// The link takes no more answers.
    TooMany,
    TooLarge,
    TooManyFiles,
    Empty,
    Incomplete,
    /// A rule or a hook has refused the mail.
    Refused,
    /// The cluster cannot take the mail now. It may have it nevertheless.
    Deferred,
}

/// Returns what a form has to bring beside the cookie. Another site can make a browser send the cookie, but
/// cannot read this.
pub(super) fn token(session: &[u8]) -> String {
    hex(&sha256(&[b"answer ", session].concat()))
}

/// An answer that fails before its form is read.
#[derive(Debug)]
pub(crate) struct NotBegun {
    problem: AnswerProblem,
    screens: Screens,
    form: AnswerFields,
    /// Whether the request has the secret of a link.
    pub(crate) has_link: bool,
    /// Whether it comes from our page. Another site must not get its text shown in our name.
    is_from_page: bool,
}

impl NotBegun {
    /// Returns the page that names the problem, and gives the visitor's `text` back.
    pub(crate) fn response(self, text: String) -> Response {
        self.screens
            .answer_failed(self.problem, if self.is_from_page { text } else { String::new() }, self.form)
            .response()
    }
}

/// An answer whose writer has shown a session.
#[derive(Debug)]
pub(crate) struct Answering {
    site: Site,
    link: Link,
    screens: Screens,
    session: Bytes,
    conversation: Conversation,
    recipient: String,
    style: Style,
    /// The mailbox that gets the answer.
    pub(crate) addressee: Mailbox,
    pub(crate) address: ReplyAddress,
}

impl Site {
    /// Returns the maximum size of a form, in bytes. Base64 has to leave it within `maxMessageSize`.
    pub(crate) fn max_answer_bytes(&self) -> usize {
        let bytes = MAX_ANSWER_BYTES.min(self.pickups.context.max_message_bytes / 10 * 7);
        usize::try_from(bytes).unwrap_or(usize::MAX)
    }

    /// Returns the mailbox that gets an answer, and the addresses that stand for the visitor towards it. That is the
    /// first of the Reply-To and From fields that takes answers.
    pub(super) fn addresses(&self, conversation: &Conversation, visit: &Visit) -> Option<(Mailbox, ReplyAddress)> {
        let link = visit.reply.registration.as_ref().filter(|link| !link.is_forwarded)?;
        let recipient = Mailbox::parse(&link.mailbox).ok()?;
        let policy = self.policy.borrow().clone()?;
        let mut candidates =
            conversation.reply_to.iter().chain(&conversation.author).flat_map(|text| Mailbox::parse(text));
        candidates
            .find_map(|addressee| policy.reply_address(&addressee, &recipient).map(|address| (addressee, address)))
    }

    /// Checks a request before its body is read.
    pub(crate) async fn begin_answer(
        &self,
        link: &str,
        given_token: &str,
        fields: &HeaderMap,
    ) -> Result<Answering, Box<NotBegun>> {
        let session = headers::session(fields);
        let is_from_page = fields.get("sec-fetch-site").is_none_or(|site| site == "same-origin");
        let not_begun = |problem, screens: &Screens, has_link| {
            let form = screens.answer_form(None, &token(&session), self.max_answer_bytes());
            Box::new(NotBegun { problem, screens: screens.clone(), form, has_link, is_from_page })
        };
        let problem_of = |error: Option<&PickupError>| match error {
            None | Some(PickupError::Gone) => AnswerProblem::Gone,
            Some(PickupError::Unsupported | PickupError::Unavailable(_)) => AnswerProblem::Deferred,
        };
        let visited = self.visit(link, Action::Look(session.clone()), fields).await;
        let (link, visit, screens) =
            visited.map_err(|miss| not_begun(problem_of(miss.error.as_ref()), &miss.screens, false))?;
        let refuse = |problem| not_begun(problem, &screens, true);
        visit.size.ok_or_else(|| refuse(AnswerProblem::Gone))?;
        let is_ours = is_from_page && given_token == token(&session);
        let size = readable_size(&visit).filter(|_| is_ours).ok_or_else(|| refuse(AnswerProblem::NoSession))?;
        let read = self.pickups.contents.read(link.subject, size, |message| (Conversation::of(&message), Vec::new()));
        let (conversation, _) = read.await.map_err(|e| refuse(problem_of(Some(&e))))?;
        let (addressee, address) =
            self.addresses(&conversation, &visit).ok_or_else(|| refuse(AnswerProblem::NotOffered))?;
        let style =
            self.policy.borrow().as_ref().map(|policy| policy.domains().wording_style(addressee.as_given()).clone());
        Ok(Answering {
            site: self.clone(),
            recipient: visit.reply.registration.unwrap_or_default().mailbox,
            style: style.unwrap_or_default(),
            link,
            screens,
            session,
            conversation,
            addressee,
            address,
        })
    }
}

impl Answering {
    /// Counts the answer against the limit of its link.
    pub(crate) async fn count(&self) -> Result<(), AnswerProblem> {
        let policy = self.site.policy.borrow().clone().ok_or(AnswerProblem::Deferred)?;
        let visit = self.site.pickups.visit(&self.link, Action::Reply(self.session.clone()), policy).await;
        match visit.map_err(|_| AnswerProblem::Deferred)?.reply.verdict() {
            PickupVerdict::Granted => Ok(()),
            PickupVerdict::Locked => Err(AnswerProblem::TooMany),
            _ => Err(AnswerProblem::NoSession),
        }
    }

    /// Returns the transaction id of the message that is answered.
    pub(crate) fn tx(&self) -> String {
        tx(self.link.subject.id, self.link.subject.recipient)
    }

    /// Returns the tasks that the relay waits for when it stops.
    pub(crate) fn tasks(&self) -> &TaskTracker {
        &self.site.pickups.context.tasks
    }

    /// Writes the mail. Also returns a digest that is the same if the form is sent twice.
    pub(crate) fn write(&self, form: &AnswerForm) -> (Vec<u8>, [u8; 32]) {
        let files = form.files.iter().flat_map(|file| [file.name.as_bytes(), &file.content]);
        let parts = [&self.link.secret, form.text.as_bytes()].into_iter().chain(files);
        let digest = sha256(&parts.flat_map(sha256).collect::<Vec<_>>());
        let attachments = form.files.iter().map(|file| AnswerAttachment {
            name: &file.name,
            media_type: &file.media_type,
            content: &file.content,
        });
        let answer = PickupAnswer {
            recipient: &self.recipient,
            from: self.address.from.as_given(),
            reply_to: self.address.reply_to.as_given(),
            author: self.addressee.as_given(),
            subject: &self.conversation.subject,
            references: &self.conversation.references,
            in_reply_to: &self.conversation.message_id,
            message_id: &format!("answer-{}@{}", hex(&digest[..16]), self.site.pickups.context.outbox.hostname),
            date: world::now_ms() / 1000,
            text: &form.text,
            attachments: &attachments.collect::<Vec<_>>(),
        };
        (answer.write(&self.style), digest)
    }

    /// Returns the response once the mail is in the queue.
    pub(crate) fn sent(&self) -> Response {
        headers::redirect(&format!("{}?{AFTER_ANSWER}", self.link.path()))
    }

    /// Returns the page that names a problem, and gives the visitor's `text` back.
    pub(crate) fn failed(&self, problem: AnswerProblem, text: String) -> Response {
        let addressee = Some(self.addressee.as_given());
        let form = self.screens.answer_form(addressee, &token(&self.session), self.site.max_answer_bytes());
        self.screens.answer_failed(problem, text, form).response()
    }
}
