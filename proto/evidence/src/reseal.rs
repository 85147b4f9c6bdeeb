//! The signed field over content that a relay made of a message: signed or encrypted for its
//! domain, for example.
use crate::{
    SigningKey,
    field::{Covered, NAME, fields, signed, split},
    hex,
};
use data_encoding::BASE64;

/// What of the field says how the message came in. It stays.
const KEPT: [&str; 7] = ["t", "id", "in", "tls", "who", "rule", "rec"];

/// The message with its field for `id` signed anew over what is below. `None`: it has no such field
/// at its top.
pub fn reseal(key: &SigningKey, id: &str, message: &[u8]) -> Option<Vec<u8>> {
    let (header, _) = split(message);
    let all = fields(header);
    let at = all
        .iter()
        .position(|f| f.name == NAME.to_ascii_lowercase())?;
    let field = &all[at];
    let start = at.checked_sub(1).map_or(0, |before| all[before].end);
    let value = field.squeezed();
    signed(&value)?;
    let tags: Vec<(&str, &str)> = value.split(';').filter_map(|t| t.split_once('=')).collect();
    // Nobody else could know the id when the message came in.
    tags.contains(&("id", id)).then_some(())?;
    let below = message.get(field.end..)?;
    let covered = Covered::new(below, true);
    let mut text = format!("{NAME}: v=1; k={};\r\n\t", key.public().id());
    for name in KEPT {
        let (_, value) = tags.iter().find(|(tag, _)| *tag == name)?;
        text.push_str(&format!("{name}={value};\r\n\t"));
    }
    text.push_str(&format!(
        "c=all;\r\n\tth={};\r\n\thh={};\r\n\tbh={};\r\n\ts=",
        hex(&covered.way),
        hex(&covered.content),
        hex(&covered.body)
    ));
    let (_, plain) = text.split_once(':')?;
    let plain: String = plain.split([' ', '\t', '\r', '\n']).collect();
    let signature = BASE64.encode(&key.sign(format!("relay-trace:{plain}").as_bytes()));
    let above = message.get(..start)?;
    Some([above, text.as_bytes(), signature.as_bytes(), b"\r\n", below].concat())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::{Keys, Status, field::Seal, verify};
    use sealane_records::v1;
    use std::sync::Arc;

    #[test]
    fn content_that_was_made_anew_is_signed_anew_and_the_way_in_stays() {
        let key = Arc::new(SigningKey::new("a", &[1; 32]).unwrap());
        let entry = v1::EntryRecord {
            submitter: "ann".into(),
            listener: "mx".into(),
            ..Default::default()
        };
        let seal = Seal::new(key.clone(), entry, v1::Envelope::default());
        let below = "From: a\r\n\r\nplain\r\n";
        let field = seal.field("0abc", &Covered::new(below.as_bytes(), true));
        let made = format!("Received: x\r\n{field}From: a\r\n\r\nsecret\r\n");
        let keys = || Keys::from(key.public().clone());
        assert_eq!(verify(made.as_bytes(), &keys()).status(), Status::Broken);
        let again = reseal(&key, "0abc", made.as_bytes()).unwrap();
        let text = String::from_utf8(again.clone()).unwrap();
        assert_eq!(verify(&again, &keys()).status(), Status::Verified, "{text}");
        assert!(text.starts_with("Received: x\r\nRelay-Trace: v=1;") && text.contains("\tin=mx;"));
        assert!(reseal(&key, "0abd", made.as_bytes()).is_none(), "another's");
        assert!(reseal(&key, "0abc", below.as_bytes()).is_none());
    }
}
