//! The YAML form of Flow documents.
use crate::{
    access::{DEFAULT_ORDER, Selector, YamlConditions, YamlList, take_words, written_words},
    content::parse_keyword,
    route::YamlRoute,
    yaml::{
        ConversionError, KindName,
        names::stored_mailbox,
        words::{Entries, Word, Words},
        wrong,
    },
};
use schemars::JsonSchema;
use sealane_records::v1::{AskedEncryption, FlowDocument, FlowRule, HeaderField, access_rule::Listener};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const ENCRYPT: [(&str, AskedEncryption); 2] =
    [("required", AskedEncryption::Required), ("preferred", AskedEncryption::Preferred)];

/// Rules that edit, copy, hold, protect or route mail. See docs/flow.md.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct YamlFlow {
    kind: KindName,
    /// The name of the document.
    name: Word,
    /// The position among the documents of this kind, which are sorted by `order`, then by name.
    /// Default: `100`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    order: Option<u32>,
    /// The rules. Every rule whose conditions all match acts, in order. An empty list matches no mail.
    rules: Vec<YamlFlowRule>,
}

// The conditions are listed again because serde cannot flatten a struct and refuse unknown fields.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct YamlFlowRule {
    /// The name of the rule, which `sealane message show` lists if the rule has acted.
    name: Word,
    /// Whose mail the rule applies to: `mx`, `submission` or both. Default: `mx`, or `submission`
    /// in a rule with `submitter`, `hideClient`, `certified`, `encrypt` or `sign`.
    #[serde(default, skip_serializing_if = "Entries::is_missing")]
    listener: Entries,
    /// With `true`, the rule applies only to the mail that the cluster writes, such as bounces. It then takes only `to`,
    /// `route` and `rewriteFrom`. Default: `false`. See docs/flow.md#the-clusters-own-mail.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    own_mail: bool,
    /// The listeners that the client may have connected to: `mx`, `submission`, `submissions`,
    /// `smtpsRelay` or `https`. Without `listener`, the rule applies to all of their clients.
    #[serde(default, skip_serializing_if = "Entries::is_missing")]
    via: Entries,
    /// The names of Submitter documents. It implies `listener: submission`.
    #[serde(default, skip_serializing_if = "Entries::is_missing")]
    submitter: Entries,
    /// The client's address: `192.0.2.7`, `192.0.2.0/24` or `192.0.2.*`.
    #[serde(default, skip_serializing_if = "Entries::is_missing")]
    client: Entries,
    /// The client's forward-confirmed reverse DNS name. `.partner.example` matches all names below
    /// that domain.
    #[serde(default, skip_serializing_if = "Entries::is_missing")]
    client_name: Entries,
    /// The name that the client sent in EHLO, written like `clientName`.
    #[serde(default, skip_serializing_if = "Entries::is_missing")]
    helo: Entries,
    /// The envelope sender: `user@domain`, `@domain`, or `@.domain` for all subdomains.
    #[serde(default, skip_serializing_if = "Entries::is_missing")]
    from: Entries,
    /// The envelope recipient, written like `from`.
    #[serde(default, skip_serializing_if = "Entries::is_missing")]
    to: Entries,
    /// Whether the rule also sees the addresses behind the one that the client named. Default:
    /// `true`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    follow_aliases: Option<bool>,
    /// The state of the sender's domain in DNS: `exists`, `missing`, or `nomail` (null MX).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    from_domain: Option<Word>,
    /// The TLS version: `1.2` or `1.3`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    tls: Option<Word>,
    /// The client's certificate, as in an Access rule.
    #[serde(default, skip_serializing_if = "Entries::is_missing")]
    certificate: Entries,
    /// Up to 10 DNS lists, each a zone or a mapping. No list is queried unless a rule names it.
    #[serde(default, skip_serializing_if = "Entries::is_missing")]
    lists: Entries<Vec<YamlList>>,
    /// The rule matches if the weights of the `lists` that contain the client's address add up to
    /// at least this. Default: `1`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    score: Option<u32>,
    /// An expression in CEL, as in an Access rule. It can also use `subject`, `header('NAME')` and
    /// `size`. See docs/flow.md#conditions.
    #[serde(default, rename = "if", skip_serializing_if = "Option::is_none")]
    condition: Option<String>,
    /// With `true`, leaves the client out of the relay's Received field. Default: `false`. See
    /// docs/flow.md#hide-a-users-address.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    hide_client: bool,
    /// Removes every field with one of these names, including those that earlier rules added.
    #[serde(default, skip_serializing_if = "Words::is_empty")]
    remove_headers: Words,
    /// Adds these fields above the client's. To replace a field, name it in `removeHeaders` too.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    add_headers: BTreeMap<Word, Word>,
    /// Puts this text in front of the subject.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    subject_prefix: Option<Word>,
    /// Replaces the envelope sender and the address in the From field. With `"@domain"`, their local parts stay.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    rewrite_from: Option<Word>,
    /// With `true`, the From field that `rewriteFrom` replaces becomes the Reply-To field, unless the message has one.
    /// Default: `false`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    keep_reply_to: bool,
    /// With `true`, delivers the message only against a receipt. Default: `false`. See
    /// docs/flow.md#certified-delivery.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    certified: bool,
    /// Encrypts the message for all its recipients, with the keys of the sender's Protection document: `required`,
    /// or `preferred` for those who have a key. See docs/content.md#let-the-sender-ask.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    encrypt: Option<Word>,
    /// With `required`, signs the message with the author's key, and refuses it if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    sign: Option<Word>,
    /// Also delivers the message to these addresses.
    #[serde(default, skip_serializing_if = "Words::is_empty")]
    copy_to: Words,
    /// Delivers the message to these addresses instead of its recipients and copies. Without `listener`, the rule then
    /// applies to submissions too. See docs/flow.md#keep-a-staging-system-from-reaching-customers.
    #[serde(default, skip_serializing_if = "Words::is_empty")]
    redirect_to: Words,
    /// Keeps the message in the queue until an operator releases it. The text is shown as the
    /// reason. See docs/operations.md#waiting-mail.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    hold: Option<Word>,
    /// Refuses the message with 550 5.7.1 and this text, whatever other rules say. Decrypted mail is quarantined instead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    reject: Option<Word>,
    /// Delivers the message by this route. See docs/policy.md#routes-and-logins.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    route: Option<YamlRoute>,
}

