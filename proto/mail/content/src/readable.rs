//! Finds readable text in the places that signed and encrypted messages have beside their ciphertext.
//!
//! Mail programs hide most of these places, but whoever carries the message can read them. So a message that uses one
//! is not encrypted as a whole. Header fields and armor headers do not count, because no format encrypts them.
use crate::{
    ContentFormat,
    armor::{self, MESSAGE, SIGNATURE},
    ber::Reader,
    check::{MAX_LAYERS, ends_with_block, is_opaque_smime, signature_format, signed_entity},
    cms::{self, Cms},
    mime::{ContentType, Entity},
};
use sealane_message::multipart;
use std::borrow::Cow;

/// The maximum length of a notice about MIME, in bytes.
const MAX_NOTICE_BYTES: usize = 512;
/// The words of the notices that mail programs write before the first part, such as "This is an OpenPGP/MIME encrypted
/// message (RFC 4880 and 3156)", and those of the control part of PGP/MIME.
const NOTICE_WORDS: &str = "1 2015 2440 3156 4880 9580 a all an and are aware be been cryptographically does e \
    encrypted first format formatted has if in is it legible likely mail may means message messages mime multi \
    multipart not of openpgp or part parts pgp readable reader remaining rfc s see should signed since software some \
    support text that the this tools understand unreadable version while without you your";

/// Whether a message whose innermost layer is encrypted has readable text in any of its layers.
pub(crate) fn has_text_beside_ciphertext(message: &[u8]) -> bool {
    !is_only_protection(message, MAX_LAYERS)
}

fn is_only_protection(raw: &[u8], layers: usize) -> bool {
    let entity = Entity::parse(raw);
    let Ok(content_type) = entity.content_type() else {
        return false;
    };
    let is_tight = if content_type.is_multipart() {
        has_only_parts(&entity, &content_type) && has_only_protocol_parts(&entity, &content_type)
    } else if is_opaque_smime(&entity, &content_type) {
        entity.decoded().is_some_and(|object| is_one_object(&object))
    } else {
        let is_pem = |text: &[u8]| armor::lines(text).next().and_then(armor::begins) != Some(MESSAGE);
        entity.decoded().is_some_and(|text| is_pem(text.trim_ascii()) || is_one_block(&text, MESSAGE))
    };
    let is_inner_tight = |inner: Cow<'_, [u8]>| {
        layers > 1 && !Entity::parse(&inner).has_malformed_field() && is_only_protection(&inner, layers - 1)
    };
    is_tight && signed_entity(raw).is_none_or(is_inner_tight)
}

/// Whether the preamble and the epilogue of a multipart entity have at most a notice about MIME.
pub(crate) fn has_only_parts(entity: &Entity<'_>, content_type: &ContentType) -> bool {
    let boundary = content_type.parameter("boundary").unwrap_or_default();
    let mut lines = multipart::delimiters(entity.body, boundary).map(|(line, _)| line);
    let Some(first) = lines.next() else {
        return false;
    };
    let end = lines.last().map_or(first.end, |last| last.end);
    is_notice(&entity.body[..first.start]) && is_notice(&entity.body[end..])
}

/// Whether the parts of RFC 1847 have nothing but their signature, their version or their ciphertext.
fn has_only_protocol_parts(entity: &Entity<'_>, content_type: &ContentType) -> bool {
    let parts = entity.unencoded_parts(content_type).unwrap_or_default();
    let parts: Vec<_> = parts.into_iter().map(Entity::parse).collect();
    let [.., before, last] = &parts[..] else {
        return false;
    };
    let Some(data) = last.decoded().filter(|_| !parts.iter().any(Entity::has_malformed_field)) else {
        return false;
    };
    match (content_type.kind.as_str(), signature_format(content_type)) {
        ("multipart/signed", Some(ContentFormat::Smime)) => {
            is_one_object(&data) && matches!(cms::parse(&data), Ok(Cms::Signed(signed)) if signed.content.is_none())
        }
        ("multipart/signed", _) => is_one_block(&data, SIGNATURE),
        _ => {
            before.decoded().is_some_and(|control| is_notice(&control))
                && (armor::is_binary(&data) || is_one_block(&data, MESSAGE))
        }
    }
}

fn is_notice(text: &[u8]) -> bool {
    let is_known = |word: &[u8]| NOTICE_WORDS.split(' ').any(|known| known.as_bytes().eq_ignore_ascii_case(word));
    let mut words = text.split(|b| b.is_ascii_whitespace() || b.is_ascii_punctuation());
    text.trim_ascii().len() <= MAX_NOTICE_BYTES && words.all(|word| word.is_empty() || is_known(word))
}

/// Whether only padding follows the first BER value.
fn is_one_object(bytes: &[u8]) -> bool {
    let mut reader = Reader(bytes);
    reader.next().is_ok() && reader.0.iter().all(|b| *b == 0 || b.is_ascii_whitespace())
}

/// Whether a text is one armored block that can be decoded, with nothing but armor headers before its data.
fn is_one_block(text: &[u8], label: &str) -> bool {
    let text = text.trim_ascii();
    let mut lines = armor::lines(text);
    lines.next().is_some_and(|first| armor::is_mark(first, "BEGIN", label))
        && lines.take_while(|line| !armor::ends_headers(line)).all(|line| line.contains(&b':'))
        && ends_with_block(text, label)
        && armor::decode(text, label).is_some()
}
