//! The mail with the short code, which shows that a visitor of a page can read the mailbox.
use crate::{ComposedMail, Style};

/// The facts of a mail with a code.
#[derive(Debug, Clone, Copy)]
pub struct Code<'a> {
    /// The sender of the message that the code is for.
    pub sender: &'a str,
    pub code: &'a str,
    /// When the code expires.
    pub valid_until: u64,
}

impl Code<'_> {
    /// Writes the mail. It has no link, so that it alone opens nothing. The code is not in the
    /// subject, which logs and locked screens show.
    pub fn compose(&self, style: &Style) -> ComposedMail {
        let language = style.language;
        let name = style.short_sender(self.sender);
        let sender = style.sender(self.sender);
        let subject = language
            .pick(format!("Your code for the message from {name}"), format!("Ihr Code für die Nachricht von {name}"));
        let mut mail = ComposedMail::on_behalf_of(self.sender, style, &subject);
        mail.paragraph(&language.pick(
            format!("This is your code for the message from {sender}:"),
            format!("Dies ist Ihr Code für die Nachricht von {sender}:"),
        ));
        mail.code(self.code);
        let until = style.date(self.valid_until);
        mail.paragraph(&language.pick(
            format!("Enter it on the page where you asked for it. It is valid until {until}."),
            format!("Geben Sie ihn auf der Seite ein, auf der Sie ihn angefordert haben. Er gilt bis {until}."),
        ));
        mail.paragraph(language.pick(
            "Do not give the code to anybody. If you did not ask for it, you can ignore this mail.",
            "Geben Sie den Code nicht weiter. Wenn Sie ihn nicht angefordert haben, können Sie diese \
             E-Mail ignorieren.",
        ));
        mail
    }
}
