//! The syntax of aliases(5), which the import shares with `sealane sendmail`. Time is linear in the input.
use crate::config::{logical_lines, words};

/// A destination of an alias.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Member {
    /// An address or a user name, without its display name. It is not validated.
    Address(String),
    /// The path after `:include:`.
    Include(String),
    /// A command with its `|`, or a file.
    Delivery(String),
}

/// Returns the name of each alias in lower case, and its value. Lines that lack either are skipped.
pub fn entries(text: &str) -> Vec<(String, String)> {
    let entry = |(_, line): (usize, String)| {
        let (name, value) = split_entry(&line, &[':', ' ', '\t'])?;
        Some((name.trim_matches('"').to_lowercase(), value.to_owned()))
    };
    logical_lines(text).into_iter().filter_map(entry).collect()
}

/// Splits a line of a table into its key, which ends at one of `separators`, and its value.
pub(crate) fn split_entry<'a>(line: &'a str, separators: &[char]) -> Option<(&'a str, &'a str)> {
    let mut is_quoted = false;
    let end = line.find(|c| {
        is_quoted ^= c == '"';
        !is_quoted && separators.contains(&c)
    })?;
    let (key, rest) = line.split_at(end);
    let rest = rest.trim_ascii();
    let value = rest.strip_prefix(separators).unwrap_or(rest).trim_ascii();
    (!key.is_empty() && !value.is_empty()).then_some((key, value))
}

/// Returns the members in the value of an alias.
pub fn members(value: &str) -> Vec<Member> {
    let mut is_quoted = false;
    let items = value.split(|c: char| {
        is_quoted ^= c == '"';
        c == ',' && !is_quoted
    });
    let mut members = Vec::new();
    for item in items.map(str::trim_ascii) {
        let mut rest = item;
        match (special(item), item.split_once('<')) {
            // The rest of the item is the command's arguments, or the rest of the path.
            (Some(member), _) => {
                members.push(member);
                continue;
            }
            (None, Some((name, address))) if !name.contains('@') => rest = address,
            (None, _) => {}
        }
        for word in words(rest) {
            let address = || Member::Address(word.trim_matches(['<', '>']).to_owned());
            let member = special(word).unwrap_or_else(address);
            let is_command = matches!(member, Member::Delivery(_));
            members.push(member);
            if is_command {
                break;
            }
        }
    }
    members
}

/// Returns the members in a file that an alias includes.
pub fn included_members(text: &str) -> Vec<Member> {
    let lines = logical_lines(text);
    lines.iter().flat_map(|(_, line)| members(line)).collect()
}

fn special(text: &str) -> Option<Member> {
    let text = text.trim_matches('"');
    match text.strip_prefix(":include:") {
        Some(path) => Some(Member::Include(path.trim_ascii().to_owned())),
        None => text.starts_with(['|', '/', ':']).then(|| Member::Delivery(text.to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use super::{Member::*, *};

    #[test]
    fn the_arguments_of_a_command_are_not_addresses() {
        assert_eq!(
            members("\"|/bin/post -a x, y\", Ann Lee <ann@a.example>, bob eve, |cat < z, :include: /a"),
            [
                Delivery("|/bin/post -a x, y".into()),
                Address("ann@a.example".into()),
                Address("bob".into()),
                Address("eve".into()),
                Delivery("|cat < z".into()),
                Include("/a".into()),
            ]
        );
    }

    #[test]
    fn an_entry_continues_on_indented_lines() {
        assert_eq!(entries("# comment\nRoot : ann,\n  bob\nbroken\n"), [("root".to_owned(), "ann,  bob".to_owned())]);
    }
}
