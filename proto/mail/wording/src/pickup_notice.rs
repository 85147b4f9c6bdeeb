//! The notice for a recipient who reads a message in a browser.
use crate::{ComposedMail, Style};

/// Why a message is read in a browser.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PickupCause {
    /// It is confidential, and the recipient has no key, or it is too large to be encrypted.
    NoKey,
    /// The recipient has accepted it, and their mail server has not taken it.
    Undelivered,
}

/// The facts of a notice that a protected message can be read at a link. It says nothing about the
/// content of the message.
#[derive(Debug, Clone, Copy)]
pub struct PickupNotice<'a> {
    pub cause: PickupCause,
    pub sender: &'a str,
    pub recipient: &'a str,
    /// When the cluster accepted the message.
    pub sent: u64,
    /// The time until which the link is sure to work.
    pub available_until: u64,
    /// The URL of the page that shows the message.
    pub link: &'a str,
}

impl PickupNotice<'_> {
    /// Writes the mail.
    pub fn compose(&self, style: &Style) -> ComposedMail {
        let language = style.language;
        let name = style.short_sender(self.sender);
        let sender = style.sender(self.sender);
        let subject =
            language.pick(format!("Protected message from {name}"), format!("Geschützte Nachricht von {name}"));
        let mut mail = ComposedMail::on_behalf_of(self.sender, style, &subject);
        mail.paragraph(&match self.cause {
            PickupCause::NoKey => language.pick(
                format!(
                    "{sender} has sent you a message. To keep it confidential, it is not in this mail: \
                     you read it in your browser."
                ),
                format!(
                    "{sender} hat Ihnen eine Nachricht gesendet. Damit sie vertraulich bleibt, steht sie \
                     nicht in dieser E-Mail: Sie lesen sie im Browser."
                ),
            ),
            PickupCause::Undelivered => language.pick(
                format!(
                    "You have accepted a certified message from {sender}. It could not be delivered \
                     to your mailbox, so you can read it in your browser instead."
                ),
                format!(
                    "Sie haben eine Nachricht von {sender} angenommen. Sie ließ sich nicht in Ihr \
                     Postfach zustellen. Deshalb können Sie sie im Browser lesen."
                ),
            ),
        });
        mail.own_text(&style.texts.pickup);
        mail.paragraph(language.pick(
            "Read the message on the following page. It sends a short code to this mailbox, and \
             never asks for a password or a payment.",
            "Auf der folgenden Seite können Sie die Nachricht lesen. Die Seite sendet einen kurzen \
             Code an dieses Postfach und fragt nie nach einem Passwort oder einer Zahlung.",
        ));
        mail.link(language.pick("Read the message", "Nachricht lesen"), self.link);
        let sent = style.date(self.sent);
        let until = style.date(self.available_until);
        mail.facts(&[
            (language.pick("Sender", "Absender"), self.sender),
            (language.pick("Recipient", "Empfänger"), self.recipient),
            (language.pick("Sent", "Gesendet"), sent.as_str()),
            (language.pick("Available until", "Abrufbar bis"), until.as_str()),
        ]);
        if self.cause == PickupCause::NoKey {
            mail.paragraph(language.pick(
                "If this notice was delayed, you may have longer. The page shows the deadline.",
                "Hat sich diese E-Mail verzögert, haben Sie möglicherweise länger Zeit. Die Seite \
                 nennt die geltende Frist.",
            ));
        }
        mail.paragraph(language.pick(
            "Save what you need while the message is available. It is not sent to you by mail.",
            "Speichern Sie, was Sie brauchen, solange die Nachricht abrufbar ist. Sie wird Ihnen \
             nicht per E-Mail zugestellt.",
        ));
        mail.paragraph(language.pick(
            "An ordinary reply to this mail is not confidential.",
            "Eine gewöhnliche Antwort auf diese E-Mail ist nicht vertraulich.",
        ));
        mail
    }
}
