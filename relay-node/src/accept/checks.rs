//! The checks that a message has to pass, in their order.
//!
//! At each step of a transaction the checks run from the top of the list, and the first refusal
//! ends the step. To add a check, implement [`Check`] in a file of its own, give it a line in the
//! list, and a row in ARCHITECTURE.md. What it shares between messages belongs in the `Acceptor`.
mod access;
mod authors;
mod automatic_reply;
mod brake;
mod budget;
mod callout;
mod certified;
mod check;
mod content;
mod decrypted;
mod default_domain;
mod directory;
#[cfg(test)]
mod faulty;
mod first_line;
mod flow;
mod hooks;
mod hops;
mod inspector;
mod mail_auth;
mod manifest;
mod own_results;
mod plan;
mod queue_space;
mod quota;
mod relay;
mod repair;
mod reports;
mod results;
mod srs;
mod suppression;
mod timing;
mod untrusted_fields;

pub(super) use authors::has_bare_line_end;
pub(super) use callout::RecipientVerifier;
pub(super) use check::{Chunk, Context, Message, Needs};
pub(super) use content::TrustCache;
pub(crate) use content::trust;
pub(super) use default_domain::{completed as completed_author, with_host_replaced};
pub(crate) use flow::with_author;
pub(crate) use inspector::Inspector;
pub(super) use relay::rule as admitting_rule;
pub(super) use reports::ReportSlots;
pub(super) use suppression::RefusalPacer;
pub(crate) use timing::offer as future_release_offer;

use super::{Refused, body::Staged, envelope::Recipient};
use check::{Check, Edit, Verdict};
use sealane_types::MessageId;

/// Defines [`Checks`] with one field per check, and its methods, which call the checks in the order
/// of the fields. A list of trait objects would allocate a future for every call.
macro_rules! ordered_checks {
    ($($(#[$cfg:meta])? $name:ident: $check:ty,)*) => {
        /// The state of all checks for one message.
        #[derive(Debug, Default)]
        pub(crate) struct Checks {
            $($(#[$cfg])? $name: $check,)*
            /// The reasons for which checks want the message held.
            holds: Vec<String>,
        }

        impl Checks {
            #[cfg(test)]
            pub(crate) const NAMES: &[&str] = &[$(stringify!($name)),*];

            pub(super) async fn mail(&mut self, cx: Context<'_>) -> Result<(), Refused> {
                $($(#[$cfg])? { self.$name.mail(cx).await?; })*
                Ok(())
            }

            pub(super) async fn rcpt(
                &mut self,
                cx: Context<'_>,
                recipient: &mut Recipient,
            ) -> Result<(), Refused> {
                $($(#[$cfg])? { self.$name.rcpt(cx, recipient).await?; })*
                Ok(())
            }

            /// Prepares all checks for the content, and returns the most that any of them needs of
            /// it.
            pub(super) fn data(&mut self, cx: Context<'_>, id: MessageId) -> Needs {
                let mut needs = Needs::Envelope;
                $($(#[$cfg])? { needs = needs.max(self.$name.data(cx, id)); })*
                needs
            }

            pub(super) async fn stream(
                &mut self,
                cx: Context<'_>,
                chunk: &Chunk<'_>,
            ) -> Result<(), Refused> {
                $($(#[$cfg])? { self.$name.stream(cx, chunk).await?; })*
                Ok(())
            }

            /// Checks the header of a message that stops being staged before all its content has
            /// arrived.
            pub(super) async fn header(
                &mut self,
                cx: Context<'_>,
                staged: &mut Staged,
            ) -> Result<(), Refused> {
                $($(#[$cfg])? {
                    let verdict = self.$name.header(cx, &staged.bytes).await?;
                    self.apply(verdict, Some(&mut *staged))?;
                })*
                Ok(())
            }

            /// Checks the complete message, and its header too if that is still staged.
            pub(super) async fn finish(
                &mut self,
                cx: Context<'_>,
                message: &mut Message<'_>,
            ) -> Result<(), Refused> {
                $($(#[$cfg])? {
                    if let Some(staged) = &mut message.staged {
                        let verdict = self.$name.header(cx, &staged.bytes).await?;
                        self.apply(verdict, Some(staged))?;
                    }
                    let verdict = self.$name.finish(cx, message).await?;
                    self.apply(verdict, message.staged.as_mut())?;
                })*
                message.entry.hold = self.holds.join("; ");
                Ok(())
            }
        }
    };
}

ordered_checks! {
    // The relay check runs first, so that no other rule can turn this server into an open relay
    // (INV-3).
    relay: relay::Relay,
    // Groups are expanded before any rule runs, because rules also cover their members.
    directory: directory::DirectoryCheck,
    budget: budget::Budget,
    timing: timing::Timing,
    queue_space: queue_space::QueueSpace,
    quota: quota::SubmitterQuota,
    access: access::AccessRules,
    suppression: suppression::SuppressionList,
    // The callout follows the checks above, so that a recipient whom they reject causes no query to
    // the next hop.
    callout: callout::Callout,
    first_line: first_line::FirstLine,
    hops: hops::Hops,
    // This completes a submission's From field, so that the checks below see a whole address.
    default_domain: default_domain::DefaultDomain,
    authors: authors::Authors,
    // The plan needs the authors from before all edits.
    given_authors: plan::GivenAuthors,
    automatic_reply: automatic_reply::AutomaticReply,
    certified: certified::Certified,
    mail_auth: mail_auth::MailAuth,
    postponed_access: access::PostponedRules,
    // Edits begin here: the checks above see the message as it arrived.
    untrusted_fields: untrusted_fields::RemoveUntrusted,
    hooks: hooks::Hooks,
    own_results: own_results::OwnResults,
    // Flow rules edit first, so that Content rules judge the message as it will leave.
    flow: flow::FlowRules,
    // This follows the Flow rules, because an author may require encryption for a copy.
    repair: repair::Repair,
    // No edit follows this, so that a signature which a hook adds here stays valid.
    hooks_after_flow: hooks::AfterFlow,
    srs: srs::SrsAuthors,
    plan: plan::Planning,
    content: content::ContentRules,
    // The manifest follows all edits, so that it describes the message that is queued.
    manifest: manifest::RecordManifest,
    results: results::ResultsField,
    certified_size: certified::CertifiedSize,
    // This follows the Flow rules, which certify only a message that has no such mark.
    signed_reply: certified::SignedReply,
    // Mail that a check above refuses does not count.
    brake: brake::Brake,
    // This comes last, so that a report which another check refuses causes no event.
    reports: reports::Reports,
    #[cfg(test)]
    faulty: faulty::Faulty,
}

impl Checks {
    /// Whether our Received field must not name the client. It is known after [`Self::data`].
    pub(super) fn hides_client(&self) -> bool {
        self.flow.hides_client()
    }

    fn apply(&mut self, verdict: Verdict, staged: Option<&mut Staged>) -> Result<(), Refused> {
        match (verdict, staged) {
            (Verdict::Accept, _) => {}
            (Verdict::Hold(reason), _) => self.holds.push(reason),
            (Verdict::Edit(Edit::Replace(bytes)), Some(staged)) => staged.bytes = bytes,
            (Verdict::Edit(Edit::Prepend(field)), Some(staged)) => {
                staged.prepended.insert(0, field);
            }
            (Verdict::Edit(_), None) => {
                tracing::error!("a check edits a message that is not staged");
                return Err(Refused::unchecked());
            }
        }
        Ok(())
    }
}
