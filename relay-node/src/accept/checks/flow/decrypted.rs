//! Flow rules for a message that delivery has decrypted. Decryption replaces its subject and its content
//! fields, which undoes edits, and shows texts that no condition has seen.
use super::{FlowRules, MAX_HOLDS, Run, edits::HeaderEdits, fields};
use crate::accept::{Refused, checks::Context};
use bytes::Bytes;
use sealane_policy::{Action, FlowRule, Match, ReceivedMessage};
use sealane_runtime::blocking;

/// What is known of the acceptance of a message.
#[derive(Debug)]
pub(in crate::accept::checks) struct Earlier<'a> {
    /// The message as the queue has it.
    pub(in crate::accept::checks) message: &'a [u8],
    /// The rules that acted on it, as "document/rule".
    pub(in crate::accept::checks) rules: &'a [String],
    /// The results of SPF, DKIM, DMARC and ARC.
    pub(in crate::accept::checks) results: &'a [(&'a str, &'a str)],
}

impl FlowRules {
    /// Repeats the edits that decryption may have undone, and applies the rules that match only now.
    /// Returns the reasons to hold the message.
    pub(in crate::accept::checks) async fn after_decryption(
        &self,
        cx: Context<'_>,
        earlier: &Earlier<'_>,
        content: &mut Bytes,
    ) -> Result<Vec<String>, Refused> {
        let mut run = Run::new(cx, &self.findings);
        let mut repeated = Vec::new();
        let mut new = Vec::new();
        let has_acted = |rule: &FlowRule| earlier.rules.iter().any(|key| key == rule.key());
        if let Some(run) = &mut run {
            let mut outside = ReceivedMessage::default();
            let names = run.candidates.iter().flat_map(|c| c.rule().fields()).map(String::as_str).collect();
            fields::read(earlier.message, &names, &mut outside)?;
            run.field_bytes = fields::read(content, &names, &mut run.message)?;
            run.message.size = Some(earlier.message.len() as u64);
            run.message.arrived_protected = Some(true);
            for found in run.matches(|_| true, earlier.results)? {
                // Any other condition would now see the edits of rules, and not the message as it arrived.
                let is_changed = found.rule.fields().iter().any(|name| !outside.agrees_with(&run.message, name));
                if found.rule.fields().is_empty() {
                    // The entry record may not name all rules.
                    repeated.push(found.rule.key().to_owned());
                } else if is_changed && !has_acted(&found.rule) {
                    new.push(found);
                }
            }
        }

        let rules = cx.envelope.policy.all_flow_rules();
        let rules = rules.filter(|rule| has_acted(rule) || repeated.iter().any(|key| key == rule.key()));
        let mut edits = HeaderEdits::new(rules.flat_map(FlowRule::actions));
        edits.keep_only_inner_fields();
        if !edits.is_empty() {
            *content =
                blocking::if_large(content.len(), || edits.apply(content)).map_or_else(|| content.clone(), Bytes::from);
        }
        if let Some(run) = &mut run
            && let Some(edited) = run.edit(cx, &new, content).await?
        {
            *content = edited;
        }
        Ok(new.iter().filter_map(hold).take(MAX_HOLDS).collect())
    }
}

/// Returns the reason to hold a message that a rule matches only after decryption. An action on the
/// envelope is one too, or encryption would evade it.
fn hold(Match { rule, .. }: &Match) -> Option<String> {
    let reason = |action| match action {
        Action::Hold(why) | Action::Reject(why) => Some(why.to_owned()),
        Action::CopyTo(_) | Action::RedirectTo(_) | Action::Route(_) | Action::Certified | Action::RewriteFrom(_) => {
            Some(format!("{} cannot be applied any more", action.name()))
        }
        // The plaintext stays within the served domains.
        Action::Encrypt(_) | Action::Sign => None,
        Action::HideClient
        | Action::KeepReplyTo
        | Action::RemoveHeaders(_)
        | Action::AddHeaders(_)
        | Action::SubjectPrefix(_) => None,
    };
    let reason = rule.actions().find_map(reason)?;
    Some(format!("rule {}: {reason}", rule.key()))
}
