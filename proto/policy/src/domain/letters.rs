//! The `letters` field of a Domain: how the mails read that Sealane writes for its senders.
use crate::{
    PolicySnapshot, ServedDomains,
    document::{FieldError, err},
    yaml::{ConversionError, words::Word, wrong},
};
use schemars::JsonSchema;
use sealane_records::v1::{self, letters::Language as StoredLanguage};
use sealane_types::{Mailbox, ReversePath};
use sealane_wording::{Language, Style, Texts, TimeZone};
use serde::{Deserialize, Serialize};
use std::sync::LazyLock;

/// The maximum length of `letters.organisation`, in characters.
const MAX_NAME_CHARS: usize = 100;
/// The maximum length of each of `letters.texts`, in characters.
const MAX_TEXT_CHARS: usize = 2000;

static DEFAULT_STYLE: LazyLock<Style> = LazyLock::new(Style::default);

impl ServedDomains {
    /// Returns the style of the mails about a message from the address `sender`. It is the default
    /// unless the sender's domain is served and has `letters`.
    pub fn wording_style(&self, sender: &str) -> &Style {
        let sender = Mailbox::parse(sender).ok();
        let served = sender.and_then(|sender| self.of(&sender));
        let style = served.and_then(|served| served.letters.as_deref());
        style.unwrap_or_else(|| LazyLock::force(&DEFAULT_STYLE))
    }

    /// Returns the style of a site whose domains all have the same one.
    pub fn common_style(&self) -> Option<&Style> {
        let mut styles = self.iter().map(|(_, served)| served.letters.as_deref());
        let first = styles.next()??;
        styles.all(|other| other == Some(first)).then_some(first)
    }
}

impl PolicySnapshot {
    /// Whether a Content document has roots or keys for mail from the address `from` to `to`.
    /// Without one, no signed reply to an offer can count.
    pub fn trusts_signatures(&self, from: &str, to: &str) -> bool {
        let (Ok(from), Ok(to)) = (ReversePath::parse(from), Mailbox::parse(to)) else {
            return false;
        };
        let mut documents = self.content_rules(&from, &to).map(|rule| rule.document());
        documents.any(|d| !d.roots_pem.is_empty() || !d.openpgp_keys.is_empty())
    }
}

