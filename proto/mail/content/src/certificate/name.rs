//! Names in certificates, in a form that can be compared.
use crate::ber::{self, Malformed, Reader, Value};

/// A distinguished name. As RFC 5280 section 7.1 asks, the string type, the letter case and
/// repeated spaces make no difference.
///
/// It is one byte string, which is fast to compare. Each relative name in it carries its length, so
/// a name that is a prefix of another is above it in the directory.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Name(Vec<u8>);

impl Name {
    pub(crate) fn parse(der: &[u8]) -> Result<Self, Malformed> {
        let parts = Reader(der).expect(ber::SEQUENCE)?.items();
        let parts = parts.map(|part| {
            let attributes = part?.items().map(|attribute| canonical(attribute?));
            let mut attributes = attributes.collect::<Result<Vec<_>, _>>()?;
            attributes.sort();
            Ok(ber::encode(ber::SET, &attributes.concat()))
        });
        Ok(Self(parts.collect::<Result<Vec<_>, Malformed>>()?.concat()))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether this name is `base`, or below it in the directory.
    pub(super) fn is_within(&self, base: &Name) -> bool {
        self.0.starts_with(&base.0)
    }
}

fn canonical(attribute: Value<'_>) -> Result<Vec<u8>, Malformed> {
    let mut fields = attribute.inside();
    let id = fields.expect(ber::OBJECT_ID)?;
    let value = fields.next()?;
    let Some(text) = text(value) else {
        return Ok([id.whole, value.whole].concat());
    };
    let words: Vec<&str> = text.split_whitespace().collect();
    let folded = words.join(" ").to_lowercase();
    Ok([id.whole, &ber::encode(ber::UTF8_STRING, folded.as_bytes())].concat())
}

/// Decodes any of the string types of X.520.
fn text(value: Value<'_>) -> Option<String> {
    let width = match value.tag {
        ber::UTF8_STRING => return String::from_utf8(value.content.to_vec()).ok(),
        // PrintableString, TeletexString (in practice Latin-1), IA5String and VisibleString.
        0x13 | 0x14 | 0x16 | 0x1a => 1,
        // BMPString.
        0x1e => 2,
        // UniversalString.
        0x1c => 4,
        _ => return None,
    };
    let code = |unit: &[u8]| unit.iter().fold(0, |n, b| (n << 8) | u32::from(*b));
    let units = value.content.chunks(width);
    units.map(|unit| char::from_u32(code(unit))).collect()
}

/// A name in subjectAltName or in a name constraint (RFC 5280 section 4.2.1.6). Text is in lower
/// case, because From is compared with addresses in lower case too.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum GeneralName {
    Email(String),
    Dns(String),
    Directory(Name),
    Uri(String),
    /// An address. In a constraint its mask follows.
    Ip(Vec<u8>),
    /// The tag of another form, with the object identifier if it is an otherName.
    Other(u8, Vec<u8>),
}

impl GeneralName {
    pub(super) fn parse(value: Value<'_>) -> Result<Self, Malformed> {
        let text = || String::from_utf8_lossy(value.content).to_lowercase();
        Ok(match value.tag {
            0x81 => Self::Email(text()),
            0x82 => Self::Dns(text()),
            0xa4 => Self::Directory(Name::parse(value.content)?),
            0x86 => Self::Uri(text()),
            0x87 => Self::Ip(value.content.to_vec()),
            0xa0 => {
                let id = value.inside().expect(ber::OBJECT_ID)?;
                Self::Other(value.tag, id.content.to_vec())
            }
            0xa3 | 0xa5 | 0x88 => Self::Other(value.tag, Vec::new()),
            _ => return Err(Malformed),
        })
    }

    /// Whether a constraint with the name `base` is about names of this form.
    pub(super) fn has_form_of(&self, base: &Self) -> bool {
        match self {
            Self::Other(..) => self == base,
            _ => std::mem::discriminant(self) == std::mem::discriminant(base),
        }
    }

    /// Describes the name in a reason.
    pub(super) fn describe(&self) -> String {
        match self {
            Self::Email(text) | Self::Dns(text) | Self::Uri(text) => text.chars().take(80).collect(),
            Self::Directory(_) => "the distinguished name".to_owned(),
            Self::Ip(_) => "an IP address".to_owned(),
            Self::Other(..) => "an alternative name".to_owned(),
        }
    }
}
