//! Finds the messages that are attached to a message, as in a forward or a bounce.
use crate::mime::entities;

/// Maximum depth of messages within each other. Each level can copy the content once.
const MAX_DEPTH: usize = 4;
const TYPES: [&str; 4] = ["message/rfc822", "message/global", "text/rfc822-headers", "message/global-headers"];

/// Calls `visit` with each attached message, or with its header if only that is attached.
pub fn for_each_attached(message: &[u8], visit: &mut impl FnMut(&[u8])) {
    descend(message, MAX_DEPTH, visit);
}

fn descend(message: &[u8], levels: usize, visit: &mut impl FnMut(&[u8])) {
    for (entity, content_type) in entities(message) {
        let is_saved =
            || entity.file_name(&content_type).is_some_and(|name| name.to_ascii_lowercase().ends_with(".eml"));
        if (TYPES.contains(&content_type.kind.as_str()) || (!content_type.is_multipart() && is_saved()))
            && let Some(attached) = entity.decoded()
        {
            visit(&attached);
            if levels > 1 {
                descend(&attached, levels - 1, visit);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn attached_messages_are_decoded_at_every_level() {
        let message = "Content-Type: multipart/mixed; boundary=b\r\n\r\n--b\r\n\r\nSubject: text\r\n--b\r\n\
            Content-Type: message/global\r\nContent-Transfer-Encoding: quoted-printable\r\n\r\nSubject: a=3Db\r\n--b\r\n\
            Content-Type: application/octet-stream; name=a.EML\r\n\r\nContent-Type: message/rfc822\r\n\r\nSubject: c\r\n--b--";
        let mut starts = Vec::new();
        super::for_each_attached(message.as_bytes(), &mut |one| {
            starts.push(String::from_utf8_lossy(&one[..10]).into_owned())
        });
        assert_eq!(starts, ["Subject: a", "Content-Ty", "Subject: c"]);
    }
}
