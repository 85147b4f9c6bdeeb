//! A small YAML writer. Unlike a serializer, it keeps short lists and rules on one line as the
//! manual does, and it can print a document as a comment.
use std::fmt::{self, Write};

/// The width up to which a list or map is written on one line.
const LINE_WIDTH: usize = 110;
/// The words that YAML would read as something other than text.
const KEYWORDS: [&str; 9] = ["true", "false", "null", "yes", "no", "on", "off", "y", "n"];

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Value {
    Text(String),
    Number(u64),
    Flag(bool),
    List(Vec<Value>),
    Map(Fields),
}

/// The fields of a map, in the order in which they are written.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Fields(Vec<(String, Value)>);

impl Fields {
    pub(crate) fn document(kind: &str, name: &str) -> Self {
        Self::default().with("kind", kind).with("name", name)
    }

    pub(crate) fn with(mut self, name: &str, value: impl Into<Value>) -> Self {
        self.0.push((name.to_owned(), value.into()));
        self
    }

    pub(crate) fn with_some(self, name: &str, value: Option<impl Into<Value>>) -> Self {
        match value {
            Some(value) => self.with(name, value),
            None => self,
        }
    }

    pub(crate) fn and(mut self, more: Self) -> Self {
        self.0.extend(more.0);
        self
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Value> {
        self.0.iter().find_map(|(field, value)| (field == name).then_some(value))
    }

    pub(crate) fn get_mut(&mut self, name: &str) -> Option<&mut Value> {
        self.0.iter_mut().find_map(|(field, value)| (field == name).then_some(value))
    }

    /// Returns the value of a field if that is text, and otherwise an empty text.
    pub(crate) fn text(&self, name: &str) -> &str {
        match self.get(name) {
            Some(Value::Text(text)) => text,
            _ => "",
        }
    }

    /// Replaces a field, or adds it at the end.
    pub(crate) fn set(&mut self, name: &str, value: impl Into<Value>) {
        match self.get_mut(name) {
            Some(present) => *present = value.into(),
            None => self.0.push((name.to_owned(), value.into())),
        }
    }

    /// Calls `visit` for this map, and for each one inside it.
    pub(crate) fn for_each_map(&mut self, visit: &mut impl FnMut(&mut Self)) {
        visit(self);
        self.0.iter_mut().for_each(|(_, value)| value.for_each_map(visit));
    }

    /// Returns `None` if there are no fields.
    pub(crate) fn non_empty(self) -> Option<Self> {
        (!self.0.is_empty()).then_some(self)
    }

    /// Returns the fields as a YAML document.
    pub(crate) fn to_yaml(&self) -> String {
        let mut text = String::new();
        self.write_block(&mut text, "", "");
        text
    }

    /// Checks these fields as a policy document, and returns the reason if it is not valid.
    pub(crate) fn check(&self) -> Result<(), String> {
        let parsed = sealane_policy::parse_with_passwords(self.to_yaml(), "");
        parsed.map(drop).map_err(|error| {
            // The place of the error is in a text that the user never sees.
            let error = error.to_string();
            let reason = error.split_once("\": ").map(|(_, reason)| reason);
            reason.unwrap_or(&error).to_owned()
        })
    }

    /// Writes a line for each field. The first begins with `first`, and the others with `indent`.
    fn write_block(&self, out: &mut String, first: &str, indent: &str) {
        for (n, (name, value)) in self.0.iter().enumerate() {
            let head = format!("{}{}:", if n == 0 { first } else { indent }, Scalar(name));
            let line = format!("{head} {value}\n");
            let inner = format!("{indent}  ");
            match value {
                Value::Map(fields) if line.len() > LINE_WIDTH => {
                    *out += &format!("{head}\n");
                    fields.write_block(out, &inner, &inner);
                }
                Value::List(items) if line.len() > LINE_WIDTH || name == "rules" => {
                    *out += &format!("{head}\n");
                    items.iter().for_each(|item| item.write_item(out, &inner));
                }
                _ => *out += &line,
            }
        }
    }
}

impl Value {
    pub(crate) fn list(items: impl IntoIterator<Item = impl Into<Self>>) -> Self {
        Self::List(items.into_iter().map(Into::into).collect())
    }

