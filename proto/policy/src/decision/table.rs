//! The two decision tables: whether a content is encrypted, and whether it is signed. The first row that fits decides.
//!
//! `tests/table.txt` has the result for every input, and `tests/reference.rs` a second implementation.
use sealane_records::v1::Omission;

/// A format in which the relay signs and encrypts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum KeyFormat {
    Smime,
    Openpgp,
}

/// A set of [`KeyFormat`]s.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Formats {
    pub smime: bool,
    pub openpgp: bool,
}

impl Formats {
    pub const NONE: Self = Self { smime: false, openpgp: false };
    pub const ALL: Self = Self { smime: true, openpgp: true };

    pub fn only(format: KeyFormat) -> Self {
        Self { smime: format == KeyFormat::Smime, openpgp: format == KeyFormat::Openpgp }
    }

    /// Returns the formats that are in both sets.
    pub(super) fn and(self, other: Self) -> Self {
        Self { smime: self.smime && other.smime, openpgp: self.openpgp && other.openpgp }
    }

    /// Returns S/MIME if the set has it, because more mail programs read that.
    pub(super) fn best(self) -> Option<KeyFormat> {
        self.smime.then_some(KeyFormat::Smime).or(self.openpgp.then_some(KeyFormat::Openpgp))
    }
}

/// The protection that a message had when it arrived.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Arrival {
    #[default]
    Plain,
    /// It is signed, but not encrypted as a whole.
    Signed,
    /// It has the form of signed or encrypted mail, and counts as neither.
    Damaged,
    /// It is encrypted as a whole. The format is `None` for one that the relay does not write.
    Encrypted(Option<KeyFormat>),
    /// It is encrypted as a whole, and signed around that.
    SignedAndEncrypted,
}

impl Arrival {
    pub fn is_encrypted(self) -> bool {
        matches!(self, Self::Encrypted(_) | Self::SignedAndEncrypted)
    }
}

/// How much the recipients of one content need its encryption.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Need {
    NotAsked,
    /// It is preferred, but not for this kind of message.
    Exempt,
    /// It is preferred for some of them, and not asked for the others.
    PreferredForSome,
    Preferred,
    Required,
    /// It is required, and only a change since the acceptance can stand in the way. The operator decides what becomes
    /// of such mail.
    Promised,
}

/// Why a content cannot be encrypted for all its recipients.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Obstacle {
    /// The control plane has not said whether a certificate was learnt.
    UnreachableCluster,
    FailedLookup,
    NoKey,
    /// The list of keys would reveal a blind copy that is owed no encryption.
    BlindCopy,
    /// It would reveal one whose key was not known a moment ago. The next attempt makes a separate copy.
    NewBlindCopy,
    MixedFormats,
    /// No Content rule takes the format that all recipients have.
    RefusedFormat,
    /// All have keys, but a learnt certificate may be revoked.
    UncheckedCertificate,
}

/// The formats in which all recipients of a content have keys that their Content rules take.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Keys {
    One(KeyFormat),
    Both,
    Lacking(Obstacle),
}

