//! Describes the content protection that the planner gives each delivery of a submission, and whether there are keys
//! for it.
use super::{Explanation, Fact, Given, RecipientKeys, Refusal, source};
use crate::{Draft, Encryption, FinalRecipient, Mail, Owed, PolicySnapshot, ProtectionPlan, ProtectionRule};
use sealane_records::v1::{self, content_document::Protection as Format};
use sealane_types::{DomainName, Mailbox, Reply, ReversePath};
use serde::Serialize;
use std::collections::BTreeMap;

/// The signature and the encryption that a mailbox is owed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct OwedProtection {
    /// The document whose keys are used, as "Protection/name".
    pub document: String,
    /// `required`, `preferred` or `never`.
    pub encryption: &'static str,
    /// Whether the relay signs the message.
    pub signature: bool,
}

/// What the relay does to a message for all of its recipients, which counts towards Content rules.
#[derive(Debug, Default)]
pub(super) struct Applied {
    pub(super) is_signed: bool,
    /// Whether it is encrypted, in a format that their Content rules take. `None` if that depends on keys that are not
    /// known.
    pub(super) is_encrypted: Option<bool>,
}

/// Whether there is a key to encrypt to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Key {
    Usable,
    /// There is one, but a Content rule does not take its format.
    OtherFormat,
    Missing,
    Unknown,
}

/// A recipient that the client has named, or that is behind that name.
struct Addressee<'a> {
    recipient: &'a FinalRecipient,
    owed: &'a Owed,
    /// The document that decides what happens without a key.
    rule: &'a ProtectionRule,
    key: Key,
}

pub(super) fn domains_of(author: Option<&Mailbox>) -> Vec<DomainName> {
    Vec::from_iter(author.and_then(Mailbox::domain).cloned())
}

/// Completes the plan of `envelope`, and adds it to the deliveries. `author` is the address in the From
/// field after all edits, if it is known, and `authors` are as the planner takes them.
pub(super) fn explain(
    policy: &PolicySnapshot,
    draft: &Draft,
    (author, authors): (Option<&Mailbox>, &[DomainName]),
    given: &Given<'_>,
    envelope: &mut v1::Envelope,
    out: &mut Explanation,
) -> Result<Applied, Refusal> {
    let described = draft
        .store_protection(policy, authors, envelope, |mail, plan| describe(policy, mail, &plan, author, given, out));
    let is_required = |number| envelope.plan.as_ref().is_some_and(|plan| plan.requires_encryption(number));
    let reads_author = draft.may_be_protected(policy) && policy.protections().requires_encryption();
    if reads_author && author.is_none() && !(0..).take(out.deliveries.len()).all(is_required) {
        let text = "the From field, for encrypt.require of its domain".to_owned();
        out.note_as(Fact::Message, text, super::Source::default());
    }
    described.flatten().unwrap_or(Ok(Applied { is_signed: false, is_encrypted: Some(false) }))
}