impl YamlFlow {
    pub(crate) fn into_wire(self) -> Result<FlowDocument, ConversionError> {
        let rule = |rule: YamlFlowRule| {
            let name = rule.name.0.clone();
            let named = |(field, why): ConversionError| ("rules".to_owned(), format!("{name}: {field}: {why}"));
            rule.into_wire().map_err(named)
        };
        Ok(FlowDocument {
            name: self.name.0,
            order: self.order.unwrap_or(DEFAULT_ORDER),
            rules: self.rules.into_iter().map(rule).collect::<Result<_, _>>()?,
        })
    }

    pub(crate) fn readable(document: &FlowDocument) -> Self {
        Self {
            kind: KindName::Flow,
            name: Word(document.name.clone()),
            order: Some(document.order),
            rules: document.rules.iter().map(YamlFlowRule::readable).collect(),
        }
    }
}

/// Returns the text of an action. An empty one would be stored as no action, so it is refused.
fn text(field: &str, given: Option<Word>) -> Result<String, ConversionError> {
    match given {
        Some(Word(text)) if text.is_empty() => wrong(field, "is empty: write a text"),
        given => Ok(given.map(|word| word.0).unwrap_or_default()),
    }
}

impl YamlFlowRule {
    fn into_wire(self) -> Result<FlowRule, ConversionError> {
        let conditions = YamlConditions {
            name: self.name,
            listener: self.listener,
            via: self.via,
            client: self.client,
            client_name: self.client_name,
            helo: self.helo,
            from: self.from,
            to: self.to,
            follow_aliases: self.follow_aliases,
            from_domain: self.from_domain,
            tls: self.tls,
            certificate: self.certificate,
            lists: self.lists,
            score: self.score,
            condition: self.condition,
        };
        let mut when = conditions.into_wire()?;
        Selector::check_new(&mut when).or_else(|why| wrong("if", why))?;
        let submitters = take_words("submitter", self.submitter, &mut when.empty_conditions);
        let encrypt = self.encrypt.map_or(Ok(AskedEncryption::None), |word| match word.0.as_str() {
            "true" | "require" => Ok(AskedEncryption::Required),
            "prefer" => Ok(AskedEncryption::Preferred),
            word => parse_keyword("encrypt", word, ENCRYPT),
        })?;
        let sign = self.sign.map_or(Ok(false), |word| match word.0.as_str() {
            "true" | "require" => Ok(true),
            word => parse_keyword("sign", word, [("required", true)]),
        })?;
        let protects = sign || encrypt != AskedEncryption::None;
        if when.listener.is_empty() && (!submitters.is_empty() || self.certified || self.hide_client || protects) {
            when.listener.push(Listener::Submission.into());
        }
        if when.listener.is_empty() && when.via.is_empty() && !self.redirect_to.is_empty() && !self.own_mail {
            when.listener.extend([Listener::Mx, Listener::Submission].map(i32::from));
        }
        let mailbox = |field, text: &str| stored_mailbox(text).or_else(|e| wrong(field, e));
        let copy_to = self.copy_to.into_texts();
        let copy_to = copy_to.iter().map(|address| mailbox("copyTo", address));
        let redirect_to = self.redirect_to.into_texts();
        let redirect_to = redirect_to.iter().map(|address| mailbox("redirectTo", address));
        let field = |(Word(name), Word(value))| HeaderField { name, value };
        Ok(FlowRule {
            when: Some(when),
            submitters: submitters.into_texts(),
            hide_client: self.hide_client,
            remove_headers: self.remove_headers.into_texts(),
            add_headers: self.add_headers.into_iter().map(field).collect(),
            subject_prefix: text("subjectPrefix", self.subject_prefix)?,
            rewrite_from: mailbox("rewriteFrom", &text("rewriteFrom", self.rewrite_from)?)?,
            keep_reply_to: self.keep_reply_to,
            own_mail: self.own_mail,
            certified: self.certified,
            encrypt: encrypt.into(),
            sign,
            copy_to: copy_to.collect::<Result<_, _>>()?,
            redirect_to: redirect_to.collect::<Result<_, _>>()?,
            hold: text("hold", self.hold)?,
            reject: text("reject", self.reject)?,
            route: self.route.map(YamlRoute::into_wire).transpose()?,
        })
    }

