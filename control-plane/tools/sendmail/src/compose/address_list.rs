//! Finds the addresses in a list that may have bare names, such as `root, Ann <ann@a.example>`.
//!
//! `sealane_message::address` requires domains, and would take `root` here for a part of Ann's name.
use std::mem;

#[derive(Default)]
struct Reader {
    found: Vec<String>,
    /// The finished words of the present item.
    words: Vec<String>,
    word: String,
    /// The address in the angle brackets of the present item.
    angle: Option<String>,
}

impl Reader {
    fn end_word(&mut self) {
        if !self.word.is_empty() {
            self.words.push(mem::take(&mut self.word));
        }
    }

    fn end_item(&mut self) {
        self.end_word();
        let words = mem::take(&mut self.words);
        match self.angle.take() {
            Some(address) if address.is_empty() => {}
            Some(address) => self.found.push(address),
            // As in Postfix, white space separates addresses too.
            None => self.found.extend(words),
        }
    }
}

/// Returns the addresses without display names, comments and group names. They are not validated.
pub(super) fn addresses(list: &str) -> Vec<String> {
    let mut reader = Reader::default();
    let mut characters = list.chars();
    let mut comment_depth = 0_usize;
    let mut is_quoted = false;
    let mut is_literal = false;
    while let Some(c) = characters.next() {
        match c {
            '\\' if comment_depth > 0 => _ = characters.next(),
            '\\' if is_quoted => reader.word.extend([c].into_iter().chain(characters.next())),
            '(' if !is_quoted => comment_depth += 1,
            ')' if comment_depth > 0 => comment_depth -= 1,
            _ if comment_depth > 0 => {}
            '"' => {
                is_quoted = !is_quoted;
                reader.word.push(c);
            }
            _ if is_quoted => reader.word.push(c),
            '[' | ']' => {
                is_literal = c == '[';
                reader.word.push(c);
            }
            ':' if is_literal => reader.word.push(c),
            '<' | ':' => {
                reader.found.extend(reader.angle.take());
                reader.word.clear();
                reader.words.clear();
            }
            '>' => {
                reader.end_word();
                reader.angle = Some(mem::take(&mut reader.words).join(" "));
            }
            ',' | ';' => reader.end_item(),
            _ if c.is_ascii_whitespace() => reader.end_word(),
            _ => reader.word.push(c),
        }
    }
    reader.end_item();
    reader.found
}

#[cfg(test)]
mod tests {
    use super::addresses;

    #[test]
    fn names_comments_and_groups_are_not_addresses() {
        for (list, expected) in [
            ("root", "root"),
            ("root (Cron (the) Daemon)", "root"),
            ("mdadm monitoring <root>", "root"),
            ("root, Ann <ann@a.example>", "root|ann@a.example"),
            ("\"Lee, \\\"Ann\\\" <x>\" <ann@a.example>", "ann@a.example"),
            ("ann bob;eve", "ann|bob|eve"),
            ("<ann@a.example> <bob@a.example>", "ann@a.example|bob@a.example"),
            ("team: ann, Bob <bob>;, eve", "ann|bob|eve"),
            ("\"a b\"@a.example", "\"a b\"@a.example"),
            ("ann@[IPv6:2001:db8::1]", "ann@[IPv6:2001:db8::1]"),
            ("undisclosed-recipients:;", ""),
            ("<>", ""),
        ] {
            assert_eq!(addresses(list).join("|"), expected, "{list}");
        }
    }
}
