//! The YAML form of a Webhook document.
use super::{event_words, url};
use crate::{
    content::{name_of, parse_keyword},
    server_tls::YamlServerTls,
    yaml::{
        ConversionError, KindName,
        words::{Word, Words},
        wrong,
    },
};
use schemars::JsonSchema;
use sealane_records::v1::{self, WebhookFormat};
use serde::{Deserialize, Serialize};

const FORMATS: [(&str, WebhookFormat); 2] = [("ses", WebhookFormat::Ses), ("sns", WebhookFormat::Sns)];

/// An endpoint to which the cluster posts what happened to mail. See docs/webhooks.md.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct YamlWebhook {
    kind: KindName,
    /// Up to 64 letters, digits, `.`, `_` and `-`. A policy has at most 100 webhooks.
    name: String,
    /// An `https://` URL. `http://` is allowed only for a loopback address. A percent-encoded
    /// `user:password@` in it is sent as Basic authentication.
    url: String,
    /// The signing key: `whsec_` and 24 to 64 bytes in Base64. It is never shown again. Default:
    /// the stored one.
    #[serde(default, skip_serializing)]
    secret: Option<String>,
    /// Any of `accepted`, `delivered`, `delayed`, `bounced`, `complained`, `suppressed`,
    /// `deleted` and `braked`. Default: all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    events: Option<Words>,
    /// The Submitters whose mail is reported. Without this field, incoming mail and the cluster's
    /// own bounces are reported too. Default: all mail.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    submitters: Option<Words>,
    /// The format of requests: `ses` or `sns`. `sns` wraps each event as Amazon SNS does. Default:
    /// `ses`. See docs/webhooks.md#handlers-for-amazon-sns.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    format: Option<Word>,
    /// How the server's certificate is checked: `rootsPem`, `names` or `pins`. Default: the public
    /// CAs. See docs/policy.md#a-servers-certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    tls: Option<YamlServerTls>,
}

impl YamlWebhook {
    pub(crate) fn into_wire(self) -> Result<v1::WebhookDocument, ConversionError> {
        let (url, credentials) = url::split(&self.url).or_else(|e| wrong("url", e))?;
        // openssl breaks long Base64 into lines, and a value from a file ends with a line break.
        let secret = self.secret.map(|text| text.replace(char::is_whitespace, ""));
        if secret.as_deref() == Some("") {
            let why = "is empty: leave the line out to keep the stored one";
            return wrong("secret", why);
        }
        let mut events = filter("events", self.events)?;
        for event in &mut events {
            event.make_ascii_lowercase();
            parse_keyword("events", event, event_words())?;
        }
        let format = match self.format {
            Some(Word(word)) => parse_keyword("format", &word.to_ascii_lowercase(), FORMATS)?,
            None => WebhookFormat::Ses,
        };
        let (roots_pem, server_identity) = self.tls.unwrap_or_default().into_wire()?;
        Ok(v1::WebhookDocument {
            name: self.name,
            url,
            secret: secret.unwrap_or_default(),
            credentials,
            events,
            submitters: filter("submitters", self.submitters)?,
            format: format.into(),
            roots_pem,
            server_identity,
        })
    }

    /// Converts a document to its YAML form, without the secrets.
    pub(crate) fn readable(x: &v1::WebhookDocument) -> Self {
        let words = |all: &[String]| (!all.is_empty()).then(|| all.iter().cloned().collect());
        Self {
            kind: KindName::Webhook,
            name: x.name.clone(),
            url: match x.credentials {
                Some(_) => url::with_hidden_credentials(&x.url),
                None => x.url.clone(),
            },
            secret: None,
            events: words(&x.events),
            submitters: words(&x.submitters),
            format: (x.format() != WebhookFormat::Ses).then(|| Word(name_of(x.format(), FORMATS))),
            tls: YamlServerTls::readable(&x.roots_pem, x.server_identity.as_ref()),
        }
    }
}

/// Returns the entries of a filter. An empty list is refused, because it would be stored as "all".
fn filter(field: &str, given: Option<Words>) -> Result<Vec<String>, ConversionError> {
    match given {
        Some(words) if words.is_empty() => wrong(field, "an empty list matches nothing: leave it out for all"),
        other => Ok(other.map(Words::into_texts).unwrap_or_default()),
    }
}
