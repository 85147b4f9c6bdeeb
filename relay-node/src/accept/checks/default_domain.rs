//! Completes a From or Sender field such as cron's `root (Cron Daemon)`, or a container's `root@3f2a9c1b`, with the
//! submitter's `defaultDomain`.
//!
//! Without a domain the message could get no DKIM signature, and large providers would reject it.
//! Other fields stay as they are, because nothing authenticates them.
use super::check::{Check, Context, Edit, Needs, Verdict};
use crate::accept::Refused;
use bytes::Bytes;
use sealane_message::{Edits, Header, address};
use sealane_runtime::blocking;
use sealane_types::{DomainName, MessageId, without_bare_host};

/// The longest value that is completed, in bytes. With a domain it must still fit on one line.
const MAX_VALUE_BYTES: usize = 700;

#[derive(Debug, Default)]
pub(super) struct DefaultDomain;

impl Check for DefaultDomain {
    fn data(&mut self, cx: Context<'_>, _: MessageId) -> Needs {
        default_domain(cx).map_or(Needs::Envelope, |_| Needs::Header)
    }

    async fn header(&mut self, cx: Context<'_>, staged: &Bytes) -> Result<Verdict, Refused> {
        let envelope = cx.envelope;
        let submitter = envelope.client.submitter.as_deref().unwrap_or_default();
        let replaces_host = envelope.policy.submitters().replaces_bare_host(submitter);
        let edit = |domain| blocking::if_large(staged.len(), || edited(staged, domain, replaces_host));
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

/// Returns `message` with its only From field and its only Sender field completed, or `None` if it needs no edit.
fn edited(message: &[u8], domain: &DomainName, replaces_host: bool) -> Option<Bytes> {
    let header = Header::parse(message);
    let completed_field = |name: &str| {
        let mut fields = header.all(name);
        let (Some(field), None) = (fields.next(), fields.next()) else {
            return None;
        };
        let value = String::from_utf8(sealane_message::unfold(field.value())).ok()?;
        let of_local_name = completed(value.trim(), domain).filter(|_| name == "From");
        let value = of_local_name.or_else(|| with_host_replaced(value.trim(), domain).filter(|_| replaces_host))?;
        Some(format!("{name}: {value}"))
    };
    let fields = Vec::from_iter(["From", "Sender"].into_iter().filter_map(completed_field));
    let edits = fields.iter().try_fold(Edits::default(), |edits, field| edits.replace(field.as_bytes()).ok())?;
    (!fields.is_empty()).then(|| edits.apply(message).into_owned().into())
}

/// Adds `domain` to a value that names one local user, as `root`, `root (Cron)` and `Cron <root>` do.
pub(in crate::accept) fn completed(value: &str, domain: &DomainName) -> Option<String> {
    let (name, rest) = split_after_address(value).filter(|_| address::parse(value).is_err())?;
    joined(name, domain, rest)
}

/// Replaces the host in a value that names one address whose host has no dot, as `Shop <root@3f2a9c1b>` does.
pub(in crate::accept) fn with_host_replaced(value: &str, domain: &DomainName) -> Option<String> {
    let (address, rest) = split_after_address(value)?;
    joined(without_bare_host(address)?, domain, rest)
}

fn split_after_address(value: &str) -> Option<(&str, &str)> {
    let before_comment = value.split_once('(').map_or(value, |(name, _)| name);
    let end = value.rfind('>').unwrap_or(before_comment.trim_end().len());
    value.split_at_checked(end).filter(|_| value.len() <= MAX_VALUE_BYTES)
}

/// Puts `domain` between the two parts of a value, if that then names one mailbox of this domain.
fn joined(name: &str, domain: &DomainName, rest: &str) -> Option<String> {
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
        assert_eq!(edited(message, &domain, true), None);
    }

    #[test]
    fn a_host_without_a_dot_is_replaced_in_from_and_sender() {
        let domain = DomainName::parse("a.example").unwrap();
        let edit = |header: &str, replaces| edited(format!("{header}\r\n\r\n").as_bytes(), &domain, replaces);
        let header = "From: Shop <www@shop_web_1>\r\nSender: root@3f2a (Cron)\r\nTo: root@3f2a";
        let expected = "From: Shop <www@a.example>\r\nSender: root@a.example (Cron)\r\nTo: root@3f2a\r\n\r\n";
        assert_eq!(edit(header, true).unwrap(), expected);
        assert_eq!(edit(header, false), None);
        for author in ["root@host.example", "ceo@b.example, root@host", "ceo@b.example@host", "@host"] {
            assert_eq!(edit(&format!("From: {author}"), true), None, "{author}");
        }
    }
}
