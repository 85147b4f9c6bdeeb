//! Finds and checks the signature or encryption that covers a whole message.
use crate::{
    ContentFormat, Encrypted, Finding, Signature, Signed, Trust, address,
    armor::{self, MESSAGE, PRIVACY_ENHANCED, SIGNED_MESSAGE},
    cms, header_protection,
    mime::{ContentType, Entity, entities},
    openpgp, pem,
    readable::has_text_beside_ciphertext,
    relabelled,
    smime::{self, Context},
};
use std::borrow::Cow;

/// The maximum number of nested layers that are inspected. A message that is signed, encrypted and
/// signed again has three.
pub(crate) const MAX_LAYERS: usize = 4;

/// Checks the protection of `message`, whose lines end in CRLF, at `now` (seconds since 1970). The
/// result is empty if no known protection is found.
///
/// Only the outermost signature counts. Encryption inside it is reported too.
pub fn check(message: &[u8], trust: &Trust, now: u64) -> Vec<Finding> {
    let mut findings = check_layers(message, trust, now);
    for finding in &mut findings {
        if finding.encrypted == Encrypted::Yes && has_text_beside_ciphertext(message) {
            finding.encrypted = Encrypted::No;
            "only a part of the message is encrypted: readable text stands beside it".clone_into(&mut finding.reason);
        }
    }
    findings
}

fn check_layers(message: &[u8], trust: &Trust, now: u64) -> Vec<Finding> {
    let raw = message;
    let message = Entity::parse(message);
    let sender = address::sender(&message);
    let sender = sender.as_deref().map_err(|why| *why);
    let context = Context { trust, sender, now };
    let (mut first, mut content) = match layer(&message, context) {
        Layer::None => return find_protected_part(raw).into_iter().collect(),
        Layer::Closed(finding) => return vec![finding],
        Layer::Open(finding, content) => (finding, content),
    };
    if first.signed == Signed::Pass {
        match header_protection::compare(&message, &Entity::parse(&content)) {
            None => {}
            Some(Ok(())) => first.reason.push_str(", also over the header"),
            Some(Err(field)) => {
                first.signed = Signed::Policy;
                first.reason = format!("the signature holds, but was made over another {field} field");
            }
        }
    }
    for _ in 1..MAX_LAYERS {
        let inner = match layer(&Entity::parse(&content), context) {
            Layer::None => break,
            Layer::Open(_, inner) => Cow::Owned(inner.into_owned()),
            Layer::Closed(finding) if finding.encrypted == Encrypted::No => break,
            Layer::Closed(finding) if finding.kind == first.kind => {
                first.encrypted = finding.encrypted;
                first.reason = format!("{}; {}", first.reason, finding.reason);
                break;
            }
            Layer::Closed(finding) => return vec![first, finding],
        };
        content = inner;
    }
    vec![first]
}

/// Returns the first plain text part. If the message is signed, only the signed content is
/// searched.
pub fn readable_text(message: &[u8]) -> Option<String> {
    match outermost(message) {
        Layer::Open(_, content) => first_plain_text(&content),
        Layer::None | Layer::Closed(_) => first_plain_text(message),
    }
}

fn first_plain_text(message: &[u8]) -> Option<String> {
    let mut texts = entities(message).filter(|(_, content_type)| content_type.kind == "text/plain");
    let text = texts.find_map(|(entity, _)| entity.decoded())?;
    Some(String::from_utf8_lossy(&text).into_owned())
}

/// Returns the first HTML part, unless a plain text part precedes it. If the message is signed, only
/// the signed content is searched.
pub fn readable_html(message: &[u8]) -> Option<String> {
    match outermost(message) {
        Layer::Open(_, content) => leading_html(&content),
        Layer::None | Layer::Closed(_) => leading_html(message),
    }
}

fn leading_html(message: &[u8]) -> Option<String> {
    let is_text = |kind: &str| matches!(kind, "text/plain" | "text/html");
    let first = entities(message).find(|(_, content_type)| is_text(&content_type.kind));
    let (entity, _) = first.filter(|(_, content_type)| content_type.kind == "text/html")?;
    Some(String::from_utf8_lossy(&entity.decoded()?).into_owned())
}

/// Whether a signature or encryption covers the whole body, valid or not.
pub fn is_protected(message: &[u8]) -> bool {
    !matches!(outermost(message), Layer::None)
}

