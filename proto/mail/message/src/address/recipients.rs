//! Reads who is to get a message, from a list as people and programs write it: `root, Ann <ann@a.example>`.
//!
//! A wrong guess would send mail to somebody whom the author did not mean. So each item between two commas is judged
//! alone, and one that could be meant in several ways is returned as [`EntryKind::Unreadable`].
use super::lexer::{Lexer, Token};
use std::{mem, ops::Range};

/// Where a list comes from, which decides what a word without a domain is.
#[derive(Clone, Copy)]
#[expect(missing_debug_implementations, reason = "it may hold a function")]
pub enum Source<'a> {
    /// The arguments of a command. Every bare name is a recipient.
    Arguments,
    /// A value of aliases(5). It is like `Arguments`, but has commands, files, and comments from `#` to the end of a line.
    Alias,
    /// A header field, into which a program may have pasted a display name without quotes. The function says what a bare
    /// name is on this machine.
    Header(&'a dyn Fn(&str) -> Option<LocalName>),
}

/// What a name without a domain is known to be.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LocalName {
    Alias,
    Account,
}

/// A part of a list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry<'a> {
    pub kind: EntryKind,
    pub text: &'a str,
    /// The offset of `text` in the list, in bytes.
    pub offset: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EntryKind {
    /// An address or a bare name, without display name and comments. It is one word, but is not validated further.
    Recipient,
    /// Bare words that belong to the display name after them, as `Doe` does in `Doe, Pat <pat@a.example>`.
    PartOfName,
    /// A command, a file, or `:include:` and a file, with any quotes around it.
    Target,
    /// Text that may have been meant as a recipient.
    Unreadable,
}

/// Returns the entries of `list` in their order. It may be folded. Time and memory are linear in its length.
pub fn recipients<'a>(list: &'a str, source: Source<'_>) -> Vec<Entry<'a>> {
    let mut reader = Reader { list, source, entries: Vec::new(), bare_items: Vec::new() };
    let mut item = Item::default();
    let mut at = 0;
    while let Some(token) = Lexer::new(&list[at..]).next() {
        let rest = &list[at..];
        let is_alias_word = matches!(source, Source::Alias) && item.angle.is_none() && !item.is_in_word;
        let length = match token {
            Token::Atom(atom) if is_alias_word && atom.starts_with('#') => rest.find('\n').unwrap_or(rest.len()),
            _ if is_alias_word && is_target(rest) => {
                reader.end(mem::take(&mut item));
                let target = up_to_comma(rest);
                reader.push(EntryKind::Target, at..at + target.trim_ascii_end().len());
                target.len()
            }
            _ => {
                let mut lexer = Lexer::new(rest);
                lexer.next();
                let span = at..list.len() - lexer.rest().len();
                if item.take(token, span.clone(), list) == Progress::Ended {
                    reader.end(mem::take(&mut item));
                }
                span.len()
            }
        };
        at += length;
    }
    reader.end(item);
    reader.release_bare_items();
    reader.entries
}

fn is_target(text: &str) -> bool {
    let text = text.strip_prefix('"').unwrap_or(text);
    text.starts_with(['|', '/']) || text.starts_with(":include:")
}

/// Returns `text` up to its first comma or comment outside quotes. A command need not balance its parentheses.
fn up_to_comma(text: &str) -> &str {
    let mut is_quoted = false;
    let mut follows_space = false;
    let end = text.find(|c: char| {
        is_quoted ^= c == '"';
        let begins_comment = mem::replace(&mut follows_space, c.is_ascii_whitespace()) && c == '#';
        !is_quoted && (c == ',' || begins_comment)
    });
    &text[..end.unwrap_or(text.len())]
}

/// A run of tokens without white space.
type Word = Range<usize>;

