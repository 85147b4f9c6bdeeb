//! Decodes text whose character set may be missing, unknown or wrong.
use crate::{Omission, Omissions};
use encoding_rs::{Encoding, UTF_8, WINDOWS_1252};
use mail_parser::decoders::charsets::map::charset_decoder;

/// The number of bytes of an HTML document in which its own declaration is sought.
const MAX_PRESCAN_BYTES: usize = 4 << 10;

/// Returns a text with LF line ends, and without other control characters than tabs.
pub(crate) fn decode(bytes: &[u8], label: &str, omissions: &mut Omissions) -> String {
    let (text, is_guess) = decode_or_guess(bytes, label);
    let mut text = text.replace("\r\n", "\n").replace(['\r', '\x0b', '\x0c'], "\n");
    let length = text.len();
    text.retain(|c| !c.is_control() || matches!(c, '\n' | '\t'));
    if is_guess || text.len() < length {
        omissions.insert(Omission::Characters);
    }
    text
}

/// Returns the text, and whether it may be wrong.
fn decode_or_guess(bytes: &[u8], label: &str) -> (String, bool) {
    let declared = match Encoding::for_bom(bytes) {
        Some((encoding, _)) => Some(encoding),
        None if is_default(label) => Some(UTF_8),
        None => Encoding::for_label_no_replacement(label.as_bytes()),
    };
    // mail-parser knows some that browsers do not, such as UTF-7.
    if declared.is_none()
        && let Some(decoder) = charset_decoder(label.as_bytes())
    {
        let text = decoder(bytes);
        let has_errors = text.contains(char::REPLACEMENT_CHARACTER);
        return (text, has_errors);
    }
    let is_valid_utf8 = str::from_utf8(bytes).is_ok();
    let has_utf8_sequence = bytes.utf8_chunks().any(|chunk| !chunk.valid().is_ascii());
    let encoding = match declared.unwrap_or(UTF_8) {
        single if single.is_single_byte() && is_valid_utf8 && has_utf8_sequence => UTF_8,
        utf8 if utf8 == UTF_8 && !is_valid_utf8 && !has_utf8_sequence => WINDOWS_1252,
        plausible => plausible,
    };
    let (text, has_errors) = encoding.decode_with_bom_removal(bytes);
    (text.into_owned(), has_errors || Some(encoding) != declared)
}

/// Whether a label is what programs write when they do not know better.
fn is_default(label: &str) -> bool {
    label.is_empty() || label.eq_ignore_ascii_case("us-ascii")
}

/// Returns the label of an HTML part: that of its header, or else that of a `<meta>` tag.
pub(crate) fn html_label(bytes: &[u8], header_label: &str) -> String {
    let start = bytes.get(..MAX_PRESCAN_BYTES).unwrap_or(bytes);
    let start = String::from_utf8_lossy(start).to_ascii_lowercase();
    let declared = start.split("<meta").skip(1).find_map(|rest| {
        let (_, value) = rest.split('>').next()?.split_once("charset=")?;
        value.split(['"', '\'', ' ', ';', '/']).find(|word| !word.is_empty())
    });
    // A tag that could be read as ASCII is not in UTF-16, whatever it says.
    let is_possible = |label: &&str| !label.starts_with("utf-16") && *label != "unicode";
    let declared = declared.filter(is_possible).filter(|_| is_default(header_label));
    declared.unwrap_or(header_label).to_owned()
}
