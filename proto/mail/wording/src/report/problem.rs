//! The causes of a failed attempt, in words for a sender who is no administrator.
//!
//! The English texts have the line breaks of the classic form.
use crate::Language;

/// Why the last attempt did not deliver.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Problem {
    /// There was no attempt.
    NotTried,
    UnknownAddress,
    NoServer,
    MailboxDisabled,
    MailboxFull,
    TooLarge,
    /// It is too large in the form in which this mail system has encrypted it.
    TooLargeEncrypted,
    Unreachable,
    NoTls,
    /// The remote host refused the message by its policy.
    RemotePolicy,
    /// The remote host refused the message for another reason.
    RemoteRefusal,
    /// This mail system is the cause.
    Local,
}

impl Problem {
    pub(super) fn description(self, language: Language) -> &'static str {
        let (english, german) = match self {
            Self::NotTried => (
                "This mail system had no opportunity to send the message on.",
                "Dieses Mailsystem hatte keine Gelegenheit, die Nachricht weiterzuleiten.",
            ),
            Self::UnknownAddress => (
                "The receiving mail server does not know this address.",
                "Der empfangende Mailserver kennt diese Adresse nicht.",
            ),
            Self::NoServer => (
                "There is no mail server for the part of the address behind the @.",
                "Für den Teil der Adresse hinter dem @ gibt es keinen Mailserver.",
            ),
            Self::MailboxDisabled => {
                ("The recipient's mailbox takes no mail.", "Das Postfach des Empfängers nimmt keine E-Mails an.")
            }
            Self::MailboxFull => ("The recipient's mailbox is full.", "Das Postfach des Empfängers ist voll."),
            Self::TooLarge => (
                "The message is larger than the receiving mail server takes.",
                "Die Nachricht ist für den empfangenden Mailserver zu groß.",
            ),
            Self::TooLargeEncrypted => (
                "The message was encrypted, which has made it more than a third larger.\n\
                 It is now larger than the receiving mail server takes.",
                "Die Nachricht wurde verschlüsselt und ist dadurch um mehr als ein Drittel gewachsen. \
                 Damit ist sie für den empfangenden Mailserver zu groß.",
            ),
            Self::Unreachable => {
                ("The receiving mail server could not be reached.", "Der empfangende Mailserver war nicht erreichbar.")
            }
            Self::NoTls => (
                "There was no secure connection to the receiving mail server,\n\
                 and this mail system sends nothing without one.",
                "Es kam keine sichere Verbindung zum empfangenden Mailserver zustande, und ohne eine \
                 solche sendet dieses Mailsystem nichts.",
            ),
            Self::RemotePolicy => (
                "The receiving mail server refused the message by its rules.",
                "Der empfangende Mailserver hat die Nachricht nach seinen Regeln abgewiesen.",
            ),
            Self::RemoteRefusal => (
                "The receiving mail server did not take the message.",
                "Der empfangende Mailserver hat die Nachricht abgewiesen.",
            ),
            Self::Local => (
                "This mail system could not send the message on.",
                "Dieses Mailsystem konnte die Nachricht nicht weiterleiten.",
            ),
        };
        language.pick(english, german)
    }

    pub(super) fn advice(self, language: Language) -> &'static str {
        let (english, german) = match self {
            Self::NotTried | Self::MailboxFull | Self::Unreachable => (
                "Send the message again later, or reach the recipient in another way.",
                "Senden Sie die Nachricht später erneut, oder kontaktieren Sie den Empfänger auf anderem \
                 Weg.",
            ),
            Self::UnknownAddress | Self::NoServer => (
                "Check it for typing errors, or ask the recipient for the right one.",
                "Prüfen Sie die Adresse auf Tippfehler, oder fragen Sie den Empfänger nach der \
                 richtigen.",
            ),
            Self::MailboxDisabled => {
                ("Reach the recipient in another way.", "Bitte kontaktieren Sie den Empfänger auf anderem Weg.")
            }
            Self::TooLarge => (
                "Send a smaller one, for example with a link in the place of an attachment.",
                "Senden Sie eine kleinere, zum Beispiel mit einem Link statt eines Anhangs.",
            ),
            Self::TooLargeEncrypted => (
                "Send smaller attachments, or spread them over several messages.",
                "Senden Sie kleinere Anhänge, oder verteilen Sie sie auf mehrere Nachrichten.",
            ),
            Self::NoTls => (
                "Ask the recipient to show this report to the administrator there.",
                "Bitten Sie den Empfänger, diesen Bericht seinem Administrator zu zeigen.",
            ),
            Self::RemotePolicy => (
                "Its answer is below. The administrator there can say more.",
                "Seine Antwort steht unten. Der dortige Administrator kann mehr dazu sagen.",
            ),
            Self::RemoteRefusal => (
                "Its answer is below, and may say what to change.",
                "Seine Antwort steht unten und sagt vielleicht, was zu ändern ist.",
            ),
            Self::Local => (
                "The reason is below. The administrator can say more.",
                "Der Grund steht unten. Der Administrator kann mehr dazu sagen.",
            ),
        };
        language.pick(english, german)
    }
}
