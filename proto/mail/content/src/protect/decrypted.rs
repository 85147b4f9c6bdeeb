//! Builds the message that is delivered in place of an encrypted one.
use super::{
    DecryptionKey, NotDecrypted, decryption_key, is_body_text, openpgp::with_detached_signatures, push_field,
    smtp_form::for_smtp, split,
};
use crate::{
    ContentFormat,
    armor::{self, MESSAGE},
    check::{inside_signatures, is_opaque_smime, two_parts},
    mime::Entity,
    openpgp::{self, OpenpgpKey},
    relabelled,
};
use sealane_message::{Field, Fields};
use std::borrow::Cow;

/// Returns an encrypted message in the form in which it can be decrypted, which is without the signatures
/// around the encryption (RFC 2634 section 1.1). Returns `None` if it is neither encrypted S/MIME nor PGP/MIME.
pub fn ciphertext(message: &[u8]) -> Option<Cow<'_, [u8]>> {
    let inside = inside_signatures(message);
    if try_decrypt(&inside, None, None).err() == Some(NotDecrypted::NotMimeEncrypted) {
        return None;
    }
    Some(if inside.len() == message.len() {
        Cow::Borrowed(message)
    } else {
        Cow::Owned([split(message).message, split(&inside).content].concat())
    })
}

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
            return Ok((ContentFormat::Smime, decrypted.ok_or_else(|| decryption_key::public_reason(&object))?));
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
    Some(joined(message, &unsigned_entity(plaintext)?))
}

/// Converts plaintext that no signature covers to an entity that SMTP can carry.
fn unsigned_entity(plaintext: &[u8]) -> Option<Vec<u8>> {
    for_smtp(&with_header(plaintext)?, false).map(with_final_crlf)
}

/// Inserts the empty line before the body, if a script encrypted text without it. The first
/// paragraph would otherwise be taken for header fields, and dropped.
///
/// Returns `None` for binary data in place of a header, which is also what a wrong key yields.
fn with_header(plaintext: &[u8]) -> Option<Cow<'_, [u8]>> {
    const EXPECTED: [&str; 6] =
        ["Content-Type", "Content-Transfer-Encoding", "Content-Disposition", "MIME-Version", "From", "Subject"];
    let fields = || Fields::new(plaintext).take_while(|field| !is_body_text(field));
    let has_header = fields().any(|field| EXPECTED.iter().any(|name| field.is(name)));
    let length = if has_header { fields().map(|field| field.raw().len()).sum() } else { 0 };
    let (header, rest) = plaintext.split_at(length);
    if Fields::new(rest).next().is_none() {
        return Some(Cow::Borrowed(plaintext));
    }
    // ISO-2022-JP has the escape character.
    let is_binary = |byte: &u8| byte.is_ascii_control() && !byte.is_ascii_whitespace() && *byte != 0x1b;
    (!rest.iter().any(is_binary)).then(|| Cow::Owned([header, b"\r\n", rest].concat()))
}

/// Returns the entity inside an OpenPGP message, with any signatures converted to
/// `multipart/signed`.
fn openpgp_entity(plaintext: openpgp::Plaintext) -> Result<Vec<u8>, NotDecrypted> {
    if plaintext.signatures.is_empty() {
        return unsigned_entity(&plaintext.content).ok_or(NotDecrypted::NoKeyOrDamaged);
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
    let signed = inside_signatures(inside);
    let subject = subject(&signed).or_else(|| subject(inside));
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

/// Returns the only Subject field in the header of an entity.
fn subject(entity: &[u8]) -> Option<Field<'_>> {
    let fields = Fields::new(entity);
    let mut subjects = fields.filter(|field| field.is("Subject"));
    subjects.next().filter(|_| subjects.next().is_none())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn delivered(plaintext: &str) -> Option<String> {
        let message = with_plaintext(b"Subject: a\r\n\r\n", plaintext.as_bytes())?;
        let message = String::from_utf8_lossy(&message);
        Some(message.replacen("Subject: a\r\nMIME-Version: 1.0\r\n", "", 1))
    }

    #[test]
    fn text_without_a_header_is_delivered_whole() {
        for text in ["just text\n", "Dear Ann,\nit is 9000.\n\nPia\n", "Offer: 9000\nDeadline: Friday\n"] {
            let entity = format!("Content-Type: text/plain\r\n\r\n{}", text.replace('\n', "\r\n"));
            for header in ["", "\n", "Content-Type: text/plain\n\n"] {
                assert_eq!(delivered(&format!("{header}{text}")).as_ref(), Some(&entity));
            }
        }
        let entity = delivered("Content-Type: text/html\nDear Ann\n");
        assert_eq!(entity.as_deref(), Some("Content-Type: text/html\r\n\r\nDear Ann\r\n"));
    }

    #[test]
    fn binary_data_without_a_header_stays_encrypted() {
        assert_eq!(delivered("PK\u{3}\u{4}\n\nrest"), None);
    }
}
