//! The offer of a certified message.
use crate::{ComposedMail, Style};

/// The facts of an offer. It says nothing about the content of the message.
#[derive(Debug, Clone, Copy)]
pub struct Offer<'a> {
    pub sender: &'a str,
    pub recipient: &'a str,
    /// When the cluster accepted the message.
    pub sent: u64,
    /// The deadline for the answer.
    pub answer_by: u64,
    /// The time up to which delays can extend that deadline.
    pub latest_answer_by: u64,
    /// The offer's id in hexadecimal, which a signed reply must quote.
    pub number: &'a str,
    /// The URL of the page on which the recipient can answer, if there is one.
    pub link: Option<&'a str>,
    /// Whether the policy trusts any signature of the recipient. If it does not, an offer with a link
    /// does not suggest a signed reply.
    pub trusts_signatures: bool,
}

impl Offer<'_> {
    /// Writes the text. The caller attaches the signed offer and the encrypted message.
    pub fn compose(&self, style: &Style) -> ComposedMail {
        let language = style.language;
        let name = style.short_sender(self.sender);
        let sender = style.sender(self.sender);
        let subject = language
            .pick(format!("Certified message from {name}"), format!("Nachricht mit Empfangsbestätigung von {name}"));
        let mut mail = ComposedMail::new(style, &subject);
        mail.paragraph(&language.pick(
            format!(
                "{sender} has sent you a certified message. You can read it as soon as you have \
                 accepted it."
            ),
            format!(
                "{sender} hat Ihnen eine Nachricht mit Empfangsbestätigung gesendet. Sie können \
                 die Nachricht lesen, sobald Sie die Annahme bestätigt haben."
            ),
        ));
        mail.own_text(&style.texts.offer);
        let sent = style.date(self.sent);
        let answer_by = style.date(self.answer_by);
        mail.facts(&[
            (language.pick("Sender", "Absender"), self.sender),
            (language.pick("Recipient", "Empfänger"), self.recipient),
            (language.pick("Sent", "Gesendet"), sent.as_str()),
            (language.pick("Answer by", "Frist"), answer_by.as_str()),
        ]);
        if self.latest_answer_by > self.answer_by {
            let latest = style.date(self.latest_answer_by);
            mail.paragraph(&language.pick(
                format!(
                    "If your email provider received this notice late, you have that much longer, \
                     but at most until {latest}."
                ),
                format!(
                    "Hat Ihr E-Mail-Anbieter diese Ankündigung verspätet erhalten, verlängert sich \
                     die Frist entsprechend, längstens bis {latest}."
                ),
            ));
        }
        if let Some(link) = self.link {
            answer_on_page(&mut mail, link);
        }
        if self.link.is_none() || self.trusts_signatures {
            answer_by_mail(&mut mail, language.pick("this notice", "diese Ankündigung"));
        }
        mail.paragraph(language.pick(
            "By accepting, you confirm that you received the message, not that you agree with it. \
             It is then sent to you by email, and the sender gets a receipt. If you refuse it or \
             do not answer in time, it is returned to the sender. If your email provider accepts it \
             on your behalf, you do not need to do anything.",
            "Mit der Annahme bestätigen Sie den Empfang der Nachricht, nicht ihren Inhalt. Die \
             Nachricht wird Ihnen dann per E-Mail gesendet, und der Absender erhält \
             eine Bestätigung. Wenn Sie ablehnen oder nicht rechtzeitig antworten, geht sie an den \
             Absender zurück. Falls Ihr E-Mail-Anbieter die Nachricht für Sie annimmt, müssen Sie \
             nichts weiter tun.",
        ));
        mail.paragraph(language.pick(
            "You do not need to open the attachments. They contain this notice in signed form and \
             the encrypted message.",
            "Sie müssen die Anhänge nicht öffnen. Sie enthalten diese Ankündigung in signierter Form \
             und die verschlüsselte Nachricht.",
        ));
        let label = language.pick("Reference number:", "Referenznummer:");
        mail.verbatim(label, &[self.number]);
        mail
    }
}

/// Adds the link to the page on which an offer is answered.
pub(crate) fn answer_on_page(mail: &mut ComposedMail, link: &str) {
    let language = mail.language;
    mail.paragraph(language.pick(
        "Accept or refuse the message on the following page. It sends a short code to this mailbox, \
         and never asks for a password or a payment.",
        "Auf der folgenden Seite können Sie die Nachricht annehmen oder ablehnen. Die Seite sendet \
         einen kurzen Code an dieses Postfach und fragt nie nach einem Passwort oder einer Zahlung.",
    ));
    mail.link(language.pick("Accept or refuse", "Annehmen oder ablehnen"), link);
}

/// Explains a signed reply. `offer` is what the reader calls the mail with the offer. The keywords
/// stand in the middle of a sentence, so that wrapping never leaves one on a line of its own, where a
/// quotation of it could be read as an answer.
pub(crate) fn answer_by_mail(mail: &mut ComposedMail, offer: &str) {
    let language = mail.language;
    mail.paragraph(&language.pick(
        format!(
            "To answer by email, send a digitally signed reply (S/MIME or OpenPGP) to {offer}. Write \
             ACCEPT or REFUSE on a line of its own, and leave the quoted text below it."
        ),
        format!(
            "Um per E-Mail zu antworten, senden Sie eine digital signierte Antwort (S/MIME oder \
             OpenPGP) auf {offer}. Schreiben Sie ANNEHMEN oder ABLEHNEN in eine eigene Zeile, und \
             lassen Sie den zitierten Text darunter stehen."
        ),
    ));
}
