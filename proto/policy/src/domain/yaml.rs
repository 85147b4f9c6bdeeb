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

/// A domain for which the relays accept mail. See docs/policy.md#domain-recipients-and-aliases.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct YamlDomain {
    kind: KindName,
    /// The domain, or `.example.org` for all its subdomains. See docs/addresses.md#subdomains.
    name: String,
    /// The local parts that unauthenticated clients may send to, in any letter case. `postmaster`
    /// and the aliases are always accepted. Instead of a list, write `any`, `ask` or
    /// `{ directory: NAME }`. Default: `any`. See docs/policy.md#recipients-that-the-next-hop-knows
    /// and docs/directory.md.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    recipients: Option<YamlRecipients>,
    /// The character that begins an address extension. With `"+"`, mail for `bob+news` is accepted
    /// if mail for `bob` is, and the address is not rewritten.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    recipient_delimiter: Option<String>,
    /// Local parts that expand to up to 1000 mailboxes or further aliases in any domain. One
    /// message may expand to 10,000 recipients. `"*"` is a catch-all. See
    /// docs/addresses.md#a-catch-all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    aliases: Option<BTreeMap<Word, Words>>,
    /// The domain whose mailboxes get this domain's mail. See
    /// docs/addresses.md#one-domain-as-the-alias-of-another.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    alias_of: Option<String>,
    /// With `true`, mail that is forwarded to other sites gets a rewritten envelope sender.
    /// Otherwise it may fail SPF there. Default: `false`. See
    /// docs/addresses.md#forwarding-to-other-sites-srs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    srs: bool,
    /// With `true`, the proof of a message from or to the domain names its subject and attachments.
    /// Default: `false`. See docs/proofs.md#subject-and-attachments.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    proof_manifest: bool,
    /// The recipient or alias at which you receive TLS reports. See docs/policy.md#tls-reports.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    tls_reports: Option<Word>,
    /// The local part at which you receive DMARC reports. It needs no mailbox. See
    /// docs/dmarc-reports.md.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    dmarc_reports: Option<Word>,
    /// With `true`, the authors' domains get DMARC reports about the mail that arrives for this
    /// domain. Default: `false`. See docs/dmarc-reports.md#send-reports.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    send_dmarc_reports: bool,
    /// The MTA-STS policy that the relays serve for the domain. See docs/certificates.md#mta-sts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    mta_sts: Option<Box<YamlMtaSts>>,
    /// `follow` rejects mail that fails DMARC if the author's domain asks for that. `observe` only
    /// tags it. Default: `follow`. See docs/incoming.md#spf-dkim-dmarc-and-arc.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    dmarc: Option<Word>,
    /// Domains of mailing lists. Mail with their ARC seal is accepted although it fails DMARC.
    #[serde(default, skip_serializing_if = "Words::is_empty")]
    trusted_sealers: Words,
    /// With `accept`, the domain signs for certified mail on behalf of its users. See
    /// docs/certified.md.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    certified: Option<Word>,
    /// The organisation's name, language, time zone and own texts in bounces, offers and receipts.
    /// See docs/letters.md.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    letters: Option<Box<YamlLetters>>,
    /// The route to your mailbox server: `host`, `host:port`, `mx`, a mapping, or a list of up to
    /// 10 of these, of which the first that works is used. See docs/routes.md.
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
            dmarc_reports,
            send_dmarc_reports,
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
        let report_address = |field, given: Option<Word>| {
            let stored = given.map_or_else(|| Ok(String::new()), |w| local_part(&w.0));
            stored.or_else(|e| wrong(field, e))
        };
        let (given, directory) = YamlRecipients::split(given)?;
        Ok(v1::DomainDocument {
            name: stored_domain(&name).or_else(|e| wrong("name", e))?,
            directory,
            asks_next_hop: given.as_ref().is_some_and(asks_next_hop),
            recipients: given.map_or_else(|| Ok(Vec::new()), |all| recipients(all, local_part))?,
            route: route.map(YamlRoute::into_wire).transpose()?,
            recipient_delimiter: recipient_delimiter.unwrap_or_default(),
            aliases: aliases.unwrap_or_default().into_iter().map(alias).collect::<Result<_, _>>()?,
            alias_of: domain_name("aliasOf", alias_of)?,
            srs: srs.then(v1::Srs::default),
            proof_manifest,
            tls_reports: report_address("tlsReports", tls_reports)?,
            dmarc_reports: report_address("dmarcReports", dmarc_reports)?,
            sends_dmarc_reports: send_dmarc_reports,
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
                    let why = format!("{word:?} is unknown: write accept, or leave it out and users answer themselves");
                    return wrong("certified", why);
                }
            },
        })
    }

    pub(crate) fn readable(x: &v1::DomainDocument) -> Self {
        let report_address = |local: &str| (!local.is_empty()).then(|| Word(written_local_part(local)));
        Self {
            kind: KindName::Domain,
            name: x.name.clone(),
            recipients: Some(YamlRecipients::readable(x)),
            recipient_delimiter: (!x.recipient_delimiter.is_empty()).then(|| x.recipient_delimiter.clone()),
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
            tls_reports: report_address(&x.tls_reports),
            dmarc_reports: report_address(&x.dmarc_reports),
            send_dmarc_reports: x.sends_dmarc_reports,
            mta_sts: x.mta_sts.as_deref().map(|x| YamlMtaSts::readable(x).into()),
            dmarc: dmarc::readable(x.dmarc()),
            trusted_sealers: Words::of(&x.trusted_sealers),
            certified: x.accepts_certified.then(|| Word("accept".to_owned())),
            letters: x.letters.as_deref().map(|x| YamlLetters::readable(x).into()),
            route: x.route.as_ref().map(YamlRoute::readable),
        }
    }
}

/// Whether `recipients` is the keyword `ask`, which selects callouts to the next hop.
fn asks_next_hop(given: &Words) -> bool {
    matches!(given, Words::One(Word(text)) if text.eq_ignore_ascii_case("ask"))
}

/// Converts `recipients` to a list of local parts. An empty list means that any is accepted.
fn recipients(given: Words, stored: impl Fn(&str) -> Result<String, String>) -> Result<Vec<String>, ConversionError> {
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
                "a list with any is the mailbox of that name and nobody else: write recipients: any, or, \
                 if it is meant, [any, postmaster]"
                    .to_owned()
            }
            many if many.iter().any(|w| w.0 == "*") => return Ok(Vec::new()),
            _ => return each("recipients", given, stored),
        },
    };
    wrong("recipients", why)
}