    fn readable(rule: &FlowRule) -> Self {
        let words = |texts: &[String]| texts.iter().cloned().collect();
        let word = |text: &String| (!text.is_empty()).then(|| Word(text.clone()));
        let field = |field: &HeaderField| (Word(field.name.clone()), Word(field.value.clone()));
        let stored = rule.when.clone().unwrap_or_default();
        let when = YamlConditions::readable(&stored);
        Self {
            name: when.name,
            listener: when.listener,
            via: when.via,
            submitter: written_words("submitter", Words::of(&rule.submitters), &stored),
            client: when.client,
            client_name: when.client_name,
            helo: when.helo,
            from: when.from,
            to: when.to,
            follow_aliases: when.follow_aliases,
            from_domain: when.from_domain,
            tls: when.tls,
            certificate: when.certificate,
            lists: when.lists,
            score: when.score,
            condition: when.condition,
            hide_client: rule.hide_client,
            remove_headers: words(&rule.remove_headers),
            add_headers: rule.add_headers.iter().map(field).collect(),
            subject_prefix: word(&rule.subject_prefix),
            rewrite_from: word(&rule.rewrite_from),
            keep_reply_to: rule.keep_reply_to,
            own_mail: rule.own_mail,
            certified: rule.certified,
            encrypt: ENCRYPT
                .iter()
                .find(|(_, asked)| *asked == rule.encrypt())
                .map(|(name, _)| Word((*name).to_owned())),
            sign: rule.sign.then(|| Word("required".to_owned())),
            copy_to: words(&rule.copy_to),
            redirect_to: words(&rule.redirect_to),
            hold: word(&rule.hold),
            reject: word(&rule.reject),
            route: rule.route.as_ref().map(YamlRoute::readable),
        }
    }
}
