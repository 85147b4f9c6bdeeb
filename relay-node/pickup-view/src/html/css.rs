//! Keeps the CSS that lays out, marks or hides text, and nothing that loads.
//!
//! ammonia filters only `style` attributes, and does not tell what it removed. The output here is
//! written anew from cssparser's tokens. Its blocks are balanced and it has no `<`, so it cannot leave
//! its rule or its element. cssparser limits the depth of blocks.
use super::vocabulary::{FUNCTIONS, HIDING_PROPERTIES, PROPERTIES};
use crate::{Omission, Omissions};
use cssparser::{Delimiter, ParseError, Parser, ToCss, Token};

type Parsed<T> = Result<T, ParseError<()>>;

/// Cleans the value of a `style` attribute.
pub(super) fn style_attribute(source: &str, omissions: &mut Omissions) -> String {
    let mut writer = Writer { out: String::new(), max_bytes: usize::MAX, omissions };
    writer.declarations(&mut Parser::new(source));
    writer.out
}

/// Cleans a style sheet, and confines it to the descendants of the selector `scope`.
pub(super) fn style_sheet(source: &str, scope: &str, bytes_left: &mut usize, omissions: &mut Omissions) -> String {
    let mut writer = Writer { out: String::new(), max_bytes: *bytes_left, omissions };
    writer.rules(&mut Parser::new(source), scope);
    *bytes_left = bytes_left.saturating_sub(writer.out.len());
    writer.out
}

fn refused<T>() -> Parsed<T> {
    Err(ParseError::unexpected_token())
}

#[derive(Clone, Copy, PartialEq)]
enum Context {
    Selector,
    Value,
}

struct Writer<'a> {
    out: String,
    max_bytes: usize,
    omissions: &'a mut Omissions,
}

