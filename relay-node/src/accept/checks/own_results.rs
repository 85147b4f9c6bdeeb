//! Takes out what claims to be our findings (RFC 8601 section 5).
//!
//! This check edits staged messages, after the verifiers and hooks have seen the original. From a
//! message that streams, the header filter removes the same fields.
use super::check::{Check, Context, Edit, Needs, Verdict};
use crate::accept::{Refused, header::authserv_id};
use bytes::{Bytes, BytesMut};
use memchr::memmem;
use sealane_runtime::blocking;
use sealane_types::MessageId;

/// A header of more bytes than this is not searched on the threads that serve sessions.
const MAX_INLINE_HEADER: usize = blocking::MAX_INLINE_BYTES;

#[derive(Debug, Default)]
pub(super) struct OwnResults;

impl Check for OwnResults {
    fn data(&mut self, cx: Context<'_>, _: MessageId) -> Needs {
        // Under Content rules each field is read whole, which the header filter cannot do.
        if cx.envelope.policy.contents().len() > 0 {
            Needs::Header
        } else {
            Needs::Envelope
        }
    }

    async fn header(&mut self, cx: Context<'_>, staged: &Bytes) -> Result<Verdict, Refused> {
        let (message, hostname) = (staged.clone(), &cx.acceptor.hostname);
        let start = staged.get(..MAX_INLINE_HEADER);
        let kept = if start.is_some_and(|start| memmem::find(start, b"\r\n\r\n").is_none()) {
            let hostname = hostname.clone();
            let kept = blocking::run(move || without_own_results(message, &hostname)).await;
            kept.map_err(|_| Refused::unchecked())?
        } else {
            without_own_results(message, hostname)
        };
        Ok(if kept.len() == staged.len() {
            Verdict::Accept
        } else {
            Verdict::Edit(Edit::Replace(kept))
        })
    }
}

/// A message, or the beginning of one with its whole header, without fields that claim to be ours.
fn without_own_results(message: Bytes, hostname: &str) -> Bytes {
    let end = if message.starts_with(b"\r\n") {
        0
    } else {
        memmem::find(&message, b"\r\n\r\n").map_or(message.len(), |at| at + 2)
    };
    let mut kept = BytesMut::new();
    let (mut from, mut at) = (0, 0);
    while at < end {
        let mut next = at;
        // A field goes on in lines that begin with a blank.
        loop {
            next = memmem::find(&message[next..end], b"\r\n").map_or(end, |n| next + n + 2);
            if next >= end || !matches!(message[next], b' ' | b'\t') {
                break;
            }
        }
        if claims_to_be(&message[at..next], hostname) {
            kept.extend_from_slice(&message[from..at]);
            from = next;
        }
        at = next;
    }
    if from == 0 {
        return message;
    }
    kept.extend_from_slice(&message[from..]);
    kept.freeze()
}

/// Whether a field is an Authentication-Results of `hostname`.
fn claims_to_be(field: &[u8], hostname: &str) -> bool {
    let Some(colon) = memchr::memchr(b':', field) else {
        return false;
    };
    let name = field[..colon].trim_ascii_end();
    name.eq_ignore_ascii_case(authserv_id::FIELD_NAME)
        && authserv_id::is_ours(&field[colon + 1..], true, hostname) == Some(true)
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
            for message in [
                format!("{field}{kept}{body}"),
                format!("{kept}{field}{body}"),
                format!("{kept}{field}{field}{body}"),
            ] {
                let left = without_own_results(Bytes::from(message), "relay.example");
                assert_eq!(left, format!("{kept}{body}"), "{field}");
            }
        }
        let message = Bytes::from(format!("{kept}{body}"));
        let same = without_own_results(message.clone(), "relay.example");
        assert_eq!(same.as_ptr(), message.as_ptr(), "not copied");
    }
}
