//! The part of a DSN that people read: what happened to a message, and what the sender can do.
//!
//! It has two forms. Ordinary mail of a domain without a style gets [`Report::classic_lines`], the
//! English text that scripts and filters know. All other mail gets [`Report::compose`].
mod event;
mod letter_event;
mod problem;

pub use event::Event;
pub use letter_event::{LetterEvent, Obstacle};
pub use problem::Problem;

use crate::{ComposedMail, Language, Style, date};
use event::Wording;

/// The maximum number of recipients that a mail names. Its two parts must leave room for the
/// delivery-status part, which names all.
const MAX_NAMED_RECIPIENTS: usize = 20;

/// The facts of a DSN.
#[derive(Debug, Clone, Copy)]
pub struct Report<'a> {
    /// The name of the reporting mail system.
    pub host: &'a str,
    /// Each recipient's address, with what happened. There is at least one.
    pub recipients: &'a [(String, Event)],
    /// Whether the message is the offer of a certified message, which its sender did not write.
    pub is_about_offer: bool,
    /// The lines for administrators, which are not translated.
    pub diagnostics: &'a [String],
}

impl Report<'_> {
    /// Whether the classic form would be wrong, because the message is part of a certified delivery
    /// or its domain has a style.
    pub fn needs_composing(&self, style: &Style) -> bool {
        let mut events = self.recipients.iter().map(|(_, event)| event);
        self.is_about_offer || *style != Style::default() || events.any(|event| matches!(event, Event::Letter(_)))
    }

    /// Returns the first of the most severe events.
    fn main_event(&self) -> Event {
        let events = self.recipients.iter().map(|(_, event)| *event);
        let found = events.min_by_key(|event| (!event.is_failure(), !event.is_delay()));
        found.unwrap_or(Event::Failed(Problem::NotTried))
    }

    /// Returns the Subject of the classic form.
    pub fn classic_subject(&self) -> &'static str {
        self.main_event().subject(Language::English)
    }

    /// Returns the text of the classic form. The caller reduces each line to printable ASCII.
    pub fn classic_lines(&self) -> Vec<String> {
        let wording = Wording { language: Language::English, date: &date::for_header, is_about_offer: false };
        let mut lines = vec![format!("This is the mail system at {}.", self.host)];
        for (event, addresses) in groups(self.recipients, &wording) {
            let opening = wording.opening(event, "");
            let opening = opening.trim_end_matches([' ', '.']).to_owned();
            lines.extend([String::new(), opening, String::new()]);
            lines.extend(addresses.iter().map(|address| format!("    <{address}>")));
            lines.push(String::new());
            lines.extend(wording.explanation(event).lines().map(str::to_owned));
        }
        lines.extend(["", ADMINISTRATORS, ""].map(str::to_owned));
        lines.extend_from_slice(self.diagnostics);
        lines.extend(["", ATTACHED].map(str::to_owned));
        lines
    }

    /// Writes the text in a domain's style. Its first sentence says what happened.
    pub fn compose(&self, style: &Style) -> ComposedMail {
        let language = style.language;
        let main_event = self.main_event();
        let wording = Wording { language, date: &|seconds| style.date(seconds), is_about_offer: self.is_about_offer };
        let mut mail = ComposedMail::new(style, main_event.subject(language));
        let named = self.recipients.get(..MAX_NAMED_RECIPIENTS);
        let named = named.unwrap_or(self.recipients);
        for (event, addresses) in groups(named, &wording) {
            mail.paragraph(&wording.opening(event, &addresses.join(", ")));
            mail.paragraph(&wording.explanation(event));
        }
        if named.len() < self.recipients.len() {
            mail.paragraph(language.pick(
                "The attached details name further recipients.",
                "Die Einzelheiten im Anhang nennen weitere Empfänger.",
            ));
        }
        if main_event.is_failure() {
            mail.own_text(&style.texts.bounce);
        } else if main_event.is_delay() {
            mail.own_text(&style.texts.delay);
        }
        let host = self.host;
        mail.paragraph(&language.pick(
            format!("This is the mail system at {host}. {ATTACHED}"),
            format!(
                "Diese E-Mail kommt vom Mailsystem {host}. Die Einzelheiten und die Kopfzeilen Ihrer \
                 Nachricht stehen im Anhang."
            ),
        ));
        let label = language.pick(ADMINISTRATORS, "Für Administratoren von Mailsystemen:");
        mail.verbatim(label, self.diagnostics);
        mail
    }
}

const ADMINISTRATORS: &str = "For administrators of mail systems:";
const ATTACHED: &str = "The details and the header of your message are attached.";

/// Groups the recipients whose events read the same.
fn groups<'r>(recipients: &'r [(String, Event)], wording: &Wording<'_>) -> Vec<(Event, Vec<&'r str>)> {
    let mut texts: Vec<[String; 2]> = Vec::new();
    let mut groups: Vec<(Event, Vec<&str>)> = Vec::new();
    for (address, event) in recipients {
        let text = [wording.opening(*event, ""), wording.explanation(*event)];
        let known = texts.iter().position(|known| *known == text);
        match known.and_then(|at| groups.get_mut(at)) {
            Some((_, addresses)) => addresses.push(address),
            None => {
                texts.push(text);
                groups.push((*event, vec![address.as_str()]));
            }
        }
    }
    groups
}
