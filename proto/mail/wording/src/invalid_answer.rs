//! The mail that tells a recipient why a reply to an offer does not count, and what can help.
use crate::{
    ComposedMail, Language, Style,
    offer::{answer_by_mail, answer_on_page},
};

/// Why a reply to an offer does not count.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AnswerFault {
    /// It does not clearly accept or refuse.
    Unclear,
    /// It does not quote the number of the offer.
    NoNumber,
    /// Its In-Reply-To field does not name the offer.
    NotAReply,
    /// It is encrypted, too large, or in a character set that cannot be kept as evidence.
    Unreadable,
    /// Its From field does not name the recipient.
    OtherAuthor,
    Unsigned,
    /// Its signature is wrong or not trusted, for this technical reason.
    BadSignature(String),
    /// The policy trusts no signature of the recipient, so no reply can count.
    NoTrust,
    /// The offer has ended.
    TooLate,
}

impl AnswerFault {
    fn sentence(&self, language: Language) -> &'static str {
        let (english, german) = match self {
            Self::Unclear => (
                "It does not say clearly whether you accept or refuse the message.",
                "Aus ihr geht nicht eindeutig hervor, ob Sie die Nachricht annehmen oder ablehnen.",
            ),
            Self::NoNumber => (
                "It does not quote the reference number at the end of the original notice.",
                "Sie enthält nicht die Referenznummer, die am Ende der Ankündigung steht.",
            ),
            Self::NotAReply => (
                "It was not sent as a reply to the original notice. Use the Reply function of your \
                 mail program, which sets the field In-Reply-To.",
                "Sie wurde nicht als Antwort auf die Ankündigung gesendet. Verwenden Sie die Funktion \
                 „Antworten“ Ihres E-Mail-Programms, die das Feld In-Reply-To setzt.",
            ),
            Self::Unreadable => (
                "This mail system cannot read it. It must not be encrypted or have large attachments, \
                 and its text must be in UTF-8.",
                "Dieses Mailsystem kann sie nicht lesen. Sie darf weder verschlüsselt sein noch große \
                 Anhänge haben, und ihr Text muss in UTF-8 vorliegen.",
            ),
            Self::OtherAuthor => (
                "It is not from the address to which the notice was sent.",
                "Sie kommt nicht von der Adresse, an die die Ankündigung ging.",
            ),
            Self::Unsigned => ("It is not digitally signed.", "Sie ist nicht digital signiert."),
            Self::BadSignature(_) => {
                ("This mail system does not trust its signature.", "Dieses Mailsystem vertraut ihrer Signatur nicht.")
            }
            Self::NoTrust => (
                "This mail system is not set up to check your signature, so another reply will not \
                 help.",
                "Dieses Mailsystem ist nicht dafür eingerichtet, Ihre Signatur zu prüfen. Eine weitere \
                 Antwort hilft deshalb nicht.",
            ),
            Self::TooLate => (
                "It came too late: the message is no longer available.",
                "Sie kam zu spät: Die Nachricht liegt nicht mehr bereit.",
            ),
        };
        language.pick(english, german)
    }
}

/// The facts of a reply that does not count.
#[derive(Debug, Clone, Copy)]
pub struct InvalidAnswer<'a> {
    /// The sender of the certified message.
    pub sender: &'a str,
    pub fault: &'a AnswerFault,
    /// The deadline for the answer.
    pub answer_by: u64,
    /// The URL of the page on which the recipient can answer, if there is one.
    pub link: Option<&'a str>,
}

impl InvalidAnswer<'_> {
    /// Writes the mail. It quotes nothing of the reply, which anybody may have written.
    pub fn compose(&self, style: &Style) -> ComposedMail {
        let language = style.language;
        let sender = style.sender(self.sender);
        let subject = match self.fault {
            AnswerFault::TooLate => language.pick("Your answer came too late", "Ihre Antwort kam zu spät"),
            _ => language.pick("Your answer does not count yet", "Ihre Antwort konnte nicht berücksichtigt werden"),
        };
        let mut mail = ComposedMail::new(style, subject);
        let why = self.fault.sentence(language);
        mail.paragraph(&language.pick(
            format!("Your answer to the certified message from {sender} does not count. {why}"),
            format!("Ihre Antwort auf die Nachricht von {sender} konnte nicht berücksichtigt werden. {why}"),
        ));
        if *self.fault == AnswerFault::TooLate {
            mail.paragraph(language.pick(
                "If you want the message, ask the sender to send it again.",
                "Wenn Sie die Nachricht haben möchten, bitten Sie den Absender, sie erneut zu senden.",
            ));
            return mail;
        }
        self.advise(&mut mail);
        let deadline = style.date(self.answer_by);
        mail.paragraph(&language.pick(
            format!("The message is available until {deadline}."),
            format!("Die Nachricht liegt bis {deadline} bereit."),
        ));
        if let AnswerFault::BadSignature(reason) = self.fault {
            let label = language.pick("For administrators:", "Für Administratoren:");
            mail.verbatim(label, &[reason]);
        }
        mail
    }

    /// Adds the ways that can still lead to an answer.
    fn advise(&self, mail: &mut ComposedMail) {
        let language = mail.language;
        if let Some(link) = self.link {
            answer_on_page(mail, link);
        }
        let needs_trust = matches!(self.fault, AnswerFault::NoTrust | AnswerFault::BadSignature(_));
        if !needs_trust {
            let offer = language.pick("the original notice", "die ursprüngliche Ankündigung");
            answer_by_mail(mail, offer);
        }
        if self.link.is_some() {
            return;
        }
        if needs_trust {
            mail.paragraph(language.pick(
                "Contact the sender, who can send you the message in another way, or have the \
                 administrator trust your certificate or key. After that, you can send a signed reply again.",
                "Wenden Sie sich an den Absender. Er kann Ihnen die Nachricht auf anderem Weg senden \
                 oder Ihr Zertifikat oder Ihren Schlüssel als vertrauenswürdig eintragen lassen. \
                 Danach können Sie erneut mit einer signierten E-Mail antworten.",
            ));
        } else {
            mail.paragraph(language.pick(
                "If you cannot sign email digitally, ask the sender to send you the message in another way.",
                "Wenn Sie E-Mails nicht signieren können, bitten Sie den Absender, Ihnen die Nachricht \
                 auf anderem Weg zu senden.",
            ));
        }
    }
}
