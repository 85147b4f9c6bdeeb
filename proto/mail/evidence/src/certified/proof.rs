//! The proof file, which shows how a certified delivery ended and can be verified offline.
use super::{DomainAnswer, MailboxAnswer, Offer, Secret, entry};
use crate::{Covered, Hash, Keys, Status, is_malformed, merkle, note, sha256, statement};
use data_encoding::{BASE64, HEXLOWER};
use sealane_message::{Field, Fields};
use sealane_records::v1::UnknownPeriod;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const FORMAT: &str = "sealane-certified/v1";
/// The format of a proof whose answer is a [`MailboxAnswer`]. A verifier that knows only signed
/// answers reports it as unsupported.
const MAILBOX_FORMAT: &str = "sealane-certified-mailbox/v1";
/// The format of a proof whose delivery was open when a backup was made, and was continued from it.
/// A verifier that would overlook this reports it as unsupported.
const RESTORED_FORMAT: &str = "sealane-certified-restored/v1";
/// The format of a proof whose last step says why there is no answer. A verifier that knows only
/// `expire` reports it as unsupported, and not as forged.
const ENDED_FORMAT: &str = "sealane-certified-ended/v1";

/// The proof of a certified delivery, stored as JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Proof {
    format: String,
    /// The offer, as a signed note.
    pub offer: String,
    /// The domain's signed answer, or a person's whole signed mail. Empty if there was no answer.
    pub answer: String,
    /// The log entries of the delivery's steps, in order.
    pub log: Vec<Logged>,
    /// The signed checkpoint of the log that contains the steps (C2SP tlog-checkpoint).
    pub checkpoint: String,
    /// The public key that signed the offer and the checkpoint, as a line of a key file. If a restored
    /// cluster has signed the checkpoint, its key is a second line.
    pub key: String,
}

/// One step's log entry, with its inclusion proof.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Logged {
    /// The text of the log entry, as written by [`entry`].
    pub entry: String,
    /// The entry's zero-based index in the log.
    pub index: u64,
    /// The Merkle audit path from the entry to the root (RFC 6962 section 2.1.1), in hexadecimal.
    pub path: Vec<String>,
}

/// How a delivery ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// The recipient signed a receipt, and the key was published in time.
    Received,
    /// The recipient refused the message.
    Refused,
    /// The offer expired without an answer.
    Silent,
    /// The sender's side withdrew the offer.
    Withdrawn,
    /// The offer ended without the recipient having had the time to answer.
    Undeliverable,
    /// An earlier release ended the offer before its deadline, and did not log why.
    EndedEarly,
    /// The offer has ended, and the recipient may have answered a cluster that was lost.
    Unknown,
    /// The proof shows no final outcome.
    Open,
}

impl Outcome {
    /// Returns the outcome's name, which is stable across versions.
    pub fn word(self) -> &'static str {
        match self {
            Outcome::Received => "received",
            Outcome::Refused => "refused",
            Outcome::Silent => "not answered",
            Outcome::Withdrawn => "withdrawn",
            Outcome::Undeliverable => "could not be offered",
            Outcome::EndedEarly => "ended early",
            Outcome::Unknown => "unknown since a backup",
            Outcome::Open => "open",
        }
    }
}

/// Who vouches for the answer, ordered from weaker to stronger evidence.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Assurance {
    /// Nobody on the recipient's side signed. The sender's cluster states that the answer came with a
    /// code that it had mailed to the recipient's mailbox.
    Mailbox,
    /// The recipient's domain signed on the recipient's behalf.
    Domain,
    /// The recipient signed personally.
    Person,
}

impl Assurance {
    /// Returns the assurance's name, as `--assurance` takes it.
    pub fn word(self) -> &'static str {
        match self {
            Assurance::Mailbox => "mailbox",
            Assurance::Domain => "domain",
            Assurance::Person => "person",
        }
    }
}

/// The facts established by a verified proof.
#[derive(Debug, Clone)]
pub struct Finding {
    /// How the delivery ended.
    pub outcome: Outcome,
    /// The offer that the proof is about.
    pub offer: Offer,
    /// A description of who signed the answer, and with which key. Empty if there was no answer.
    pub signer: String,
    /// Who vouches for the answer. `None` if there was no answer.
    pub assurance: Option<Assurance>,
    /// When the last step was logged, in seconds since 1970.
    pub at: u64,
    /// Present if the delivery was continued from a backup. An answer that the recipient gave between
    /// the backup and its restore is not in the proof.
    pub unknown: Option<UnknownPeriod>,
    /// The id of the key that signed the checkpoint, if that is not the key of the offer.
    pub continued_by: Option<String>,
    secret: Option<Secret>,
    /// The trusted keys, for the trace field of a copy.
    keys: Keys,
}

