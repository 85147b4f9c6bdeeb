//! Recognises the messages that programs write for programs.
use crate::mime::{Entity, entities};

/// Whether a message invites to an appointment, or answers or cancels one (RFC 6047 section 2.4). A calendar
/// file that is merely attached has no `method`.
pub fn is_invitation(message: &[u8]) -> bool {
    entities(message)
        .any(|(_, content_type)| content_type.kind == "text/calendar" && content_type.parameter("method").is_some())
}

/// Whether a program has written a message in answer to another: an out-of-office notice (RFC 3834 section
/// 5), a DSN or a read receipt (RFC 6522). Exchange labels its notices `auto-generated`.
pub fn is_automatic_reply(message: &[u8]) -> bool {
    let entity = Entity::parse(message);
    let is_labelled = |keyword: &str| {
        entity
            .all("auto-submitted")
            .into_iter()
            .any(|value| value.trim_start().to_ascii_lowercase().starts_with(keyword))
    };
    is_labelled("auto-replied")
        || (is_labelled("auto-generated") && !entity.all("in-reply-to").is_empty())
        || entity.content_type().is_ok_and(|content_type| content_type.kind == "multipart/report")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_calendar_with_a_method_is_an_invitation() {
        let with = |part: &str| {
            format!(
                "Content-Type: multipart/alternative; boundary=b\r\n\r\n--b\r\n\r\nHi\r\n--b\r\n\
                 Content-Type: {part}\r\n\r\nx\r\n--b--\r\n"
            )
        };
        assert!(is_invitation(with("text/calendar; charset=\"utf-8\"; method=REQUEST").as_bytes()));
        assert!(!is_invitation(with("text/calendar; name=a.ics").as_bytes()));
    }

    #[test]
    fn an_automatic_message_is_a_reply_only_if_it_answers_one() {
        for (header, expected) in [
            ("Auto-Submitted: Auto-Replied (vacation)", true),
            ("Auto-Submitted: auto-generated\r\nIn-Reply-To: <a@b>", true),
            ("Content-Type: multipart/report; boundary=b", true),
            ("Auto-Submitted: auto-generated", false),
            ("Auto-Submitted: no\r\nIn-Reply-To: <a@b>", false),
        ] {
            assert_eq!(is_automatic_reply(format!("{header}\r\n\r\n").as_bytes()), expected, "{header}");
        }
    }
}
