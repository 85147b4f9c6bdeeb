//! Plain text with `format=flowed` (RFC 3676).

/// Joins the lines of each paragraph. `deletes_space` is the parameter `DelSp`.
pub(crate) fn unwrap(text: &str, deletes_space: bool) -> String {
    let mut out = String::with_capacity(text.len());
    // The quote marks of the previous line, if it ended in a soft break.
    let mut open = None;
    for line in text.lines() {
        let (quotes, line) = line.split_at(line.len() - line.trim_start_matches('>').len());
        let line = line.strip_prefix(' ').unwrap_or(line);
        let is_signature = line == "-- ";
        if open != Some(quotes) || is_signature {
            let line_end = if out.is_empty() { "" } else { "\n" };
            out.extend([line_end, quotes, if quotes.is_empty() { "" } else { " " }]);
        }
        let flowed = line.strip_suffix(' ').filter(|_| !is_signature);
        out.push_str(flowed.filter(|_| deletes_space).unwrap_or(line));
        open = flowed.map(|_| quotes);
    }
    out
}