    fn for_each_map(&mut self, visit: &mut impl FnMut(&mut Fields)) {
        match self {
            Self::Map(fields) => fields.for_each_map(visit),
            Self::List(items) => items.iter_mut().for_each(|item| item.for_each_map(visit)),
            Self::Text(_) | Self::Number(_) | Self::Flag(_) => {}
        }
    }

    /// Whether this is a map with such a field, or a list with such a map.
    pub(crate) fn has_field(&self, name: &str) -> bool {
        match self {
            Self::Map(Fields(fields)) => fields.iter().any(|(field, _)| field == name),
            Self::List(items) => items.iter().any(|item| item.has_field(name)),
            _ => false,
        }
    }

    fn write_item(&self, out: &mut String, indent: &str) {
        let line = format!("{indent}- {self}\n");
        match self {
            Self::Map(fields) if line.len() > LINE_WIDTH => {
                fields.write_block(out, &format!("{indent}- "), &format!("{indent}  "));
            }
            _ => *out += &line,
        }
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(text) => Scalar(text).fmt(f),
            Self::Number(number) => number.fmt(f),
            Self::Flag(flag) => flag.fmt(f),
            Self::List(items) => {
                let items: Vec<String> = items.iter().map(Self::to_string).collect();
                write!(f, "[{}]", items.join(", "))
            }
            Self::Map(Fields(fields)) => {
                let field = |(name, value): &(String, Self)| format!("{}: {value}", Scalar(name));
                let fields: Vec<String> = fields.iter().map(field).collect();
                write!(f, "{{ {} }}", fields.join(", "))
            }
        }
    }
}

/// Text that is written with quotes unless it is certain to be read as the same text without.
struct Scalar<'a>(&'a str);

impl fmt::Display for Scalar<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_safe = |c: char| c.is_ascii_alphanumeric() || "._-@/+".contains(c);
        if self.0.starts_with(|c: char| c.is_ascii_alphabetic() || c == '/')
            && self.0.chars().all(is_safe)
            && !KEYWORDS.iter().any(|k| k.eq_ignore_ascii_case(self.0))
        {
            return f.write_str(self.0);
        }
        f.write_char('"')?;
        for c in self.0.chars() {
            match c {
                '"' | '\\' => write!(f, "\\{c}")?,
                '\n' => f.write_str("\\n")?,
                c if c == ' ' || c.is_ascii_graphic() || c.is_alphanumeric() => f.write_char(c)?,
                c => write!(f, "\\U{:08X}", u32::from(c))?,
            }
        }
        f.write_char('"')
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Self::Text(text.to_owned())
    }
}

impl From<String> for Value {
    fn from(text: String) -> Self {
        Self::Text(text)
    }
}

impl From<&String> for Value {
    fn from(text: &String) -> Self {
        Self::Text(text.clone())
    }
}

impl From<u64> for Value {
    fn from(number: u64) -> Self {
        Self::Number(number)
    }
}

impl From<bool> for Value {
    fn from(flag: bool) -> Self {
        Self::Flag(flag)
    }
}

impl From<Fields> for Value {
    fn from(fields: Fields) -> Self {
        Self::Map(fields)
    }
}

/// A policy file under construction.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct PolicyFile {
    pub(crate) documents: Vec<Fields>,
    drafts: Vec<String>,
}

impl PolicyFile {
    pub(crate) fn add(&mut self, document: &Fields) {
        self.documents.push(document.clone());
    }

    /// Adds a document as a comment, which the user has to complete or review.
    pub(crate) fn add_draft(&mut self, advice: &str, document: &Fields) {
        let text = document.to_yaml();
        let lines: String = text.lines().map(|line| format!("# {line}\n")).collect();
        self.drafts.push(format!("\n## {advice}\n# ---\n{lines}"));
    }

    pub(crate) fn documents_text(&self) -> String {
        self.documents.iter().map(Fields::to_yaml).collect::<Vec<_>>().join("---\n")
    }

    pub(crate) fn drafts_text(&self) -> String {
        self.drafts.concat()
    }
}
