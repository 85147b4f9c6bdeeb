//! The field `expect` of a case.
use super::{address, text, word};
use crate::{
    content::parse_keyword,
    yaml::{
        ConversionError,
        names::stored_domain,
        words::{Entries, Word, Words},
        wrong,
    },
};
use schemars::JsonSchema;
use sealane_records::v1::{ExpectedOutcome, MailboxList};
use serde::{
    Deserialize, Deserializer, Serialize,
    de::{Error, MapAccess, Visitor, value::MapAccessDeserializer},
};
use std::fmt;

/// The verdicts, and whether each is a refusal.
const VERDICTS: [(&str, bool); 2] = [("accepted", false), ("refused", true)];

#[derive(Debug, Serialize, JsonSchema)]
#[serde(untagged)]
pub(super) enum YamlExpect {
    Verdict(String),
    Accepted(Box<YamlOutcome>),
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct YamlOutcome {
    /// Whose mail it is: `submitted` for a submitter's own, `forwarded` for mail that a submitter may only be passing on,
    /// which gets no DKIM signature, or `incoming`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    origin: Option<Word>,
    /// All mailboxes that get the message once aliases are expanded, apart from copies. The fields for the route and for
    /// protection must hold for each of them.
    #[serde(default, skip_serializing_if = "Entries::is_missing")]
    mailboxes: Entries,
    /// All addresses that get a copy from a Flow rule. `[]` means none.
    #[serde(default, skip_serializing_if = "Entries::is_missing")]
    copies: Entries,
    /// Whether a Flow rule or a Content rule holds the message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    held: Option<bool>,
    /// The first next hop: `host`, `host:port`, the path of a socket, or `mx`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    route: Option<Word>,
    /// The TLS level that the policy requires, as in `tls.level` of a Destination.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    tls: Option<Word>,
    /// Whether the relay encrypts the content: `required`, `preferred` or `never`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    encrypted: Option<Word>,
    /// Whether the relay signs the content with S/MIME or OpenPGP.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    signed: Option<bool>,
    /// Whether the recipient reads the message on the pick-up page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pickup: Option<bool>,
}

// A derived untagged enum would lose the field and the line of an error.
impl<'de> Deserialize<'de> for YamlExpect {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        struct WordOrFields;
        impl<'de> Visitor<'de> for WordOrFields {
            type Value = YamlExpect;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("accepted, refused, or fields such as { encrypted: required }")
            }

            fn visit_str<E: Error>(self, text: &str) -> Result<YamlExpect, E> {
                Ok(YamlExpect::Verdict(text.to_owned()))
            }

            fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<YamlExpect, A::Error> {
                Deserialize::deserialize(MapAccessDeserializer::new(map)).map(YamlExpect::Accepted)
            }
        }
        d.deserialize_any(WordOrFields)
    }
}

impl YamlExpect {
    pub(super) fn into_wire(self) -> Result<ExpectedOutcome, ConversionError> {
        let outcome = match self {
            Self::Accepted(outcome) => outcome,
            Self::Verdict(word) => {
                return Ok(ExpectedOutcome {
                    is_refused: parse_keyword("expect", &word, VERDICTS)?,
                    ..Default::default()
                });
            }
        };
        if outcome.mailboxes.0.as_ref().is_some_and(Words::is_empty) {
            return wrong("expect.mailboxes", "is empty: accepted mail has a mailbox. For none, write expect: refused");
        }
        let addresses = |field, given: Words| {
            given.into_texts().iter().map(|text| address(field, text)).collect::<Result<Vec<_>, _>>()
        };
        let copies = outcome.copies.0.map(|given| addresses("expect.copies", given)).transpose()?;
        Ok(ExpectedOutcome {
            is_refused: false,
            mailboxes: addresses("expect.mailboxes", outcome.mailboxes.0.unwrap_or_default())?,
            copies: copies.map(|mailboxes| MailboxList { mailboxes }),
            route: stored_domain(&text(outcome.route)).or_else(|why| wrong("expect.route", why))?,
            tls_level: text(outcome.tls),
            encryption: text(outcome.encrypted),
            is_signed: outcome.signed,
            is_picked_up: outcome.pickup,
            is_held: outcome.held,
            origin: text(outcome.origin),
        })
    }

    pub(super) fn readable(x: &ExpectedOutcome) -> Self {
        if x.is_refused || *x == ExpectedOutcome::default() {
            return Self::Verdict(crate::content::name_of(x.is_refused, VERDICTS));
        }
        Self::Accepted(Box::new(YamlOutcome {
            mailboxes: Entries((!x.mailboxes.is_empty()).then(|| Words::of(&x.mailboxes))),
            copies: Entries(x.copies.as_ref().map(|copies| Words::of(&copies.mailboxes))),
            held: x.is_held,
            origin: word(&x.origin),
            route: word(&x.route),
            tls: word(&x.tls_level),
            encrypted: word(&x.encryption),
            signed: x.is_signed,
            pickup: x.is_picked_up,
        }))
    }
}
