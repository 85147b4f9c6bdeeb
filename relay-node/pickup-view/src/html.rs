//! Cleans one HTML part with ammonia.
//!
//! Several parts share a document. So each gets the elements `mail-html` and `mail-body` in place of
//! its own root and body, inside a `mail-part` to which its style sheets are confined.
mod css;
mod inventory;
mod survey;
mod vocabulary;

pub(crate) use survey::Budget;

use crate::{Omission, Omissions};
use ammonia::{Builder, Url};
use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet, HashMap},
};
use vocabulary::{ATTRIBUTES, ELEMENTS, INVISIBLE, LINK_SCHEMES, OBJECTS};

/// The text that stands where a limit has ended a part.
pub(crate) const CUT_MARK: &str = "[…]";

pub(crate) struct Cleaned {
    pub(crate) html: String,
    pub(crate) has_doctype: bool,
}

/// Cleans as much of the part with this number as `budget` allows. `resolve` gives the URL of an image.
/// Returns `None` if the part has nothing to show.
pub(crate) fn clean(
    source: &str,
    number: usize,
    mut resolve: impl FnMut(&str) -> Option<String>,
    budget: &mut Budget,
    omissions: &mut Omissions,
) -> Option<Cleaned> {
    let (affordable, mut found) = survey::run(source, budget);
    omissions.append(&mut found.omissions);
    if !found.has_content {
        return None;
    }
    let mut images = HashMap::new();
    for source in found.image_sources {
        if let Some(url) = resolve(&source) {
            images.insert(source, url);
        } else {
            omissions.insert(Omission::Image);
        }
    }
    let mut cleaner = cleaner(images);
    let unknown = found.unknown_elements.iter().map(String::as_str);
    cleaner.add_tags(unknown.filter(|name| vocabulary::is_office_element(name)));
    if drops_content(&cleaner, &found.unknown_elements) {
        omissions.insert(Omission::Object);
    }

    let scope = format!("mail-part.n{number}");
    let mut pieces = vec![format!("<mail-part class=\"n{number}\"><style>")];
    for sheet in [body_colours(&found.body)].into_iter().chain(found.style_sheets) {
        let sheet = css::style_sheet(&sheet, &scope, &mut budget.css_bytes, omissions);
        if inventory::declares_symbol_font(&sheet) {
            omissions.insert(Omission::Characters);
        }
        pieces.push(sheet);
    }
    pieces.extend([
        "</style>".to_owned(),
        start_tag("mail-html", &found.root, omissions),
        start_tag("mail-body", &found.body, omissions),
        cleaner.clean(affordable).to_string(),
    ]);
    pieces.extend((affordable.len() < source.len()).then(|| CUT_MARK.to_owned()));
    pieces.push("</mail-body></mail-html></mail-part>".to_owned());
    Some(Cleaned { html: pieces.concat(), has_doctype: found.has_doctype })
}

/// Returns a cleaner that replaces the sources in `images`, and removes all others.
fn cleaner<'a>(images: HashMap<String, String>) -> Builder<'a> {
    let mut cleaner = Builder::empty();
    cleaner
        .add_tags(ELEMENTS)
        .add_clean_content_tags(INVISIBLE.iter().chain(OBJECTS))
        .add_generic_attributes(ATTRIBUTES)
        // Selectors may refer to these.
        .add_generic_attribute_prefixes(["aria-", "data-"])
        .tag_attributes([("a", ["href", "name"].into()), ("img", ["src", "alt"].into())].into())
        .add_url_schemes(["cid", "data", "file"])
        .set_tag_attribute_value("a", "target", "_blank")
        .attribute_filter(move |_, attribute, value| match attribute {
            "src" => images.get(value).cloned().map(Cow::Owned),
            "href" => is_link(value).then_some(value.into()),
            // The inventory has noted what this removes.
            "style" => Some(css::style_attribute(value, &mut Omissions::new()).into()),
            _ => Some(value.into()),
        });
    cleaner
}

fn is_link(target: &str) -> bool {
    target.starts_with('#') || Url::parse(target).is_ok_and(|url| LINK_SCHEMES.contains(&url.scheme()))
}

/// Whether one of these elements is removed with its text. ammonia does that to the names of SVG and
/// MathML, such as `<list>`, and does not export its tables.
fn drops_content(cleaner: &Builder<'_>, elements: &BTreeSet<String>) -> bool {
    let probe: String = elements.iter().map(|name| format!("<{name}>?</{name}>")).collect();
    cleaner.clean(&probe).to_string().matches('?').count() < elements.len()
}

/// Returns the rules for the colour attributes of `<body>`, which mean nothing on another element.
fn body_colours(attributes: &BTreeMap<String, String>) -> String {
    let rule = |(attribute, property): (&str, &str)| {
        let colour = attributes.get(attribute)?;
        let is_bare = colour.bytes().all(|b| b.is_ascii_hexdigit());
        Some(format!("body{{{property}:{}{colour}}}", if is_bare { "#" } else { "" }))
    };
    [("bgcolor", "background"), ("text", "color")].into_iter().filter_map(rule).collect()
}

fn start_tag(element: &str, attributes: &BTreeMap<String, String>, omissions: &mut Omissions) -> String {
    let mut tag = format!("<{element}");
    for (name, value) in attributes {
        let value = match name.as_str() {
            "class" | "dir" | "id" | "lang" => value,
            "style" => &css::style_attribute(value, omissions),
            _ => continue,
        };
        tag.extend([" ", name, "=\"", &escape(value), "\""]);
    }
    tag + ">"
}

/// Escapes a text, or the value of an attribute in double quotes.
pub(crate) fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('"', "&#34;")
}
