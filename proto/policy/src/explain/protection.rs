//! Describes the content protection that the planner gives each delivery of a submission, and whether there are keys
//! for it.
use super::{Explanation, Fact, Given, Refusal, recipient_keys::KnownKeys, source};
use crate::{
    CanonicalAddress, Draft, Encryption, Mail, PolicySnapshot, ProtectionPlan,
    decision::{Author, Formats, KeyFormat, KeyState, Message, ProtectionFailure, Reader, Treatment},
};
use sealane_records::v1;
use sealane_types::{DomainName, Mailbox, ReversePath};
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

/// The form in which a message leaves for one mailbox.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Leaving {
    Encrypted,
    PickedUp,
    InClear,
    /// It cannot be protected as it has to be. That refuses no message if the mailbox gets a copy.
    Never,
    /// It depends on a key that a relay would look up.
    Unknown,
}

impl Leaving {
    pub fn words(self) -> &'static str {
        match self {
            Self::Encrypted => "encrypted",
            Self::PickedUp => "as a link for pick-up",
            Self::InClear => "in clear",
            Self::Never => "not at all",
            Self::Unknown => "encrypted if a key is found",
        }
    }
}

/// What the relay does to a message for all of its recipients, which counts towards Content rules.
#[derive(Debug, Default)]
pub(super) struct Applied {
    pub(super) is_signed: bool,
    /// Whether it is encrypted, in a format that their Content rules take. `None` if that depends on keys that are not
    /// known.
    pub(super) is_encrypted: Option<bool>,
}

/// What the decision gives one recipient. It has no treatment if it picks the message up.
type Outcome = Result<Option<Treatment>, Failure>;

/// The outcomes with the indexes of their recipients, in the order in which a relay decides them.
type Outcomes = Vec<(usize, Outcome)>;

/// A failure, with the index of the recipient who is owed the most of those whom it stops.
type Failure = (ProtectionFailure, usize);

/// A message under one assumption about the keys that are not known.
struct Rehearsal<'a> {
    message: Message<'a>,
    author: Author<'a>,
    /// Why the author's S/MIME certificate cannot sign now, if it cannot.
    signing_fault: Option<&'a str>,
    readers: Vec<Reader<'a>>,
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
    let flow = envelope.flow.clone().unwrap_or_default();
    let described = draft.store_protection(policy, authors, given.message.size.unwrap_or(0), envelope, |mail, plan| {
        describe(policy, mail, &plan, (author, &flow), given, out)
    });
    let is_required = |number| envelope.plan.as_ref().is_some_and(|plan| plan.requires_encryption(number));
    let reads_author = draft.may_be_protected(policy) && policy.protections().requires_encryption();
    if reads_author && author.is_none() && !(0..).take(out.deliveries.len()).all(is_required) {
        let text = "the From field, for encrypt.require of its domain".to_owned();
        out.note_as(Fact::Message, text, super::Source::default());
    }
    described.unwrap_or(Ok(Applied { is_signed: false, is_encrypted: Some(false) }))
}

