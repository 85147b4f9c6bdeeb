//! Pick-up: a recipient without a key answers a certified offer, or reads a message, in a browser.
//!
//! ```text
//!  delivery ── offer or notice, with a link ──mail──► recipient ─► browser
//!     │                                                  ▲            │ HTTPS, to any relay
//!     ▼                                             code │ mail       ▼
//!  control plane: links, codes, answers ◄──────────── `visit` ◄── crate::ingress::web
//! ```
//!
//! The link shows who writes and until when. Everything else takes a code, which is mailed to the
//! same mailbox. A relay keeps no state: the control plane decides every step.
mod ask_control_plane;
mod content;
mod keeping;
mod link;
mod offers;
pub(crate) mod pages;
mod read_receipt;

pub(crate) use ask_control_plane::{Action, Visit};
pub(crate) use link::{Link, Subject, hide_links, parse_code};

use crate::{
    letters::addressing::{Addressing, mailer_daemon},
    queue::{lease::Lease, outbox::Outbox},
};
use content::ContentReader;
use sealane_client::{Members, PickupClient};
use sealane_evidence::{certified::tx, hex, sha256};
use sealane_policy::{Addressed, PolicySnapshot};
use sealane_types::BaseUrl;
use sealane_wire::{
    PICKUP_CODE_RULE,
    v1::{self, CertifiedMail, LetterMailKind},
};
use sealane_wording::{ComposedMail, Style};
use std::{fmt, sync::Arc};
use tokio::sync::Semaphore;
use tokio_util::task::TaskTracker;

/// The header field by which a DSN proves that it returns a notice. Like a trace field, it has the tags
/// `id`, which names the letter, and `rec`, which is the SHA-256 of the link's secret.
pub(crate) const NOTICE_TOKEN_FIELD: &str = "Pickup-Notice-Token";

/// The dependencies and settings of [`Pickups`].
pub(crate) struct Context {
    pub(crate) outbox: Outbox,
    /// The setting `pickup.url`. Without it, this relay sends no links.
    pub(crate) url: Option<BaseUrl>,
    pub(crate) members: Members,
    /// The memory for messages that are being read, in bytes.
    pub(crate) memory_bytes: u64,
    /// The setting `maxMessageSize`, which an answer has to meet too.
    pub(crate) max_message_bytes: u64,
    pub(crate) tasks: TaskTracker,
}

/// The service that carries out pick-up. There is one per process.
pub(crate) struct Pickups {
    context: Context,
    client: PickupClient,
    visits: Arc<Semaphore>,
    pub(crate) contents: ContentReader,
}

impl fmt::Debug for Pickups {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pickups").finish_non_exhaustive()
    }
}

/// Returns a new link's secret, with what its mails need to know of the leased message.
fn new_registration(lease: &Lease, recipient: u32) -> v1::PickupRegistration {
    let mail = lease.letter_mail(recipient, LetterMailKind::Code);
    v1::PickupRegistration {
        secret: link::new_secret(),
        require_tls: lease.envelope.parameters.require_tls,
        route: lease.envelope.route_of(recipient).cloned(),
        given_sender: mail.sender,
        submitter: mail.submitter,
        ..Default::default()
    }
}

/// Returns the name and the style in which the mails and pages of a link speak of its sender.
fn sender_of<'a>(registration: &'a v1::PickupRegistration, policy: &'a PolicySnapshot) -> (&'a str, &'a Style) {
    match registration.domain.as_str() {
        "" => (&registration.sender, policy.domains().wording_style(&registration.sender)),
        domain => (domain, policy.domains().wording_style(&format!("postmaster@{domain}"))),
    }
}

impl Pickups {
    pub(crate) fn new(context: Context) -> Self {
        let client = PickupClient::new(context.members.clone());
        Self {
            contents: ContentReader::new(client.clone(), context.memory_bytes),
            visits: Arc::new(Semaphore::new(ask_control_plane::MAX_CONCURRENT_VISITS)),
            client,
            context,
        }
    }

    /// Returns the URL of a registered link, or `None` if this relay has no `pickup.url`.
    fn url_of(&self, subject: Subject, registration: &v1::PickupRegistration) -> Option<String> {
        let secret = registration.secret.clone();
        let base = self.context.url.as_ref()?;
        let link = Link { subject, secret };
        Some(format!("{base}{}", link.path()))
    }

    /// Queues a mail to the recipient of a link. With an empty `reverse_path`, it is from this relay
    /// and causes no bounce.
    async fn mail(
        &self,
        kind: LetterMailKind,
        subject: Subject,
        registration: &v1::PickupRegistration,
        reverse_path: &str,
        mail: ComposedMail,
    ) -> anyhow::Result<()> {
        let outbox = &self.context.outbox;
        let tx = tx(subject.id, subject.recipient);
        let mut fields = Vec::new();
        if !reverse_path.is_empty() {
            let hash = hex(&sha256(&registration.secret));
            fields.push((NOTICE_TOKEN_FIELD, format!("id={}; rec={hash}", subject.id)));
        }
        let addressing = Addressing {
            purpose: match kind {
                LetterMailKind::Code => PICKUP_CODE_RULE,
                _ => "pick-up",
            },
            tx: &tx,
            kind: CertifiedMail::Unspecified,
            letter: Some(v1::LetterMail {
                message: subject.id.as_bytes().to_vec().into(),
                recipient: subject.recipient,
                kind: kind.into(),
                sender: registration.given_sender.clone(),
                submitter: registration.submitter.clone(),
            }),
            from: match reverse_path {
                "" => mailer_daemon(&outbox.hostname),
                sender => sender.to_owned(),
            },
            reverse_path,
            to: &registration.mailbox,
            addressed: Addressed::Mailbox,
            route: registration.route.as_ref(),
            fields,
            require_tls: registration.require_tls,
        };
        addressing.send(outbox, mail).await
    }
}
