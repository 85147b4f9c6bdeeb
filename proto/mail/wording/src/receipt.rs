//! The receipt that the sender of a certified message gets.
use crate::{ComposedMail, Language, Style};

const PROOF_FILE: &str = "receipt.json";
const ROOTS_FILE: &str = "roots.pem";
const KEYS_FILE: &str = "openpgp.asc";

/// Who accepted an offer, with what a verifier needs besides the proof.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AcceptedBy<'a> {
    /// The recipient, with an S/MIME signature that leads to one of these certificates in PEM.
    Smime { roots: &'a str },
    /// The recipient, with a signature by one of these armored OpenPGP keys.
    Openpgp { keys: &'a str },
    /// The recipient's domain, with its DKIM key.
    Domain { name: &'a str },
    /// Somebody who could read the mailbox, on the web page.
    Mailbox,
}

impl AcceptedBy<'_> {
    /// Says what an acceptance of this kind proves, and on whose word.
    pub fn meaning(&self, language: Language) -> String {
        let personally = |method: &str, file: &str| {
            language.pick(
                format!(
                    "The recipient signed the acceptance personally, with {method}. The file {file} \
                     holds what this mail system trusts for such signatures. Whoever checks the \
                     receipt should confirm that it is genuine."
                ),
                format!(
                    "Der Empfänger hat die Annahme persönlich mit {method} signiert. Die Datei {file} \
                     enthält, worauf dieses Mailsystem bei solchen Signaturen vertraut. Wer die \
                     Bestätigung prüft, sollte sich von ihrer Echtheit überzeugen."
                ),
            )
        };
        match self {
            Self::Smime { .. } => personally("S/MIME", ROOTS_FILE),
            Self::Openpgp { .. } => personally("OpenPGP", KEYS_FILE),
            Self::Domain { name } => language.pick(
                format!(
                    "The domain {name} signed the acceptance on behalf of the recipient. This does \
                     not prove that a person has seen the message."
                ),
                format!(
                    "Die Domain {name} hat die Annahme im Namen des Empfängers signiert. Das beweist \
                     nicht, dass ein Mensch die Nachricht gesehen hat."
                ),
            ),
            Self::Mailbox => String::from(language.pick(
                "Somebody who could read the recipient's mailbox entered a code that was sent there, \
                 and accepted the message on the web page. The recipient signed nothing: only this \
                 mail system vouches for it, and it does not know who that person was.",
                "Jemand, der das Postfach des Empfängers lesen konnte, hat einen dorthin gesendeten \
                 Code eingegeben und die Nachricht auf der Webseite angenommen. Der Empfänger hat \
                 nichts signiert: Nur dieses Mailsystem steht dafür ein, und es weiß nicht, wer diese \
                 Person war.",
            )),
        }
    }
}

/// The facts of a receipt.
#[derive(Debug, Clone, Copy)]
pub struct Receipt<'a> {
    pub recipient: &'a str,
    /// The decoded subject of the message. Empty if it is not known.
    pub subject: &'a str,
    /// The Message-ID of the message, with its angle brackets. Empty if it is not known.
    pub message_id: &'a str,
    /// When the cluster accepted the message.
    pub sent: u64,
    /// When the acceptance was logged.
    pub accepted: u64,
    pub accepted_by: AcceptedBy<'a>,
    /// The transaction id of the delivery.
    pub tx: &'a str,
    /// The content of the proof file.
    pub proof: &'a str,
}

impl Receipt<'_> {
    /// Writes the mail, and attaches every file that its command names.
    pub fn compose(&self, style: &Style) -> ComposedMail {
        let language = style.language;
        let recipient = self.recipient;
        let subject = language.pick(
            format!("Receipt: {recipient} accepted your message"),
            format!("Empfangsbestätigung: {recipient} hat Ihre Nachricht angenommen"),
        );
        let mut mail = ComposedMail::new(style, &subject);
        mail.paragraph(&language.pick(
            format!(
                "{recipient} accepted your certified message. \
                 This receipt proves the acceptance, not the delivery that follows it."
            ),
            format!(
                "{recipient} hat Ihre Nachricht angenommen. \
                 Diese Bestätigung belegt die Annahme, nicht die darauf folgende Zustellung."
            ),
        ));
        mail.own_text(&style.texts.receipt);
        let sent = style.date(self.sent);
        let accepted = style.date(self.accepted);
        mail.facts(&[
            (language.pick("Subject", "Betreff"), self.subject),
            ("Message-ID", self.message_id),
            (language.pick("Sent", "Gesendet"), sent.as_str()),
            (language.pick("Accepted", "Angenommen"), accepted.as_str()),
            (language.pick("Delivery", "Vorgang"), self.tx),
        ]);
        mail.paragraph(&self.accepted_by.meaning(language));
        mail.attach(PROOF_FILE, self.proof.into());
        let mut command = format!("sealane certified verify {PROOF_FILE}");
        match self.accepted_by {
            AcceptedBy::Smime { roots } => {
                mail.attach(ROOTS_FILE, roots.into());
                command.push_str(&format!(" --roots {ROOTS_FILE}"));
            }
            AcceptedBy::Openpgp { keys } => {
                mail.attach(KEYS_FILE, keys.into());
                command.push_str(&format!(" --openpgp-keys {KEYS_FILE}"));
            }
            AcceptedBy::Domain { .. } => {}
            AcceptedBy::Mailbox => command.push_str(" --assurance mailbox"),
        }
        let label = language.pick(
            "Keep this mail together with your message. Anybody can check the receipt without asking \
             us, by saving what is attached in one folder and running this command there:",
            "Bewahren Sie diese E-Mail zusammen mit Ihrer Nachricht auf. Jeder kann die Bestätigung \
             ohne unser Zutun prüfen. Dazu speichert man alle Anhänge in einem Ordner und führt dort \
             diesen Befehl aus:",
        );
        mail.verbatim(label, &[command]);
        let label = language.pick(
            "To check also that the receipt is for your message, save that message in the same folder \
             as message.eml, and add:",
            "Um auch zu prüfen, dass die Bestätigung zu Ihrer Nachricht gehört, speichern Sie diese im \
             selben Ordner als message.eml und ergänzen Sie:",
        );
        mail.verbatim(label, &["--message message.eml"]);
        mail
    }
}
