//! Locates keys in YAML text heuristically. This affects only error messages, never parsed values.

/// The keys of a line, each with the byte offset where it begins.
fn keys(line: &str) -> impl Iterator<Item = (usize, &str)> {
    let text = if line.trim_start().starts_with('#') { "" } else { line };
    text.match_indices(':').filter_map(|(at, _)| {
        let before = text.get(..at)?;
        let after = text.get(at + 1..)?;
        let quoted = before.strip_suffix(['"', '\'']);
        let name = match quoted {
            Some(inner) => inner.rsplit(['"', '\'']).next()?,
            None if after.is_empty() || after.starts_with([' ', '\t']) => {
                before.rsplit([' ', '\t', '{', '[', ',', '"', '\'']).next()?
            }
            None => return None,
        };
        (!name.is_empty()).then_some((quoted.unwrap_or(before).len() - name.len(), name))
    })
}

/// Returns the keys of a line whose values lose text because they lack quotes, each with the value's first
/// character. `!` begins a tag. `&` and `#` begin an anchor and a comment, which only a secret would not mean.
pub(crate) fn unquoted(line: &str) -> impl Iterator<Item = (&str, char)> {
    let line = line.trim_end();
    let comment = line.find(" #").unwrap_or(line.len());
    let mut scanned = 0;
    let mut is_open = [false; 2];
    let before_comment = keys(line).take_while(move |(begin, _)| *begin < comment);
    before_comment.filter_map(move |(begin, key)| {
        let passed = line.get(scanned..begin)?;
        let rest = line.get(begin..)?;
        scanned = begin;
        for (quote, is_open) in ['"', '\''].into_iter().zip(&mut is_open) {
            *is_open ^= passed.matches(quote).count() % 2 == 1;
        }
        let value = rest.strip_prefix(key)?.strip_prefix(':')?.trim_start();
        let is_secret = ["assword", "ecret", "Token"].iter().any(|end| key.ends_with(end));
        let first = value.chars().next()?;
        let is_lost = match first {
            '!' => !value.starts_with("!!"),
            '&' | '#' => is_secret && !value.contains(' '),
            _ => false,
        };
        (is_lost && !is_open.contains(&true)).then_some((key, first))
    })
}

fn indent(line: &str) -> usize {
    line.len() - line.trim_start().len()
}

/// Returns the line, from 1, of a dotted `field`. It searches for each key from the line of the
/// previous one, and returns the line of the last that it finds.
pub fn line_of(text: &str, field: &str) -> Option<u64> {
    let mut found = None;
    for name in field.split('.') {
        let begin = found.unwrap_or(0);
        let at = |matches: &dyn Fn(&str) -> bool| {
            let mut lines = text.lines().skip(begin);
            lines.position(matches).map(|n| n + begin)
        };
        let first = at(&|line| keys(line).next().is_some_and(|(_, key)| key == name));
        match first.or_else(|| at(&|line| keys(line).any(|(_, key)| key == name))) {
            Some(n) => found = Some(n),
            None => break,
        }
    }
    found.map(|n| n as u64 + 1)
}

/// Returns the key whose value is at a position (line and column from 1). The key is on that line,
/// or on the nearest less indented line above it.
pub(crate) fn field_at(text: &str, line: u64, column: u64) -> Option<String> {
    let line = usize::try_from(line).ok()?;
    let column = usize::try_from(column).ok()?;
    let mut above: Vec<&str> = text.lines().take(line).collect();
    let own = above.pop()?;
    let end: usize = own.chars().take(column).map(char::len_utf8).sum();
    let before = keys(own).take_while(|(begin, _)| *begin < end).last();
    let (_, name) = before.or_else(|| {
        // A list item may have the same indentation as its key.
        let item = own.trim_start().starts_with('-');
        let limit = indent(own) + usize::from(item);
        let outer = |l: &&&str| indent(l) < limit && !l.trim_start().starts_with('-');
        above.iter().rev().filter(outer).find_map(|l| keys(l).last())
    })?;
    Some(name.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_found_before_its_mention() {
        let text = "a: 'name: x'\nb:\n  - name: y\nc: { port: 3 }\n# port: 4\n\"d\": 1\n";
        assert_eq!(line_of(text, "b.name"), Some(3));
        assert_eq!(line_of(text, "port"), Some(4));
        assert_eq!(line_of(text, "d"), Some(6));
        assert_eq!(line_of(text, "none"), None);
        assert_eq!(line_of(text, "c.none"), Some(4));
    }

    #[test]
    fn the_same_name_is_found_in_its_own_part() {
        let text = "one:\n  name: a\ntwo:\n  name: b\n";
        assert_eq!(line_of(text, "two.name"), Some(4));
    }

    #[test]
    fn a_value_belongs_to_the_key_before_or_above_it() {
        let text = "a: 1\nlist:\n- x\n# no: key\n- y\nmap:\n  deep: { b: 2, \"c\":3 }\n  items:\n    - z\n";
        for (line, column, field) in
            [(1, 4, "a"), (3, 3, "list"), (5, 3, "list"), (7, 14, "b"), (7, 21, "c"), (9, 7, "items")]
        {
            let found = field_at(text, line, column);
            assert_eq!(found.as_deref(), Some(field), "{line}:{column}");
        }
        assert_eq!(field_at("x\n", 1, 1), None);
        assert_eq!(field_at("x\n", 9, 1), None);
    }
}
