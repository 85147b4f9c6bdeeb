//! The names in HTML and CSS that the cleaner knows.

/// The elements that are kept.
#[rustfmt::skip]
pub(super) const ELEMENTS: &[&str] = &[
    "a", "abbr", "acronym", "address", "article", "aside", "b", "bdi", "bdo", "big", "blockquote",
    "br", "caption", "center", "cite", "code", "col", "colgroup", "data", "dd", "del", "details",
    "dfn", "dir", "div", "dl", "dt", "em", "fieldset", "figcaption", "figure", "font", "footer",
    "h1", "h2", "h3", "h4", "h5", "h6", "header", "hgroup", "hr", "i", "img", "ins", "kbd", "label",
    "legend", "li", "listing", "main", "mark", "menu", "nav", "nobr", "ol", "p", "picture", "pre",
    "q", "rb", "rp", "rt", "rtc", "ruby", "s", "samp", "section", "small", "span", "strike",
    "strong", "sub", "summary", "sup", "table", "tbody", "td", "tfoot", "th", "thead", "time", "tr",
    "tt", "u", "ul", "var", "wbr",
];

/// The elements whose content no mail program shows.
pub(super) const INVISIBLE: &[&str] = &["datalist", "noembed", "noframes", "style", "template", "title"];

/// The elements that are removed with their content, which would mislead as plain text.
#[rustfmt::skip]
pub(super) const OBJECTS: &[&str] = &[
    "applet", "area", "audio", "canvas", "dialog", "embed", "frame", "iframe", "input", "math",
    "meter", "noscript", "object", "progress", "script", "select", "svg", "v:imagedata", "video",
];

/// The attributes that are kept on every element.
#[rustfmt::skip]
pub(super) const ATTRIBUTES: &[&str] = &[
    "align", "bgcolor", "border", "bordercolor", "cellpadding", "cellspacing", "class", "clear",
    "color", "colspan", "dir", "face", "frame", "headers", "height", "hidden", "hspace", "id",
    "lang", "noshade", "nowrap", "open", "reversed", "role", "rowspan", "rules", "scope", "size",
    "span", "start", "style", "title", "type", "valign", "value", "vspace", "width",
];

/// The schemes of the links that a reader can follow.
pub(super) const LINK_SCHEMES: &[&str] = &["ftp", "http", "https", "mailto", "sip", "sms", "tel", "webcal"];

/// The CSS properties that are kept, by the first word of their name.
#[rustfmt::skip]
pub(super) const PROPERTIES: &[&str] = &[
    "align", "all", "aspect", "background", "block", "border", "bottom", "box", "break", "caption",
    "clear", "clip", "color", "column", "columns", "container", "content", "counter", "direction",
    "display", "empty", "flex", "float", "font", "gap", "grid", "height", "hyphens", "inline",
    "inset", "justify", "left", "letter", "line", "list", "margin", "max", "min", "object",
    "opacity", "order", "outline", "overflow", "padding", "page", "place", "position", "quotes",
    "right", "rotate", "row", "scale", "tab", "table", "text", "top", "transform", "translate",
    "unicode", "vertical", "visibility", "white", "width", "word", "writing", "z", "zoom",
];

/// The removed properties that can hide or reveal text. Others, such as Word's `mso-`, go without notice.
#[rustfmt::skip]
pub(super) const HIDING_PROPERTIES: &[&str] = &[
    "animation", "backdrop", "backface", "contain", "filter", "mask", "mix", "offset",
];

/// The CSS functions and functional selectors that are kept. None of them takes a URL.
#[rustfmt::skip]
pub(super) const FUNCTIONS: &[&str] = &[
    "attr", "calc", "circle", "clamp", "color", "color-mix", "counter", "counters", "dir", "has",
    "hsl", "hsla", "hwb", "inset", "is", "lab", "lang", "lch", "linear-gradient", "matrix", "max",
    "min", "minmax", "not", "nth-child", "nth-last-child", "nth-last-of-type", "nth-of-type",
    "oklab", "oklch", "polygon", "radial-gradient", "rect", "repeat", "rgb", "rgba", "rotate",
    "scale", "scalex", "scaley", "translate", "translatex", "translatey", "var", "where",
];

/// The fonts that draw a letter as another sign. Without the first, "µg" reads "mg".
pub(super) const SYMBOL_FONTS: &[&str] = &["symbol", "webdings", "wingdings"];

/// Whether an element has a prefix, as Word's `<o:p>` has. It is kept for its style, and does nothing
/// in a browser.
pub(super) fn is_office_element(name: &str) -> bool {
    let is_word = |word: &str| word.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-');
    name.split_once(':').is_some_and(|(prefix, local)| prefix.len() <= 4 && is_word(prefix) && is_word(local))
}
