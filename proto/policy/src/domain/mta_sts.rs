//! The MTA-STS policy (RFC 8461) that relays serve for a domain.
use crate::{
    ServedDomains,
    content::{name_of, parse_keyword},
    document::{FieldError, err, name_is_domain},
    yaml::{
        ConversionError, ms,
        names::stored_domain,
        span,
        words::{Word, Words},
        wrong,
    },
};
use aws_lc_rs::digest::{SHA256, digest};
use data_encoding::HEXLOWER;
use schemars::JsonSchema;
use sealane_records::v1::{self, mta_sts::Mode};
use sealane_types::DomainName;
use serde::{Deserialize, Serialize};

/// The default of `mtaSts.maxAge`, in seconds.
pub const DEFAULT_MTA_STS_MAX_AGE_S: u32 = 7 * 86_400;
/// The largest `max_age`, in seconds (RFC 8461 section 3.2).
const MAX_AGE_LIMIT_S: u32 = 31_557_600;
/// Maximum number of `mx` patterns, which keeps the file below the 64 KiB that senders read.
const MAX_PATTERNS: usize = 100;
/// Bytes of the hash in a policy id, which has at most 32 characters (RFC 8461 section 3.1).
const ID_BYTES: usize = 16;
const HOST_PREFIX: &str = "mta-sts.";

const MODES: [(&str, Mode); 3] = [("enforce", Mode::Enforce), ("testing", Mode::Testing), ("none", Mode::None)];

/// Returns the name of the host that serves the policy of `domain` (RFC 8461 section 3.2).
pub fn mta_sts_host(domain: &str) -> String {
    format!("{HOST_PREFIX}{domain}")
}

/// The inverse of [`mta_sts_host`].
pub fn mta_sts_domain(host: &str) -> Option<&str> {
    host.strip_prefix(HOST_PREFIX)
}

/// A policy file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MtaStsPolicy(String);

impl MtaStsPolicy {
    /// Writes the file for a validated `mtaSts` field.
    pub fn new(field: &v1::MtaSts) -> Self {
        let mode = name_of(field.mode(), MODES);
        let mx: String = field.mx.iter().map(|mx| format!("mx: {mx}\r\n")).collect();
        let max_age = field.max_age_s;
        Self(format!("version: STSv1\r\nmode: {mode}\r\n{mx}max_age: {max_age}\r\n"))
    }

    /// Returns the content of the file.
    pub fn text(&self) -> &str {
        &self.0
    }

    /// Returns the id for the TXT record. It is a hash of the text, so it changes exactly when the
    /// policy does.
    pub fn id(&self) -> String {
        HEXLOWER.encode(&digest(&SHA256, self.0.as_bytes()).as_ref()[..ID_BYTES])
    }
}

impl ServedDomains {
    /// Returns the MTA-STS policy of a served domain, given in lower case.
    pub fn mta_sts(&self, domain: &str) -> Option<&MtaStsPolicy> {
        self.get(domain)?.mta_sts.as_ref()
    }

    /// Returns the names of the policy hosts of all domains that have an MTA-STS policy.
    pub fn mta_sts_hosts(&self) -> impl Iterator<Item = String> {
        let with_policy = self.iter().filter(|(_, d)| d.mta_sts.is_some());
        with_policy.map(|(name, _)| mta_sts_host(name))
    }
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct YamlMtaSts {
    /// `enforce`; `testing`, in which senders only report failures; or `none`, which withdraws a
    /// policy. `setup --acme` writes `testing`.
    mode: Word,
    /// The hosts in the domain's MX records. `*.example.org` stands for one label. It is required,
    /// except with the mode `none`.
    #[serde(default, skip_serializing_if = "Words::is_empty")]
    mx: Words,
    /// How long senders cache the policy, up to `365d`. Default: `7d`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    max_age: Option<Word>,
}

impl YamlMtaSts {
    pub(crate) fn into_wire(self) -> Result<v1::MtaSts, ConversionError> {
        let max_age_s = match self.max_age {
            Some(Word(text)) => span("mtaSts.maxAge", &text)? / 1000,
            None => DEFAULT_MTA_STS_MAX_AGE_S.into(),
        };
        let pattern = |text: String| {
            let text = text.trim_end_matches('.');
            let stored = match text.strip_prefix("*.") {
                Some(parent) => stored_domain(parent).map(|parent| format!("*.{parent}")),
                None => stored_domain(text),
            };
            let stored = stored.map(|name| name.to_ascii_lowercase());
            stored.or_else(|e| wrong("mtaSts.mx", e))
        };
        let mx = self.mx.into_texts().into_iter().map(pattern);
        let mode = self.mode.0.to_ascii_lowercase();
        Ok(v1::MtaSts {
            mode: parse_keyword("mtaSts.mode", &mode, MODES)?.into(),
            mx: mx.collect::<Result<_, _>>()?,
            max_age_s: u32::try_from(max_age_s).unwrap_or(u32::MAX),
        })
    }

