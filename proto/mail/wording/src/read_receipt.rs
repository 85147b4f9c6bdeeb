//! The mail that tells a sender that a message has been opened on the pick-up page (RFC 8098).
use crate::{
    ComposedMail, Style,
    pickup_answer::{MAX_SUBJECT_CHARS, ids},
};

/// The facts of a read receipt.
#[derive(Debug, Clone, Copy)]
pub struct ReadReceipt<'a> {
    /// The name of the relay.
    pub host: &'a str,
    pub recipient: &'a str,
    /// The fields of the message that has been opened.
    pub subject: &'a str,
    pub message_id: &'a str,
    pub opened: u64,
}

/// Returns an address with its type, in ASCII (RFC 6533 section 3).
fn typed(address: &str) -> String {
    let escape = |c: char| match c {
        '!'..='~' if !matches!(c, '+' | '=' | '\\') => c.to_string(),
        _ => format!("\\x{{{:X}}}", u32::from(c)),
    };
    if address.is_ascii() {
        format!("rfc822; {address}")
    } else {
        format!("utf-8; {}", address.chars().map(escape).collect::<String>())
    }
}

impl ReadReceipt<'_> {
    /// Writes the mail.
    pub fn compose(&self, style: &Style) -> ComposedMail {
        let language = style.language;
        let subject: String = self.subject.chars().take(MAX_SUBJECT_CHARS).collect();
        let mut mail = ComposedMail::new(style, &format!("{}: {subject}", language.pick("Read", "Gelesen")));
        let (recipient, opened) = (self.recipient, style.date(self.opened));
        mail.paragraph(&language.pick(
            format!("Your message to {recipient} was opened on the pick-up page on {opened}."),
            format!("Ihre Nachricht an {recipient} wurde am {opened} auf der Abrufseite geöffnet."),
        ));
        mail.paragraph(language.pick(
            "That took a code which was mailed to this address. It does not show that the message was understood.",
            "Dazu war ein Code nötig, der an diese Adresse ging. Ob die Nachricht verstanden wurde, folgt daraus nicht.",
        ));
        mail.disposition.push(("Reporting-UA", format!("{}; Sealane", self.host)));
        mail.disposition.push(("Final-Recipient", typed(recipient)));
        mail.disposition.extend(ids(self.message_id).next().map(|id| ("Original-Message-ID", id.to_owned())));
        mail.disposition.push(("Disposition", "manual-action/MDN-sent-automatically; displayed".to_owned()));
        mail
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::Heading;

    #[test]
    fn a_receipt_is_a_report_in_ascii_whatever_the_message_had() {
        let receipt = ReadReceipt {
            host: "mx.clinic.example",
            recipient: "jörg@home.example",
            subject: "Results\r\nBcc: eve@far.example",
            message_id: "junk <1@clinic.example>\r\nBcc: eve@far.example",
            opened: 0,
        };
        let heading = Heading { from: "a@b.example", to: "c@d.example", message_id: "2@a", date: 0, fields: &[] };
        let mail = String::from_utf8(receipt.compose(&Style::default()).write(&heading)).unwrap();
        assert!(mail.is_ascii() && mail.contains("\nSubject: Read: Results Bcc: eve@far.example\r\n"), "{mail}");
        let fields =
            "Final-Recipient: utf-8; j\\x{F6}rg@home.example\r\nOriginal-Message-ID: <1@clinic.example>\r\nDis";
        assert!(mail.contains("multipart/report; report-type=disposition-notification;") && mail.contains(fields));
    }
}
