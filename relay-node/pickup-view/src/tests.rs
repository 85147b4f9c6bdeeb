//! Whole messages and their views. tests/interop/browser has what a browser makes of them.
mod cost;
mod html;
mod mime;

use crate::{MessageView, Omission};

/// Returns a multipart entity. Its subtype also serves as its boundary.
fn multipart(subtype: &str, parts: &[&str]) -> String {
    let parts = parts.join(&format!("\r\n--{subtype}\r\n"));
    format!(
        "Content-Type: multipart/{subtype}; boundary={subtype}\r\n\r\n\
         --{subtype}\r\n{parts}\r\n--{subtype}--\r\n"
    )
}

fn part(content_type: &str, body: &str) -> String {
    format!("Content-Type: {content_type}\r\n\r\n{body}")
}

fn html(body: &str) -> String {
    part("text/html", body)
}

/// Returns an image with the Content-ID `a@b`.
fn gif(content: &str) -> String {
    part("image/gif\r\nContent-ID: <a@b>", &format!("GIF89a{content}"))
}

/// Returns the text of a message, or its document without our style sheet, and the omissions.
fn shown(message: impl AsRef<[u8]>) -> (String, Vec<Omission>) {
    let view = MessageView::of(message.as_ref());
    let document = view.document.map(|all| all.split_once("</style>").unwrap().1.to_owned());
    (document.unwrap_or(view.text), view.omissions.into_iter().collect())
}
