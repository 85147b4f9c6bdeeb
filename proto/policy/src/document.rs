//! Validation of policy documents, shared by the YAML and gRPC paths.
use crate::{
    ScramVerifier, access, certificates, content, directory, dkim, domains, egress, flow,
    listeners, networks, protection,
};
use sealane_records::v1::{self, document::Kind, tls_requirement::Level};
use sealane_types::{DomainName, Mailbox, ReversePath};
use std::collections::BTreeSet;

/// A policy document that has passed validation.
#[derive(Debug, Clone, PartialEq)]
pub struct Document(v1::Document);

/// A validation error: the field as it is spelt in YAML, and the reason.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{field}: {reason}")]
pub struct FieldError {
    /// Path of the field.
    pub field: String,
    /// What is wrong.
    pub reason: String,
}

/// The largest allowed value of a destination limit.
const MAX_LIMIT: u32 = 1_000_000;
/// The shortest allowed time until a delay notification, in milliseconds.
const MIN_DELAY_NOTICE_MS: u64 = 600_000;
/// The allowed recipient delimiters: a subset of the symbols in an atom (RFC 5322 section 3.2.3).
const DELIMITERS: &str = "#$&*+-/=?^_`{|}~";

pub(crate) fn err<T>(field: &str, reason: impl ToString) -> Result<T, FieldError> {
    Err(FieldError {
        field: field.to_owned(),
        reason: reason.to_string(),
    })
}

/// Returns a document's unique key, "Kind/name".
pub fn document_key(d: &v1::Document) -> String {
    match &d.kind {
        Some(Kind::Domain(x)) => format!("Domain/{}", x.name),
        Some(Kind::Submitter(x)) => format!("Submitter/{}", x.name),
        Some(Kind::Destination(x)) => format!("Destination/{}", x.name),
        Some(Kind::Content(x)) => format!("Content/{}", x.name),
        Some(Kind::Protection(x)) => format!("Protection/{}", x.name),
        Some(Kind::DkimKey(x)) => format!("DkimKey/{}", x.name),
        Some(Kind::Access(x)) => format!("Access/{}", x.name),
        Some(Kind::Flow(x)) => format!("Flow/{}", x.name),
        Some(Kind::Directory(x)) => format!("Directory/{}", x.name),
        Some(Kind::Webhook(x)) => format!("Webhook/{}", x.name),
        None => "unknown".to_owned(),
    }
}

impl Document {
    /// Validates a document and copies it.
    pub fn from_wire(d: &v1::Document) -> Result<Self, FieldError> {
        Self::check(d).map(|()| Self(d.clone()))
    }

    /// Validates a document without copying it.
    pub fn check(d: &v1::Document) -> Result<(), FieldError> {
        match &d.kind {
            None => {
                return err(
                    "kind",
                    "missing or unknown: Domain, Submitter, Destination, DkimKey, Content, Protection, Access, Flow, Directory or Webhook",
                );
            }
            Some(Kind::Domain(x)) => domain(x)?,
            Some(Kind::Submitter(x)) => submitter(x)?,
            Some(Kind::Destination(x)) => destination(x)?,
            Some(Kind::Content(x)) => content::check(x)?,
            Some(Kind::Protection(x)) => protection::check(x)?,
            Some(Kind::DkimKey(x)) => dkim::check(x)?,
            Some(Kind::Access(x)) => access::check(x)?,
            Some(Kind::Flow(x)) => flow::check(x)?,
            Some(Kind::Directory(x)) => directory::check(x)?,
            Some(Kind::Webhook(x)) => crate::webhook::check(x)?,
        }
        Ok(())
    }

    /// Returns the Protobuf message.
    pub fn wire(&self) -> &v1::Document {
        &self.0
    }
}

pub(crate) fn name_is_domain(field: &str, name: &str) -> Result<(), FieldError> {
    let parsed = DomainName::parse(name).or_else(|e| err(field, format!("{name:?}: {e}")))?;
    if parsed.as_str() != name {
        return err(
            field,
            format!("{name:?}: write it as {:?}", parsed.as_str()),
        );
    }
    Ok(())
}

