//! The mailboxes of a From field (RFC 5322 section 3.6.2): whose domain signs.

/// The addresses of a list, without names, comments and white space. What is no address comes out
/// as it is.
pub(crate) fn addresses(value: &str) -> Vec<String> {
    let mut out = Vec::new();
    let mut reader = Reader::default();
    let mut characters = value.chars();
    while let Some(c) = characters.next() {
        match c {
            '\\' if reader.quoted || reader.comments > 0 => {
                let escaped = characters.next();
                if reader.quoted {
                    reader.text.push(c);
                    reader.text.extend(escaped);
                }
            }
            '"' if reader.comments == 0 => {
                reader.quoted = !reader.quoted;
                reader.text.push(c);
            }
            _ if reader.quoted => reader.text.push(c),
            '(' => reader.comments += 1,
            ')' => reader.comments = reader.comments.saturating_sub(1),
            _ if reader.comments > 0 || c.is_ascii_whitespace() => {}
            // What stood before it is a name.
            '<' => reader.text.clear(),
            '>' => reader.angle = Some(std::mem::take(&mut reader.text)),
            // The name of a group.
            ':' => reader.text.clear(),
            ',' | ';' => out.extend(reader.end()),
            _ => reader.text.push(c),
        }
    }
    out.extend(reader.end());
    out
}

#[derive(Default)]
struct Reader {
    text: String,
    /// Within angle brackets, once they are closed.
    angle: Option<String>,
    quoted: bool,
    comments: usize,
}

impl Reader {
    fn end(&mut self) -> Option<String> {
        let text = std::mem::take(&mut self.text);
        let address = self.angle.take().unwrap_or(text);
        (!address.is_empty()).then_some(address)
    }
}

#[cfg(test)]
mod tests {
    use super::addresses;

    #[test]
    fn names_and_comments_are_no_addresses() {
        for (value, expected) in [
            (" ann@a.example", &["ann@a.example"][..]),
            ("Ann <ann@a.example>", &["ann@a.example"]),
            (
                "\"eve@b.example, <x@c.example>\" <ann@a.example> (me@d.example)",
                &["ann@a.example"],
            ),
            ("eve@b.example <ann@a.example>", &["ann@a.example"]),
            ("\"a \\\" b\"@a.example", &["\"a \\\" b\"@a.example"]),
            (
                "ann @ a.example, Bob\r\n <bob@b.example>",
                &["ann@a.example", "bob@b.example"],
            ),
            ("Team: ann@a.example;", &["ann@a.example"]),
            ("", &[]),
            ("<>", &[]),
        ] {
            assert_eq!(addresses(value), expected, "{value}");
        }
    }
}
