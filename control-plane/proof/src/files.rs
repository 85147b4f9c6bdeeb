//! The parts of a page that programs read: the files in it, and the signature on its last line.
use data_encoding::BASE64;

pub(crate) const STATEMENT: &str = "statement.txt";
pub(crate) const STATEMENT_SIGNATURE: &str = "signature.bin";
/// The key as a line of a key file. Only a page that is signed as a whole has it.
pub(crate) const KEY: &str = "key.txt";
pub(crate) const KEY_PEM: &str = "key.pem";

const SIGNATURE_START: &str = "<!-- signature: ";
const SIGNATURE_END: &str = " -->";

/// A file for a download link.
#[derive(Debug)]
pub(crate) struct File {
    pub(crate) name: String,
    pub(crate) base64: String,
}

impl File {
    pub(crate) fn new(name: &str, content: &[u8]) -> Self {
        Self { name: name.to_owned(), base64: BASE64.encode(content) }
    }
}

/// Returns the file names of the text, path, checkpoint and token of time-stamped outcome `number`.
pub(crate) fn of_outcome(number: usize) -> [String; 4] {
    [
        format!("outcome-{number}.txt"),
        format!("path-{number}.txt"),
        format!("checkpoint-{number}.txt"),
        format!("timestamp-{number}.der"),
    ]
}

/// Returns the file name of receipt `number`.
pub(crate) fn of_receipt(number: usize) -> String {
    format!("receipt-{number}.json")
}

/// Whether a page links to a file of this name.
pub(crate) fn has(page: &str, name: &str) -> bool {
    page.contains(&format!("<a download=\"{name}\""))
}

/// Returns the content of a file, or `None` if it is missing or damaged. Text from a message cannot
/// pose as a link, because the page escapes it.
pub(crate) fn read(page: &str, name: &str) -> Option<Vec<u8>> {
    let start = format!("<a download=\"{name}\" href=\"data:application/octet-stream;base64,");
    let (base64, _) = page.split_once(&start)?.1.split_once('"')?;
    BASE64.decode(base64.as_bytes()).ok()
}

pub(crate) fn read_text(page: &str, name: &str) -> Option<String> {
    String::from_utf8(read(page, name)?).ok()
}

/// Returns the last line of a signed page.
pub(crate) fn signature_line(signature: &[u8]) -> String {
    let signature = BASE64.encode(signature);
    format!("{SIGNATURE_START}{signature}{SIGNATURE_END}\n")
}

/// Splits a page into the signed text and the signature. Returns `None` unless the last line is a
/// signature and nothing else.
pub(crate) fn split_signature(page: &str) -> Option<(&str, Vec<u8>)> {
    let page = page.trim_end_matches('\n');
    let (signed, line) = page.split_at(page.rfind('\n')? + 1);
    let base64 = line.strip_prefix(SIGNATURE_START)?;
    let base64 = base64.strip_suffix(SIGNATURE_END)?;
    Some((signed, BASE64.decode(base64.as_bytes()).ok()?))
}