/// The text between two commas.
#[derive(Default)]
struct Item {
    /// From its first token to its last, without the white space and the comments around it.
    span: Option<Range<usize>>,
    /// The words since the start, or since the last angle brackets.
    words: Vec<Word>,
    /// The words inside an angle bracket that is not closed yet.
    angle: Option<Vec<Word>>,
    /// For each pair of angle brackets, the words before and inside it.
    named: Vec<(Vec<Word>, Vec<Word>)>,
    is_in_word: bool,
    /// Whether the text since the last angle bracket has an `@`.
    has_at_sign: bool,
    /// Whether a comment shows an address, as in `Pat (pat@a.example)`.
    has_address_in_comment: bool,
    /// A quote or comment that is never closed, if it may have swallowed a recipient.
    unclosed: Option<Range<usize>>,
}

#[derive(PartialEq, Eq)]
enum Progress {
    Open,
    Ended,
}

impl Item {
    fn take(&mut self, token: Token<'_>, span: Range<usize>, list: &str) -> Progress {
        let was_in_word = mem::take(&mut self.is_in_word);
        let words = self.angle.as_ref().unwrap_or(&self.words);
        let is_route = self.angle.is_some() && words.first().is_some_and(|word| list[word.clone()].starts_with('@'));
        match token {
            Token::Special(',') if is_route => {}
            Token::Special(',' | ';') => return Progress::Ended,
            Token::Gap => {
                self.has_address_in_comment |= list[span].contains('@');
                return Progress::Open;
            }
            Token::Unclosed(text) if text.starts_with('(') && !text.contains(['@', '<', ',']) => return Progress::Open,
            Token::Unclosed(_) => self.unclosed = Some(span.clone()),
            // What precedes a colon is a route, `mailto`, or the name of a group.
            Token::Special(':') if is_route || !self.has_at_sign => {
                self.angle.as_mut().unwrap_or(&mut self.words).clear();
            }
            Token::Special('<') => {
                self.words.extend(self.angle.replace(Vec::new()).unwrap_or_default());
            }
            Token::Special('>') if self.angle.is_some() => self.close_angle(),
            _ => {
                let words = self.angle.as_mut().unwrap_or(&mut self.words);
                match words.last_mut() {
                    Some(word) if was_in_word => word.end = span.end,
                    _ => words.push(span.clone()),
                }
                self.is_in_word = true;
            }
        }
        self.span.get_or_insert(span.clone()).end = span.end;
        self.has_at_sign = match token {
            Token::Special('@') => true,
            Token::Special('<' | '>') if !self.is_in_word => false,
            _ => self.has_at_sign && !(is_route && token == Token::Special(':')),
        };
        Progress::Open
    }

    fn close_angle(&mut self) {
        if let Some(inside) = self.angle.take() {
            self.named.push((mem::take(&mut self.words), inside));
        }
    }
}

struct Reader<'a, 's> {
    list: &'a str,
    source: Source<'s>,
    entries: Vec<Entry<'a>>,
    /// The latest items of a header field that have only bare words. They may yet be the start of a display name.
    bare_items: Vec<Item>,
}

