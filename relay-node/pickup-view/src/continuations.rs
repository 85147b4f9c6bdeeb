//! File names that are split into numbered pieces (RFC 2231 sections 3 and 4). mail-parser decodes each piece alone,
//! although only the first names the character set, and a character may span two.
use encoding_rs::{Encoding, UTF_8};
use percent_encoding::percent_decode;
use std::collections::BTreeMap;

/// Returns the parameters of a field's value, without quotes.
fn parameters(value: &[u8]) -> Vec<Vec<u8>> {
    let mut all = vec![Vec::new()];
    let mut is_quoted = false;
    let mut bytes = value.iter().copied();
    while let Some(byte) = bytes.next() {
        let kept = match byte {
            b'"' => {
                is_quoted = !is_quoted;
                None
            }
            b';' if !is_quoted => {
                all.push(Vec::new());
                None
            }
            b'\\' if is_quoted => bytes.next(),
            b'\r' | b'\n' => None,
            b' ' | b'\t' if !is_quoted => None,
            other => Some(other),
        };
        all.last_mut().into_iter().for_each(|last| last.extend(kept));
    }
    all
}

/// Joins the pieces of the parameter `name` in a field's value, if any of them is encoded.
pub(crate) fn joined(value: &[u8], name: &str) -> Option<String> {
    let mut pieces = BTreeMap::new();
    for parameter in parameters(value) {
        let Some(at) = parameter.iter().position(|byte| *byte == b'=') else {
            continue;
        };
        let key = String::from_utf8_lossy(&parameter[..at]).to_ascii_lowercase();
        let number = key.strip_prefix(name).and_then(|rest| rest.strip_prefix('*'));
        if let Some(number) = number.and_then(|rest| rest.trim_end_matches('*').parse::<u32>().ok()) {
            pieces.entry(number).or_insert((key.ends_with('*'), parameter[at + 1..].to_vec()));
        }
    }
    pieces.values().find(|(is_encoded, _)| *is_encoded)?;
    let mut encoding = UTF_8;
    let mut bytes = Vec::new();
    for (index, (is_encoded, piece)) in pieces.values().enumerate() {
        let mut parts = piece.splitn(3, |byte| *byte == b'\'');
        match (parts.next(), parts.nth(1)) {
            _ if !is_encoded => bytes.extend(piece),
            (Some(label), Some(text)) if index == 0 => {
                encoding = Encoding::for_label_no_replacement(label).unwrap_or(UTF_8);
                bytes.extend(percent_decode(text));
            }
            _ => bytes.extend(percent_decode(piece)),
        }
    }
    Some(encoding.decode_without_bom_handling(&bytes).0.into_owned())
}

#[cfg(test)]
mod tests {
    use crate::MessageView;

    #[test]
    fn a_name_in_encoded_pieces_is_shown_whole() {
        for header in [
            "Content-Disposition: attachment;\r\n filename*0*=UTF-8''Befund%20M%C3%BC;\r\n filename*1*=ller.pdf",
            "Content-Disposition: attachment; filename*1*=%BCller.pdf; FileName*0*=utf-8'de'Befund%20M%C3",
            "Content-Disposition: attachment; filename*0*=\"iso-8859-1''Befund%20M\"; filename*1*=%FC; \
             filename*2=\"ller.pdf\"",
            "Content-Type: application/pdf; name*0=\"Befund M\"; name*1*=%C3%BCller.pdf",
        ] {
            let view = MessageView::of(format!("{header}\r\n\r\nx").as_bytes());
            assert_eq!(view.files, [("Befund Müller.pdf".to_owned(), 1)], "{header}");
        }
    }
}
