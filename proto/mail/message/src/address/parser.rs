//! The grammar of address lists. Each token is read at most twice.
use super::lexer::{Lexer, Token};
use super::{AddressList, MAX_MAILBOXES, MAX_PART_BYTES, Mailbox, Unreadable};

/// Parses the unfolded value of a field, such as [`Field::text`](crate::Field::text) returns.
pub fn parse(value: &str) -> Result<AddressList, Unreadable> {
    // Reject control characters: other programs truncate a value at NUL, or break the line at CR.
    require(!value.bytes().any(|b| b.is_ascii_control() && b != b'\t'))?;
    let mut parser = Parser { tokens: Lexer::new(value), is_plain: true };
    let mailboxes = parser.list()?;
    Ok(AddressList { mailboxes, is_plain: parser.is_plain })
}

struct Parser<'a> {
    tokens: Lexer<'a>,
    is_plain: bool,
}

/// The text up to the next delimiter: a display name, or an address.
struct Run<'a> {
    text: &'a str,
    is_blank: bool,
    has_at_sign: bool,
    /// One of `,;:<>`, or `None` at the end of the field.
    delimiter: Option<char>,
}

impl<'a> Parser<'a> {
    fn list(&mut self) -> Result<Vec<Mailbox>, Unreadable> {
        let mut mailboxes = Vec::new();
        let mut in_group = false;
        // Words before a comma are a display name only if an address in angle brackets follows.
        let mut has_open_name = false;
        loop {
            let mut run = self.run()?;
            match run.delimiter {
                Some('>') => return Err(Unreadable::Malformed),
                Some(':') => {
                    require(!in_group && !run.has_at_sign)?;
                    in_group = true;
                    self.is_plain = false;
                }
                Some('<') => {
                    mailboxes.push(self.angle_address(&run)?);
                    has_open_name = false;
                    run = self.run()?;
                    require(!run.has_at_sign && matches!(run.delimiter, None | Some(',' | ';')))?;
                }
                _ if run.has_at_sign => {
                    require(!has_open_name)?;
                    mailboxes.push(self.addr_spec(run.text)?);
                }
                _ => {
                    has_open_name |= !run.is_blank;
                    self.is_plain = false;
                }
            }
            if mailboxes.len() > MAX_MAILBOXES {
                return Err(Unreadable::TooLarge);
            }
            match run.delimiter {
                None => return require(!has_open_name).map(|()| mailboxes),
                Some(';') => (in_group, self.is_plain) = (false, false),
                Some(_) => {}
            }
        }
    }

    fn run(&mut self) -> Result<Run<'a>, Unreadable> {
        let start = self.tokens.rest();
        let mut is_blank = true;
        let mut has_at_sign = false;
        loop {
            let (text, _) = start.split_at(start.len() - self.tokens.rest().len());
            let delimiter = match self.tokens.next() {
                None => None,
                Some(Token::Special(c @ (',' | ';' | ':' | '<' | '>'))) => Some(c),
                Some(Token::Gap) => continue,
                Some(token @ (Token::Special('@' | '.') | Token::Atom(_))) => {
                    has_at_sign |= token == Token::Special('@');
                    is_blank = false;
                    continue;
                }
                Some(Token::Quoted(_) | Token::Literal(_)) => {
                    is_blank = false;
                    continue;
                }
                // Allow `DOMAIN\user`. A backslash before a special is refused, since some read it
                // as an escape.
                Some(Token::Special('\\')) if self.tokens.rest().starts_with(char::is_alphanumeric) => {
                    continue;
                }
                Some(Token::Special(_) | Token::Unclosed(_)) => return Err(Unreadable::Malformed),
            };
            return Ok(Run { text, is_blank, has_at_sign, delimiter });
        }
    }

    /// Reads from after `<` to after `>`.
    fn angle_address(&mut self, name: &Run<'_>) -> Result<Mailbox, Unreadable> {
        let mut run = self.run()?;
        // `obs-route`: domains, each after an `@`, and then a colon.
        let mut in_route = false;
        while matches!(run.delimiter, Some(',' | ':')) {
            let first = Lexer::new(run.text).find(|token| *token != Token::Gap);
            require(matches!(first, None | Some(Token::Special('@'))))?;
            in_route = run.delimiter == Some(',');
            self.is_plain = false;
            run = self.run()?;
        }
        require(!in_route && run.delimiter == Some('>'))?;
        let mailbox = self.addr_spec(run.text)?;
        if name.has_at_sign {
            // Some programs take an unquoted address in the display name for the real one, so they
            // must match.
            let shown = self.addr_spec(name.text)?;
            require(shown.local.eq_ignore_ascii_case(&mailbox.local))?;
            require(shown.domain.eq_ignore_ascii_case(&mailbox.domain))?;
            self.is_plain = false;
        }
        Ok(mailbox)
    }

    fn addr_spec(&mut self, text: &str) -> Result<Mailbox, Unreadable> {
        let mut local = None;
        let mut part = String::new();
        let mut after_word = false;
        let mut after_gap = false;
        for token in Lexer::new(text) {
            if token == Token::Gap {
                after_gap = local.is_some() || !part.is_empty();
                continue;
            }
            self.is_plain &= !after_gap;
            let word = match (token, &local) {
                (Token::Special('@'), None) => {
                    local = Some(std::mem::take(&mut part));
                    None
                }
                (Token::Special('.'), _) => {
                    part.push('.');
                    None
                }
                (Token::Atom(word), _) => {
                    require(!word.contains(|c: char| c.is_whitespace() || c.is_control()))?;
                    Some(word)
                }
                (Token::Quoted(word), None) | (Token::Literal(word), Some(_)) => Some(word),
                _ => return Err(Unreadable::Malformed),
            };
            require(!(after_word && word.is_some()))?;
            after_word = word.is_some();
            if part.len() + word.map_or(0, str::len) > MAX_PART_BYTES {
                return Err(Unreadable::TooLarge);
            }
            part.push_str(word.unwrap_or_default());
        }
        let local = local.unwrap_or_default();
        let mut domain = part;
        if domain.ends_with('.') {
            domain.pop();
            self.is_plain = false;
        }
        require(!local.is_empty() && is_domain(&domain))?;
        Ok(Mailbox { local, domain })
    }
}

/// Whether `text` is a host name or address literal. This is stricter than RFC 5322, which allows
/// any atom as a label, because a person would take `bank.example!` for `bank.example`.
pub(super) fn is_domain(text: &str) -> bool {
    if let Some(literal) = text.strip_prefix('[').and_then(|t| t.strip_suffix(']')) {
        return literal.chars().all(|c| is_label_char(c) || ".:".contains(c));
    }
    let is_label = |label: &str| !label.is_empty() && label.chars().all(is_label_char);
    text.split('.').all(is_label)
}

pub(super) fn is_label_char(c: char) -> bool {
    if c.is_ascii() {
        c.is_ascii_alphanumeric() || matches!(c, '-' | '_')
    } else {
        !c.is_whitespace() && !c.is_control() && c != char::REPLACEMENT_CHARACTER
    }
}

fn require(condition: bool) -> Result<(), Unreadable> {
    condition.then_some(()).ok_or(Unreadable::Malformed)
}
