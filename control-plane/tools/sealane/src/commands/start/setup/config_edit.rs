//! Changes single fields of a configuration file, and keeps its other lines and its comments.
use super::shared_settings::lines;
use crate::{atomic_file, local_config};
use serde_json::{Map, Value};
use std::path::Path;

type Fields = Map<String, Value>;

/// Replaces the text of a file with what `change` makes of it and of its fields. Returns whether that differs. A missing
/// file stays missing.
pub(super) fn update(
    file: &Path,
    change: impl FnOnce(String, &Fields) -> anyhow::Result<String>,
) -> anyhow::Result<bool> {
    if !file.exists() {
        return Ok(false);
    }
    let fields = local_config::read(file)?;
    let old = sealane_yaml::text(&std::fs::read(file)?)?.to_string();
    let new = change(old.clone(), &fields)?;
    if new != old {
        atomic_file::rewrite(file, new.as_bytes())?;
    }
    Ok(new != old)
}

/// Returns `text` with `field`, which is the lines of one top-level field, in place of the one with that name.
pub(super) fn with_field(text: &str, field: &str) -> anyhow::Result<String> {
    let mut wanted: Fields = sealane_yaml::parse(text)?;
    wanted.extend(sealane_yaml::parse::<Fields>(field)?);
    let name = field.split_inclusive(':').next().unwrap_or_default();
    let mut rest = text.lines().map(|line| format!("{line}\n")).peekable();
    let mut edited: String = rest.by_ref().take_while(|line| !line.starts_with(name)).collect();
    while rest.next_if(|line| line.starts_with([' ', '-'])).is_some() {}
    edited += field;
    edited.extend(rest);
    // A file in another style, such as JSON, is written anew.
    let is_right = sealane_yaml::parse::<Fields>(&edited).is_ok_and(|fields| fields == wanted);
    Ok(if is_right { edited } else { lines(&wanted) })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn a_field_is_added_or_replaced_in_any_style() {
        for (old, new) in [
            ("# why\na: 1", "# why\na: 1\nb: 3\n"),
            ("b:\r\n- 1\r\n- 2\r\n# why\r\na: 1\r\n", "b: 3\n# why\na: 1\n"),
            ("a:\n  b: 1\nb:\n  c: 2\n", "a:\n  b: 1\nb: 3\n"),
            ("{ \"a\": 1, \"b\": 2 }", "a: 1\nb: 3\n"),
            ("  a: 1\n", "a: 1\nb: 3\n"),
        ] {
            assert_eq!(with_field(old, "b: 3\n").unwrap(), new, "{old:?}");
        }
    }
}
