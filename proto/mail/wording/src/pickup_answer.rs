//! The mail that carries an answer from the pick-up page to the author.
use crate::{
    ComposedMail, Style,
    composed_mail::printable,
    date,
    mime::{MIXED, attachment, delimiter, field, multipart, text_part},
};
use mail_builder::headers::{Header, address::Address};

/// The number of earlier messages that References names, apart from the one that is answered.
const MAX_REFERENCES: usize = 10;
const MAX_ID_BYTES: usize = 255;
pub(crate) const MAX_SUBJECT_CHARS: usize = 200;

/// A file in an answer.
#[derive(Debug, Clone, Copy)]
pub struct AnswerAttachment<'a> {
    /// Any text of up to 255 bytes.
    pub name: &'a str,
    /// The media type that the recipient claims.
    pub media_type: &'a str,
    pub content: &'a [u8],
}

/// The facts of an answer.
#[derive(Debug, Clone, Copy)]
pub struct PickupAnswer<'a> {
    /// The mailbox whose owner has written it.
    pub recipient: &'a str,
    /// Our addresses that stand for that mailbox.
    pub from: &'a str,
    pub reply_to: &'a str,
    pub author: &'a str,
    /// The fields of the message that is answered.
    pub subject: &'a str,
    pub references: &'a str,
    pub in_reply_to: &'a str,
    /// The answer's own Message-ID, without angle brackets.
    pub message_id: &'a str,
    pub date: u64,
    /// The text, with LF line ends.
    pub text: &'a str,
    pub attachments: &'a [AnswerAttachment<'a>],
}

/// Returns the message ids in the value of a field.
pub(crate) fn ids(value: &str) -> impl DoubleEndedIterator<Item = &str> {
    let all = value.split_inclusive('>').filter_map(|part| part.get(part.rfind('<')?..));
    all.filter(|id| id.ends_with('>') && id.len() <= MAX_ID_BYTES && id.bytes().all(|b| b.is_ascii_graphic()))
}

/// Returns a claimed media type if it is that of a plain file. Mail programs would open any other as a part of the
/// answer.
fn file_type(claimed: &str) -> &str {
    let is_token = |text: &str| {
        (1..=127).contains(&text.len()) && text.bytes().all(|b| b.is_ascii_alphanumeric() || b".+-_".contains(&b))
    };
    match claimed.split_once('/') {
        Some(("application" | "audio" | "image" | "video", subtype))
            if is_token(subtype) && !subtype.contains("pkcs7") && !subtype.contains("pgp") =>
        {
            claimed
        }
        _ => "application/octet-stream",
    }
}

impl PickupAnswer<'_> {
    /// Writes the whole mail, with CRLF line ends. `style` is that of the author's domain.
    pub fn write(&self, style: &Style) -> Vec<u8> {
        let language = style.language;
        let recipient = printable(self.recipient);
        // Spam filters take a whole address in a display name for a forgery.
        let name = format!("{} ({})", recipient.replace('@', " at "), language.pick("pick-up", "Abruf"));
        let mut out = Vec::new();
        for (label, address) in [("From: ", self.from), ("Reply-To: ", self.reply_to)] {
            out.extend_from_slice(label.as_bytes());
            Address::new_address(Some(name.as_str()), printable(address)).write_header(&mut out, label.len());
        }
        field(&mut out, "To", self.author);
        let subject: String = self.subject.trim().chars().take(MAX_SUBJECT_CHARS).collect();
        let is_reply = subject.get(..3).is_some_and(|start| start.eq_ignore_ascii_case("re:"));
        let subject = if is_reply { subject } else { format!("Re: {subject}") };
        out.extend(ComposedMail::new(style, &subject).subject_field());
        field(&mut out, "Date", &date::for_header(self.date));
        field(&mut out, "Message-ID", &format!("<{}>", self.message_id));
        if let Some(answered) = ids(self.in_reply_to).next() {
            field(&mut out, "In-Reply-To", answered);
            let mut all: Vec<_> = ids(self.references).rev().take(MAX_REFERENCES).collect();
            all.reverse();
            all.push(answered);
            out.extend_from_slice(format!("References: {}\r\n", all.join("\r\n ")).as_bytes());
        }
        field(&mut out, "MIME-Version", "1.0");
        let note = language.pick(
            format!(
                "{recipient} wrote this answer on the pick-up page, with a code that was mailed to that address. \
                 If you reply to it, your reply is protected too."
            ),
            format!(
                "{recipient} hat diese Antwort auf der Abrufseite geschrieben, mit einem Code, \
                 der an diese Adresse ging. Wenn Sie darauf antworten, wird auch Ihre Antwort geschützt."
            ),
        );
        let text = format!("[{note}]\n\n{}\n", self.text.trim_end());
        if self.attachments.is_empty() {
            text_part(&mut out, "plain", &text);
            return out;
        }
        multipart(&mut out, "mixed", MIXED);
        delimiter(&mut out, MIXED, "");
        text_part(&mut out, "plain", &text);
        for file in self.attachments {
            delimiter(&mut out, MIXED, "");
            attachment(&mut out, file.name, file_type(file.media_type), file.content);
        }
        delimiter(&mut out, MIXED, "--");
        out
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn nothing_that_a_recipient_enters_becomes_a_field_or_a_part() {
        let hostile = "a\"\r\nBcc: eve@far.example\r\n\r\n--=_sealane";
        let file = AnswerAttachment { name: hostile, media_type: "multipart/mixed", content: b"x" };
        let answer = PickupAnswer {
            recipient: "pat@home.example",
            from: "reply=h@clinic.example",
            reply_to: "reply=h@secure.clinic.example",
            author: "ann@clinic.example",
            subject: hostile,
            references: "<1@a> junk <2@a> <\r\nBcc: x>",
            in_reply_to: " <3@a>",
            message_id: "4@a",
            date: 0,
            text: "Hi\n--=_sealane\nBcc: eve@far.example",
            attachments: &[file],
        };
        let mail = String::from_utf8(answer.write(&Style::default())).unwrap();
        let (header, _) = mail.split_once("\r\n\r\n").unwrap();
        assert!(!header.contains("\nBcc") && header.contains("References: <1@a>\r\n <2@a>\r\n <3@a>\r\n"), "{header}");
        assert_eq!(mail.matches("\r\n--=_sealane").count(), 3, "{mail}");
        assert!(
            mail.contains("application/octet-stream; name=\"a___Bcc_ eve")
                && mail.contains("filename*=UTF-8''a%22%0D%0ABcc"),
            "{mail}"
        );
    }
}