impl Finding {
    /// Whether `message` is the one that was offered. Returns `None` if the key was not released.
    pub fn is_about(&self, message: &[u8]) -> Option<bool> {
        let secret = self.secret.as_ref()?;
        let has_same_extra = || {
            if secret.covers_extra() {
                secret.covering(message) == *secret
            } else {
                !self.has_unproven_fields(message) || !Fields::new(message).any(is_suspect)
            }
        };
        Some(secret.content(message) == self.offer.content && has_same_extra())
    }

    /// Whether the cluster vouches that it sent the offered message in the form `copy`.
    pub fn is_sent_as(&self, copy: &[u8]) -> bool {
        let id = super::parse_tx(&self.offer.tx).filter(|_| self.secret.is_some());
        id.is_some_and(|(id, _)| crate::is_sent_copy(copy, &id.to_string(), &self.keys))
    }

    /// Whether `message` has rarer fields or malformed lines for which nothing vouches: the receipt is
    /// too old to cover them, and no trace field in the message does.
    pub fn has_unproven_fields(&self, message: &[u8]) -> bool {
        !self.secret.as_ref().is_some_and(Secret::covers_extra)
            && Covered::new(message, true).extra.is_some()
            && crate::verify(message, &self.keys).status() != Status::Verified
    }

    /// Decrypts the message that was attached to the offer, if the key was released.
    pub fn open(&self, sealed: &[u8]) -> Option<Vec<u8>> {
        self.secret.as_ref()?.open(sealed)
    }
}

/// Whether a line was more likely added to a copy than written by the sender's mail program.
fn is_suspect(field: Field<'_>) -> bool {
    is_malformed(&field) || field.name().to_ascii_lowercase().starts_with(b"resent-")
}

/// Why a proof file fails verification.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProofError {
    /// The file is not a proof, or has a newer format.
    #[error("{0}")]
    Unsupported(String),
    /// The proof was modified or forged.
    #[error("{0}")]
    Invalid(String),
    /// The signer's identity cannot be established.
    #[error("{0}")]
    Unknown(String),
}

fn invalid<T>(why: impl Into<String>) -> Result<T, ProofError> {
    Err(ProofError::Invalid(why.into()))
}

/// Returns the kinds of the steps, without verifying them.
fn kinds(log: &[Logged]) -> impl Iterator<Item = StepKind> {
    let lines = log.iter().flat_map(|step| statement::lines(&step.entry));
    lines.filter(|(name, _)| *name == "step").map(|(_, value)| StepKind::parse(value))
}

/// Returns the format of a proof with this answer and these steps.
fn format_for(answer: &str, log: &[Logged]) -> &'static str {
    if kinds(log).any(|kind| matches!(kind, StepKind::End(_))) {
        return ENDED_FORMAT;
    }
    if kinds(log).any(|kind| kind == StepKind::Restore) {
        return RESTORED_FORMAT;
    }
    MailboxAnswer::parse(answer).map_or(FORMAT, |_| MAILBOX_FORMAT)
}

impl Proof {
    /// Assembles a proof from its parts, without verifying them.
    pub fn new(offer: String, answer: String, log: Vec<Logged>, checkpoint: String, key: String) -> Self {
        Self { format: format_for(&answer, &log).to_owned(), offer, answer, log, checkpoint, key }
    }

    /// Serialises the proof. The same parts always give the same bytes.
    pub fn write(&self) -> String {
        let text = serde_json::to_string_pretty(self).unwrap_or_default();
        format!("{text}\n")
    }

    /// Parses a proof file. A byte order mark, CRLF and trailing newlines are tolerated; any other
    /// difference from the output of [`Self::write`] counts as tampering.
    pub fn read(file: &[u8]) -> Result<Self, ProofError> {
        let file = file.strip_prefix(b"\xef\xbb\xbf").unwrap_or(file);
        let text = String::from_utf8_lossy(file).replace("\r\n", "\n");
        let format = serde_json::from_str::<BTreeMap<String, serde_json::Value>>(&text)
            .ok()
            .and_then(|file| Some(file.get("format")?.as_str()?.to_owned()));
        match format {
            None => {
                let why = "is no proof of a certified delivery: sealane certified evidence writes one";
                return Err(ProofError::Unsupported(why.to_owned()));
            }
            Some(format) if ![FORMAT, MAILBOX_FORMAT, RESTORED_FORMAT, ENDED_FORMAT].contains(&&*format) => {
                let why = "its format is not known here: a newer version wrote it, or it was changed";
                return Err(ProofError::Unsupported(why.to_owned()));
            }
            Some(_) => {}
        }
        match serde_json::from_str::<Self>(&text) {
            Ok(proof) if proof.write().trim_end_matches('\n') == text.trim_end_matches('\n') => Ok(proof),
            Ok(_) => invalid("it was changed: it is not written as sealane writes it"),
            Err(e) => invalid(format!("it was changed: {e}")),
        }
    }
}