/// Whether the outermost layer is a signature that also covers the header (RFC 9788), valid or not.
pub fn signs_header(message: &[u8]) -> bool {
    let Layer::Open(_, content) = outermost(message) else {
        return false;
    };
    header_protection::compare(&Entity::parse(message), &Entity::parse(&content)).is_some()
}

/// Whether the outermost layer is a signature that can be read and is not known to be false. Its key is not judged.
pub fn is_signed(message: &[u8]) -> bool {
    match outermost(message) {
        Layer::Open(finding, _) | Layer::Closed(finding) => {
            matches!(finding.signed, Signed::Pass | Signed::Neutral | Signed::Policy)
        }
        Layer::None => false,
    }
}

/// Whether the whole body is encrypted. Up to three signatures may stand around the encryption.
pub fn is_encrypted(message: &[u8]) -> bool {
    encryption_format(message).is_some()
}

/// Whether a message has the form of encrypted mail, however weak or damaged its encryption is, and even if a server has
/// wrapped it to add a footer.
pub fn has_encrypted_form(message: &[u8]) -> bool {
    let is_encrypted = |part: crate::mime::ContentType| {
        let smime_type = part.parameter("smime-type").unwrap_or_default().to_ascii_lowercase();
        ["multipart/encrypted", "application/pgp-encrypted"].contains(&part.kind.as_str())
            || smime_type.ends_with("enveloped-data")
    };
    crate::ciphertext(message).is_some()
        || crate::mime::entities(message).any(|(_, content_type)| is_encrypted(content_type))
        || matches!(outermost(&inside_signatures(message)), Layer::Closed(finding) if finding.encrypted != Encrypted::No)
}

/// Returns the format of the encryption, if the message [is encrypted](is_encrypted).
pub fn encryption_format(message: &[u8]) -> Option<ContentFormat> {
    let inside = inside_signatures(message);
    let Layer::Closed(finding) = outermost(&inside) else {
        return None;
    };
    (finding.encrypted == Encrypted::Yes && !has_text_beside_ciphertext(message)).then_some(finding.kind)
}

/// Returns the entity inside the signatures that cover the whole body, or `message` if there are none. They
/// are not verified. Of more than three, the entity is still signed.
pub(crate) fn inside_signatures(message: &[u8]) -> Cow<'_, [u8]> {
    let mut entity = Cow::Borrowed(message);
    for _ in 1..MAX_LAYERS {
        let inner = match &entity {
            Cow::Borrowed(outer) => signed_entity(outer),
            Cow::Owned(outer) => signed_entity(outer).map(|inner| Cow::Owned(inner.into_owned())),
        };
        match inner {
            Some(inner) => entity = inner,
            None => break,
        }
    }
    entity
}

/// Returns the entity that the outermost layer signs.
pub(crate) fn signed_entity(message: &[u8]) -> Option<Cow<'_, [u8]>> {
    let entity = Entity::parse(message);
    let content_type = entity.content_type().ok()?;
    if content_type.kind == "multipart/signed" {
        let [content, signature] = two_parts(&entity, &content_type)?;
        is_signature(&Entity::parse(signature), &content_type).then_some(Cow::Borrowed(content))
    } else if is_opaque_smime(&entity, &content_type) {
        cms::signed_content(&entity.decoded()?).map(Cow::Owned)
    } else {
        None
    }
}

/// A CMS object, with the content if that is detached.
type SmimeSignature<'a> = (Cow<'a, [u8]>, Option<&'a [u8]>);

/// Returns the outermost S/MIME signature.
pub(crate) fn smime_signature(message: &[u8]) -> Option<SmimeSignature<'_>> {
    let entity = Entity::parse(message);
    let content_type = entity.content_type().ok()?;
    if is_opaque_smime(&entity, &content_type) {
        return Some((entity.decoded()?, None));
    }
    let is_signed =
        content_type.kind == "multipart/signed" && signature_format(&content_type) == Some(ContentFormat::Smime);
    let [content, signature] = two_parts(&entity, &content_type).filter(|_| is_signed)?;
    let signature = Some(Entity::parse(signature)).filter(|part| is_signature(part, &content_type))?;
    Some((signature.decoded()?, Some(content)))
}

/// Returns the format that the `protocol` of `multipart/signed` names.
pub(crate) fn signature_format(content_type: &ContentType) -> Option<ContentFormat> {
    match content_type.parameter("protocol")?.to_ascii_lowercase().as_str() {
        "application/pkcs7-signature" | "application/x-pkcs7-signature" => Some(ContentFormat::Smime),
        "application/pgp-signature" => Some(ContentFormat::Openpgp),
        _ => None,
    }
}

