//! Evaluates Content rules for a message that is known to be neither signed nor encrypted by its sender.
use super::{Explanation, Fact, Given, Refusal, protection::Applied, source};
use crate::{Draft, PolicySnapshot};
use sealane_records::v1::content_document::Otherwise;
use sealane_types::Reply;

pub(super) fn explain(
    policy: &PolicySnapshot,
    draft: &Draft,
    given: &Given<'_>,
    applied: &Applied,
    out: &mut Explanation,
) -> Result<(), Refusal> {
    if given.meets_content_rules != Some(false) {
        return Ok(());
    }
    for rule in draft.content_rules().iter().filter_map(|name| policy.contents().get(name)) {
        let rule = rule.document();
        let by = |field| source(format!("Content/{}", rule.name), field);
        let lacks = match (rule.signed.is_empty(), rule.encrypted.is_empty()) {
            _ if rule.otherwise() == Otherwise::Tag => continue,
            (false, _) if !applied.is_signed => "signed",
            (_, false) if applied.is_encrypted == Some(false) => "encrypted",
            (true, false) if applied.is_encrypted.is_none() => {
                out.note(Fact::PublishedKey, "whether the recipients have keys", by("encrypted"));
                continue;
            }
            (false, _) => {
                out.note(Fact::ContentRules, "whether the relay's signature is trusted", by("trust"));
                continue;
            }
            _ => continue,
        };
        if rule.otherwise() == Otherwise::Reject {
            let text = format!("Content rule {}: this mail has to be {lacks}", rule.name);
            return Err(Refusal::new(&Reply::new(550, (5, 7, 1), text), by(lacks)));
        }
        out.held.get_or_insert(by(lacks));
    }
    Ok(())
}