/// A step of a certified delivery.
#[derive(Clone, Copy, PartialEq, Eq)]
enum StepKind {
    Offer,
    Accept,
    Refuse,
    Expire,
    /// An end without an answer, for a stated reason.
    End(Outcome),
    Release,
    Restore,
    /// A step that this version does not know. No valid sequence contains it.
    Unknown,
}

impl StepKind {
    fn parse(name: &str) -> Self {
        match name {
            "offer" => Self::Offer,
            "accept" => Self::Accept,
            "refuse" => Self::Refuse,
            "expire" => Self::Expire,
            "lapse" => Self::End(Outcome::Silent),
            "withdraw" => Self::End(Outcome::Withdrawn),
            "undeliverable" => Self::End(Outcome::Undeliverable),
            "release" => Self::Release,
            "restore" => Self::Restore,
            _ => Self::Unknown,
        }
    }
}

/// The parsed log entry of one step.
struct LoggedStep {
    kind: StepKind,
    value: Vec<u8>,
    at: u64,
}

fn step(tx: &str, text: &str) -> Option<LoggedStep> {
    let tags: BTreeMap<&str, &str> = statement::lines(text).collect();
    let name = *tags.get("step")?;
    let step = LoggedStep {
        kind: StepKind::parse(name),
        value: HEXLOWER.decode(tags.get("value")?.as_bytes()).ok()?,
        at: tags.get("at")?.parse().ok()?,
    };
    let again = entry(tx, name, &step.value, step.at.checked_mul(1000)?);
    (again == text).then_some(step)
}

/// Verifies that all steps are in the checkpointed log in ascending order, and parses them.
fn steps(proof: &Proof, tx: &str, head: &str) -> Result<Vec<LoggedStep>, ProofError> {
    let mut lines = head.lines().skip(1);
    let size = lines.next().and_then(|size| size.parse::<u64>().ok());
    let root = lines.next().map(|root| BASE64.decode(root.as_bytes()));
    let (Some(size), Some(Ok(root))) = (size, root) else {
        return invalid("the head of the log cannot be read");
    };
    let mut found = Vec::new();
    let mut next = 0;
    for logged in &proof.log {
        let hash = |text: &String| -> Option<Hash> { HEXLOWER.decode(text.as_bytes()).ok()?.try_into().ok() };
        let path: Option<Vec<Hash>> = logged.path.iter().map(hash).collect();
        let leaf = merkle::leaf(logged.entry.as_bytes());
        let top = path.and_then(|path| merkle::root_from_path(leaf, logged.index, size, &path));
        if top.is_none_or(|top| top[..] != root[..]) || logged.index < next {
            return invalid("a step is not in the log, or not in its place there");
        }
        next = logged.index + 1;
        match step(tx, &logged.entry) {
            Some(step) => found.push(step),
            None => return invalid("a step in the log is of another delivery, or cannot be read"),
        }
    }
    Ok(found)
}

/// Removes the restores that follow the offer from `steps`, and returns the period from the first
/// backup to the last restore.
fn take_restores(steps: &mut Vec<LoggedStep>) -> Result<Option<UnknownPeriod>, ProofError> {
    let mut unknown: Option<UnknownPeriod> = None;
    while let Some(step) = steps.get(1).filter(|step| step.kind == StepKind::Restore) {
        let Ok(backup) = step.value.as_slice().try_into().map(u64::from_be_bytes) else {
            return invalid("the time of a backup in the log cannot be read");
        };
        let from_ms = backup.saturating_mul(1000);
        unknown = Some(UnknownPeriod {
            from_ms: unknown.map_or(from_ms, |earlier| earlier.from_ms.min(from_ms)),
            until_ms: step.at.saturating_mul(1000),
        });
        steps.remove(1);
    }
    Ok(unknown)
}

