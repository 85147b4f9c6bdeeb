//! Turns YAML parser errors into messages that tell the author how to fix the file.
use crate::{YamlError, closest_name, keys::field_at, text::is_odd_space};
use serde::de::DeserializeOwned;
use serde_saphyr::{Error, ExternalMessageSource, MessageFormatter, UserMessageFormatter, granit_parser::ErrorKind};

/// The maximum number of scalars, lists and maps in a document. An alias with one member takes three, so
/// a Domain reaches its size limit first.
const MAX_NODES: usize = 1_000_000;

/// Deserialises one document. Line numbers in errors are relative to `text`.
pub(crate) fn parse<T: DeserializeOwned>(text: &str) -> Result<T, YamlError> {
    let budget = serde_saphyr::budget! { max_nodes: MAX_NODES, max_events: 2 * MAX_NODES };
    let options = serde_saphyr::options! { budget: budget };
    serde_saphyr::from_str_with_options(text, options).map_err(|e| {
        let at = e.location().map(|l| (l.line(), l.column()));
        let e = innermost(&e);
        let field = match e {
            Error::SerdeMissingField { field, .. } => Some((*field).to_owned()),
            Error::SerdeUnknownField { field, .. } => Some(field.clone()),
            _ => at.and_then(|(line, column)| field_at(text, line, column)),
        };
        let hint = at.and_then(|(line, column)| hint(e, text, line, column));
        YamlError { line: at.map(|(line, _)| line), field, reason: hint.unwrap_or_else(|| reason(e)) }
    })
}

fn innermost(e: &Error) -> &Error {
    match e.without_snippet() {
        Error::AliasError { error, .. } => innermost(error),
        other => other,
    }
}

fn reason(e: &Error) -> String {
    let either = |names: &[&str]| match names {
        [one] => format!("write {one}"),
        many => format!("write one of {}", many.join(", ")),
    };
    let instead = |given: &str, known: &[&'static str]| match closest_name(given, known.iter().copied()) {
        Some(name) => format!("write {name}"),
        None => either(known),
    };
    match e {
        Error::SerdeMissingField { .. } => "is missing".to_owned(),
        Error::Eof { .. } => "is empty".to_owned(),
        Error::SerdeUnknownField { field, .. } if field.contains(':') => NO_SPACE.to_owned(),
        Error::SerdeUnknownField { field, expected, .. } => {
            format!("unknown field `{field}`: {}", instead(field, expected))
        }
        Error::SerdeUnknownVariant { variant, expected, .. } => {
            format!("{variant:?} is unknown: {}", instead(variant, expected))
        }
        Error::DuplicateMappingKey { key: Some(key), .. } if key == "kind" || key == "name" => {
            format!("{key:?} stands there twice: if another document begins here, put a line with --- above it")
        }
        Error::DuplicateMappingKey { key: Some(key), .. } => format!("{key:?} stands there twice"),
        Error::NullIntoString { .. } => "has no value: write one (null and ~ in quotes, if they are meant)".to_owned(),
        Error::Unexpected { expected, .. } => match *expected {
            "mapping start" => "needs fields of its own, such as { key: value }".to_owned(),
            "sequence start" => "needs a list, such as [one, another]".to_owned(),
            "string scalar" => "needs one value, no list and no fields".to_owned(),
            other => format!("needs a {other}"),
        },
        Error::UnexpectedValueForUnitEnumVariant { .. } | Error::ExternallyTaggedEnumExpectedScalarOrMapping { .. } => {
            "needs plain text, no list and no fields".to_owned()
        }
        Error::InvalidScalar { ty, .. } => match *ty {
            "boolean" => "write true or false".to_owned(),
            whole if whole.starts_with(['u', 'i']) => "needs a number within its limits".to_owned(),
            other => format!("is no {other}"),
        },
        Error::ExternalMessage { source, .. } if is_misplaced(source) => {
            "does not stand in line with its neighbours: look at the indentation here and above".to_owned()
        }
        other => {
            let text = UserMessageFormatter.format_message(other);
            text.replace(char::is_control, " ")
        }
    }
}

const NO_SPACE: &str = "a key is followed by a colon and a space";

/// Whether the error is typical of wrong indentation.
fn is_misplaced(source: &ExternalMessageSource) -> bool {
    let ExternalMessageSource::Parser(e) = source else {
        return false;
    };
    matches!(
        e.kind(),
        ErrorKind::ExpectedBlockMappingKey | ErrorKind::MappingValueNotAllowed | ErrorKind::InvalidIndentation
    )
}

/// Whether a line lacks the space after its key, as in `host:smtp.example`.
fn lacks_space(line: &str) -> bool {
    let parts = line.trim_start().split_once(':');
    parts.is_some_and(|(key, value)| {
        let is_key = !key.is_empty() && key.chars().all(char::is_alphanumeric);
        is_key && value.starts_with(|c: char| !c.is_whitespace())
    })
}

