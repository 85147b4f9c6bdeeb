//! Removes incoming Authentication-Results fields that bear our host name (RFC 8601 section 5).
//!
//! This check edits staged messages, after the verifiers and hooks have seen the original. From a
//! message that streams, the header filter removes the same fields.
//!
//! If a hook can edit the message, the `hooks` check removes them first instead. So a milter never
//! trusts a forged field, and the one that it adds under our name stays.
use super::check::{Check, Context, Edit, Needs, Verdict};
use crate::accept::{Refused, header::authserv_id};
use bytes::Bytes;
use sealane_message::{Edits, Field, Header};
use sealane_runtime::blocking;
use sealane_types::MessageId;
use std::borrow::Cow;

/// A header of more bytes than this is not searched on the threads that serve sessions.
const MAX_INLINE_HEADER: usize = blocking::MAX_INLINE_BYTES;

#[derive(Debug, Default)]
pub(super) struct OwnResults;

impl Check for OwnResults {
    fn data(&mut self, cx: Context<'_>, _: MessageId) -> Needs {
        // If there are Content rules, stage the header so that each field is examined whole, which
        // the streaming header filter cannot do.
        if cx.envelope.policy.contents().iter().len() > 0 { Needs::Header } else { Needs::Envelope }
    }

    async fn header(&mut self, cx: Context<'_>, staged: &Bytes) -> Result<Verdict, Refused> {
        if cx.acceptor.inspector.has_editing_hook(&cx.envelope.client) {
            return Ok(Verdict::Accept);
        }
        let kept = remove(cx, staged).await?;
        Ok(if kept.len() == staged.len() { Verdict::Accept } else { Verdict::Edit(Edit::Replace(kept)) })
    }
}

/// Returns `staged` without the Authentication-Results fields that bear our name.
pub(super) async fn remove(cx: Context<'_>, staged: &Bytes) -> Result<Bytes, Refused> {
    let message = staged.clone();
    let hostname = &cx.acceptor.hostname;
    let start = staged.get(..MAX_INLINE_HEADER);
    if start.is_some_and(|start| !Header::parse(start).is_terminated()) {
        let hostname = hostname.clone();
        let kept = blocking::run(move || without_own_results(message, &hostname)).await;
        kept.map_err(|_| Refused::unchecked())
    } else {
        Ok(without_own_results(message, hostname))
    }
}

/// Returns `message` without the Authentication-Results fields of `hostname`. It may be only the
/// start of a message, but must include the whole header.
fn without_own_results(message: Bytes, hostname: &str) -> Bytes {
    let edits = Edits::default().remove_if(|field| claims_to_be(field, hostname));
    match edits.apply(&message) {
        Cow::Owned(edited) => edited.into(),
        Cow::Borrowed(_) => message,
    }
}

/// Whether a field is an Authentication-Results of `hostname`.
fn claims_to_be(field: &Field<'_>, hostname: &str) -> bool {
    let value = field.value_if_resembles(authserv_id::FIELD_NAME);
    value.is_some_and(|value| authserv_id::is_ours(value, true, hostname) == Some(true))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_results_under_our_name_are_removed() {
        let removed = [
            "Authentication-Results: relay.example; smime=pass\r\n",
            "authentication-results :\r\n (c) \"Relay.Example\" 1;\r\n\tsmime=pass\r\n",
            "Authentication-Results: relay.example\r\n",
        ];
        let kept = "Authentication-Results: other.example; x=pass\r\nTo: a\r\n b\r\n";
        let body = "\r\nAuthentication-Results: relay.example; text\r\n";
        for field in removed {
            for message in
                [format!("{field}{kept}{body}"), format!("{kept}{field}{body}"), format!("{kept}{field}{field}{body}")]
            {
                let left = without_own_results(Bytes::from(message), "relay.example");
                assert_eq!(left, format!("{kept}{body}"), "{field}");
            }
        }
        let message = Bytes::from(format!("{kept}{body}"));
        let same = without_own_results(message.clone(), "relay.example");
        assert_eq!(same.as_ptr(), message.as_ptr(), "not copied");
    }
}
