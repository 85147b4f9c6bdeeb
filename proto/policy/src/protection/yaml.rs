//! The YAML form of Protection documents.
use super::{lacking, smime::YamlSmime};
use crate::{
    content::{addresses, parse_keyword},
    yaml::{
        ConversionError, KindName, each, ms,
        names::stored_domain,
        span,
        words::{Word, Words},
        wrong,
    },
};
use schemars::JsonSchema;
use sealane_records::v1::{Learning, OpenpgpKey, PickupAnswers, ProtectionDocument};
use sealane_types::HOUR_MS;
use sealane_yaml::ByteSize;
use serde::{Deserialize, Serialize};

/// How the relays sign, encrypt and decrypt a domain's mail. See docs/content.md.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct YamlProtection {
    kind: KindName,
    /// The domain.
    name: String,
    /// The keys that sign outgoing mail.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    sign: Option<YamlSign>,
    /// The recipients for whom outgoing mail is encrypted, and their keys. For mail from `<>`, the
    /// strictest setting of all domains that the submitter may send from applies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    encrypt: Option<YamlEncrypt>,
    /// Whether incoming mail is decrypted. Default: `false`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    decrypt: bool,
    /// The archives whose copies are decrypted with any key of this document, as `user@domain` or
    /// `@domain`. A Flow rule has to make the copies. Default: none.
    #[serde(default, skip_serializing_if = "Words::is_empty")]
    decrypt_copies_to: Words,
    /// The messages that are neither signed nor encrypted under `prefer`: `invitations`, `automaticReplies` or
    /// both. `require` and Flow rules still apply to them. Default: none.
    #[serde(default, skip_serializing_if = "Words::is_empty")]
    exempt: Words,
    /// The recipients who get newer S/MIME algorithms. Default: nobody.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    algorithms: Option<YamlAlgorithms>,
    /// The settings for `encrypt.otherwise: pickup`. See docs/pickup.md.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pickup: Option<YamlPickup>,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct YamlSign {
    /// `certificate` and `key` of the domain in PEM, or a list of them for its users. One entry may
    /// have `default: true`. Errors count the others as "user 1", "user 2" and so on. Default: no
    /// S/MIME signature.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    smime: Option<YamlSmime>,
    /// The domain's OpenPGP key. Default: no OpenPGP signature.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    openpgp: Option<YamlOpenpgp>,
    /// Which mail is signed: `always`, or `asked` for only that of a Flow rule with `sign`. Default: `always`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    when: Option<Word>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct YamlOpenpgp {
    /// The output of `gpg --export-secret-keys --armor`, without a passphrase. It is never shown.
    #[serde(default, skip_serializing)]
    key: String,
}

impl std::fmt::Debug for YamlOpenpgp {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("YamlOpenpgp").finish_non_exhaustive()
    }
}

#[derive(Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct YamlEncrypt {
    /// The recipients whose mail must be encrypted: `user@domain`, `@domain`, `@.domain` for its
    /// subdomains, or `"*"`. Default: nobody.
    #[serde(default, skip_serializing_if = "Words::is_empty")]
    require: Words,
    /// The recipients whose mail is encrypted if they have a key, written like `require`. Default:
    /// nobody.
    #[serde(default, skip_serializing_if = "Words::is_empty")]
    prefer: Words,
    /// The mailboxes to which `require` and `prefer` do not apply, written like them. For those in your own
    /// Domains, neither does a Flow rule with `encrypt`. Default: nobody.
    #[serde(default, skip_serializing_if = "Words::is_empty")]
    except: Words,
    /// With `true`, recipients under `prefer` who have a key get a message of their own if others in their
    /// domain have none. Default: `false`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    separately: bool,
    /// The recipients for whom the subject moves into the encryption (RFC 9788), written like `require`.
    /// Default: nobody.
    #[serde(default, skip_serializing_if = "Words::is_empty")]
    hide_subject: Words,
    /// The recipients' S/MIME certificates, in PEM.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    certificates: String,
    /// CRLs about those certificates, in PEM. The lists of all Content documents count too.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    revocations_pem: String,
    /// The recipients' OpenPGP keys.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    openpgp_keys: String,
    /// Whether keys that are not in the document are looked up. Default: `true`.
    #[serde(default = "yes", skip_serializing_if = "Clone::clone")]
    look_up: bool,
    /// What happens to mail that must be encrypted if its recipient has no key: `reject` or
    /// `pickup`. With `pickup`, a recipient without a key reads the message in a browser. Default:
    /// `reject`. See docs/pickup.md.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    otherwise: Option<Word>,
    /// With `true`, a recipient under `prefer` who has had a key gets no mail in clear: without a valid key,
    /// `otherwise` applies. It implies `separately`. Default: `false`. See docs/keys.md#when-a-partners-key-ends.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    never_downgrade: bool,
    /// Learns partners' S/MIME certificates from their signed mail. Default: nothing is learnt. See
    /// docs/keys.md#learn-partners-certificates.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    learn: Option<YamlLearn>,
}

