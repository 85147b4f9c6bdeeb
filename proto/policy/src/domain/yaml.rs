//! The YAML form of a Domain.
use super::{dmarc, letters::YamlLetters, mta_sts::YamlMtaSts};
use crate::{
    directory::YamlRecipients,
    route::YamlRoute,
    yaml::{
        ConversionError, KindName, domain_name, each,
        names::{stored_domain, stored_local_part, stored_mailbox, written_local_part},
        words::{Word, Words},
        wrong,
    },
};
use schemars::JsonSchema;
use sealane_records::v1;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct YamlDomain {
    kind: KindName,
    name: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    recipients: Option<YamlRecipients>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    recipient_delimiter: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    aliases: Option<BTreeMap<Word, Words>>,
    /// The domain whose mailboxes get this domain's mail.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    alias_of: Option<String>,
    /// Whether mail that is forwarded to other sites gets a rewritten envelope sender.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    srs: bool,
    /// Whether proofs name the subject and the attachments of this domain's mail.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    proof_manifest: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    tls_reports: Option<Word>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    mta_sts: Option<Box<YamlMtaSts>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    dmarc: Option<Word>,
    #[serde(default, skip_serializing_if = "Words::is_empty")]
    trusted_sealers: Words,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    certified: Option<Word>,
    /// How offers, receipts and bounces read: organisation, language, time zone and own texts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    letters: Option<Box<YamlLetters>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    route: Option<YamlRoute>,
}

impl YamlDomain {
    pub(crate) fn into_wire(
        self,
        document: &sealane_yaml::Document<'_>,
    ) -> Result<v1::DomainDocument, ConversionError> {
        let Self {
            kind: _,
            name,
            recipients: given,
            recipient_delimiter,
            aliases,
            alias_of,
            srs,
            proof_manifest,
            tls_reports,
            mta_sts,
            dmarc: given_dmarc,
            trusted_sealers,
            certified,
            letters,
            route,
        } = self;
        let local_part = |text: &str| match stored_local_part(text) {
            Err(_) if document.quotes(text) => Ok(text.to_owned()),
            other => other,
        };

        let alias = |(name, mailboxes): (Word, Words)| -> Result<v1::Alias, ConversionError> {
            Ok(v1::Alias {
                local_part: local_part(&name.0).or_else(|e| wrong("aliases", e))?,
                mailboxes: each("aliases", mailboxes, stored_mailbox)?,
            })
        };
        let (given, directory) = YamlRecipients::split(given)?;
        Ok(v1::DomainDocument {
            name: stored_domain(&name).or_else(|e| wrong("name", e))?,
            directory,
            asks_next_hop: given.as_ref().is_some_and(asks_next_hop),
            recipients: given.map_or_else(|| Ok(Vec::new()), |all| recipients(all, local_part))?,
            route: route.map(YamlRoute::into_wire).transpose()?,
            recipient_delimiter: recipient_delimiter.unwrap_or_default(),
            aliases: aliases
                .unwrap_or_default()
                .into_iter()
                .map(alias)
                .collect::<Result<_, _>>()?,
            alias_of: domain_name("aliasOf", alias_of)?,
            srs: srs.then(v1::Srs::default),
            proof_manifest,
            tls_reports: tls_reports
                .map_or_else(|| Ok(String::new()), |w| local_part(&w.0))
                .or_else(|e| wrong("tlsReports", e))?,
            mta_sts: mta_sts.map(|x| x.into_wire().map(Box::new)).transpose()?,
            dmarc: dmarc::stored(given_dmarc)?.into(),
            trusted_sealers: each("trustedSealers", trusted_sealers, |name| {
                Ok(stored_domain(name)?.to_ascii_lowercase())
            })?,
            letters: letters.map(|x| x.into_wire().map(Box::new)).transpose()?,
            accepts_certified: match certified {
                None => false,
                Some(Word(word)) if word == "accept" => true,
                Some(Word(word)) => {
                    let why = format!(
                        "{word:?} is unknown: write accept, or leave it out and users answer themselves"
                    );
                    return wrong("certified", why);
                }
            },
        })
    }

    pub(crate) fn readable(x: &v1::DomainDocument) -> Self {
        Self {
            kind: KindName::Domain,
            name: x.name.clone(),
            recipients: Some(YamlRecipients::readable(x)),
            recipient_delimiter: (!x.recipient_delimiter.is_empty())
                .then(|| x.recipient_delimiter.clone()),
            aliases: (!x.aliases.is_empty()).then(|| {
                let pair = |a: &v1::Alias| {
                    let name = Word(written_local_part(&a.local_part));
                    (name, Words::of(&a.mailboxes))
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
            trusted_sealers: Words::of(&x.trusted_sealers),
            certified: x.accepts_certified.then(|| Word("accept".to_owned())),
            letters: x
                .letters
                .as_deref()
                .map(|x| YamlLetters::readable(x).into()),
            route: x.route.as_ref().map(YamlRoute::readable),
        }
    }
}

/// Whether `recipients` is the keyword `ask`, which selects callouts to the next hop.
fn asks_next_hop(given: &Words) -> bool {
    matches!(given, Words::One(Word(text)) if text.eq_ignore_ascii_case("ask"))
}

/// Converts `recipients` to a list of local parts. An empty list means that any is accepted.
fn recipients(
    given: Words,
    stored: impl Fn(&str) -> Result<String, String>,
) -> Result<Vec<String>, ConversionError> {
    let any = |text: &str| text.eq_ignore_ascii_case("any");
    let why = match &given {
        Words::One(Word(text)) if text == "*" || any(text) => return Ok(Vec::new()),
        one if asks_next_hop(one) => return Ok(Vec::new()),
        Words::One(Word(text)) => {
            format!("{text:?}: write any, ask or a list, such as [ann, bob]")
        }
        Words::List(list) => match list.as_slice() {
            [] => "an empty list would accept nobody: leave it out for any".to_owned(),
            [Word(text)] if any(text) => {
                "a list with any is the mailbox of that name and nobody else: write recipients: any, or, if it is meant, [any, postmaster]".to_owned()
            }
            many if many.iter().any(|w| w.0 == "*") => return Ok(Vec::new()),
            _ => return each("recipients", given, stored),
        },
    };
    wrong("recipients", why)
}
