//! Header fields inside of the signed content (RFC 9788): then a signature covers them, too.
use crate::mime::Entity;

/// Fields that tell readers whom and what a message is about. Others are changed on the way for
/// good reasons.
const COMPARED: [&str; 4] = ["From", "To", "Cc", "Subject"];
/// Hosts on the way add these where they are missing (RFC 6409 section 8).
const ADDED: [&str; 2] = ["Date", "Message-ID"];

/// `None` if the content brings no header fields; else the first one that differs from what the
/// message shows.
pub(crate) fn compare(
    message: &Entity<'_>,
    content: &Entity<'_>,
) -> Option<Result<(), &'static str>> {
    // RFC 9788 section 2.1.1.
    content.content_type().ok()?.parameter("hp")?;
    let differs = |name: &&&str| texts(message, name) != texts(content, name);
    let brought = ADDED.iter().filter(|name| !texts(content, name).is_empty());
    Some(match COMPARED.iter().chain(brought).find(differs) {
        Some(name) => Err(name),
        None => Ok(()),
    })
}

/// Folding differs between programs.
fn texts(entity: &Entity<'_>, name: &str) -> Vec<String> {
    let one = |text: String| text.split_whitespace().collect::<Vec<_>>().join(" ");
    entity.all(name).into_iter().map(one).collect()
}