/// Verifies a proof against the trusted log keys in `keys`.
///
/// `person` verifies a personally signed answer. It receives the offer, the signed mail and the
/// time of the answer in seconds since 1970, and returns the signer and whether they accepted.
pub fn verify(
    proof: &Proof,
    keys: &Keys,
    person: impl FnOnce(&Offer, &[u8], u64) -> Result<(String, bool), ProofError>,
) -> Result<Finding, ProofError> {
    if proof.format != format_for(&proof.answer, &proof.log) {
        return invalid("its format is not that of its answer");
    }
    let Some((text, key)) = note::open(&proof.offer, keys) else {
        return invalid("the offer is signed with none of the keys that are trusted");
    };
    let Some(offer) = Offer::parse(text).filter(|offer| offer.log == key.id()) else {
        return invalid("the offer cannot be read, or is for another log");
    };
    // Only the log named in the offer counts, even if other logs are trusted too. A restored cluster
    // lacks that log's key, so its own counts, and the finding names it.
    let own = Keys::from(key.clone());
    let is_restored = kinds(&proof.log).any(|kind| kind == StepKind::Restore);
    let signers = if is_restored { keys } else { &own };
    let Some((head, head_key)) = note::open(&proof.checkpoint, signers) else {
        return invalid(if is_restored {
            "the head of the log is signed with none of the keys that are trusted: \
             the cluster was restored, and has a new one"
        } else {
            "the head of the log is not signed with the key of the offer"
        });
    };
    let mut steps = steps(proof, &offer.tx, head)?;
    let unknown = take_restores(&mut steps)?;
    let kinds: Vec<StepKind> = steps.iter().map(|s| s.kind).collect();
    let is = |n: usize, value: &[u8]| steps.get(n).is_some_and(|s| s.value == value);
    if !is(0, &offer.id()) {
        return invalid("the log has another offer, or none");
    }
    let last_at = steps.last().map_or(0, |step| step.at);
    let mut finding = Finding {
        outcome: match kinds.as_slice() {
            [StepKind::Offer] => Outcome::Open,
            [StepKind::Offer, StepKind::Expire] if is(1, &offer.id()) => match unknown {
                Some(_) => Outcome::Unknown,
                None if last_at < offer.answer_by => Outcome::EndedEarly,
                None => Outcome::Silent,
            },
            [StepKind::Offer, StepKind::End(outcome)] if is(1, &offer.id()) => *outcome,
            [StepKind::Offer, StepKind::Refuse] => Outcome::Refused,
            [StepKind::Offer, StepKind::Accept, StepKind::Release] => Outcome::Received,
            [StepKind::Offer, StepKind::Accept] => Outcome::Open,
            _ => return invalid("the steps in the log do not follow each other"),
        },
        offer,
        signer: String::new(),
        assurance: None,
        at: last_at,
        unknown,
        continued_by: (head_key != key).then(|| head_key.id()),
        secret: None,
        keys: keys.clone(),
    };
    let offer = &finding.offer;
    let answered = kinds.get(1).filter(|kind| matches!(kind, StepKind::Accept | StepKind::Refuse));
    let Some(answered) = answered else {
        if !proof.answer.is_empty() {
            return invalid("the log does not have the answer");
        }
        return Ok(finding);
    };
    if !is(1, &sha256(proof.answer.as_bytes())) {
        return invalid("the log has another answer");
    }
    let at = steps.get(1).map_or(u64::MAX, |step| step.at);
    if at > offer.answer_by {
        return invalid("the answer came too late");
    }
    let (signer, accepts, assurance) = match DomainAnswer::parse(&proof.answer) {
        Some(a) if a.offer == offer.id() && a.speaks_for(&offer.to) => {
            let name = format!("{}._domainkey.{}", a.selector, a.domain);
            let signer = format!("domain {}, by the key of {name}", a.domain);
            (signer, true, Assurance::Domain)
        }
        Some(_) => return invalid("the answer is to another offer, or of another domain"),
        None => match MailboxAnswer::parse(&proof.answer) {
            Some(a) if a.offer == offer.id() && a.mailbox == offer.to => {
                let signer = format!("somebody with a code that was mailed to {}", a.mailbox);
                (signer, a.accepts, Assurance::Mailbox)
            }
            Some(_) => return invalid("the answer is to another offer, or of another mailbox"),
            None => {
                let (signer, accepts) = person(offer, proof.answer.as_bytes(), at)?;
                (signer, accepts, Assurance::Person)
            }
        },
    };
    if accepts != (*answered == StepKind::Accept) {
        return invalid("the recipient answered otherwise than the log says");
    }
    if let Some(release) = steps.get(2) {
        let secret = Secret::read(&release.value);
        if secret.as_ref().map(Secret::commitment) != Some(offer.key) {
            return invalid("the key in the log is not that of the offer");
        }
        if release.at > offer.release_by {
            return invalid("the key came into the log too late: the receipt does not count");
        }
        finding.secret = secret;
    }
    finding.signer = signer;
    finding.assurance = Some(assurance);
    Ok(finding)
}