fn domain(x: &v1::DomainDocument) -> Result<(), FieldError> {
    domains::check(x)?;
    for r in &x.recipients {
        local_part("recipients", r)?;
    }
    directory::check_domain(x)?;
    let delimiter = &x.recipient_delimiter;
    if !delimiter.is_empty() && (delimiter.len() != 1 || !DELIMITERS.contains(delimiter.as_str())) {
        return err(
            "recipientDelimiter",
            format!("{delimiter:?}: write one character, such as \"+\" or \"-\""),
        );
    }
    let mut seen = BTreeSet::new();
    for alias in &x.aliases {
        let name = &alias.local_part;
        local_part("aliases", name)?;
        if !seen.insert(name.to_ascii_lowercase()) {
            return err("aliases", format!("{name:?} stands there twice"));
        }
        if alias.mailboxes.is_empty() {
            return err("aliases", format!("{name:?} stands for nobody"));
        }
        for target in &alias.mailboxes {
            let full = Mailbox::parse(target).is_ok_and(|m| m.domain().is_some());
            if !full {
                return err(
                    "aliases",
                    format!("{name:?}: {target:?} is no mailbox: write user@domain"),
                );
            }
        }
    }
    if !x.tls_reports.is_empty() {
        local_part("tlsReports", &x.tls_reports)?;
    }
    crate::mta_sts::check(x)?;
    x.letters.as_deref().map_or(Ok(()), crate::letters::check)?;
    for sealer in &x.trusted_sealers {
        name_is_domain("trustedSealers", sealer)?;
    }
    x.route.as_ref().map_or(Ok(()), crate::route::check)
}

fn local_part(field: &str, text: &str) -> Result<(), FieldError> {
    if text.is_empty() || text.contains('@') || text.len() > Mailbox::MAX_BYTES {
        return err(
            field,
            format!("{text:?} is no local part: write what stands before the @"),
        );
    }
    Ok(())
}

fn submitter(x: &v1::SubmitterDocument) -> Result<(), FieldError> {
    if x.name.is_empty() || x.name.len() > 255 || x.name.chars().any(char::is_control) {
        return err("name", "needs 1 to 255 printable characters");
    }
    for n in &x.networks {
        networks::check(n).or_else(|e| err("networks", e))?;
    }
    for c in &x.certificates {
        certificates::check(c).or_else(|e| err("certificates", e))?;
    }
    for t in &x.token_subjects {
        if t.is_empty() || t.len() > 255 || t.chars().any(char::is_control) {
            return err("tokens", "needs 1 to 255 printable characters in each");
        }
    }
    directory::check_submitter(x)?;
    crate::api_keys::check(x)?;
    // A password is optional if networks, certificates, tokens, API keys or a directory identify the
    // submitter.
    let otherwise = [&x.networks, &x.certificates, &x.token_subjects];
    let needs_password = x.directory.is_empty()
        && x.api_keys.is_none()
        && otherwise.iter().all(|known| known.is_empty());
    if !x.password_verifier.is_empty() || needs_password {
        verifier(&x.password_verifier)?;
    }
    if !x.scram_verifier.is_empty() {
        if x.password_verifier.is_empty() {
            return err(
                "passwordVerifier",
                "has a part for SCRAM only: write the argon2id one before it",
            );
        }
        let scram = x.scram_verifier.parse::<ScramVerifier>();
        scram.or_else(|e| err("passwordVerifier", e))?;
    }
    if let Some(e) = &x.egress {
        egress::check(e)?;
    }
    listeners::check(x)?;
    crate::quota::check(x)?;
    if !x.default_domain.is_empty() {
        name_is_domain("defaultDomain", &x.default_domain)?;
        if !x.default_domain.contains('.') {
            return err("defaultDomain", "must be fully qualified, as example.org");
        }
    }
    if x.senders.is_empty() && x.directory.is_empty() {
        return err("senders", "names nobody: this submitter could not send");
    }
    for s in &x.senders {
        let ok = s == "*"
            || match s.strip_prefix('@') {
                Some(name) => DomainName::parse(name.strip_prefix('.').unwrap_or(name)).is_ok(),
                // Require an unquoted mailbox. A comma here is probably several addresses in one
                // string, which would match nobody.
                None => {
                    ReversePath::parse(s).is_ok_and(|p| p.mailbox().is_some_and(Mailbox::is_plain))
                }
            };
        if !ok {
            return err(
                "senders",
                format!("{s:?} is neither user@domain, @domain, @.domain nor \"*\""),
            );
        }
    }
    Ok(())
}