fn describe(
    policy: &PolicySnapshot,
    mail: &Mail<'_>,
    plan: &ProtectionPlan,
    author: Option<&Mailbox>,
    given: &Given<'_>,
    out: &mut Explanation,
) -> Option<Result<Applied, Refusal>> {
    let author = author.or(mail.sender.mailbox());
    let signer = author.and_then(Mailbox::domain).filter(|own| plan.signers.contains(own));
    let signer = signer.unwrap_or(&plan.domain);
    let document = format!("Protection/{signer}");
    let signing = if plan.signers.contains(signer) { signs(policy, mail, signer, author, given) } else { Ok(false) };
    let is_signed = match signing {
        Ok(false) if plan.is_signature_asked => {
            let text = format!(
                "Protection of {signer}: the message has to be signed, and there is no key for its From address, \
                 or its submitter may not use that"
            );
            return Some(Err(Refusal::new(&Reply::new(550, (5, 7, 5), text), source(document, "sign"))));
        }
        Ok(is_signed) => is_signed,
        Err(why) => {
            let text = format!("Protection of {signer} does not work: {why}. Its policy document has to be corrected");
            return Some(Err(Refusal::new(&Reply::new(451, (4, 7, 5), text), source(document, "sign"))));
        }
    };
    let mut is_encrypted = Some(true);
    // Each domain gets a content of its own.
    let mut parts: BTreeMap<_, Vec<Addressee<'_>>> = BTreeMap::new();
    for (recipient, owed) in mail.recipients.iter().zip(&plan.owed) {
        let delivery = &mut out.deliveries[recipient.number as usize];
        let rule = policy.protections().of(owed.documents.first()?)?;
        let document = match owed.encryption {
            Encryption::Never => document.clone(),
            _ => format!("Protection/{}", rule.document().name),
        };
        let (key, chosen) = key(policy, rule, recipient, owed, given);
        let names = || Vec::from_iter(policy.domains().canonical(&recipient.mailbox).names());
        let decrypting = policy.decrypting_for(&recipient.mailbox, owed).zip(given.keys);
        let is_futile = decrypting.is_some_and(|(own, keys)| {
            keys.decrypting(own.document(), &names()).make_encryption_futile(chosen.as_deref())
        });
        let is_apart = is_futile || (owed.is_excepted && owed.encryption == Encryption::Never);
        let encryption = match owed.encryption {
            _ if is_futile => "never",
            _ if policy.needs_key(owed) => "required",
            Encryption::Required | Encryption::Preferred => "preferred",
            Encryption::Never => "never",
        };
        let protection = OwedProtection { document: document.clone(), encryption, signature: is_signed };
        delivery.protection = (is_signed || encryption != "never").then_some(protection);
        if is_apart {
            is_encrypted = is_encrypted.map(|all| all && delivery.copy.is_some());
            continue;
        }
        let addressee = Addressee { recipient, owed, rule, key };
        delivery.is_key_unknown = addressee.key == Key::Unknown;
        if owed.encryption == Encryption::Required && addressee.may_pick_up() {
            delivery.pickup = Some(source(document, "encrypt.otherwise"));
        }
        // The fault of a copy refuses no message.
        if delivery.copy.is_none() {
            parts.entry(recipient.mailbox.domain()).or_default().push(addressee);
        }
    }
    for part in parts.into_values() {
        match encrypts(policy, part, out) {
            Ok(this) => is_encrypted = is_encrypted.zip(this).map(|(all, this)| all && this),
            Err(refusal) => return Some(Err(refusal)),
        }
    }
    Some(Ok(Applied { is_signed, is_encrypted }))
}

/// Returns whether the relay signs the message, or why it cannot although it has to.
fn signs(
    policy: &PolicySnapshot,
    mail: &Mail<'_>,
    signer: &DomainName,
    author: Option<&Mailbox>,
    given: &Given<'_>,
) -> Result<bool, String> {
    let Some((author, rule)) = author.zip(policy.protections().of(signer)) else {
        return Ok(false);
    };
    let may_sign = |path: ReversePath| policy.may_sign(signer, mail.submitter, &path);
    if !rule.signs()
        || policy.is_outsiders_mail(mail.submitter, mail.sender, mail.stored)
        || !ReversePath::parse(author.as_given()).is_ok_and(may_sign)
    {
        return Ok(false);
    }
    let Some(keys) = given.keys else {
        return Ok(true);
    };
    let names = Vec::from_iter(policy.domains().canonical(author).names());
    keys.signs(rule.document(), &names)
}

