//! Explains the lines of a policy that setup writes, in the words of the policy's schema.
use serde_json::Value;

/// The comments for the lines whose descriptions cover several values.
const OF_LINES: [(&str, &str); 5] = [
    ("recipients: ask", "The mailbox server is asked for each recipient, so that unknown ones cause no bounces"),
    ("recipients: any", "Every recipient is accepted. Better a list, such as [ann, bob], or ask"),
    (
        "dmarc: observe",
        "Mail that fails DMARC is only marked, as under Postfix. With follow, it is rejected if its domain asks",
    ),
    ("from: strict", "The From field has to be one of these addresses too"),
    (
        "utf8Header: send",
        "The server gets UTF-8 in header fields even if it does not offer SMTPUTF8, as Dovecot does not",
    ),
];

/// Returns the comment for a `line`, which is usually the first sentence of its description in `schema`.
fn comment(schema: &Value, line: &str) -> Option<String> {
    let text = schema["description"].as_str()?.replace('\n', " ");
    let own = OF_LINES.iter().find_map(|(known, comment)| (*known == line).then_some(*comment));
    Some(format!("# {}.\n", own.or(text.split(". ").next())?.trim_end_matches('.')))
}

/// Puts a comment above each document and each of its fields, unless there is one. The name needs none.
pub(super) fn explained(policy: &str) -> String {
    let schema = sealane_policy::schema();
    let kinds = schema["oneOf"].as_array().map_or(&[][..], Vec::as_slice);
    let (mut kind, mut has_comment) = (&Value::Null, false);
    let mut text = String::new();
    for line in policy.lines() {
        let described = match line.split_once(':') {
            Some(("kind", name)) => {
                kind =
                    kinds.iter().find(|one| one["properties"]["kind"]["const"] == name.trim()).unwrap_or(&Value::Null);
                kind
            }
            Some(("name", _)) | None => &Value::Null,
            Some((field, _)) => &kind["properties"][field],
        };
        text.extend(comment(described, line).filter(|_| !has_comment));
        text.extend([line, "\n"]);
        has_comment = line.starts_with('#');
    }
    text
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_field_without_a_comment_gets_that_of_its_kind() {
        let text = super::explained("kind: Domain\nname: a.example\n# Mine.\nsrs: true\nrecipientDelimiter: +\n");
        let expected = "# A domain for which the relays accept mail.\nkind: Domain\nname: a.example\n# Mine.\nsrs: true\n\
                        # The character that begins an address extension.\nrecipientDelimiter: +\n";
        assert_eq!(text, expected);
    }
}