fn verifier(text: &str) -> Result<(), FieldError> {
    if !text.starts_with("$argon2id$") {
        return err("passwordVerifier", "needs an argon2id PHC string");
    }
    let verifier =
        argon2::password_hash::PasswordHash::new(text).or_else(|e| err("passwordVerifier", e))?;
    if verifier.salt.is_none() || verifier.hash.is_none() {
        return err("passwordVerifier", "needs a salt and a hash");
    }
    // Limit the argon2 cost, because any client's login attempt makes the relay pay it.
    for (parameter, max) in [("m", 262_144), ("t", 16), ("p", 16)] {
        if verifier
            .params
            .get_decimal(parameter)
            .is_some_and(|value| value > max)
        {
            return err("passwordVerifier", format!("{parameter} is above {max}"));
        }
    }
    Ok(())
}

fn destination(x: &v1::DestinationDocument) -> Result<(), FieldError> {
    if let Some(parent) = x.name.strip_prefix("*.") {
        return err(
            "name",
            format!("{:?}: write \".{parent}\" for all that is below it", x.name),
        );
    }
    if x.name != "*" {
        name_is_domain("name", x.name.strip_prefix('.').unwrap_or(&x.name))?;
    }
    crate::providers::check(x)?;
    if let Some(r) = &x.route {
        crate::route::check(r)?;
    }
    if let Some(t) = &x.tls {
        tls(t)?;
    }
    if let Some(r) = &x.retry {
        if r.delays_ms.contains(&0) {
            return err("retry.delays", "a delay of 0 would try without pause");
        }
        if r.lifetime_ms == 0 || r.tls_lifetime_ms == 0 {
            return err("retry.lifetime", "must not be 0");
        }
    }
    if let Some(e) = &x.egress {
        egress::check(e)?;
    }
    if let Some(n) = &x.delay_notice {
        for (field, after) in [
            ("retry.delayNotice", n.after_ms),
            ("retry.tlsDelayNotice", n.tls_after_ms),
        ] {
            if (1..MIN_DELAY_NOTICE_MS).contains(&after) {
                return err(field, "is below 10m: write a longer time, or never");
            }
        }
    }
    x.limits.as_ref().map_or(Ok(()), limits)
}

fn limits(l: &v1::Limits) -> Result<(), FieldError> {
    for (field, value) in [
        ("limits.connections", Some(l.connections)),
        (
            "limits.messagesPerConnection",
            Some(l.messages_per_connection),
        ),
        ("limits.messagesPerMinute", l.messages_per_minute),
        ("limits.connectionsPerMinute", l.connections_per_minute),
    ] {
        if value == Some(0) {
            return err(field, "0 would stop all mail");
        }
        if value.is_some_and(|n| n > MAX_LIMIT) {
            return err(field, format!("is above {MAX_LIMIT}"));
        }
    }
    Ok(())
}

fn tls(t: &v1::TlsRequirement) -> Result<(), FieldError> {
    let level = Level::try_from(t.level).or_else(|_| err("tls.level", "unknown"))?;
    if level == Level::Fingerprint && t.pins.is_empty() {
        return err("tls.pins", "fingerprint needs at least one pin");
    }
    if t.pins.iter().any(|p| p.len() != 32) {
        return err(
            "tls.pins",
            "a pin is the SHA-256 of the public key: 64 hexadecimal digits",
        );
    }
    for n in &t.names {
        DomainName::parse(n).or_else(|e| err("tls.names", format!("{n:?}: {e}")))?;
    }
    Ok(())
}