#[derive(Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct YamlLearn {
    /// The CAs whose certificates are learnt, in PEM.
    roots_pem: String,
    /// The age at which an issuer's CRL is fetched again. Default: `1h`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    refresh: Option<String>,
    /// How long a CRL still counts after it has expired. Then mail waits for a new one. Default: `1d`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    grace: Option<String>,
    /// The hosts of CRLs that may have a private address. Default: none.
    #[serde(default, skip_serializing_if = "Words::is_empty")]
    private_hosts: Words,
}

#[derive(Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct YamlAlgorithms {
    /// The recipients who get AES-GCM instead of AES-CBC, written like `encrypt.require`. Default: nobody.
    #[serde(default, skip_serializing_if = "Words::is_empty")]
    aes_gcm: Words,
    /// Those who get RSA-OAEP instead of PKCS #1 v1.5 for encryption. Default: nobody.
    #[serde(default, skip_serializing_if = "Words::is_empty")]
    rsa_oaep: Words,
    /// Those who get RSA-PSS instead of PKCS #1 v1.5 for signatures. Default: nobody.
    #[serde(default, skip_serializing_if = "Words::is_empty")]
    rsa_pss: Words,
}

#[derive(Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct YamlPickup {
    /// How long a link lasts, from `1h` to `30d`. Default: three quarters of the destination's `retry.lifetime`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    lifetime: Option<String>,
    /// With `true`, the page has a form with which the recipient can answer. Default: `false`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    answers: bool,
    /// The domain of the Reply-To address of those answers. Your mailbox servers have to submit mail for it to
    /// the relays. Default: this document's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    reply_domain: Option<String>,
    /// The size, such as `25MB`, above which a message is picked up instead of being encrypted. It is compared with
    /// the message as it was submitted, and encryption adds two fifths to that. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    above: Option<Word>,
    /// With `true`, a sender who has asked for a read receipt gets one when the message is opened. Default: `false`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    read_receipts: bool,
}

/// The values of `encrypt.otherwise`, and whether each means pick-up.
const OTHERWISE: [(&str, bool); 2] = [("reject", false), ("pickup", true)];

/// The values of `sign.when`, and whether each means on request.
const WHEN: [(&str, bool); 2] = [("always", false), ("asked", true)];
const INVITATIONS: &str = "invitations";
const AUTOMATIC_REPLIES: &str = "automaticReplies";

fn yes() -> bool {
    true
}

fn words(texts: &[String]) -> Words {
    texts.iter().cloned().collect()
}

impl Default for YamlEncrypt {
    fn default() -> Self {
        Self {
            require: Words::default(),
            prefer: Words::default(),
            except: Words::default(),
            separately: false,
            hide_subject: Words::default(),
            certificates: String::new(),
            revocations_pem: String::new(),
            openpgp_keys: String::new(),
            look_up: true,
            otherwise: None,
            never_downgrade: false,
            learn: None,
        }
    }
}

