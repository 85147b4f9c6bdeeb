//! Builds the message that is delivered in place of an encrypted one.
use super::{
    DecryptionKey, NotDecrypted, decryption_key, openpgp::with_detached_signatures, push_field,
    smtp_form::for_smtp, split,
};
use crate::{
    ContentFormat,
    armor::{self, MESSAGE},
    check::{is_opaque_smime, two_parts},
    mime::Entity,
    openpgp::{self, OpenpgpKey},
    relabelled,
};
use sealane_message::{Field, Fields};
use std::borrow::Cow;

/// Decrypts `message`, and returns it with the format of its encryption. `None` means that it is
/// damaged or not encrypted for these keys; the two cases are deliberately not told apart.
///
/// An inner signature is kept, and a subject that was hidden inside is restored (RFC 9788).
pub fn decrypt(
    message: &[u8],
    smime: Option<&DecryptionKey>,
    openpgp: Option<&OpenpgpKey>,
) -> Option<(ContentFormat, Vec<u8>)> {
    try_decrypt(message, smime, openpgp).ok()
}

/// Like [`decrypt`], with the reason why a message stays as it is. The reasons for S/MIME follow
/// from the message alone, so they are also given without an `smime` key.
pub fn try_decrypt(
    message: &[u8],
    smime: Option<&DecryptionKey>,
    openpgp: Option<&OpenpgpKey>,
) -> Result<(ContentFormat, Vec<u8>), NotDecrypted> {
    use NotDecrypted::{NoKeyOrDamaged, NotMimeEncrypted};
    let entity = Entity::parse(message);
    let content_type = entity.content_type().map_err(|_| NotMimeEncrypted)?;
    let text = match content_type.kind.as_str() {
        _ if is_opaque_smime(&entity, &content_type) => {
            let object = entity.decoded().ok_or(NoKeyOrDamaged)?;
            let plaintext = smime.and_then(|key| decryption_key::open(&object, key));
            let decrypted = plaintext.and_then(|plaintext| with_plaintext(message, &plaintext));
            return Ok((
                ContentFormat::Smime,
                decrypted.ok_or_else(|| decryption_key::public_reason(&object))?,
            ));
        }
        "multipart/mixed" => relabelled::openpgp(&entity, &content_type).ok_or(NotMimeEncrypted)?,
        "multipart/encrypted" => two_parts(&entity, &content_type)
            .and_then(|[_, part]| Entity::parse(part).decoded())
            .ok_or(NoKeyOrDamaged)?,
        _ => return Err(NotMimeEncrypted),
    };
    let blocks = armor::decode(&text, MESSAGE);
    let (Some([block]), Some(keys)) = (blocks.as_deref(), openpgp) else {
        return Err(NoKeyOrDamaged);
    };
    let content = openpgp_entity(openpgp::open(block, keys)?)?;
    Ok((ContentFormat::Openpgp, joined(message, &content)))
}

/// Returns the CMS object that is the body of an S/MIME message.
pub(super) fn smime_object(message: &[u8]) -> Option<Cow<'_, [u8]>> {
    let entity = Entity::parse(message);
    is_opaque_smime(&entity, &entity.content_type().ok()?).then(|| entity.decoded())?
}

/// Replaces the encrypted body of `message` with the entity in `plaintext`.
pub(super) fn with_plaintext(message: &[u8], plaintext: &[u8]) -> Option<Vec<u8>> {
    Some(joined(
        message,
        &with_final_crlf(for_smtp(plaintext, false)?),
    ))
}

/// Returns the entity inside an OpenPGP message, with any signatures converted to
/// `multipart/signed`.
fn openpgp_entity(plaintext: openpgp::Plaintext) -> Result<Vec<u8>, NotDecrypted> {
    if plaintext.signatures.is_empty() {
        let content = for_smtp(&plaintext.content, false);
        return content
            .map(with_final_crlf)
            .ok_or(NotDecrypted::NoKeyOrDamaged);
    }
    with_detached_signatures(&plaintext).ok_or(NotDecrypted::SignatureWouldBreak)
}

/// Appends CRLF if the last line lacks it.
fn with_final_crlf(mut content: Vec<u8>) -> Vec<u8> {
    if !content.ends_with(b"\r\n") {
        content.extend_from_slice(b"\r\n");
    }
    content
}

/// Joins the outer message fields with the inner content fields and body. An inner Subject field
/// replaces the first outer one, and further outer ones are dropped.
fn joined(message: &[u8], inside: &[u8]) -> Vec<u8> {
    let subject = subject(inside);
    let fields = split(message).message;
    let content = split(inside).content;
    let mut out = Vec::with_capacity(fields.len() + content.len());
    let mut unwritten = subject;
    for field in Fields::new(&fields) {
        if subject.is_none() || !field.is("Subject") {
            push_field(&mut out, field);
        } else if let Some(subject) = unwritten.take() {
            push_field(&mut out, subject);
        }
    }
    out.extend_from_slice(&content);
    out
}

/// Returns the only Subject field in the header of an entity, or of the part that it signs.
fn subject(entity: &[u8]) -> Option<Field<'_>> {
    let parsed = Entity::parse(entity);
    let content_type = parsed.content_type().ok()?;
    let signed = (content_type.kind == "multipart/signed")
        .then(|| two_parts(&parsed, &content_type))
        .flatten();
    let fields = Fields::new(signed.map_or(entity, |[content, _]| content));
    let mut subjects = fields.filter(|field| field.is("Subject"));
    subjects.next().filter(|_| subjects.next().is_none())
}
