//! What an HTML part contains that ammonia drops without saying so.
use super::{
    css, is_link,
    vocabulary::{ELEMENTS, INVISIBLE, OBJECTS, SYMBOL_FONTS, is_office_element},
};
use crate::{Omission, Omissions};
use html5ever::{
    Attribute,
    tokenizer::{StartTag, Tag, Token},
};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(super) struct Inventory {
    pub(super) has_doctype: bool,
    /// Whether there is any text or image.
    pub(super) has_content: bool,
    /// The attributes of `<html>` and of `<body>`.
    pub(super) root: BTreeMap<String, String>,
    pub(super) body: BTreeMap<String, String>,
    pub(super) style_sheets: Vec<String>,
    pub(super) image_sources: BTreeSet<String>,
    pub(super) unknown_elements: BTreeSet<String>,
    pub(super) omissions: Omissions,
    text: TextRole,
}

/// What the text after the latest tag is.
#[derive(Default, PartialEq)]
enum TextRole {
    #[default]
    Content,
    StyleSheet,
    Title,
}

impl Inventory {
    pub(super) fn note(&mut self, token: &Token) {
        match token {
            Token::DoctypeToken(_) => self.has_doctype = true,
            Token::TagToken(tag) => {
                self.text = TextRole::Content;
                if tag.kind == StartTag {
                    self.note_element(tag);
                }
            }
            Token::CharacterTokens(text) => match (&self.text, self.style_sheets.last_mut()) {
                (TextRole::Content, _) => self.has_content |= !text.trim().is_empty(),
                (TextRole::StyleSheet, Some(sheet)) => sheet.push_str(text),
                _ => {}
            },
            // An element that was never closed has swallowed the rest.
            Token::EOFToken if self.text != TextRole::Content => self.omit(Omission::Damaged),
            _ => {}
        }
    }

    pub(super) fn omit(&mut self, omission: Omission) {
        self.omissions.insert(omission);
    }

    fn note_element(&mut self, tag: &Tag) {
        let get = |name| attribute(&tag.attrs, name);
        if let Some(style) = get("style") {
            css::style_attribute(style, &mut self.omissions);
        }
        if get("background").is_some_and(|url| !url.is_empty()) {
            self.omit(Omission::Image);
        }
        match &*tag.name {
            "html" => add_missing(&mut self.root, tag),
            "body" => add_missing(&mut self.body, tag),
            "title" => self.text = TextRole::Title,
            "style" => {
                self.text = TextRole::StyleSheet;
                // The end of a style sheet closes its blocks.
                let condition = get("media").map(|media| format!("@media {media}{{"));
                self.style_sheets.push(condition.unwrap_or_default());
            }
            "link" if get("rel").is_some_and(|rel| rel.eq_ignore_ascii_case("stylesheet")) => {
                self.omit(Omission::Style)
            }
            "img" | "image" => {
                self.has_content = true;
                self.image_sources.insert(get("src").unwrap_or_default().to_owned());
            }
            "a" if get("href").is_some_and(|url| !url.is_empty() && !is_link(url)) => self.omit(Omission::Link),
            // Their text stays.
            "button" | "form" | "textarea" => self.omit(Omission::Object),
            "plaintext" | "xmp" => self.omit(Omission::Style),
            "base" | "head" | "link" | "meta" => {}
            name if ELEMENTS.contains(&name) || INVISIBLE.contains(&name) => {}
            name if OBJECTS.contains(&name) => self.omit(Omission::Object),
            name => {
                let is_styled = ["class", "hidden", "id", "style"].into_iter().any(|a| get(a).is_some());
                if is_styled && !is_office_element(name) {
                    self.omit(Omission::Style);
                }
                self.unknown_elements.insert(name.to_owned());
            }
        }
    }
}

fn attribute<'a>(attributes: &'a [Attribute], name: &str) -> Option<&'a str> {
    let found = attributes.iter().find(|a| &*a.name.local == name);
    found.map(|a| &*a.value)
}

fn add_missing(attributes: &mut BTreeMap<String, String>, tag: &Tag) {
    for Attribute { name, value } in &tag.attrs {
        attributes.entry(name.local.to_string()).or_insert_with(|| value.to_string());
    }
}

/// Whether the first font that an element's attributes name is a symbol font.
pub(super) fn sets_symbol_font(attributes: &[Attribute]) -> bool {
    attribute(attributes, "style").is_some_and(declares_symbol_font)
        || attribute(attributes, "face").is_some_and(|face| is_symbol_font(&face.to_ascii_lowercase()))
}

pub(super) fn declares_symbol_font(css: &str) -> bool {
    let css = css.to_ascii_lowercase();
    let declarations = css.split([';', '{']);
    declarations.filter_map(|d| d.trim().strip_prefix("font-family")).any(is_symbol_font)
}

fn is_symbol_font(families: &str) -> bool {
    let first = families.trim_start_matches(|c: char| !c.is_alphabetic());
    SYMBOL_FONTS.iter().any(|font| first.starts_with(font))
}

/// Whether a text in a symbol font is more than the bullet of one of Word's lists.
pub(super) fn needs_its_font(text: &str) -> bool {
    text.contains(|c: char| !c.is_whitespace() && !matches!(c, '·' | '§'))
}