impl YamlLearn {
    fn into_wire(self) -> Result<Box<Learning>, ConversionError> {
        let time = |field, text: Option<String>, default| text.map_or(Ok(default), |text| span(field, &text));
        let host = |text: &str| stored_domain(&text.to_lowercase());
        Ok(Box::new(Learning {
            roots_pem: self.roots_pem,
            refresh_ms: time("encrypt.learn.refresh", self.refresh, HOUR_MS)?,
            grace_ms: time("encrypt.learn.grace", self.grace, 24 * HOUR_MS)?,
            private_hosts: each("encrypt.learn.privateHosts", self.private_hosts, host)?,
        }))
    }

    fn readable(learning: &Learning) -> Self {
        Self {
            roots_pem: learning.roots_pem.clone(),
            refresh: Some(ms(learning.refresh_ms)),
            grace: Some(ms(learning.grace_ms)),
            private_hosts: words(&learning.private_hosts),
        }
    }
}

impl YamlPickup {
    /// Returns a document that has only these settings.
    fn into_wire(self) -> Result<ProtectionDocument, ConversionError> {
        let above = self.above.map(|size| size.0.parse::<ByteSize>()).transpose();
        let above = above.or_else(|why| wrong("pickup.above", why))?;
        let lifetime_ms = self.lifetime.map(|text| span("pickup.lifetime", &text)).transpose()?;
        if !self.answers && self.reply_domain.is_some() {
            return wrong("pickup.replyDomain", "needs answers: true");
        }
        let domain = stored_domain(&self.reply_domain.unwrap_or_default().to_lowercase());
        let answers =
            PickupAnswers { secret: String::new(), domain: domain.or_else(|e| wrong("pickup.replyDomain", e))? };
        Ok(ProtectionDocument {
            // 0 would stand for the default, and escape the check of the range.
            link_lifetime_ms: lifetime_ms.map_or(0, |ms| ms.max(1)),
            pickup_above_bytes: above.map_or(0, |size| size.0.max(1)),
            answers: self.answers.then(|| Box::new(answers)),
            read_receipts: self.read_receipts,
            ..Default::default()
        })
    }

    fn readable(document: &ProtectionDocument) -> Self {
        let domain = document.answers.as_ref().map(|answers| answers.domain.clone());
        Self {
            lifetime: (document.link_lifetime_ms > 0).then(|| ms(document.link_lifetime_ms)),
            answers: document.answers.is_some(),
            reply_domain: domain.filter(|domain| !domain.is_empty()),
            above: (document.pickup_above_bytes > 0).then(|| Word(document.pickup_above_bytes.to_string())),
            read_receipts: document.read_receipts,
        }
    }
}

