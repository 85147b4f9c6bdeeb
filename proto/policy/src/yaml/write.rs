//! Converts stored documents back to YAML.
use super::{
    KindName, Yaml, YamlDestination, YamlDomain, YamlLimits, YamlRetry, YamlSubmitter, YamlTls,
    level_name,
};
use crate::{
    access::YamlAccess,
    api_keys,
    content::YamlContent,
    directory::{YamlDirectory, YamlRecipients},
    dkim::YamlDkimKey,
    dmarc,
    egress::YamlEgress,
    flow::YamlFlow,
    letters::YamlLetters,
    listeners,
    mta_sts::YamlMtaSts,
    names::{unicode_domain_comments, written_local_part},
    password,
    protection::YamlProtection,
    quota::YamlQuota,
    route::YamlRoute,
    senders,
    webhook::YamlWebhook,
    words::{Word, Words},
};
use sealane_records::v1::{self, document::Kind};
use serde::Serialize;

/// Formats milliseconds in the largest unit that divides them, such as "5m".
pub(crate) fn ms(n: u64) -> String {
    for (unit, size) in [
        ("d", 86_400_000),
        ("h", 3_600_000),
        ("m", 60_000),
        ("s", 1000),
    ] {
        if n.is_multiple_of(size) {
            return format!("{}{unit}", n / size);
        }
    }
    format!("{n}ms")
}

fn ms_or_never(n: u64) -> String {
    if n == 0 { "never".to_owned() } else { ms(n) }
}

/// Returns the documents in their serialisable YAML form, without passwords.
pub fn readable(documents: &[v1::Document]) -> Vec<impl Serialize> {
    let words = |texts: &[String]| -> Words { texts.iter().cloned().collect() };
    documents
        .iter()
        .filter_map(|d| {
            Some(match d.kind.as_ref()? {
                Kind::Domain(x) => Yaml::Domain(YamlDomain {
                    kind: KindName::Domain,
                    name: x.name.clone(),
                    recipients: Some(YamlRecipients::readable(x)),
                    recipient_delimiter: (!x.recipient_delimiter.is_empty())
                        .then(|| x.recipient_delimiter.clone()),
                    aliases: (!x.aliases.is_empty()).then(|| {
                        let pair = |a: &v1::Alias| {
                            let name = Word(written_local_part(&a.local_part));
                            (name, words(&a.mailboxes))
                        };
                        x.aliases.iter().map(pair).collect()
                    }),
                    alias_of: (!x.alias_of.is_empty()).then(|| x.alias_of.clone()),
                    srs: x.srs.is_some(),
                    proof_manifest: x.proof_manifest,
                    tls_reports: (!x.tls_reports.is_empty())
                        .then(|| Word(written_local_part(&x.tls_reports))),
                    mta_sts: x.mta_sts.as_deref().map(|x| YamlMtaSts::readable(x).into()),
                    dmarc: dmarc::readable(x.dmarc()),
                    trusted_sealers: words(&x.trusted_sealers),
                    certified: x.accepts_certified.then(|| Word("accept".to_owned())),
                    letters: x
                        .letters
                        .as_deref()
                        .map(|x| YamlLetters::readable(x).into()),
                    route: x.route.as_ref().map(YamlRoute::readable),
                }),
                Kind::Submitter(x) => Yaml::Submitter(YamlSubmitter {
                    kind: KindName::Submitter,
                    name: x.name.clone(),
                    password: None,
                    password_verifier: (!x.password_verifier.is_empty())
                        .then(|| password::stored_verifier(x)),
                    networks: (!x.networks.is_empty()).then(|| words(&x.networks)),
                    certificates: (!x.certificates.is_empty()).then(|| words(&x.certificates)),
                    tokens: (!x.token_subjects.is_empty()).then(|| words(&x.token_subjects)),
                    api_keys: api_keys::readable(x),
                    directory: (!x.directory.is_empty()).then(|| Word(x.directory.clone())),
                    senders: words(&x.senders),
                    default_domain: (!x.default_domain.is_empty())
                        .then(|| x.default_domain.clone()),
                    listener: listeners::readable(x),
                    priority: crate::priority::readable(x),
                    forwards: x.forwards,
                    deduplicate: x.deduplicate,
                    suppress: x.suppress,
                    quota: x.quota.as_ref().map(|q| Box::new(YamlQuota::readable(q))),
                    from: senders::readable(x),
                    egress: x.egress.as_ref().map(|e| Box::new(YamlEgress::readable(e))),
                }),
                Kind::Destination(x) => Yaml::Destination(YamlDestination {
                    kind: KindName::Destination,
                    name: x.name.clone(),
                    mx: (!x.mx.is_empty()).then(|| words(&x.mx)),
                    route: x.route.as_ref().map(YamlRoute::readable),
                    tls: x.tls.as_ref().map(|t| YamlTls {
                        level: level_name(t.level()).to_owned(),
                        names: words(&t.names),
                        roots_pem: t.roots_pem.clone(),
                        pins: t
                            .pins
                            .iter()
                            .map(|p| data_encoding::HEXLOWER.encode(p))
                            .collect(),
                    }),
                    retry: x
                        .retry
                        .as_ref()
                        .map(|r| YamlRetry {
                            delays: r.delays_ms.iter().map(|d| ms(*d)).collect(),
                            lifetime: Some(ms(r.lifetime_ms)),
                            tls_lifetime: Some(ms(r.tls_lifetime_ms)),
                            delay_notice: x.delay_notice.as_ref().map(|n| ms_or_never(n.after_ms)),
                            tls_delay_notice: x
                                .delay_notice
                                .as_ref()
                                .map(|n| ms_or_never(n.tls_after_ms)),
                        })
                        .map(Box::new),
                    limits: x.limits.as_ref().map(|l| YamlLimits {
                        connections: Some(l.connections),
                        messages_per_connection: Some(l.messages_per_connection),
                        messages_per_minute: l.messages_per_minute,
                        connections_per_minute: l.connections_per_minute,
                    }),
                    watch: x.watch,
                    egress: x.egress.as_ref().map(|e| Box::new(YamlEgress::readable(e))),
                }),
                Kind::Content(x) => Yaml::Content(YamlContent::readable(x)),
                Kind::Protection(x) => Yaml::Protection(YamlProtection::readable(x)),
                Kind::DkimKey(x) => Yaml::DkimKey(YamlDkimKey::readable(x)),
                Kind::Access(x) => Yaml::Access(YamlAccess::readable(x)),
                Kind::Flow(x) => Yaml::Flow(YamlFlow::readable(x)),
                Kind::Directory(x) => Yaml::Directory(YamlDirectory::readable(x)),
                Kind::Webhook(x) => Yaml::Webhook(YamlWebhook::readable(x)),
            })
        })
        .collect()
}

/// The documents as YAML that [`parse_yaml`](super::parse_yaml) reads back to the same, but for
/// passwords. Comments show domains in their own script.
pub fn to_yaml(documents: &[v1::Document]) -> String {
    let parts: Vec<String> = readable(documents)
        .iter()
        .filter_map(|d| serde_saphyr::to_string(d).ok())
        .map(|yaml| unicode_domain_comments(&yaml) + &yaml)
        .collect();
    parts.join("---\n")
}
