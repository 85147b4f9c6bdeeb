//! How a domain wants its mails to read.
use crate::date::{self, TimeZone};

/// A language that has built-in texts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Language {
    #[default]
    English,
    German,
}

impl Language {
    /// Returns the language tag (BCP 47), as in Content-Language and the HTML attribute `lang`.
    pub fn tag(self) -> &'static str {
        self.pick("en", "de")
    }

    /// Returns the argument for this language.
    pub fn pick<T>(self, english: T, german: T) -> T {
        match self {
            Self::English => english,
            Self::German => german,
        }
    }
}

/// A domain's own texts. Each follows the opening of its mail, and an empty one adds nothing. An
/// empty line separates paragraphs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Texts {
    pub offer: String,
    pub receipt: String,
    /// For the notice that a protected message can be picked up.
    pub pickup: String,
    pub bounce: String,
    pub delay: String,
    /// The end of every mail.
    pub footer: String,
}

/// The name, language, time zone and own texts of a domain. The default is English and UTC.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Style {
    /// The name of the organisation, such as "Example Bank".
    pub organisation: Option<String>,
    pub language: Language,
    pub time_zone: TimeZone,
    pub texts: Texts,
}

impl Style {
    /// Formats a time as people write it, such as "Thursday, 26 November 2026, 13:00
    /// (Europe/Berlin, UTC+1)". `seconds` counts from 1970, and is rounded down to a minute.
    pub fn date(&self, seconds: u64) -> String {
        date::for_people(seconds, self.language, self.time_zone)
    }

    /// Names a sender of this domain, such as "ann@bank.example (Example Bank)".
    pub fn sender(&self, address: &str) -> String {
        match &self.organisation {
            Some(organisation) => format!("{address} ({organisation})"),
            None => address.to_owned(),
        }
    }

    /// Names a sender in a Subject: by the organisation, or else by the address.
    pub(crate) fn short_sender<'a>(&'a self, address: &'a str) -> &'a str {
        self.organisation.as_deref().unwrap_or(address)
    }
}
