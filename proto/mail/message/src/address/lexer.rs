//! The tokens of a structured field (RFC 5322 section 3.2).

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Token<'a> {
    Atom(&'a str),
    /// A quoted string, with its quotes.
    Quoted(&'a str),
    /// A domain literal, with its brackets.
    Literal(&'a str),
    /// One of the RFC's `specials` that is not the start of a longer token.
    Special(char),
    /// White space, or a comment.
    Gap,
    /// The rest of the text, from a quote or parenthesis that is never closed.
    Unclosed(&'a str),
}

#[derive(Debug, Clone)]
pub(super) struct Lexer<'a> {
    rest: &'a str,
    /// Whether quotes and parentheses delimit quoted strings and comments.
    has_pairs: bool,
}

impl<'a> Lexer<'a> {
    pub(super) fn new(text: &'a str) -> Self {
        Self { rest: text, has_pairs: true }
    }

    /// Creates a lexer that treats quotes and parentheses as ordinary special characters.
    pub(super) fn without_pairs(text: &'a str) -> Self {
        Self { rest: text, has_pairs: false }
    }

    pub(super) fn rest(&self) -> &'a str {
        self.rest
    }

    fn take_bytes(&mut self, length: usize) -> &'a str {
        let taken;
        (taken, self.rest) = self.rest.split_at(length);
        taken
    }
}

impl<'a> Iterator for Lexer<'a> {
    type Item = Token<'a>;

    fn next(&mut self) -> Option<Token<'a>> {
        let bytes = self.rest.as_bytes();
        let first = *bytes.first()?;
        if self.has_pairs && matches!(first, b'"' | b'(') {
            let Some(length) = enclosed_length(bytes) else {
                return Some(Token::Unclosed(self.take_bytes(bytes.len())));
            };
            let text = self.take_bytes(length);
            return Some(match first {
                b'"' => Token::Quoted(text),
                _ => Token::Gap,
            });
        }
        if let Some(length) = literal_length(bytes) {
            return Some(Token::Literal(self.take_bytes(length)));
        }
        if first.is_ascii_whitespace() {
            self.rest = self.rest.trim_ascii_start();
            return Some(Token::Gap);
        }
        if is_special(first) {
            self.take_bytes(1);
            return Some(Token::Special(char::from(first)));
        }
        let is_atom_byte = |b: &&u8| !is_special(**b) && !b.is_ascii_whitespace();
        let length = bytes.iter().take_while(is_atom_byte).count();
        Some(Token::Atom(self.take_bytes(length)))
    }
}

fn is_special(byte: u8) -> bool {
    b"()<>[]:;@\\,.\"".contains(&byte)
}

/// The length of the quoted string or comment that `bytes` begins with. Comments nest.
fn enclosed_length(bytes: &[u8]) -> Option<usize> {
    let mut bytes = bytes.iter().enumerate();
    let is_comment = *bytes.next()?.1 == b'(';
    let mut depth = 0_usize;
    while let Some((at, byte)) = bytes.next() {
        match (byte, is_comment) {
            (b'\\', _) => _ = bytes.next(),
            (b'(', true) => depth += 1,
            (b')', true) if depth > 0 => depth -= 1,
            (b')', true) | (b'"', false) => return Some(at + 1),
            _ => {}
        }
    }
    None
}

/// The length of the domain literal that `bytes` begins with. Many programs do not know literals, so
/// one must not contain what they would take for an address, or for the start of a string.
fn literal_length(bytes: &[u8]) -> Option<usize> {
    let inside = bytes.strip_prefix(b"[")?;
    let mut depth = 0_usize;
    for (at, byte) in inside.iter().enumerate() {
        match byte {
            b']' => return (depth == 0).then_some(at + 2),
            b'(' => depth += 1,
            b')' => depth = depth.checked_sub(1)?,
            b'[' | b'"' | b'<' | b'>' | b'@' | b'\\' => break,
            _ => {}
        }
    }
    None
}
