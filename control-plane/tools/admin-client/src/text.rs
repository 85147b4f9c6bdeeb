//! Plain text for times, sizes, replies and the results of checks.
use sealane_types::DAY_SECONDS;
use sealane_wire::v1;

/// Formats a duration in milliseconds in one unit, such as "90s" or "3h".
pub fn age(ms: u64) -> String {
    match ms / 1000 {
        s @ 0..=119 => format!("{s}s"),
        s @ 120..=7199 => format!("{}m", s / 60),
        s @ 7200..=172_799 => format!("{}h", s / 3600),
        s => format!("{}d", s / DAY_SECONDS),
    }
}

/// Formats a size in bytes with a binary unit, such as "1.2 GiB".
pub fn size(bytes: u64) -> String {
    let units = ["KiB", "MiB", "GiB", "TiB"];
    let mut value = bytes as f64;
    let mut name = "bytes";
    for unit in units {
        if value < 1024.0 {
            break;
        }
        value /= 1024.0;
        name = unit;
    }
    if name == "bytes" { format!("{bytes} bytes") } else { format!("{value:.1} {name}") }
}

/// Formats a time in milliseconds since 1970 as RFC 3339, in UTC.
pub fn date(ms: u64) -> String {
    let at = i64::try_from(ms).ok().and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
    at.map(|t| t.to_string()).unwrap_or_default()
}

/// Formats a next hop's reply, or a local error, which has no SMTP code.
pub fn last_reply(reply: &v1::Reply) -> String {
    if !reply.quarantine.is_empty() {
        return format!("{}: {}", sealane_wire::QUARANTINE_HOLD, reply.quarantine);
    }
    let code = match reply.code {
        0 => String::new(),
        code => code.to_string(),
    };
    let words = [code.as_str(), &reply.enhanced, &reply.text];
    let parts: Vec<&str> = words.into_iter().filter(|w| !w.is_empty()).collect();
    parts.join(" ")
}

/// Describes the result of a sender authentication, such as "spf pass (a.example)".
pub fn mail_check_text(check: &v1::MailCheck) -> String {
    match check.about.as_str() {
        "" => format!("{} {}", check.method, check.result),
        about => format!("{} {} ({about})", check.method, check.result),
    }
}

/// Describes what a Content document found: "court: smime signed by ann@law.example, encrypted". A finding
/// that `is_planned` is about what the relay was going to do.
pub fn content_check_text(c: &v1::ContentCheck, is_planned: bool) -> String {
    let mut found = Vec::new();
    match c.signed.as_str() {
        "pass" => found.push(format!("{} signed by {}", c.kind, c.signer)),
        "none" if c.encrypted => {}
        "none" => found.push(c.reason.clone()),
        result => found.push(format!("{} signature: {result}, {}", c.kind, c.reason)),
    }
    if c.encrypted {
        found.push(format!("{} encrypted", c.kind));
    }
    let basis = if is_planned { "planned: " } else { "" };
    format!("{}: {basis}{}", c.rule, found.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_formatted_with_binary_units() {
        for (bytes, text) in [
            (0, "0 bytes"),
            (1023, "1023 bytes"),
            (1024, "1.0 KiB"),
            (5 << 29, "2.5 GiB"),
            (u64::MAX, "16777216.0 TiB"),
        ] {
            assert_eq!(size(bytes), text);
        }
    }

    #[test]
    fn a_local_error_is_shown_without_an_smtp_code() {
        let mut reply = v1::Reply { enhanced: "4.4.1".into(), text: "connection refused".into(), ..Default::default() };
        assert_eq!(last_reply(&reply), "4.4.1 connection refused");
        reply.code = 451;
        assert_eq!(last_reply(&reply), "451 4.4.1 connection refused");
    }

    #[test]
    fn what_a_rule_found_is_one_line() {
        let found = |signed: &str, encrypted| {
            content_check_text(
                &v1::ContentCheck {
                    rule: "court".to_owned(),
                    kind: "smime".to_owned(),
                    signed: signed.to_owned(),
                    signer: "ann@law.example".to_owned(),
                    encrypted,
                    reason: "why".to_owned(),
                    ..Default::default()
                },
                false,
            )
        };
        for (signed, encrypted, expected) in [
            ("pass", true, "court: smime signed by ann@law.example, smime encrypted"),
            ("none", true, "court: smime encrypted"),
            ("none", false, "court: why"),
            ("policy", false, "court: smime signature: policy, why"),
        ] {
            assert_eq!(found(signed, encrypted), expected);
        }
    }
}