/// Also returns the fingerprints of the keys that could be chosen, unless they are not known.
fn key(
    policy: &PolicySnapshot,
    rule: &ProtectionRule,
    recipient: &FinalRecipient,
    owed: &Owed,
    given: &Given<'_>,
) -> (Key, Option<Vec<Vec<u8>>>) {
    let Some(keys) = given.keys else {
        return (Key::Unknown, None);
    };
    let canonical = policy.domains().canonical(&recipient.mailbox);
    let names = Vec::from_iter([recipient.mailbox.to_string()].into_iter().chain(canonical.names()));
    let documents = owed.documents.iter().filter_map(|name| policy.protections().of(name));
    let found: Vec<RecipientKeys> = documents.map(|rule| keys.recipient(rule.document(), &names)).collect();
    let is_listed = found.iter().any(|keys| keys.is_listed);
    let has_valid_smime = found.iter().any(|keys| keys.has_valid_smime);
    let has_valid_openpgp = found.iter().any(|keys| keys.has_valid_openpgp);
    let is_taken = |format: Format| {
        let mut rules = owed.content_rules.iter().filter_map(|name| policy.contents().get(name));
        rules.all(|rule| rule.document().encrypted.is_empty() || rule.document().encrypted().any(|f| f == format))
    };
    let key = if (has_valid_smime && is_taken(Format::Smime)) || (has_valid_openpgp && is_taken(Format::Openpgp)) {
        Key::Usable
    } else if has_valid_smime || has_valid_openpgp {
        Key::OtherFormat
    } else if is_listed
        || !(rule.looks_up() || rule.document().learning.is_some())
        || owed.encryption == Encryption::Never
    {
        Key::Missing
    } else {
        given.has_published_key.map_or(Key::Unknown, |has| if has { Key::Usable } else { Key::Missing })
    };
    let chosen: Vec<_> = found.into_iter().flat_map(|keys| keys.chosen).collect();
    (key, Some(chosen).filter(|chosen| key == Key::Missing || !chosen.is_empty()))
}

impl Addressee<'_> {
    /// Whether it may have no key, and then reads the message on a web page. No Content rule accepts one.
    fn may_pick_up(&self) -> bool {
        self.rule.document().pickup
            && self.owed.content_rules.is_empty()
            && matches!(self.key, Key::Missing | Key::Unknown)
    }
}

/// Returns whether the content that the recipients in one domain share is encrypted, or `None` if that is not known.
fn encrypts(policy: &PolicySnapshot, part: Vec<Addressee<'_>>, out: &mut Explanation) -> Result<Option<bool>, Refusal> {
    let by = |to: &Addressee<'_>, field| source(format!("Protection/{}", to.rule.document().name), field);
    let (picking, mut others): (Vec<_>, Vec<_>) = part.into_iter().partition(|to| to.may_pick_up());
    let is_required = |to: &Addressee<'_>| to.owed.encryption == Encryption::Required;
    if others.iter().any(is_required) {
        for to in picking {
            out.deliveries[to.recipient.number as usize].pickup = Some(by(&to, "encrypt.otherwise"));
        }
    } else {
        others.extend(picking.into_iter().filter(|to| !is_required(to)));
    }
    let Some(needy) = others.iter().find(|to| policy.needs_key(to.owed)) else {
        // Preferred encryption needs the wish and a key for each of them.
        let prevents = |to: &Addressee<'_>| {
            to.owed.encryption == Encryption::Never || matches!(to.key, Key::Missing | Key::OtherFormat)
        };
        return Ok(if others.is_empty() || others.iter().any(prevents) {
            Some(false)
        } else {
            others.iter().all(|to| to.key == Key::Usable).then_some(true)
        });
    };
    let rule = needy.rule;
    let name = &needy.rule.document().name;
    let lacking = others.iter().find(|to| matches!(to.key, Key::Missing | Key::OtherFormat));
    let unknown = others.iter().find(|to| to.key == Key::Unknown).filter(|_| lacking.is_none());
    if unknown.is_some() {
        out.note(Fact::PublishedKey, "whether the recipients have keys", by(needy, "encrypt"));
    }
    // A domain has pick-up because its recipients usually have no key.
    let Some(to) = lacking.or(unknown.filter(|_| rule.document().pickup)) else {
        return Ok(unknown.is_none().then_some(true));
    };
    let text = format!(
        "Protection of {name}: mail to {} has to be encrypted, and there is no valid key for {}",
        needy.recipient.named(),
        to.recipient.mailbox
    );
    let because = match to.key {
        Key::OtherFormat => Some("no key has a format that the Content rules take"),
        _ if rule.document().pickup => Some("there is no pick-up for mail under a Content rule"),
        _ => None,
    };
    Err(Refusal::new(&Reply::new(550, (5, 7, 5), text), by(needy, "encrypt")).because(because))
}