/// Converts a validated field.
pub(crate) fn style(field: &v1::Letters) -> Style {
    let texts = field.texts.clone().unwrap_or_default();
    Style {
        organisation: (!field.organisation.is_empty()).then(|| field.organisation.clone()),
        language: match field.language() {
            StoredLanguage::English => Language::English,
            StoredLanguage::German => Language::German,
        },
        time_zone: TimeZone::named(&field.time_zone).unwrap_or_default(),
        texts: Texts {
            offer: texts.offer,
            receipt: texts.receipt,
            pickup: texts.pickup,
            bounce: texts.bounce,
            delay: texts.delay,
            footer: texts.footer,
        },
    }
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct YamlLetters {
    /// The name in the From field, above the text and beside the sender's address. Up to 100
    /// characters.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    organisation: String,
    /// `en` or `de`. Default: `en`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    language: Option<Word>,
    /// The IANA time zone of dates, such as `Europe/Berlin`. Default: `UTC`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    time_zone: String,
    /// Plain texts that are added to the built-in ones. Each has up to 2000 characters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    texts: Option<YamlLetterTexts>,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
struct YamlLetterTexts {
    /// A text that follows the opening of an offer of certified mail.
    #[serde(skip_serializing_if = "String::is_empty")]
    offer: String,
    /// A text that follows the opening of a receipt.
    #[serde(skip_serializing_if = "String::is_empty")]
    receipt: String,
    /// A text that follows the opening of the notice about a protected message.
    #[serde(skip_serializing_if = "String::is_empty")]
    pickup: String,
    /// A text that follows the opening of a bounce.
    #[serde(skip_serializing_if = "String::is_empty")]
    bounce: String,
    /// A text that follows the opening of a delay notice.
    #[serde(skip_serializing_if = "String::is_empty")]
    delay: String,
    /// A text at the end of every mail.
    #[serde(skip_serializing_if = "String::is_empty")]
    footer: String,
}

impl YamlLetters {
    pub(crate) fn into_wire(self) -> Result<v1::Letters, ConversionError> {
        let given = self.language.map(|word| word.0.to_lowercase());
        let language = match given.as_deref() {
            None | Some("en" | "english") => StoredLanguage::English,
            Some("de" | "german" | "deutsch") => StoredLanguage::German,
            Some(other) => {
                return wrong("letters.language", format!("{other:?} is unknown: write en or de"));
            }
        };
        let zone = TimeZone::named(self.time_zone.trim());
        let stored = |text: String| text.trim().replace("\r\n", "\n");
        Ok(v1::Letters {
            organisation: self.organisation.trim().to_owned(),
            language: language.into(),
            time_zone: zone.map_or(self.time_zone, |zone| zone.name().to_owned()),
            texts: self.texts.map(|texts| v1::LetterTexts {
                offer: stored(texts.offer),
                receipt: stored(texts.receipt),
                pickup: stored(texts.pickup),
                bounce: stored(texts.bounce),
                delay: stored(texts.delay),
                footer: stored(texts.footer),
            }),
        })
    }

    pub(crate) fn readable(field: &v1::Letters) -> Self {
        Self {
            organisation: field.organisation.clone(),
            language: Some(Word(style(field).language.tag().to_owned())),
            time_zone: field.time_zone.clone(),
            texts: field.texts.clone().map(|texts| YamlLetterTexts {
                offer: texts.offer,
                receipt: texts.receipt,
                pickup: texts.pickup,
                bounce: texts.bounce,
                delay: texts.delay,
                footer: texts.footer,
            }),
        }
    }
}

pub(crate) fn check(field: &v1::Letters) -> Result<(), FieldError> {
    let name = &field.organisation;
    if name.chars().count() > MAX_NAME_CHARS || name.contains(char::is_control) {
        let why = format!("must be one line of at most {MAX_NAME_CHARS} characters");
        return err("letters.organisation", why);
    }
    if StoredLanguage::try_from(field.language).is_err() {
        return err("letters.language", "is unknown: write en or de");
    }
    let zone = &field.time_zone;
    if !zone.is_empty() && TimeZone::named(zone).is_none() {
        let why = format!("{zone:?} is unknown: write a name such as Europe/Berlin, or UTC");
        return err("letters.timeZone", why);
    }
    let Some(texts) = &field.texts else {
        return Ok(());
    };
    for (name, text) in [
        ("offer", &texts.offer),
        ("receipt", &texts.receipt),
        ("pickup", &texts.pickup),
        ("bounce", &texts.bounce),
        ("delay", &texts.delay),
        ("footer", &texts.footer),
    ] {
        if text.chars().count() > MAX_TEXT_CHARS {
            let why = format!("has more than {MAX_TEXT_CHARS} characters");
            return err(&format!("letters.texts.{name}"), why);
        }
    }
    Ok(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::{parse_yaml, to_yaml};

    fn parse(field: &str) -> Result<Vec<v1::Document>, String> {
        let text = format!(
            "kind: Domain\nname: a.example\nletters: {field}\n---\n\
             kind: Domain\nname: old.example\naliasOf: a.example\n---\n\
             kind: Domain\nname: b.example\n"
        );
        let documents = parse_yaml(text, "f", &mut || [0; 16]).map_err(|e| e.to_string())?;
        Ok(documents.iter().map(|d| d.wire().clone()).collect())
    }

    #[test]
    fn a_style_applies_to_its_domain_and_alias_domains_and_survives_a_round_trip() {
        let field = r#"{ organisation: Bank Zürich, language: DE, timeZone: europe/zurich, texts: { footer: "Bahnhofstr. 1\r\nZürich\n" } }"#;
        let documents = parse(field).unwrap();
        let again = parse_yaml(to_yaml(&documents), "f", &mut || [0; 16]).unwrap();
        assert!(again.iter().map(|d| d.wire()).eq(&documents));
        let policy = PolicySnapshot::new(1, documents).unwrap();
        let style = policy.domains().wording_style("Ann@A.Example");
        assert_eq!(style.organisation.as_deref(), Some("Bank Zürich"));
        assert_eq!(style.language, Language::German);
        assert_eq!(style.time_zone.name(), "Europe/Zurich");
        assert_eq!(style.texts.footer, "Bahnhofstr. 1\nZürich");
        assert_eq!(policy.domains().wording_style("ann@old.example"), style);
        for other in ["ann@b.example", "ann@sub.a.example", ""] {
            assert_eq!(*policy.domains().wording_style(other), Style::default(), "{other}");
        }
    }

    #[test]
    fn a_wrong_field_is_named() {
        let long = format!("{{ texts: {{ bounce: {} }} }}", "x".repeat(2001));
        for (field, expected) in [
            ("{ language: fr }", "letters.language"),
            ("{ timeZone: Berlin }", "such as Europe/Berlin"),
            (r#"{ organisation: "A\r\nBcc: x@y" }"#, "letters.organisation"),
            ("{ texts: { ofer: x } }", "ofer"),
            (long.as_str(), "letters.texts.bounce"),
        ] {
            let error = parse(field).unwrap_err();
            assert!(error.contains(expected), "{field}: {error}");
        }
    }
}
