//! Handles the passphrase that protects the private keys in a backup.
use crate::{backup_summary::BackupSummary, input};
use anyhow::{Context, bail, ensure};
use sealane_backup::{BackupCipher, SALT_LEN, decrypt_documents};
use sealane_policy::document_key;
use std::path::Path;

/// Maximum size of a passphrase file, in bytes.
const MAX_PASSPHRASE_FILE_BYTES: usize = 1 << 20;

/// Reads the passphrase from the first line of a file, ignoring a byte order mark.
fn passphrase(file: &Path) -> anyhow::Result<Vec<u8>> {
    let text = input::read(file, MAX_PASSPHRASE_FILE_BYTES)?;
    let text = text.strip_prefix(b"\xef\xbb\xbf").unwrap_or(&text);
    let line = text.split(|b| *b == b'\n').next().unwrap_or_default();
    let line = line.strip_suffix(b"\r").unwrap_or(line);
    ensure!(
        !line.is_empty(),
        "{}: the first line must contain the passphrase",
        file.display()
    );
    Ok(line.to_vec())
}

/// Derives the encryption keys for a new backup. Returns `None` without a passphrase file, in which
/// case private keys are omitted.
pub(crate) fn seal(file: Option<&Path>) -> anyhow::Result<Option<BackupCipher>> {
    let seal = file.map(|file| {
        let salt: [u8; SALT_LEN] = rand::random();
        anyhow::Ok(BackupCipher::new(&passphrase(file)?, salt)?)
    });
    seal.transpose()
}

/// Decrypts the backup's private keys into `summary.policy`, and returns the names of the documents
/// whose keys remain missing. `without` allows encrypted keys to be skipped.
pub(crate) fn restore_keys(
    summary: &mut BackupSummary,
    file: Option<&Path>,
    without: bool,
) -> anyhow::Result<Vec<String>> {
    let mut missing = summary.left_out.clone();
    if summary.sealed.is_empty() {
        return Ok(missing);
    }
    let Some(file) = file else {
        let names = summary.sealed.iter().map(|(name, _)| name.clone());
        if !without {
            bail!(
                "private keys are sealed in this backup, those of {}: add --passphrase-file FILE, or --without-keys",
                names.collect::<Vec<_>>().join(", ")
            );
        }
        missing.extend(names);
        return Ok(missing);
    };
    let sealed: Vec<_> = summary.sealed.iter().map(|(_, bytes)| bytes).collect();
    let documents = decrypt_documents(&sealed, &passphrase(file)?).with_context(|| {
        let file = file.display();
        format!("{file}: the passphrase is not the one that the backup was made with")
    })?;
    for document in documents {
        let key = document_key(&document);
        let mut all = summary.policy.documents.iter_mut();
        if let Some(found) = all.find(|d| document_key(d) == key) {
            *found = document;
        }
    }
    Ok(missing)
}

/// Returns a line of advice about documents restored without their private keys, or an empty string
/// if there are none.
pub(crate) fn advice(missing: &[String]) -> String {
    if missing.is_empty() {
        return String::new();
    }
    format!(
        "\nwithout the private keys of {}: apply these documents again with their keys; sealane dkim rotate makes new ones for DKIM",
        missing.join(", ")
    )
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn a_passphrase_is_the_first_line_however_it_was_saved() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("passphrase");
        for text in ["a b", "a b\n", "a b\r\nmore\n", "\u{feff}a b\n"] {
            std::fs::write(&path, text).unwrap();
            assert_eq!(passphrase(&path).unwrap(), b"a b", "{text:?}");
        }
        std::fs::write(&path, "\n").unwrap();
        let why = passphrase(&path).unwrap_err().to_string();
        assert!(why.contains("first line"), "{why}");
    }
}