/// Looks for a common mistake near the error's position, which the parser's message would not name.
fn hint(e: &Error, text: &str, line: u64, column: u64) -> Option<String> {
    let number = usize::try_from(line).ok()?.checked_sub(1)?;
    let line = text.lines().nth(number)?;
    let syntax = matches!(e, Error::ExternalMessage { .. } | Error::UnknownAnchor { .. });
    // Misparsed text can also appear as a scalar where a map or list is expected.
    let shape = syntax || matches!(e, Error::Unexpected { .. });
    if let Some(odd) = line.chars().find(|c| is_odd_space(*c)) {
        let odd = format!("this line has {odd:?}, a space that YAML takes for text: type it again");
        return Some(if shape { odd } else { format!("{}; {odd}", reason(e)) });
    }
    if !shape {
        return None;
    }
    if line.trim_start_matches(' ').starts_with('\t') {
        return Some("is indented with a tab: use spaces".to_owned());
    }
    let mut near = text.lines().skip(number.saturating_sub(1)).take(2);
    if near.any(lacks_space) {
        return Some(NO_SPACE.to_owned());
    }
    let first = line.chars().nth(usize::try_from(column).ok()?.checked_sub(1)?)?;
    // These are YAML's indicator characters (YAML 1.2.2 section 5.3). A dash is one only by itself.
    let alone = first == '-' && line.trim_end().ends_with(": -");
    (syntax && (alone || "@`*&!%|>".contains(first)))
        .then(|| format!("text that begins with {first} stands in quotes, such as \"{first}\""))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use crate::{ByteSize, parse};
    use serde::Deserialize;

    #[derive(Debug, Deserialize)]
    #[serde(rename_all = "camelCase", deny_unknown_fields)]
    #[allow(dead_code, reason = "only parsed")]
    struct Example {
        size: ByteSize,
        route: Option<Route>,
        #[serde(default)]
        names: Vec<String>,
        level: Option<Level>,
        open: Option<bool>,
    }
    #[derive(Debug, Deserialize)]
    #[serde(rename_all = "camelCase", deny_unknown_fields)]
    #[allow(dead_code, reason = "only parsed")]
    struct Route {
        host: Option<String>,
        port: u16,
    }
    #[derive(Debug, Deserialize)]
    enum Level {
        Low,
        High,
    }

    #[test]
    fn errors_have_line_and_field() {
        for (text, line, field) in [
            ("size: 1\nroute: { port: 99999 }\n", 2, "port"),
            ("size: 1\nroute:\n  port: many\n", 3, "port"),
            ("\nsize: much\n", 2, "size"),
            ("size: 1\ncolour: red\n", 2, "colour"),
            ("size: [1]\n", 1, "size"),
            ("size: 1\nnames:\n  - a\n  - [b]\n", 4, "names"),
            ("# comment\n---\nsize: much\n", 3, "size"),
        ] {
            let e = parse::<Example>(text).unwrap_err();
            assert_eq!((e.line, e.field.as_deref()), (Some(line), Some(field)), "{text}{e:?}");
        }
    }

    #[test]
    fn errors_say_what_to_write() {
        for (text, expected) in [
            ("sizes: 1\n", "unknown field `sizes`: write size"),
            ("size: 1\ncolour: red\n", "colour: unknown field `colour`: write one of size, route, names, level, open"),
            ("route: { port: 1 }\n", "size: is missing"),
            ("size: 1\nroute: { host: a }\n", "port: is missing"),
            ("size: 1\nlevel: high\n", "level: \"high\" is unknown: write High"),
            ("size: 1\nsize: 2\n", "\"size\" stands there twice"),
            ("size: 1\nroute: a\n", "route: needs fields of its own"),
            ("size: 1\nopen: maybe\n", "open: write true or false"),
            ("size: 1\nroute: { port: x }\n", "port: needs a number"),
            ("size: 1\nroute: { port:1 }\n", "a colon and a space"),
            ("size:1\n", "a colon and a space"),
            ("size: 1\nroute:\n  host:a\n  port: 1\n", "a colon and a space"),
            ("size: 1\nroute:\n  port: 1\n host: a\n", "look at the indentation"),
            ("size: -\n", "text that begins with - stands in quotes"),
            ("size: 1\nnames: a\n", "names: needs a list"),
            ("size: 1\nnames: [null]\n", "names: has no value"),
            ("size: 1\nnames: [@a]\n", "names: text that begins with @ stands in quotes"),
            ("size: 1\nnames: [*]\n", "names: text that begins with * stands in quotes"),
            ("size: 1\nnames: [*a]\n", "names: text that begins with * stands in quotes"),
            ("size: 1\nroute:\n\tport: 1\n", "is indented with a tab: use spaces"),
            ("size: 1\nlevel: High\u{a0}\n", "'\\u{a0}', a space that YAML takes for text"),
            ("size: 1\nlevel:\u{a0}High\n", "'\\u{a0}', a space that YAML takes for text"),
        ] {
            let e = parse::<Example>(text).unwrap_err().to_string();
            assert!(e.contains(expected), "{text}{e}");
        }
    }

    #[test]
    fn a_second_document_is_refused_and_an_empty_one_is_none() {
        let e = parse::<Example>("size: 1\n---\nsize: 2\n").unwrap_err();
        assert_eq!(e.line, Some(3));
        assert!(parse::<Example>("%YAML 1.2\n---\nsize: 1\n...\n---\n").is_ok());
    }
}
