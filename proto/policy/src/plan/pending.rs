//! What the members behind an unresolved copy are owed. They become known only when the directory answers,
//! and the policy may have changed by then, so the message keeps the lists of its acceptance.
use super::{AddressGraph, Concern, FinalRecipient, Mail, Members, Owed, all_authors, apply, store_encryption};
use crate::{Encryption, PolicySnapshot, ProtectionRule};
use sealane_records::v1;
use sealane_smtp::xtext;

/// The maximum size of all lists of one message, in bytes. One that does not fit covers everybody, and
/// excepts nobody.
const MAX_LIST_BYTES: usize = 64 << 10;

impl PolicySnapshot {
    /// Returns the lists of the documents that concern `mail`.
    pub(super) fn pending_protection(&self, mail: &Mail<'_>) -> Vec<v1::PendingProtection> {
        let mut room = MAX_LIST_BYTES;
        let mut bounded = |patterns: &[String]| {
            room = room.checked_sub(patterns.iter().map(String::len).sum())?;
            Some(patterns.to_vec())
        };
        let everybody = || vec!["*".to_owned()];
        let rules = self.protections_of(mail, &all_authors(mail.authors, mail.stored));
        let lists = |(rule, concern): (&ProtectionRule, _)| v1::PendingProtection {
            document: rule.document().name.clone(),
            require: bounded(&rule.document().require).unwrap_or_else(everybody),
            prefer: match concern {
                Concern::Sender | Concern::GivenSender => bounded(&rule.document().prefer).unwrap_or_else(everybody),
                Concern::Author => Vec::new(),
            },
            except: bounded(&rule.document().except).unwrap_or_default(),
        };
        let all = rules.into_iter().map(lists);
        all.filter(|lists| !lists.require.is_empty() || !lists.prefer.is_empty()).collect()
    }

    /// Whether the members of a group could be owed more than `mail` has for them so far.
    pub fn may_tighten_members(&self, mail: &Mail<'_>) -> bool {
        let is_pending = mail.stored.is_some_and(|plan| !plan.pending.is_empty());
        !mail.submitter.is_empty() && (is_pending || !self.pending_protection(mail).is_empty())
    }

    /// Returns the plan for the recipients of `mail` as it will be once the unresolved `groups` have been replaced with
    /// their members. It says nothing of other recipients.
    pub fn plan_with_members(&self, mail: &Mail<'_>, groups: Vec<(FinalRecipient, Members)>) -> v1::DeliveryPlan {
        let mut envelope = v1::Envelope {
            reverse_path: mail.sender.to_string(),
            plan: mail.stored.cloned().map(Box::new),
            ..Default::default()
        };
        for FinalRecipient { number, mailbox, original } in
            mail.recipients.iter().chain(groups.iter().map(|(to, _)| to))
        {
            let index = *number as usize;
            envelope.recipients.resize(envelope.recipients.len().max(index + 1), v1::Recipient::default());
            envelope.recipients[index] = v1::Recipient {
                mailbox: mailbox.as_given().to_owned(),
                orcpt: original.iter().map(|named| xtext::original_recipient(&named.to_string())).collect(),
                ..Default::default()
            };
        }
        for (group, members) in groups {
            // A group that is too large gets no message, so it leads to nobody.
            let _ = self.resolve(&mut envelope, mail.submitter, group.number, members);
        }
        envelope.plan.map(|plan| *plan).unwrap_or_default()
    }

    /// Adds to `record` what its pending lists ask for the recipients of `members`.
    pub(super) fn store_pending(&self, members: &Mail<'_>, record: &mut v1::DeliveryPlan) {
        if record.pending.is_empty() {
            return;
        }
        let graph = AddressGraph::new(
            self,
            &Mail { stored: Some(record), ..Mail::new(members.submitter, members.sender, members.recipients.clone()) },
        );
        let mut owed = vec![Owed::default(); members.recipients.len()];
        for lists in &record.pending {
            let rule = ProtectionRule::new(v1::ProtectionDocument {
                name: lists.document.clone(),
                require: lists.require.clone(),
                prefer: lists.prefer.clone(),
                except: lists.except.clone(),
                ..Default::default()
            });
            let strictest = apply(&rule, Concern::Sender, &graph, &mut owed);
            if strictest != Encryption::Never && record.protecting_domain.is_empty() {
                record.protecting_domain.clone_from(&lists.document);
            }
        }
        store_encryption(&members.recipients, &owed, record);
    }
}
