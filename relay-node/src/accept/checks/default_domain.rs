//! Completes a From field such as cron's `root (Cron Daemon)` with the submitter's `defaultDomain`.
//!
//! Without a domain the message could get no DKIM signature, and large providers would reject it.
//! Other fields stay as they are, because nothing authenticates them.
use super::check::{Check, Context, Edit, Needs, Verdict};
use crate::accept::Refused;
use bytes::Bytes;
use sealane_message::{Edits, Header, address};
use sealane_runtime::blocking;
use sealane_types::{DomainName, MessageId};

/// The longest value that is completed, in bytes. With a domain it must still fit on one line.
const MAX_VALUE_BYTES: usize = 700;

#[derive(Debug, Default)]
pub(super) struct DefaultDomain;

impl Check for DefaultDomain {
    fn data(&mut self, cx: Context<'_>, _: MessageId) -> Needs {
        default_domain(cx).map_or(Needs::Envelope, |_| Needs::Header)
    }

    async fn header(&mut self, cx: Context<'_>, staged: &Bytes) -> Result<Verdict, Refused> {
        let edit = |domain| blocking::if_large(staged.len(), || edited(staged, domain));
        let edited = default_domain(cx).and_then(edit);
        Ok(edited.map_or(Verdict::Accept, |bytes| Verdict::Edit(Edit::Replace(bytes))))
    }
}

/// Returns the submitter's default domain, unless it may be forwarding this message. An outsider's
/// author must not become one of ours.
fn default_domain(cx: Context<'_>) -> Option<&DomainName> {
    let envelope = cx.envelope;
    let submitter = envelope.client.submitter.as_deref()?;
    let domain = envelope.policy.submitters().default_domain(submitter)?;
    (!envelope.draft.may_be_forwarded(&envelope.policy)).then_some(domain)
}

/// Returns `message` with its only From field completed, or `None` if it needs no edit.
fn edited(message: &[u8], domain: &DomainName) -> Option<Bytes> {
    let header = Header::parse(message);
    let mut fields = header.all("From");
    let (Some(from), None) = (fields.next(), fields.next()) else {
        return None;
    };
    let value = String::from_utf8(sealane_message::unfold(from.value())).ok()?;
    let field = format!("From: {}", completed(value.trim(), domain)?);
    let edits = Edits::default().replace(field.as_bytes()).ok()?;
    Some(edits.apply(message).into_owned().into())
}

/// Adds `domain` to a value that names one local user, as `root`, `root (Cron)` and `Cron <root>` do.
pub(in crate::accept) fn completed(value: &str, domain: &DomainName) -> Option<String> {
    if value.len() > MAX_VALUE_BYTES || address::parse(value).is_ok() {
        return None;
    }
    let before_comment = value.split_once('(').map_or(value, |(name, _)| name);
    let end = value.rfind('>').unwrap_or(before_comment.trim_end().len());
    let (name, rest) = value.split_at_checked(end)?;
    let value = format!("{name}@{domain}{rest}");
    let list = address::parse(&value).ok()?;
    let is_ours = matches!(&list.mailboxes[..], [one] if one.domain == domain.as_str());
    (list.is_plain && is_ours).then_some(value)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn only_a_single_local_name_is_completed() {
        let domain = DomainName::parse("a.example").unwrap();
        for (value, expected) in [
            ("root", Some("root@a.example")),
            ("root (Cron Daemon)", Some("root@a.example (Cron Daemon)")),
            ("Cron Daemon <root>", Some("Cron Daemon <root@a.example>")),
            ("\"me@home\" <root>", Some("\"me@home\" <root@a.example>")),
            ("root@host", None),
            ("Ann <ann@b.example>", None),
            ("Cron Daemon", None),
            ("ceo@b.example, root", None),
            ("undisclosed:;", None),
            ("<>", None),
            ("", None),
        ] {
            assert_eq!(completed(value, &domain).as_deref(), expected, "{value}");
        }
    }

    #[test]
    fn a_header_with_several_from_fields_is_left_alone() {
        let domain = DomainName::parse("a.example").unwrap();
        let message = b"From: root\r\nFrom: ceo@b.example\r\n\r\n";
        assert_eq!(edited(message, &domain), None);
    }
}