fn describe(
    policy: &PolicySnapshot,
    mail: &Mail<'_>,
    plan: &ProtectionPlan,
    (author, flow): (Option<&Mailbox>, &v1::FlowDelivery),
    given: &Given<'_>,
    out: &mut Explanation,
) -> Result<Applied, Refusal> {
    let content = given.keys.map(|keys| keys.content(&given.message.to_header())).unwrap_or_default();
    let message = Message { policy, plan, content, is_queued: false };
    let (author, signing_fault) = signing(policy, mail, plan, author.or(mail.sender.mailbox()), given);
    let each = || mail.recipients.iter().zip(&plan.owed);
    let known: Vec<_> = each().map(|(to, owed)| KnownKeys::of(policy, &to.mailbox, owed, given)).collect();
    let names: Vec<(String, CanonicalAddress)> =
        each().map(|(to, _)| (to.named().as_given().to_lowercase(), policy.domains().canonical(&to.mailbox))).collect();
    let [hoped, feared] = [true, false].map(|has_key| {
        let reader = |index: usize| {
            let (key, is_own_mailbox) = known[index].assuming(has_key);
            let (named, address) = &names[index];
            let is_shown = !flow.is_copy(mail.recipients[index].number);
            Reader {
                index,
                named,
                address,
                owed: &plan.owed[index],
                key,
                has_had_key: known[index].has_had_key,
                is_shown,
                is_own_mailbox,
            }
        };
        let readers = (0..known.len()).map(reader).collect();
        Rehearsal { message, author, signing_fault: signing_fault.as_deref(), readers }
    });

    let at_delivery = |r: &Reader<'_>| {
        let to = &mail.recipients[r.index];
        Some((to.mailbox.domain(), r.is_shown, flow.route_of(to.number).map(|route| &route.rule)))
    };
    // The fault of a copy refuses no message.
    let at_acceptance = |r: &Reader<'_>| at_delivery(r).filter(|_| r.is_shown);
    let applied = accept([&hoped, &feared].map(|one| (one, one.outcomes(at_acceptance))), out)?;

    let [best, worst] = [&hoped, &feared].map(|one| BTreeMap::from_iter(one.outcomes(at_delivery)).into_values());
    for (reader, (best, worst)) in hoped.readers.iter().zip(best.zip(worst)) {
        let delivery = &mut out.deliveries[mail.recipients[reader.index].number as usize];
        let document = hoped.document(reader);
        let encryption = match reader.encryption() {
            Encryption::Never => "never",
            _ if policy.needs_key(reader.owed) => "required",
            Encryption::Required | Encryption::Preferred => "preferred",
        };
        let signature = matches!(best, Ok(Some(Treatment { signature: Ok(_), .. })));
        let field = if reader.owed.is_too_large { "pickup.above" } else { "encrypt.otherwise" };
        delivery.pickup =
            (matches!(worst, Ok(None)) || matches!(best, Ok(None))).then(|| source(document.clone(), field));
        let protection = OwedProtection { document, encryption, signature };
        delivery.protection = (signature || encryption != "never").then_some(protection);
        let leaving = leaving(&best);
        delivery.leaves = Some(if leaving == self::leaving(&worst) { leaving } else { Leaving::Unknown });
        delivery.format_choices = policy.format_choices(reader.owed, reader.address);
        delivery.unknown_key = known[reader.index].unknown.filter(|_| !reader.is_own_mailbox);
    }
    Ok(applied)
}

/// Returns what can sign the message, and why the author's S/MIME certificate cannot do so now.
fn signing<'a>(
    policy: &PolicySnapshot,
    mail: &Mail<'_>,
    plan: &'a ProtectionPlan,
    author: Option<&Mailbox>,
    given: &Given<'_>,
) -> (Author<'a>, Option<String>) {
    let path = author.and_then(|author| ReversePath::parse(author.as_given()).ok());
    let names: Vec<_> =
        author.iter().flat_map(|author| Vec::from_iter(policy.domains().canonical(author).names())).collect();
    let rule = policy.signing_rule(plan, mail.submitter, path.as_ref());
    let found = rule.map(|rule| given.keys.map_or((Formats::ALL, None), |keys| keys.signing(rule.document(), &names)));
    let keys = found.as_ref().map(|(formats, _)| *formats).map_err(|why| *why);
    (Author { signer: plan.signer(author), keys, ambiguity: None }, found.ok().and_then(|(_, fault)| fault))
}

fn leaving(outcome: &Outcome) -> Leaving {
    match outcome {
        Ok(Some(Treatment { encryption: Ok(_), .. })) => Leaving::Encrypted,
        Ok(Some(_)) => Leaving::InClear,
        Ok(None) => Leaving::PickedUp,
        Err(_) => Leaving::Never,
    }
}