/// Whether `part` is a signature of the protocol that its `multipart` names.
fn is_signature(part: &Entity<'_>, multipart: &ContentType) -> bool {
    let own = part.content_type().unwrap_or_default();
    match (signature_format(multipart), own.kind.as_str()) {
        (Some(ContentFormat::Smime), "application/pkcs7-signature" | "application/x-pkcs7-signature")
        | (Some(ContentFormat::Openpgp), "application/pgp-signature") => true,
        (Some(ContentFormat::Smime), _) => relabelled::is_file(part, &own, "smime.p7s"),
        _ => false,
    }
}

/// Whether a message that starts with these bytes could be encrypted. That includes all that are signed.
pub fn may_be_encrypted(beginning: &[u8]) -> bool {
    if !sealane_message::Header::parse(beginning).is_terminated() {
        return true;
    }
    let entity = Entity::parse(beginning);
    let content_type = entity.content_type().unwrap_or_default();
    match content_type.kind.as_str() {
        "multipart/encrypted" | "multipart/signed" => true,
        "application/pkcs7-mime" | "application/x-pkcs7-mime" => true,
        "multipart/mixed" => {
            entity.body.len() < relabelled::CONTROL_PART_WINDOW || relabelled::has_control_part(entity.body)
        }
        _ => relabelled::has_smime_name(&entity, &content_type),
    }
}

fn outermost(message: &[u8]) -> Layer<'_> {
    let context = Context { trust: &Trust::default(), sender: Err(""), now: 0 };
    layer(&Entity::parse(message), context)
}

/// Returns the From address, if all mail programs would read the same one.
pub fn sender(message: &[u8]) -> Option<String> {
    address::sender(&Entity::parse(message)).ok()
}

/// Returns the addresses in To and Cc, separated by commas.
pub fn visible_recipients(message: &[u8]) -> String {
    address::recipients(&Entity::parse(message)).join(", ")
}

enum Layer<'a> {
    /// The whole body is not protected.
    None,
    /// A layer whose content cannot be inspected further.
    Closed(Finding),
    /// A signature, with the entity that it covers.
    Open(Finding, Cow<'a, [u8]>),
}

fn layer<'a>(entity: &Entity<'a>, context: Context<'_>) -> Layer<'a> {
    let Ok(content_type) = entity.content_type() else {
        return Layer::None;
    };
    match content_type.kind.as_str() {
        "multipart/signed" => signed(entity, &content_type, context),
        "multipart/encrypted" => encrypted(entity, &content_type, context),
        "multipart/mixed" => relabelled::openpgp(entity, &content_type)
            .map(|text| openpgp::message(text.trim_ascii(), context))
            // Mail programs show such a message part by part, so a signature alone does not count.
            .filter(|finding| finding.encrypted != Encrypted::No)
            .map_or(Layer::None, Layer::Closed),
        _ if is_opaque_smime(entity, &content_type) => match smime::opaque(entity.decoded().as_deref(), context) {
            (finding, Some(content)) => Layer::Open(finding, Cow::Owned(content)),
            (finding, None) => Layer::Closed(finding),
        },
        "text/plain" => {
            let Some(text) = entity.decoded() else {
                return Layer::None;
            };
            let text = text.trim_ascii();
            match armor::lines(text).next().and_then(armor::begins) {
                Some(PRIVACY_ENHANCED) if ends_with_block(text, PRIVACY_ENHANCED) => {
                    Layer::Closed(pem::check(text, context))
                }
                Some(SIGNED_MESSAGE) if ends_with_block(text, armor::SIGNATURE) => {
                    let signature = openpgp::cleartext(text, context);
                    inline(Finding::signed(ContentFormat::Openpgp, signature))
                }
                Some(MESSAGE) if ends_with_block(text, MESSAGE) => inline(openpgp::message(text, context)),
                _ => Layer::None,
            }
        }
        _ => Layer::None,
    }
}

/// Marks a finding as inline OpenPGP, which covers no header fields.
fn inline<'a>(finding: Finding) -> Layer<'a> {
    Layer::Closed(Finding { inline: true, reason: format!("inline: {}", finding.reason), ..finding })
}

/// Whether the only END line with this label is the last line of the text.
pub(crate) fn ends_with_block(text: &[u8], label: &str) -> bool {
    let marks = armor::lines(text).filter(|line| armor::is_mark(line, "END", label));
    marks.count() == 1 && armor::lines(text).last().is_some_and(|line| armor::is_mark(line, "END", label))
}

