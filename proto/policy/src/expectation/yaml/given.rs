//! The field `given` of a case.
use super::{address, text, word};
use crate::{
    access::RESULTS,
    yaml::{ConversionError, names::stored_domain, words::Word, wrong},
};
use schemars::JsonSchema;
use sealane_records::v1::{StatedFacts, StatedListing, StatedRecipient, StatedResult};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, ops::Not};

/// The answer of a DNS list for a listed address (RFC 5782 section 2.1).
const LISTED: &str = "127.0.0.2";

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct YamlGiven {
    /// The client's forward-confirmed reverse DNS name, or `""` if it has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    client_name: Option<String>,
    /// The state of the sender's domain in DNS: `exists`, `missing` or `nomail`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    from_domain: Option<Word>,
    /// For each zone of a DNS list, whether it lists the client: `true`, `false`, or its answer, such as `127.0.0.4`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    lists: BTreeMap<Word, Word>,
    /// The result of SPF, such as `pass` or `fail`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    spf: Option<Word>,
    /// The result of DKIM.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    dkim: Option<Word>,
    /// The result of DMARC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    dmarc: Option<Word>,
    /// With `dmarc: fail`, the policy of the author's domain: `none`, `quarantine` or `reject`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    dmarc_policy: Option<Word>,
    /// With `dmarc: fail`, the domain whose valid ARC seal says that DMARC passed there. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    sealer: Option<Word>,
    /// The result of ARC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    arc: Option<Word>,
    /// For each address, whether its directory or next hop knows it: `true`, `false`, or the list of a group's members.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    recipients: BTreeMap<Word, YamlAnswer>,
    /// Whether a key is published for a recipient of whom the policy has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    published_key: Option<bool>,
    /// With `true`, the directory allows its user the sender's and the author's address.
    #[serde(default, skip_serializing_if = "Not::not")]
    own_addresses: bool,
    /// With `true`, the message meets its Content rules. Otherwise its sender has neither signed nor encrypted it.
    #[serde(default, skip_serializing_if = "Not::not")]
    meets_content_rules: bool,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(untagged, expecting = "write true, false, or a list of the members of a group")]
enum YamlAnswer {
    Exists(bool),
    Members(Vec<String>),
}

impl YamlGiven {
    pub(super) fn into_wire(self) -> Result<StatedFacts, ConversionError> {
        let name =
            |field, text: &str| stored_domain(&text.trim_matches('.').to_lowercase()).or_else(|why| wrong(field, why));
        let listing = |(Word(zone), Word(answer)): (Word, Word)| {
            let answer = match answer.as_str() {
                "true" => LISTED.to_owned(),
                "false" => String::new(),
                _ => answer,
            };
            Ok(StatedListing { zone: name("given.lists", &zone)?, answer })
        };
        let recipient = |(Word(text), answer): (Word, YamlAnswer)| {
            let (exists, members) = match answer {
                YamlAnswer::Exists(exists) => (exists, Vec::new()),
                YamlAnswer::Members(members) if members.is_empty() => {
                    return wrong("given.recipients", format!("{text}: a group needs members"));
                }
                YamlAnswer::Members(members) => (true, members),
            };
            let members = members.iter().map(|member| address("given.recipients", member));
            Ok(StatedRecipient {
                address: address("given.recipients", &text)?,
                exists,
                members: members.collect::<Result<_, _>>()?,
            })
        };
        let results = RESULTS
            .into_iter()
            .zip([self.spf, self.dkim, self.dmarc, self.arc])
            .filter_map(|(method, result)| Some(StatedResult { method: method.to_owned(), result: result?.0 }));
        Ok(StatedFacts {
            client_name: self.client_name.map(|text| name("given.clientName", &text)).transpose()?,
            from_domain: text(self.from_domain),
            lists: self.lists.into_iter().map(listing).collect::<Result<_, ConversionError>>()?,
            results: results.collect(),
            dmarc_policy: text(self.dmarc_policy),
            sealer: text(self.sealer),
            recipients: self.recipients.into_iter().map(recipient).collect::<Result<_, _>>()?,
            has_published_key: self.published_key,
            owns_addresses: self.own_addresses,
            meets_content_rules: self.meets_content_rules,
        })
    }

    pub(super) fn readable(x: &StatedFacts) -> Self {
        let result =
            |method| x.results.iter().find(|stated| stated.method == method).and_then(|stated| word(&stated.result));
        let [spf, dkim, dmarc, arc] = RESULTS.map(result);
        let listing =
            |list: &StatedListing| (Word(list.zone.clone()), word(&list.answer).unwrap_or(Word("false".to_owned())));
        let recipient = |stated: &StatedRecipient| {
            let answer = if stated.members.is_empty() {
                YamlAnswer::Exists(stated.exists)
            } else {
                YamlAnswer::Members(stated.members.clone())
            };
            (Word(stated.address.clone()), answer)
        };
        Self {
            client_name: x.client_name.clone(),
            from_domain: word(&x.from_domain),
            lists: x.lists.iter().map(listing).collect(),
            spf,
            dkim,
            dmarc,
            dmarc_policy: word(&x.dmarc_policy),
            sealer: word(&x.sealer),
            arc,
            recipients: x.recipients.iter().map(recipient).collect(),
            published_key: x.has_published_key,
            own_addresses: x.owns_addresses,
            meets_content_rules: x.meets_content_rules,
        }
    }
}
