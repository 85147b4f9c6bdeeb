//! The signing key of a webhook, and the user name and password of its URL. They are treated like
//! private keys: no caller can read them, and an update may omit them.
use super::WebhookUrl;
use crate::{FieldError, document::err};
use data_encoding::BASE64_NOPAD;
use sealane_records::v1::{self, document::Kind};
use std::ops::RangeInclusive;

/// The lengths of a key that Standard Webhooks allows, in bytes.
const KEY_BYTES: RangeInclusive<usize> = 24..=64;
/// Maximum length of "user:password", in bytes.
const MAX_CREDENTIALS_BYTES: usize = 1024;

/// Decodes the `secret` of a webhook to its HMAC key. Like the libraries of Standard Webhooks, it
/// needs neither the prefix nor the padding.
pub fn webhook_key(secret: &str) -> Option<Vec<u8>> {
    let encoded = secret.strip_prefix("whsec_").unwrap_or(secret);
    let key = BASE64_NOPAD.decode(encoded.trim_end_matches('=').as_bytes());
    key.ok().filter(|key| KEY_BYTES.contains(&key.len()))
}

/// Validates the secrets. Empty ones are valid, because they stand for the stored ones.
pub(super) fn check(x: &v1::WebhookDocument) -> Result<(), FieldError> {
    if !x.secret.is_empty() && webhook_key(&x.secret).is_none() {
        return err(
            "secret",
            "needs \"whsec_\" and 24 to 64 random bytes in Base64. \
             This prints one: echo whsec_$(openssl rand -base64 32)",
        );
    }
    let credentials = x.credentials();
    if credentials.len() > MAX_CREDENTIALS_BYTES || credentials.contains(char::is_control) {
        return err("url", "the user name and password are too long, or have a control character");
    }
    Ok(())
}

/// Returns the value of each secret field of a Webhook document, under its name in a diff.
pub(crate) fn secrets(document: &v1::Document) -> [(&'static str, Option<&str>); 2] {
    let (secret, credentials) = match &document.kind {
        Some(Kind::Webhook(x)) => (Some(x.secret.as_str()), x.credentials.as_deref()),
        _ => (None, None),
    };
    [("secret", secret), ("url (password)", credentials)]
}

/// Fills in omitted secrets from the `stored` document of the same name, and returns whether it
/// did. The password is sent to the endpoint, so it is not kept for another server.
pub(crate) fn keep_secrets(document: &mut v1::Document, stored: &[v1::Document]) -> Result<bool, FieldError> {
    let Some(Kind::Webhook(new)) = &mut document.kind else {
        return Ok(false);
    };
    let old = stored.iter().find_map(|d| match &d.kind {
        Some(Kind::Webhook(old)) if old.name == new.name => Some(old),
        _ => None,
    });
    let lacks_secret = new.secret.is_empty();
    if lacks_secret {
        let Some(old) = old.filter(|old| !old.secret.is_empty()) else {
            let field = format!("Webhook/{}: secret", new.name);
            return err(&field, "is missing, and none is stored");
        };
        new.secret.clone_from(&old.secret);
    }
    let lacks_credentials = new.credentials.as_deref() == Some("");
    if lacks_credentials {
        let old = old.filter(|old| server(&old.url) == server(&new.url));
        let Some(old) = old.filter(|old| !old.credentials().is_empty()) else {
            return err(
                &format!("Webhook/{}: url", new.name),
                "no password is stored for this host and port: write user:password in place of ***",
            );
        };
        new.credentials.clone_from(&old.credentials);
    }
    Ok(lacks_secret || lacks_credentials)
}

fn server(url: &str) -> Option<(bool, String, u16)> {
    let url = url.parse::<WebhookUrl>().ok()?;
    Some((url.has_tls, url.host, url.port))
}