impl<'a> Reader<'a, '_> {
    fn push(&mut self, kind: EntryKind, span: Range<usize>) {
        self.entries.push(Entry { kind, offset: span.start, text: &self.list[span] });
    }

    fn text(&self, word: &Word) -> &'a str {
        &self.list[word.clone()]
    }

    /// Whether a word has an `@` outside its quotes.
    fn has_domain(&self, word: &Word) -> bool {
        Lexer::new(self.text(word)).any(|token| token == Token::Special('@'))
    }

    /// Returns what a bare word is known to be. Outside a header, every one counts as an alias.
    fn local_name(&self, word: &Word) -> Option<LocalName> {
        match self.source {
            Source::Header(look_up) => look_up(self.text(word)),
            Source::Arguments | Source::Alias => Some(LocalName::Alias),
        }
    }

    fn end(&mut self, mut item: Item) {
        item.close_angle();
        if item.span.is_none() {
            return;
        }
        let is_bare =
            item.named.is_empty() && item.unclosed.is_none() && !item.words.iter().any(|word| self.has_domain(word));
        let is_alias = item.words.iter().all(|word| self.local_name(word) == Some(LocalName::Alias));
        if is_bare && !is_alias && !item.has_address_in_comment {
            return self.bare_items.push(item);
        }
        let judged = self.judge(&item);
        let has_name = item.named.first().is_some_and(|(name, _)| !name.is_empty());
        let is_one_word = item.words.len() == 1 && item.named.is_empty() && item.unclosed.is_none() && !is_bare;
        let may_be_name = !item.named.is_empty() || (judged.is_none() && !is_one_word);
        if !may_be_name {
            self.release_bare_items();
        }
        for before in mem::take(&mut self.bare_items) {
            if has_name || judged.is_none() || !before.words.iter().all(|word| self.local_name(word).is_some()) {
                before.span.into_iter().for_each(|span| self.push(EntryKind::PartOfName, span));
            } else {
                self.push_judged(self.judge(&before), &before);
            }
        }
        self.push_judged(judged, &item);
    }

    fn release_bare_items(&mut self) {
        for item in mem::take(&mut self.bare_items) {
            self.push_judged(self.judge(&item), &item);
        }
    }

    fn push_judged(&mut self, judged: Option<Vec<(EntryKind, Word)>>, item: &Item) {
        let whole = || Vec::from_iter(item.span.clone().map(|span| (EntryKind::Unreadable, span)));
        for (kind, span) in judged.unwrap_or_else(whole) {
            self.push(kind, span);
        }
    }

    /// Returns the entries of an item, or `None` if it is unreadable as a whole.
    fn judge(&self, item: &Item) -> Option<Vec<(EntryKind, Word)>> {
        let is_header = matches!(self.source, Source::Header(_));
        let mut found = Vec::new();
        for (name, inside) in &item.named {
            // Whoever fills in a web form chooses the display name. In other lists, a comma may be missing.
            let stray = name.iter().filter(|word| !is_header && self.has_domain(word));
            let stray = stray.filter(|word| inside.first().is_none_or(|own| self.text(own) != self.text(word)));
            found.extend(stray.map(|word| (EntryKind::Unreadable, word.clone())));
            match &inside[..] {
                [] if name.is_empty() => {}
                [word] if self.is_recipient(word) => found.push((EntryKind::Recipient, word.clone())),
                _ => return None,
            }
        }
        if item.named.is_empty() {
            let is_certain = |word: &Word| self.has_domain(word) || self.local_name(word).is_some();
            let is_alone = item.words.len() == 1 && !item.has_address_in_comment;
            let has_only_addresses = !item.words.is_empty() && item.words.iter().all(|word| self.has_domain(word));
            let is_mixed = !has_only_addresses && item.words.iter().any(|word| self.has_domain(word));
            if !item.words.iter().all(|word| self.is_recipient(word) && (is_alone || is_certain(word)))
                || (item.unclosed.is_some() && !has_only_addresses)
                || (is_header && is_mixed)
            {
                return None;
            }
            found.extend(item.words.iter().map(|word| (EntryKind::Recipient, word.clone())));
        } else {
            let stray = item.words.iter().filter(|word| !is_header || self.has_domain(word));
            found.extend(stray.map(|word| (EntryKind::Unreadable, word.clone())));
        }
        found.extend(item.unclosed.clone().map(|span| (EntryKind::Unreadable, span)));
        Some(found)
    }

    /// Whether a word is a whole address or name, and not a piece of one such as `pat@` or `Dr.`.
    fn is_recipient(&self, word: &Word) -> bool {
        let text = self.text(word);
        // Tables of Postfix have `\account` and `@domain`.
        let text = if matches!(self.source, Source::Alias) { text.trim_start_matches(['\\', '@']) } else { text };
        let is_stray = |token| matches!(token, Token::Special(c) if !matches!(c, '@' | '.'));
        let is_whole = |part: &str| !part.is_empty() && !part.starts_with('.') && !part.contains("=?");
        !Lexer::new(text).any(is_stray)
            && match text.rsplit_once('@') {
                Some((local, domain)) if self.has_domain(word) => is_whole(local) && is_whole(domain),
                _ => is_whole(text) && !text.ends_with('.') && !text.contains(['@', ' ', '[']),
            }
    }
}
