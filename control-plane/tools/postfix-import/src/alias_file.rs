//! The syntax of aliases(5), which the import shares with `sealane sendmail`. Time is linear in the input.
use crate::config::alias_lines;
use sealane_message::address::{Entry, EntryKind, Source, recipients};

/// A destination of an alias.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Member {
    /// An address or a user name, without its display name. It is not validated.
    Address(String),
    /// The path after `:include:`.
    Include(String),
    /// A command with its `|`, or a file.
    Delivery(String),
    /// Text that is none of these.
    Unreadable(String),
}

/// The number of a line, with the name of its alias in lower case and its value, unless it lacks either.
pub type Line = (usize, Option<(String, String)>);

/// Returns the lines of an aliases file that are no comments.
pub fn entries(text: &str) -> Vec<Line> {
    let entry = |line: &str| {
        let (name, value) = split_entry(line, &[':', ' ', '\t'])?;
        Some((name.trim_matches('"').to_lowercase(), value.to_owned()))
    };
    let lines = alias_lines(text.trim_start_matches('\u{feff}'));
    lines.into_iter().map(|(number, line)| (number, entry(&line))).collect()
}

/// Returns the name and the home directory of each account in passwd(5).
pub fn accounts(passwd: &str) -> impl Iterator<Item = (&str, &str)> {
    passwd.lines().filter_map(|line| {
        let mut fields = line.split(':');
        Some((fields.next()?, fields.nth(4)?))
    })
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
    let member = |Entry { kind, text, .. }| match kind {
        EntryKind::Recipient => Member::Address(text.to_owned()),
        EntryKind::Target => match text.trim_matches('"').strip_prefix(":include:") {
            Some(path) => Member::Include(path.trim_ascii().to_owned()),
            None => Member::Delivery(text.trim_matches('"').to_owned()),
        },
        EntryKind::PartOfName | EntryKind::Unreadable => Member::Unreadable(text.to_owned()),
    };
    recipients(value, Source::Alias).into_iter().map(member).collect()
}

/// Returns the members in a file that an alias includes.
pub fn included_members(text: &str) -> Vec<Member> {
    let lines = alias_lines(text.trim_start_matches('\u{feff}'));
    lines.iter().flat_map(|(_, line)| members(line)).collect()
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
    fn an_entry_continues_on_indented_lines_and_a_comment_does_not() {
        let all = entries("\u{feff}# comment\nRoot : ann, # until june\n  bob (ask lee first)\nbroken\n");
        let [(2, Some((name, value))), (4, None)] = &all[..] else { panic!("{all:?}") };
        assert_eq!((name.as_str(), members(value)), ("root", vec![Address("ann".into()), Address("bob".into())]));
    }
}
