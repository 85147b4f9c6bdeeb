//! The reply of a policy service, whose actions are those of Postfix's access(5).
use crate::hook::{HookError, MAX_TEXT_BYTES, Value, deferral, or, reply};
use sealane_types::{Reply, sanitize};

/// What a policy service asks for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PolicyAction {
    /// Ask no further service about this recipient.
    Permit,
    /// The service has no objection.
    Dunno,
    /// Reject or defer the recipient.
    Refuse(Reply),
    /// Defer the recipient, unless a later service refuses it.
    DeferIfPermit(Reply),
    /// Defer the recipient if a later service would reject it.
    DeferIfReject(Reply),
    /// Put a field with this name, which is not validated, on top of the header.
    Prepend(String, Value),
    /// Hold the message, for this printable reason.
    Hold(String),
    /// Log this printable text.
    Log(String),
}

/// Whether `reply` ends with its empty line.
pub(super) fn is_complete(reply: &[u8]) -> bool {
    reply.ends_with(b"\n\n") || reply.ends_with(b"\n\r\n")
}

impl PolicyAction {
    /// Parses a whole reply. Attributes other than `action` are ignored.
    pub(crate) fn parse(reply: &[u8]) -> Result<Self, HookError> {
        let invalid = |why: &str| HookError::Answer(why.to_owned());
        if !is_complete(reply) {
            return Err(invalid("it is incomplete or too long"));
        }
        let mut lines = reply.split(|byte| *byte == b'\n');
        let action = lines.find_map(|line| line.strip_prefix(b"action="));
        let action = action.ok_or_else(|| invalid("it has no action"))?;
        Self::read(String::from_utf8_lossy(action).trim())
            .ok_or_else(|| invalid(&format!("unknown action: {}", sanitize(action, MAX_TEXT_BYTES))))
    }

    fn read(action: &str) -> Option<Self> {
        let (word, rest) = action.split_once([' ', '\t']).unwrap_or((action, ""));
        let word = word.to_ascii_uppercase();
        let rest = rest.trim_start();
        let text = sanitize(rest.as_bytes(), MAX_TEXT_BYTES);
        let with_code = |code: &str| {
            let line = format!("{code} {}", or(&text, "Access denied"));
            // The service refuses even if its code is invalid, and unknown means temporary.
            reply::parse(line.as_bytes()).unwrap_or_else(|| deferral(&text))
        };
        Some(match word.as_str() {
            "OK" | "PERMIT" => Self::Permit,
            "DUNNO" | "" => Self::Dunno,
            _ if action.bytes().all(|byte| byte.is_ascii_digit()) => Self::Permit,
            // 521 would announce that we close the connection.
            "REJECT" | "521" => Self::Refuse(with_code("554")),
            // Postfix drops the message after a 250. We never lose accepted mail (INV-5).
            "DISCARD" => Self::Refuse(Reply::new(550, (5, 7, 1), "Access denied")),
            "DEFER" => Self::Refuse(with_code("450")),
            "DEFER_IF_PERMIT" => Self::DeferIfPermit(with_code("450")),
            "DEFER_IF_REJECT" => Self::DeferIfReject(with_code("450")),
            "PREPEND" => match rest.split_once(':') {
                Some((name, value)) => Self::Prepend(name.trim_end().to_owned(), Value::Raw(value.into())),
                None => Self::Log(format!("PREPEND without a header field: {text}")),
            },
            "HOLD" => Self::Hold(or(&text, "HOLD").to_owned()),
            "FILTER" | "REDIRECT" | "BCC" => Self::Hold(format!("it asks for {word} {text}, which is not supported")),
            "WARN" | "INFO" => Self::Log(text),
            code if matches!(code.parse::<u16>(), Ok(400..600)) => Self::Refuse(with_code(code)),
            _ => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::{PolicyAction::*, *};

    #[test]
    fn actions_mean_what_they_mean_to_postfix() {
        let refuse = |code, status, text: &str| Refuse(Reply::new(code, status, text));
        let unsupported = "it asks for BCC a@b, which is not supported";
        for (action, expected) in [
            ("ok", Permit),
            ("550", Permit),
            ("dunno anything\r", Dunno),
            ("REJECT", refuse(554, (5, 7, 1), "Access denied")),
            ("reject\t4.1.1 a\rb", refuse(554, (5, 1, 1), "a?b")),
            ("552 5.2.2 100%% full", refuse(552, (5, 2, 2), "100%% full")),
            ("421 Bye", refuse(451, (4, 7, 1), "Bye")),
            ("599 No", refuse(451, (4, 7, 1), "No")),
            ("DISCARD for the log", refuse(550, (5, 7, 1), "Access denied")),
            ("DEFER_IF_PERMIT 4.2.0 Wait", DeferIfPermit(Reply::new(450, (4, 2, 0), "Wait"))),
            ("PREPEND A: b: c=d", Prepend("A".into(), Value::Raw(" b: c=d".into()))),
            ("BCC a@b", Hold(unsupported.into())),
            ("WARN odd", Log("odd".into())),
        ] {
            let reply = format!("other=1\naction={action}\n\n");
            assert_eq!(PolicyAction::parse(reply.as_bytes()), Ok(expected));
        }
    }

    #[test]
    fn anything_else_is_a_failure() {
        for reply in ["", "action=OK\n", "result=OK\n\n", "action=250 Fine\n\n", "action=permit_mynetworks\n\n"] {
            assert!(PolicyAction::parse(reply.as_bytes()).is_err(), "{reply}");
        }
    }
}
