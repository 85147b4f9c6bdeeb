//! A request to send mail, in a form that both versions of the API share. Its text is unchecked.
use crate::{Error, Label};
use data_encoding::{BASE64, BASE64_NOPAD};
use sealane_types::MAX_RECIPIENTS;

/// Maximum number of items in one list of a request.
pub(crate) const MAX_ITEMS: usize = MAX_RECIPIENTS;

#[derive(Debug)]
pub(crate) struct SendRequest {
    /// FromEmailAddress or Source.
    pub(crate) from: Option<String>,
    /// FeedbackForwardingEmailAddress or ReturnPath.
    pub(crate) bounces_to: Option<String>,
    pub(crate) to: Vec<String>,
    pub(crate) cc: Vec<String>,
    pub(crate) bcc: Vec<String>,
    pub(crate) reply_to: Vec<String>,
    pub(crate) tags: Vec<Label>,
    pub(crate) configuration_set: Option<String>,
    pub(crate) content: Content,
}

#[derive(Debug)]
pub(crate) enum Content {
    /// A whole message, header included.
    Raw(Vec<u8>),
    Simple(Simple),
}

/// The parts from which a message is composed.
#[derive(Debug)]
pub(crate) struct Simple {
    pub(crate) subject: String,
    pub(crate) text: Option<String>,
    pub(crate) html: Option<String>,
    pub(crate) headers: Vec<Label>,
    pub(crate) attachments: Vec<Attachment>,
}

#[derive(Debug)]
pub(crate) struct Attachment {
    pub(crate) content: Vec<u8>,
    pub(crate) file_name: String,
    pub(crate) is_inline: bool,
    pub(crate) content_type: Option<String>,
    pub(crate) content_id: Option<String>,
    pub(crate) description: Option<String>,
}

/// Decodes a binary parameter. Padding is optional, and the lines that `base64` writes are accepted.
pub(crate) fn base64(parameter: &str, text: &str) -> Result<Vec<u8>, Error> {
    let decoded = BASE64.decode(text.as_bytes()).or_else(|_| {
        let compact: Vec<u8> =
            text.trim_end().trim_end_matches('=').bytes().filter(|b| !b.is_ascii_whitespace()).collect();
        BASE64_NOPAD.decode(&compact)
    });
    decoded.map_err(|_| Error::invalid(parameter, "is not Base64"))
}
