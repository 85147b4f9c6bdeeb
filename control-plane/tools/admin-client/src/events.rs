//! What events mean. `Cluster::list_events` and `Cluster::list_recent_events` fetch them.
use crate::{message::letter, text::last_reply};
use sealane_wire::v1::{self, event::Kind};

/// Parses the name of a kind, such as "bounced", in any letter case.
pub fn parse_kind(text: &str) -> Result<Kind, String> {
    let kinds = || Kind::OUTCOMES.into_iter().chain([Kind::Unspecified]);
    let found = kinds().find(|kind| kind.word().eq_ignore_ascii_case(text.trim()));
    found.ok_or_else(|| {
        let words: Vec<&str> = kinds().map(Kind::word).collect();
        format!("write one of {}", words.join(", "))
    })
}

/// Explains an event in one line, which is empty if its kind says it all.
pub fn detail(event: &v1::Event) -> String {
    let reason = match (event.kind(), event.reason.as_str()) {
        (Kind::Accepted, v1::Event::RESTORED) => "restored from a backup",
        (Kind::Deleted, v1::Event::WITHDRAWN) => "withdrawn before the client got a reply",
        (Kind::Deleted, v1::Event::ADMINISTRATOR) => "by an administrator",
        (_, reason) => reason,
    };
    let reply = event.reply.as_ref().map(|r| letter::explain(r.letter.as_deref(), last_reply(r))).unwrap_or_default();
    let purpose = event.mail.as_ref().and_then(|mail| mail.letter.as_ref());
    let purpose = purpose.map_or("", |mail| letter::mail_noun(mail.kind()));
    let parts = [
        (!purpose.is_empty(), purpose),
        (event.copies, "copy by a Flow rule"),
        (event.expired, "expired"),
        (event.late, "reported after the delivery"),
        (!reason.is_empty(), reason),
        (!reply.is_empty(), reply.as_str()),
    ];
    let parts: Vec<&str> = parts.into_iter().filter_map(|(applies, text)| applies.then_some(text)).collect();
    match event.cause_name() {
        "" | "other" => parts.join(": "),
        cause => format!("{} ({cause})", parts.join(": ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kind_is_named_in_any_letter_case() {
        assert_eq!(parse_kind(" Bounced"), Ok(Kind::Bounced));
        assert_eq!(parse_kind("forgotten"), Ok(Kind::Unspecified));
        assert!(parse_kind("bounce").is_err_and(|why| why.contains("delayed, bounced")));
    }

    #[test]
    fn an_expiry_is_explained_by_the_last_reply() {
        let mut event = v1::Event {
            kind: Kind::Bounced.into(),
            expired: true,
            reply: Some(v1::Reply { code: 451, text: "later".into(), ..Default::default() }),
            ..Default::default()
        };
        assert_eq!(detail(&event), "expired: 451 later");
        event.reply.get_or_insert_default().cause = "greylisted".into();
        assert_eq!(detail(&event), "expired: 451 later (greylisted)");
    }
}