#[derive(Debug, Clone, Copy)]
pub(super) struct EncryptionFacts {
    pub(super) is_ciphertext: bool,
    pub(super) need: Need,
    pub(super) keys: Keys,
    /// Whether those without a key may read the message on a web page.
    pub(super) may_pick_up: bool,
    /// The formats in which the relay would sign.
    pub(super) signing: Formats,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Decision {
    /// Encrypt with the recipients' keys of this format.
    Encrypt(KeyFormat),
    AlreadyEncrypted,
    PickUp,
    InClear(Omission),
    Defer(Obstacle),
    Refuse(Obstacle),
}

pub(super) fn encryption(facts: EncryptionFacts) -> Decision {
    use Keys::{Both, Lacking, One};
    use Obstacle::{FailedLookup, NewBlindCopy, NoKey, UncheckedCertificate, UnreachableCluster};
    match (facts.need, facts.keys) {
        _ if facts.is_ciphertext => Decision::AlreadyEncrypted,
        (Need::NotAsked, _) => Decision::InClear(Omission::NotAsked),
        (Need::Exempt, _) => Decision::InClear(Omission::Exempt),
        (_, Lacking(UnreachableCluster)) => Decision::Defer(UnreachableCluster),
        (Need::PreferredForSome, _) => Decision::InClear(Omission::SharedContent),
        (_, One(format)) => Decision::Encrypt(format),
        // Mail programs check a signature only inside encryption of its own format.
        (_, Both) => Decision::Encrypt(facts.signing.best().unwrap_or(KeyFormat::Smime)),
        (_, Lacking(UncheckedCertificate)) => Decision::Defer(UncheckedCertificate),
        (Need::Preferred, Lacking(NoKey)) => Decision::InClear(Omission::NoRecipientKey),
        (Need::Preferred, Lacking(FailedLookup)) => Decision::InClear(Omission::FailedLookup),
        (Need::Preferred, Lacking(_)) => Decision::InClear(Omission::SharedContent),
        (Need::Required | Need::Promised, Lacking(NoKey)) if facts.may_pick_up => Decision::PickUp,
        (Need::Promised, Lacking(obstacle)) | (Need::Required, Lacking(obstacle @ (FailedLookup | NewBlindCopy))) => {
            Decision::Defer(obstacle)
        }
        (Need::Required, Lacking(obstacle)) => Decision::Refuse(obstacle),
    }
}

/// How much a content needs the relay's signature.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SignatureNeed {
    NotAsked,
    /// The domain signs, but not this kind of message.
    Exempt,
    /// The domain signs what it can.
    Usual,
    /// A Flow rule has asked for it.
    Required,
    /// It is usual, and acceptance has promised it without a key in the format in which the content is now encrypted.
    PromisedInOtherFormat,
    /// Acceptance has promised it, or a Content rule relies on it.
    Promised,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct SignatureFacts {
    pub(super) need: SignatureNeed,
    pub(super) arrival: Arrival,
    /// The formats of the author's keys that may sign.
    pub(super) keys: Formats,
    /// The format in which the relay encrypts the content.
    pub(super) encryption: Option<KeyFormat>,
    pub(super) is_author_ambiguous: bool,
    /// Whether an older release has accepted the message with the need, which it met with less.
    pub(super) is_lenient: bool,
}

/// Why a message that has to be signed is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SignatureFault {
    AmbiguousAuthor,
    NoKey,
    OtherFormat,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Signing {
    Sign(KeyFormat),
    Unsigned(Omission),
    Defer,
    Refuse(SignatureFault),
}

pub(super) fn signature(facts: SignatureFacts) -> Signing {
    use SignatureNeed::{Exempt, NotAsked, Promised, PromisedInOtherFormat, Required, Usual};
    let checkable = match (facts.arrival, facts.encryption) {
        (Arrival::Encrypted(format), _) => format.map_or(Formats::NONE, Formats::only),
        (_, format) => format.map_or(Formats::ALL, Formats::only),
    };
    let is_left_alone = match facts.arrival {
        Arrival::Plain => false,
        Arrival::Signed | Arrival::SignedAndEncrypted => true,
        Arrival::Damaged | Arrival::Encrypted(_) => facts.is_lenient || matches!(facts.need, Exempt | Usual),
    };
    match (facts.need, facts.keys.and(checkable).best(), facts.keys.best()) {
        (NotAsked, ..) => Signing::Unsigned(Omission::NotAsked),
        _ if is_left_alone => Signing::Unsigned(Omission::ArrivedProtected),
        (Exempt, ..) => Signing::Unsigned(Omission::Exempt),
        _ if facts.is_author_ambiguous => Signing::Refuse(SignatureFault::AmbiguousAuthor),
        (_, Some(format), _) => Signing::Sign(format),
        (_, None, Some(other)) if facts.is_lenient => Signing::Sign(other),
        (Usual | PromisedInOtherFormat, None, Some(_)) => Signing::Unsigned(Omission::OtherFormat),
        (Usual, None, None) => Signing::Unsigned(Omission::NoSigningKey),
        (Required, None, Some(_)) => Signing::Refuse(SignatureFault::OtherFormat),
        (Required, None, None) => Signing::Refuse(SignatureFault::NoKey),
        (Promised | PromisedInOtherFormat, None, _) => Signing::Defer,
    }
}
