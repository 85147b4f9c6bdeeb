//! Compares the outer header with the fields inside the signed content (RFC 9788).
use crate::mime::Entity;

/// The fields that are compared, which mail programs show to the reader. Others may legitimately
/// change in transit.
const COMPARED_FIELDS: [&str; 4] = ["From", "To", "Cc", "Subject"];
/// The fields that a submission server adds if they are missing (RFC 6409 section 8).
const ADDED_FIELDS: [&str; 2] = ["Date", "Message-ID"];

/// Whether changing the field `name` invalidates a signature that covers the header.
pub fn is_signed_field(name: &str) -> bool {
    let mut all = COMPARED_FIELDS.iter().chain(&ADDED_FIELDS);
    all.any(|field| field.eq_ignore_ascii_case(name))
}

/// Returns `None` if the content has no protected header. Otherwise an error names the first field
/// that differs from the outer header.
pub(crate) fn compare(message: &Entity<'_>, content: &Entity<'_>) -> Option<Result<(), &'static str>> {
    // RFC 9788 section 2.1.1.
    content.content_type().ok()?.parameter("hp")?;
    let differs = |name: &&&str| texts(message, name) != texts(content, name);
    let brought = ADDED_FIELDS.iter().filter(|name| !texts(content, name).is_empty());
    Some(match COMPARED_FIELDS.iter().chain(brought).find(differs) {
        Some(name) => Err(name),
        None => Ok(()),
    })
}

/// Folding differs between programs.
fn texts(entity: &Entity<'_>, name: &str) -> Vec<String> {
    let one = |text: String| text.split_whitespace().collect::<Vec<_>>().join(" ");
    entity.all(name).into_iter().map(one).collect()
}