    pub(crate) fn readable(field: &v1::MtaSts) -> Self {
        Self {
            mode: Word(name_of(field.mode(), MODES)),
            mx: field.mx.iter().cloned().collect(),
            max_age: Some(Word(ms(u64::from(field.max_age_s) * 1000))),
        }
    }
}

pub(crate) fn check(domain: &v1::DomainDocument) -> Result<(), FieldError> {
    let Some(field) = &domain.mta_sts else {
        return Ok(());
    };
    if DomainName::parse(&mta_sts_host(&domain.name)).is_err() {
        let why = "applies to exactly one domain: give each subdomain a Domain document of its own";
        return err("mtaSts", why);
    }
    if field.mode() == Mode::Unspecified {
        return err("mtaSts.mode", "is missing: write enforce, testing or none");
    }
    if field.mx.is_empty() && field.mode() != Mode::None {
        let why = "is missing: list the hosts of the domain's MX records";
        return err("mtaSts.mx", why);
    }
    if field.mx.len() > MAX_PATTERNS {
        return err("mtaSts.mx", format!("has more than {MAX_PATTERNS} hosts"));
    }
    for pattern in &field.mx {
        let name = pattern.strip_prefix("*.").unwrap_or(pattern);
        if name.starts_with(['.', '[']) {
            let why = format!("{pattern:?}: write mx.example.org or *.example.org");
            return err("mtaSts.mx", why);
        }
        name_is_domain("mtaSts.mx", name)?;
    }
    if !(1..=MAX_AGE_LIMIT_S).contains(&field.max_age_s) {
        return err("mtaSts.maxAge", "must be between 1s and 365d");
    }
    Ok(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::PolicySnapshot;
    use crate::{parse_yaml, to_yaml};

    fn parse(field: &str) -> Result<Vec<v1::Document>, String> {
        let text = format!("kind: Domain\nname: a.example\nmtaSts: {field}\n");
        let documents = parse_yaml(text, "f", &mut || [0; 16]).map_err(|e| e.to_string())?;
        Ok(documents.iter().map(|d| d.wire().clone()).collect())
    }

    fn policy(field: &str) -> MtaStsPolicy {
        let snapshot = PolicySnapshot::new(1, parse(field).unwrap()).unwrap();
        assert!(snapshot.domains().mta_sts_hosts().eq(["mta-sts.a.example"]));
        snapshot.domains().mta_sts("a.example").unwrap().clone()
    }

    #[test]
    fn the_file_has_canonical_names_and_survives_a_round_trip() {
        let field = "{ mode: Enforce, mx: [MX.a.example., '*.Zürich.example'] }";
        assert_eq!(
            policy(field).text(),
            "version: STSv1\r\nmode: enforce\r\nmx: mx.a.example\r\n\
             mx: *.xn--zrich-kva.example\r\nmax_age: 604800\r\n"
        );
        let documents = parse(field).unwrap();
        let again = parse_yaml(to_yaml(&documents), "f", &mut || [0; 16]).unwrap();
        assert!(again.iter().map(|d| d.wire()).eq(&documents));
    }

    #[test]
    fn the_id_changes_exactly_when_the_file_does() {
        let id = policy("{ mode: testing, mx: mx.a.example }").id();
        assert_eq!(id.len(), 32);
        let same = "{ mode: testing, mx: [MX.a.example], maxAge: 168h }";
        assert_eq!(policy(same).id(), id);
        assert_ne!(policy("{ mode: enforce, mx: mx.a.example }").id(), id);
        assert_ne!(policy("{ mode: none }").id(), id);
    }

    #[test]
    fn a_wrong_field_is_named() {
        for (field, expected) in [
            ("{ mode: strict, mx: m.example }", "mtaSts.mode"),
            ("{ mode: enforce }", "mtaSts.mx: is missing"),
            ("{ mode: enforce, mx: .a.example }", "*.example.org"),
            ("{ mode: enforce, mx: 'm.*.example' }", "mtaSts.mx"),
            (r#"{ mode: none, mx: "m.example\nmode: none" }"#, "mx"),
            ("{ mode: none, maxAge: 400d }", "mtaSts.maxAge"),
            ("{ mode: none, maxAge: 86400 }", "mtaSts.maxAge"),
        ] {
            let error = parse(field).unwrap_err();
            assert!(error.contains(expected), "{field}: {error}");
        }
    }
}
