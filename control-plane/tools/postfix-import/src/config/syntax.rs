//! The syntax that all of Postfix's files share.

/// Returns the logical lines of a file, each with the number of its first line. A line that begins
/// with white space continues the one before it, even across comments and empty lines.
pub(crate) fn logical_lines(text: &str) -> Vec<(usize, String)> {
    joined_lines(text, "")
}

/// Like [`logical_lines`], but keeps the line ends inside a line of aliases, because a comment ends there.
pub(crate) fn alias_lines(text: &str) -> Vec<(usize, String)> {
    joined_lines(text, " \n")
}

fn joined_lines(text: &str, joint: &str) -> Vec<(usize, String)> {
    let mut lines: Vec<(usize, String)> = Vec::new();
    for (number, line) in (1..).zip(text.lines()) {
        let content = line.trim_ascii();
        let line = line.trim_end_matches('\r');
        if content.is_empty() || content.starts_with('#') {
            continue;
        }
        match lines.last_mut() {
            Some((_, previous)) if line.starts_with([' ', '\t']) => previous.extend([joint, line]),
            _ => lines.push((number, line.to_owned())),
        }
    }
    lines
}

/// Splits `name = value`.
pub(crate) fn assignment(text: &str) -> Option<(&str, &str)> {
    let (name, value) = text.split_once('=')?;
    let name = name.trim_ascii();
    let is_name = !name.is_empty() && !name.contains(|c: char| c.is_ascii_whitespace());
    is_name.then(|| (name, value.trim_ascii()))
}

/// Splits a list at commas and white space, except inside `{ }`.
pub(crate) fn words(text: &str) -> Vec<&str> {
    split_outside_braces(text, |c| c == ',' || c.is_ascii_whitespace())
}

pub(super) fn split_outside_braces(text: &str, is_separator: fn(char) -> bool) -> Vec<&str> {
    let mut depth = 0_usize;
    let pieces = text.split(|c| {
        match c {
            '{' => depth += 1,
            '}' => depth = depth.saturating_sub(1),
            _ => {}
        }
        depth == 0 && is_separator(c)
    });
    pieces.filter(|piece| !piece.is_empty()).collect()
}

/// Returns `text` without the `{ }` around it, if it has any.
pub(crate) fn unbraced(text: &str) -> &str {
    let inner = text.strip_prefix('{').and_then(|t| t.strip_suffix('}'));
    inner.map_or(text, str::trim_ascii)
}

/// Splits a text that begins with `open` into what the brackets enclose, and what follows them.
pub(super) fn enclosed(text: &str, open: char, close: char) -> Option<(&str, &str)> {
    let inner = text.strip_prefix(open)?;
    let mut depth = 1;
    inner.split_once(|c| {
        depth += i32::from(c == open) - i32::from(c == close);
        depth == 0
    })
}

/// Splits `address` or `{ address, name=value, { name = value } }`, as milters and policy services
/// are written.
pub(crate) fn endpoint(text: &str) -> (&str, Vec<(&str, &str)>) {
    let mut words = words(unbraced(text)).into_iter();
    let address = words.next().unwrap_or_default();
    (address, words.map(unbraced).filter_map(assignment).collect())
}