/// Judges the outcomes with all unknown keys, and with none of them.
fn accept(both: [(&Rehearsal<'_>, Outcomes); 2], out: &mut Explanation) -> Result<Applied, Refusal> {
    let [(hoped, best), (feared, worst)] = &both;
    let failure = |all: &Outcomes| all.iter().find_map(|(_, outcome)| outcome.clone().err());
    if let Some(failure) = failure(best) {
        return Err(hoped.refusal(failure));
    }
    if let Some(failure) = failure(worst) {
        let reader = &feared.readers[failure.1];
        out.note(Fact::PublishedKey, "whether the recipients have keys", source(feared.document(reader), "encrypt"));
        // A domain has pick-up because its recipients usually have no key.
        if feared.has_pickup(reader) {
            return Err(feared.refusal(failure));
        }
    }
    let is_encrypted = |all: &Outcomes| {
        let mut sent =
            all.iter().map(|(_, outcome)| leaving(outcome)).filter(|leaving| *leaving != Leaving::PickedUp).peekable();
        sent.peek().is_some() && sent.all(|leaving| leaving == Leaving::Encrypted)
    };
    let mut signatures = best.iter().flat_map(|(_, outcome)| outcome).flatten().map(|treatment| treatment.signature);
    let first = signatures.next();
    Ok(Applied {
        is_signed: first.is_some_and(|first| first.is_ok() && signatures.all(|other| other == first)),
        is_encrypted: Some(is_encrypted(best)).filter(|with_keys| *with_keys == is_encrypted(worst)),
    })
}

impl Rehearsal<'_> {
    /// Decides for each group of recipients that `group` makes.
    fn outcomes<K: Ord>(&self, group: impl Fn(&Reader<'_>) -> Option<K>) -> Outcomes {
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for (key, reader) in self.readers.iter().filter_map(|reader| Some((group(reader)?, reader))) {
            groups.entry(key).or_default().push(reader);
        }
        let mut outcomes = Vec::new();
        for part in groups.values().flat_map(|readers| self.message.parts(readers)) {
            let (pickups, sent) = self.message.pickups(&part);
            outcomes.extend(pickups.iter().map(|reader| (reader.index, Ok(None))));
            if let Some(strictest) = sent.iter().max_by_key(|reader| reader.encryption()) {
                let outcome = self.decide(&sent).map(Some).map_err(|failure| (failure, strictest.index));
                outcomes.extend(sent.iter().map(|reader| (reader.index, outcome.clone())));
            }
        }
        outcomes
    }

    fn decide(&self, readers: &[&Reader<'_>]) -> Result<Treatment, ProtectionFailure> {
        let treatment = self.message.decide(readers, &self.author)?;
        match self.signing_fault.filter(|_| treatment.signature == Ok(KeyFormat::Smime)) {
            Some(why) => Err(ProtectionFailure::unusable_keys(self.author.signer.as_str(), why)),
            None => Ok(treatment),
        }
    }

    /// Returns the document that asks for the most for `reader`, as "Protection/name".
    fn document(&self, reader: &Reader<'_>) -> String {
        let asking = reader.owed.documents.first().filter(|_| reader.owed.encryption != Encryption::Never);
        format!("Protection/{}", asking.unwrap_or(self.author.signer))
    }

    fn has_pickup(&self, reader: &Reader<'_>) -> bool {
        self.message.policy.deciding_rule(reader.owed).is_some_and(|rule| rule.document().pickup)
    }

    fn refusal(&self, (failure, index): Failure) -> Refusal {
        let reader = &self.readers[index];
        if !failure.lacks_encryption {
            return Refusal::new(&failure.reply(), source(format!("Protection/{}", self.author.signer), "sign"));
        }
        let lacks_key = |r: &Reader<'_>| matches!(r.key, KeyState::Missing(_)) && !r.owed.content_rules.is_empty();
        let is_by_rule = self.has_pickup(reader) && self.readers.iter().any(lacks_key);
        let because = is_by_rule.then_some("there is no pick-up for mail under a Content rule");
        Refusal::new(&failure.reply(), source(self.document(reader), "encrypt")).because(because)
    }
}
