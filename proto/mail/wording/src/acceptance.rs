//! The mail that carries a domain's automatic acceptance. The sender's cluster consumes it, so a
//! person reads it only if that cluster does not know the offer.
use crate::{ComposedMail, Style};

/// The facts of a domain's acceptance.
#[derive(Debug, Clone, Copy)]
pub struct DomainAcceptance<'a> {
    pub domain: &'a str,
    pub recipient: &'a str,
}

impl DomainAcceptance<'_> {
    /// Writes the text. The caller attaches the signed answer.
    pub fn compose(&self, style: &Style) -> ComposedMail {
        let Self { domain, recipient } = self;
        let subject = style.language.pick(
            format!("Certified message accepted for {recipient}"),
            format!("Nachricht für {recipient} angenommen"),
        );
        let mut mail = ComposedMail::new(style, &subject);
        mail.paragraph(&style.language.pick(
            format!("{domain} accepts your certified message for {recipient}."),
            format!("{domain} nimmt Ihre Nachricht mit Empfangsbestätigung für {recipient} an."),
        ));
        mail
    }
}