/// Whether the body of an entity is a CMS object with the content inside.
pub(crate) fn is_opaque_smime(entity: &Entity<'_>, content_type: &ContentType) -> bool {
    let kind = content_type.kind.as_str();
    matches!(kind, "application/pkcs7-mime" | "application/x-pkcs7-mime") || relabelled::is_smime(entity, content_type)
}

/// Returns the two parts of a `multipart/signed` or `multipart/encrypted` (RFC 1847).
pub(crate) fn two_parts<'a>(entity: &Entity<'a>, content_type: &ContentType) -> Option<[&'a [u8]; 2]> {
    entity.unencoded_parts(content_type)?.try_into().ok()
}

fn signed<'a>(entity: &Entity<'a>, content_type: &ContentType, context: Context<'_>) -> Layer<'a> {
    let Some(named) = signature_format(content_type) else {
        return Layer::None;
    };
    let unreadable = |why: &str| Layer::Closed(Finding::signed(named, Signature::new(Signed::Permerror, why)));
    let Some([content, signature]) = two_parts(entity, content_type) else {
        return unreadable(match entity.encoding().as_deref() {
            Some("base64") => "multipart/signed is encoded as a whole, which MIME forbids",
            _ => "multipart/signed has not exactly two parts",
        });
    };
    let signature = Entity::parse(signature);
    if !is_signature(&signature, content_type) {
        return unreadable("the second part of multipart/signed is no signature of the protocol that it names");
    }
    let bytes = signature.decoded();
    let result = match named {
        ContentFormat::Smime => smime::detached(content, bytes.as_deref(), context),
        _ => openpgp::detached(content, bytes.as_deref(), context),
    };
    Layer::Open(Finding::signed(named, result), Cow::Borrowed(content))
}

/// Checks a `multipart/encrypted` entity (RFC 3156 section 4).
fn encrypted<'a>(entity: &Entity<'a>, content_type: &ContentType, context: Context<'_>) -> Layer<'a> {
    let protocol = content_type.parameter("protocol").unwrap_or_default();
    if !protocol.eq_ignore_ascii_case("application/pgp-encrypted") {
        return Layer::None;
    }
    let message = two_parts(entity, content_type).and_then(|[control, message]| {
        let control = Entity::parse(control).content_type().ok()?;
        (control.kind == "application/pgp-encrypted").then_some(())?;
        Entity::parse(message).decoded()
    });
    Layer::Closed(match message {
        Some(text) => openpgp::message(text.trim_ascii(), context),
        None => Finding::signed(
            ContentFormat::Openpgp,
            Signature::new(Signed::Permerror, "multipart/encrypted has not the two parts of RFC 3156"),
        ),
    })
}

/// Finds a protected part among other parts. It does not count, and the finding says why.
fn find_protected_part(message: &[u8]) -> Option<Finding> {
    for (entity, content_type) in entities(message) {
        let protocol = content_type.parameter("protocol").unwrap_or_default();
        let kind = match content_type.kind.as_str() {
            "multipart/signed" | "multipart/encrypted" if protocol.to_ascii_lowercase().contains("pgp") => {
                Some((ContentFormat::Openpgp, content_type.kind == "multipart/signed"))
            }
            "multipart/signed" => Some((ContentFormat::Smime, true)),
            "application/pkcs7-mime" | "application/x-pkcs7-mime" => Some((ContentFormat::Smime, false)),
            "application/pgp-encrypted" => Some((ContentFormat::Openpgp, false)),
            _ if relabelled::is_file(&entity, &content_type, "smime.p7m") => Some((ContentFormat::Smime, false)),
            "text/plain" => entity.decoded().and_then(|text| {
                let label = armor::lines(&text).find_map(armor::begins)?;
                let kind = if label == PRIVACY_ENHANCED { ContentFormat::Pem } else { ContentFormat::Openpgp };
                Some((kind, label != MESSAGE))
            }),
            _ => None,
        };
        match kind {
            Some((kind, true)) => {
                let why = "only a part of the message is signed: what stands beside it could be anybody's";
                return Some(Finding::signed(kind, Signature::new(Signed::Policy, why)));
            }
            Some((kind, false)) => {
                let why = "only a part of the message is encrypted or signed";
                return Some(Finding::signed(kind, Signature::new(Signed::Policy, why)));
            }
            None => {}
        }
    }
    None
}