impl YamlProtection {
    pub(crate) fn into_wire(self) -> Result<ProtectionDocument, ConversionError> {
        let has_section = self.encrypt.is_some()
            || self.decrypt
            || self.algorithms.is_some()
            || !self.exempt.is_empty()
            || self.sign.as_ref().is_some_and(|sign| sign.when.is_some());
        let encrypt = self.encrypt.unwrap_or_default();
        let sign = self.sign.unwrap_or_default();
        let keyword =
            |field, word: Option<Word>, values| word.map_or(Ok(false), |word| parse_keyword(field, &word.0, values));
        let pickup = keyword("encrypt.otherwise", encrypt.otherwise, OTHERWISE)?;
        let none_given = encrypt.certificates.trim().is_empty() && encrypt.openpgp_keys.trim().is_empty();
        let no_keys = (pickup || encrypt.learn.is_some()) && none_given && !encrypt.look_up;
        let (smime, smime_users) = sign.smime.map(YamlSmime::into_wire).transpose()?.unwrap_or_default();
        let kinds = [INVITATIONS, AUTOMATIC_REPLIES].map(|name| (name, name));
        let exempt = self
            .exempt
            .into_texts()
            .into_iter()
            .map(|text| parse_keyword("exempt", &text, kinds))
            .collect::<Result<Vec<_>, _>>()?;
        let algorithms = self.algorithms.unwrap_or_default();
        let mut document = ProtectionDocument {
            name: stored_domain(&self.name).or_else(|e| wrong("name", e))?,
            smime,
            smime_users,
            require: addresses("encrypt.require", encrypt.require)?,
            prefer: addresses("encrypt.prefer", encrypt.prefer)?,
            recipients_pem: encrypt.certificates,
            openpgp: sign.openpgp.map(|openpgp| OpenpgpKey { key: openpgp.key }),
            recipient_keys: encrypt.openpgp_keys,
            only_given: !encrypt.look_up && !no_keys,
            pickup,
            no_keys,
            decrypt: self.decrypt,
            decrypt_copies_to: addresses("decryptCopiesTo", self.decrypt_copies_to)?,
            except: addresses("encrypt.except", encrypt.except)?,
            exempts_invitations: exempt.contains(&INVITATIONS),
            exempts_automatic_replies: exempt.contains(&AUTOMATIC_REPLIES),
            signs_on_request: keyword("sign.when", sign.when, WHEN)?,
            separately: encrypt.separately,
            aes_gcm: addresses("algorithms.aesGcm", algorithms.aes_gcm)?,
            rsa_oaep: addresses("algorithms.rsaOaep", algorithms.rsa_oaep)?,
            rsa_pss: addresses("algorithms.rsaPss", algorithms.rsa_pss)?,
            hide_subject: addresses("encrypt.hideSubject", encrypt.hide_subject)?,
            revocations_pem: encrypt.revocations_pem,
            learning: encrypt.learn.map(YamlLearn::into_wire).transpose()?,
            never_downgrade: encrypt.never_downgrade,
            ..self.pickup.unwrap_or_default().into_wire()?
        };
        document.relies_on_others = has_section && lacking(&document, false).is_err();
        Ok(document)
    }

    pub(crate) fn readable(document: &ProtectionDocument) -> Self {
        let encrypt = YamlEncrypt {
            require: words(&document.require),
            prefer: words(&document.prefer),
            except: words(&document.except),
            separately: document.separately,
            hide_subject: words(&document.hide_subject),
            certificates: document.recipients_pem.clone(),
            revocations_pem: document.revocations_pem.clone(),
            openpgp_keys: document.recipient_keys.clone(),
            look_up: !document.only_given && !document.no_keys,
            otherwise: document.pickup.then(|| Word("pickup".to_owned())),
            never_downgrade: document.never_downgrade,
            learn: document.learning.as_deref().map(YamlLearn::readable),
        };
        let sign = YamlSign {
            smime: YamlSmime::readable(document),
            openpgp: document.openpgp.as_ref().map(|_| YamlOpenpgp { key: String::new() }),
            when: document.signs_on_request.then(|| Word("asked".to_owned())),
        };
        let has_sign = sign.smime.is_some() || sign.openpgp.is_some() || sign.when.is_some();
        let is_only_section = document.relies_on_others && !has_sign && !document.decrypt;
        let exempt =
            [(document.exempts_invitations, INVITATIONS), (document.exempts_automatic_replies, AUTOMATIC_REPLIES)];
        let algorithms = YamlAlgorithms {
            aes_gcm: words(&document.aes_gcm),
            rsa_oaep: words(&document.rsa_oaep),
            rsa_pss: words(&document.rsa_pss),
        };
        Self {
            kind: KindName::Protection,
            name: document.name.clone(),
            sign: has_sign.then_some(sign),
            encrypt: (is_only_section || encrypt != YamlEncrypt::default()).then_some(encrypt),
            decrypt: document.decrypt,
            decrypt_copies_to: words(&document.decrypt_copies_to),
            exempt: exempt.iter().filter(|(is, _)| *is).map(|(_, name)| (*name).to_owned()).collect(),
            algorithms: Some(algorithms).filter(|all| *all != YamlAlgorithms::default()),
            pickup: Some(YamlPickup::readable(document)).filter(|all| *all != YamlPickup::default()),
        }
    }
}
