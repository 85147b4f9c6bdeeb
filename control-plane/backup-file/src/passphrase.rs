//! The format of a passphrase file.

/// Maximum size of a passphrase file, in bytes.
pub const MAX_PASSPHRASE_FILE_BYTES: usize = 1 << 20;

/// Why a passphrase cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum PassphraseError {
    /// The file's first line is empty.
    #[error("the first line must contain the passphrase")]
    Empty,
    /// The passphrase is binary, but the age format takes text.
    #[error("the passphrase of an encrypted backup must be UTF-8 text; `openssl rand -base64 24` generates one")]
    NotText,
}

/// Returns the passphrase in the content of a passphrase file: the first line, without a byte order
/// mark and without its line ending.
pub fn parse_passphrase(content: &[u8]) -> Result<&[u8], PassphraseError> {
    let text = content.strip_prefix(b"\xef\xbb\xbf").unwrap_or(content);
    let line = text.split(|b| *b == b'\n').next().unwrap_or_default();
    match line.strip_suffix(b"\r").unwrap_or(line) {
        [] => Err(PassphraseError::Empty),
        line => Ok(line),
    }
}