impl Writer<'_> {
    /// Takes back what `write` has written if it fails, and notes the loss.
    fn attempt(&mut self, write: impl FnOnce(&mut Self) -> Parsed<()>) {
        let length = self.out.len();
        if write(self).is_err() {
            self.out.truncate(length);
            self.omissions.insert(Omission::Style);
        }
    }

    fn rules(&mut self, input: &mut Parser<'_>, scope: &str) {
        loop {
            input.skip_whitespace();
            let start = input.state();
            match input.next().cloned() {
                Err(_) => return,
                Ok(Token::CDO | Token::CDC) => {}
                Ok(Token::AtKeyword(name)) => self.attempt(|w| w.at_rule(&name.to_ascii_lowercase(), input, scope)),
                Ok(_) => {
                    input.reset(&start);
                    self.attempt(|w| w.style_rule(input, scope));
                }
            }
        }
    }

    fn at_rule(&mut self, name: &str, input: &mut Parser<'_>, scope: &str) -> Parsed<()> {
        let start = self.out.len();
        self.out.extend(["@", name, " "]);
        let end = Delimiter::CurlyBracketBlock | Delimiter::Semicolon;
        let prelude = input.parse_until_before(end, |i| match name {
            "media" | "supports" => self.tokens(i, Context::Value),
            _ => refused(),
        });
        let block = input.expect_curly_bracket_block();
        // The letter is always shown on white, where colours for a dark ground could not be read.
        let condition = self.out[start..].to_ascii_lowercase();
        let is_for_dark =
            condition.contains("dark") && ![",", "not ", " or "].iter().any(|word| condition.contains(word));
        if is_for_dark || matches!(name, "charset" | "font-face" | "keyframes" | "list" | "namespace" | "page") {
            self.out.truncate(start);
            return Ok(());
        }
        prelude?;
        block?;
        self.block(input, |w, i| w.rules(i, scope))
    }

    fn style_rule(&mut self, input: &mut Parser<'_>, scope: &str) -> Parsed<()> {
        let selectors = input.parse_until_before(Delimiter::CurlyBracketBlock, |list| {
            list.parse_comma_separated(|selector| {
                self.out.extend([scope, " "]);
                let start = self.out.len();
                self.tokens(selector, Context::Selector)?;
                self.out.push(',');
                // These would select the scope itself, or its siblings.
                if self.out[start..].trim_start().starts_with([',', '+', '~']) { refused() } else { Ok(()) }
            })
        });
        input.expect_curly_bracket_block()?;
        selectors?;
        self.out.pop();
        self.block(input, Self::declarations)
    }

    fn block(&mut self, input: &mut Parser<'_>, write: impl FnOnce(&mut Self, &mut Parser<'_>)) -> Parsed<()> {
        input.parse_nested_block(|inner| {
            self.out.push('{');
            write(self, inner);
            self.out.push('}');
            Ok(())
        })
    }

    fn declarations(&mut self, input: &mut Parser<'_>) {
        while !input.is_exhausted() {
            self.attempt(|w| input.parse_until_after(Delimiter::Semicolon, |i| w.declaration(i)));
        }
    }

    fn declaration(&mut self, input: &mut Parser<'_>) -> Parsed<()> {
        let name = input.expect_ident_cloned().unwrap_or_default();
        let lower = name.to_ascii_lowercase();
        let family = lower.trim_start_matches("-webkit-").split('-').next().unwrap_or_default();
        let is_kept = PROPERTIES.contains(&family) || name.starts_with("--");
        if is_kept && input.try_parse(Parser::expect_colon).is_ok() {
            self.token(&Token::Ident(name))?;
            self.out.push(':');
            self.tokens(input, Context::Value)?;
            self.out.push(';');
            return Ok(());
        }
        // A browser would ignore the rest too, unless it is a nested rule.
        let mut matters = HIDING_PROPERTIES.contains(&family);
        while let Ok(token) = input.next() {
            matters |= *token == Token::CurlyBracketBlock;
        }
        if matters { refused() } else { Ok(()) }
    }

    fn tokens(&mut self, input: &mut Parser<'_>, context: Context) -> Parsed<()> {
        while let Ok(token) = input.next_including_whitespace_and_comments().cloned() {
            match &token {
                // Dropping a comment would join the tokens around it into a new one.
                Token::WhiteSpace(_) | Token::Comment(_) => self.out.push(' '),
                Token::UnquotedUrl(_) => self.omit_image(),
                Token::Function(name) => match name.to_ascii_lowercase().as_str() {
                    "url" => self.omit_image(),
                    name if FUNCTIONS.contains(&name) => self.nested(&token, input, context, ')')?,
                    _ => return refused(),
                },
                Token::ParenthesisBlock => self.nested(&token, input, context, ')')?,
                Token::SquareBracketBlock => self.nested(&token, input, Context::Value, ']')?,
                Token::Ident(name) if context == Context::Selector && !self.out.ends_with('.') => {
                    match name.to_ascii_lowercase().as_str() {
                        root @ ("html" | "body") => self.out.extend(["mail-", root]),
                        "root" if self.out.ends_with(':') => self.out.push_str("is(mail-html)"),
                        _ => self.token(&token)?,
                    }
                }
                _ => self.token(&token)?,
            }
            if self.out.len() > self.max_bytes {
                return refused();
            }
        }
        Ok(())
    }

    /// Replaces a URL. The rest of its declaration stays, because white text needs its background colour.
    fn omit_image(&mut self) {
        self.out.push_str(" none ");
        self.omissions.insert(Omission::Image);
    }

    fn nested(&mut self, opening: &Token<'_>, input: &mut Parser<'_>, context: Context, closing: char) -> Parsed<()> {
        self.token(opening)?;
        input.parse_nested_block(|inner| self.tokens(inner, context))?;
        self.out.push(closing);
        Ok(())
    }

    fn token(&mut self, token: &Token<'_>) -> Parsed<()> {
        let text = token.to_css_string();
        match token {
            Token::QuotedString(_) => self.out.push_str(&text.replace('<', "\\3c ")),
            Token::AtKeyword(_) | Token::CurlyBracketBlock | Token::Delim('\\') | Token::Semicolon => return refused(),
            _ if token.is_parse_error() || text.contains('<') => return refused(),
            _ => self.out.push_str(&text),
        }
        Ok(())
    }
}
