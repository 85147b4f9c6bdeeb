//! What a program attaches to a message in order to recognise its events.
use crate::Error;
use sealane_message::Header;
use serde::Deserialize;

/// Maximum number of tags and fields of one message. Every event of the message repeats them.
const MAX_LABELS: usize = 100;
/// Maximum bytes of all names and values, and of the configuration set.
const MAX_BYTES: usize = 8 << 10;

const CONFIGURATION_SET_FIELD: &str = "X-SES-CONFIGURATION-SET";
const TAGS_FIELD: &str = "X-SES-MESSAGE-TAGS";
/// SES would skip recipients who have unsubscribed, so ignoring this field would send to them.
pub(crate) const LIST_MANAGEMENT_FIELD: &str = "X-SES-LIST-MANAGEMENT-OPTIONS";
/// The fields with which SES takes parameters from a message's header. They are not delivered. Those
/// with an ARN would disclose an AWS account.
pub const PARAMETER_FIELDS: [&str; 7] = [
    CONFIGURATION_SET_FIELD,
    TAGS_FIELD,
    LIST_MANAGEMENT_FIELD,
    "X-SES-SOURCE-ARN",
    "X-SES-FROM-ARN",
    "X-SES-RETURN-PATH-ARN",
    "X-SES-TENANT",
];
/// The fields in which django-anymail puts its metadata and tags.
const LABEL_FIELDS: [&str; 2] = ["X-Metadata", "X-Tag"];

/// A tag or a header field.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct Label {
    /// The name, which need not be unique.
    pub name: String,
    /// The value. That of a header field is unfolded, and may contain encoded-words.
    pub value: String,
}

/// The labels of one message.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Labels {
    /// EmailTags or Tags, or else the tags in all X-SES-MESSAGE-TAGS fields.
    pub tags: Vec<Label>,
    /// ConfigurationSetName, or else X-SES-CONFIGURATION-SET. Empty if there is neither.
    pub configuration_set: String,
    /// The header fields X-Metadata and X-Tag.
    pub fields: Vec<Label>,
}

impl Labels {
    /// Combines the parameters of a request with the fields of its message.
    pub fn new(tags: Vec<Label>, configuration_set: Option<String>, header: &Header<'_>) -> Result<Self, Error> {
        let reads_tags = tags.is_empty();
        let mut labels = Self { tags, configuration_set: configuration_set.unwrap_or_default(), fields: Vec::new() };
        let mut further_tags = Vec::new();
        for field in header.fields() {
            if let Some(name) = LABEL_FIELDS.into_iter().find(|name| field.is(name)) {
                let name = name.to_owned();
                let value = field.text();
                labels.fields.push(Label { name, value });
            } else if field.is(CONFIGURATION_SET_FIELD) && labels.configuration_set.is_empty() {
                labels.configuration_set = field.text();
            } else if field.is(TAGS_FIELD) && labels.tags.is_empty() {
                labels.tags = parse_tags(&field.text());
            } else if field.is(TAGS_FIELD) && reads_tags && further_tags.len() <= MAX_LABELS {
                further_tags.extend(parse_tags(&field.text()));
            }
        }
        labels.check()?;

        // Programs rely on a request being accepted whatever its further fields contain.
        let checked = labels.tags.len();
        labels.tags.append(&mut further_tags);
        if labels.check().is_err() {
            labels.tags.truncate(checked);
        }
        Ok(labels)
    }

    /// Whether the message has no label at all.
    pub fn is_empty(&self) -> bool {
        self.tags.is_empty() && self.configuration_set.is_empty() && self.fields.is_empty()
    }

    fn check(&self) -> Result<(), Error> {
        let all = || self.tags.iter().chain(&self.fields);
        let bytes: usize = all().map(|l| l.name.len() + l.value.len()).sum();
        if all().count() > MAX_LABELS || bytes + self.configuration_set.len() > MAX_BYTES {
            let problem = format!("are limited to {MAX_LABELS} items and {MAX_BYTES} bytes in all");
            return Err(Error::invalid("Tags, X-Metadata and X-Tag", &problem));
        }
        if self.tags.iter().any(|tag| tag.name.is_empty()) {
            return Err(Error::missing("The name of a tag"));
        }
        let mut texts = self.tags.iter().flat_map(|tag| [&tag.name, &tag.value]).chain([&self.configuration_set]);
        if texts.any(|text| text.contains(char::is_control)) {
            let problem = "must not contain control characters";
            return Err(Error::invalid("Tags and ConfigurationSetName", problem));
        }
        Ok(())
    }
}

/// Parses `name=value, name=value`, up to one tag more than is allowed.
fn parse_tags(text: &str) -> Vec<Label> {
    let items = text.split(',').filter(|item| !item.trim().is_empty());
    let tags = items.take(MAX_LABELS + 1).map(|item| {
        let (name, value) = item.split_once('=').unwrap_or((item, ""));
        Label { name: name.trim().to_owned(), value: value.trim().to_owned() }
    });
    tags.collect()
}
