//! Lenient YAML values: any scalar read as text, and a single value in place of a list.
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{
    Deserialize, Deserializer, Serialize,
    de::{EnumAccess, Error, SeqAccess, VariantAccess, Visitor},
};
use std::{borrow::Cow, fmt};

/// A value that is read as text, even if it looks like a number, a boolean or `null`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(transparent)]
pub(crate) struct Word(pub(crate) String);

impl JsonSchema for Word {
    fn schema_name() -> Cow<'static, str> {
        "Word".into()
    }
    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "type": ["string", "number", "boolean", "null"] })
    }
}

impl<'de> Deserialize<'de> for Word {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        struct Written;
        impl<'de> Visitor<'de> for Written {
            type Value = Word;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("text")
            }
            fn visit_enum<A: EnumAccess<'de>>(self, a: A) -> Result<Word, A::Error> {
                let (text, rest) = a.variant()?;
                rest.unit_variant()?;
                Ok(Word(text))
            }
        }
        // The parser refuses `null` as a String, but passes an enum variant's name through
        // verbatim.
        d.deserialize_enum("text", &[], Written)
    }
}

/// A single value, or a list of values.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(untagged)]
pub(crate) enum Words {
    One(Word),
    List(Vec<Word>),
}

impl Default for Words {
    fn default() -> Self {
        Self::List(Vec::new())
    }
}

impl FromIterator<String> for Words {
    fn from_iter<I: IntoIterator<Item = String>>(texts: I) -> Self {
        Self::List(texts.into_iter().map(Word).collect())
    }
}

impl Words {
    pub(crate) fn of(texts: &[String]) -> Self {
        texts.iter().cloned().collect()
    }

    pub(crate) fn is_empty(&self) -> bool {
        matches!(self, Self::List(list) if list.is_empty())
    }

    pub(crate) fn into_texts(self) -> Vec<String> {
        match self {
            Self::One(word) => vec![word.0],
            Self::List(list) => list.into_iter().map(|w| w.0).collect(),
        }
    }
}

impl<'de> Deserialize<'de> for Words {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        struct OneOrMore;
        impl<'de> Visitor<'de> for OneOrMore {
            type Value = Words;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a list, such as [one, another]")
            }
            fn visit_str<E: Error>(self, text: &str) -> Result<Words, E> {
                Ok(Words::One(Word(text.to_owned())))
            }
            fn visit_unit<E: Error>(self) -> Result<Words, E> {
                Err(E::custom("has no entries: write a list, such as [one, another], or leave the field out"))
            }

            fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Words, A::Error> {
                let mut words = Vec::new();
                while let Some(word) = list.next_element()? {
                    words.push(word);
                }
                Ok(Words::List(words))
            }
        }
        d.deserialize_any(OneOrMore)
    }
}

/// The list of a rule's condition. A missing one matches everything. An empty one matches nothing, and so does
/// a field without a value, which remains when the last entry is commented out.
#[derive(Debug, Default, Serialize)]
#[serde(transparent)]
pub(crate) struct Entries<T = Words>(pub(crate) Option<T>);

impl<T> Entries<T> {
    pub(crate) fn is_missing(&self) -> bool {
        self.0.is_none()
    }
}

impl<'de, T: Deserialize<'de> + Default> Deserialize<'de> for Entries<T> {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        Option::deserialize(d).map(|given| Self(Some(given.unwrap_or_default())))
    }
}

impl<T: JsonSchema> JsonSchema for Entries<T> {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        T::schema_name()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        generator.subschema_for::<T>()
    }
}
