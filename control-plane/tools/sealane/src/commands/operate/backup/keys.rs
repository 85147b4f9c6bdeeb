//! The passphrase of a backup, and the private keys that it protects.
use crate::{commands::operate::backup::summary::BackupSummary, input};
use anyhow::{Context, bail};
use sealane_backup::{ACME_NAME, BackupCipher, SALT_LEN, decrypt_acme, decrypt_documents};
use sealane_backup_file::{Encryption, MAX_PASSPHRASE_FILE_BYTES, parse_passphrase};
use sealane_policy::document_key;
use std::{cell::OnceCell, path::PathBuf};
use zeroize::Zeroizing;

/// The file given as `--passphrase-file`. It is read when the passphrase is first needed, and only
/// once, because it may be a pipe.
pub(crate) struct PassphraseFile {
    path: PathBuf,
    passphrase: OnceCell<Zeroizing<Vec<u8>>>,
}

impl PassphraseFile {
    pub(crate) fn new(path: PathBuf) -> Self {
        Self { path, passphrase: OnceCell::new() }
    }

    pub(crate) fn passphrase(&self) -> anyhow::Result<&[u8]> {
        if let Some(known) = self.passphrase.get() {
            return Ok(known);
        }
        let content = Zeroizing::new(input::read(&self.path, MAX_PASSPHRASE_FILE_BYTES)?);
        let line = parse_passphrase(&content).with_context(|| self.path.display().to_string())?;
        Ok(self.passphrase.get_or_init(|| line.to_vec().into()))
    }

    /// Returns the error for a backup whose keys this passphrase does not decrypt.
    fn mismatch(&self, is_encrypted: bool) -> String {
        let file = self.path.display();
        if is_encrypted {
            format!(
                "{file}: the passphrase decrypts the backup, but the private keys in it have another one: \
                 run `age --decrypt` first, and give their passphrase for the result"
            )
        } else {
            format!("{file}: the passphrase is not the one that the backup was made with")
        }
    }

    /// Returns the encryption of a whole backup with this passphrase.
    pub(crate) fn encryption(&self) -> anyhow::Result<Encryption> {
        Encryption::new(self.passphrase()?).with_context(|| self.path.display().to_string())
    }
}

/// Derives the encryption keys for a new backup. Returns `None` without a passphrase file, in which
/// case private keys are omitted.
pub(crate) fn seal(file: Option<&PassphraseFile>) -> anyhow::Result<Option<BackupCipher>> {
    let seal = file.map(|file| {
        let salt: [u8; SALT_LEN] = rand::random();
        anyhow::Ok(BackupCipher::new(file.passphrase()?, salt)?)
    });
    seal.transpose()
}

/// Decrypts the backup's private keys into `summary`, and returns the names of the documents
/// whose keys remain missing. `without` allows encrypted keys to be skipped.
pub(crate) fn restore_keys(
    summary: &mut BackupSummary,
    file: Option<&PassphraseFile>,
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
    let passphrase = file.passphrase()?;
    let is_encrypted = summary.file.is_encrypted();
    let wrong_passphrase = || file.mismatch(is_encrypted);
    let (acme, sealed): (Vec<_>, Vec<_>) = summary.sealed.iter().partition(|(name, _)| name == ACME_NAME);
    let sealed: Vec<_> = sealed.iter().map(|(_, bytes)| bytes).collect();
    let documents = decrypt_documents(&sealed, passphrase).with_context(wrong_passphrase)?;
    if let Some((_, bytes)) = acme.first() {
        summary.acme = Some(decrypt_acme(bytes, passphrase).with_context(wrong_passphrase)?);
    }
    for document in documents {
        let key = document_key(&document);
        let mut all = summary.policy.documents.iter_mut();
        if let Some(found) = all.find(|d| document_key(d) == key) {
            *found = document;
        }
    }
    Ok(missing)
}

/// Returns what decrypts the secrets in the backup's records, or `None` if it has none. `without`
/// allows them to be skipped.
pub(crate) fn cipher_of_rows(
    summary: &BackupSummary,
    file: Option<&PassphraseFile>,
    without: bool,
) -> anyhow::Result<Option<BackupCipher>> {
    if !summary.has_sealed_rows || without {
        return Ok(None);
    }
    let file = file.context(
        "the secrets of certified mail, of pick-up links or of the policy history are sealed in this backup: \
         add --passphrase-file FILE, or --without-keys",
    )?;
    let cipher = BackupCipher::of_backup(&summary.catalog.header, file.passphrase()?);
    cipher.map(Some).with_context(|| file.mismatch(summary.file.is_encrypted()))
}

/// Returns lines of advice about documents restored without their private keys, or an empty string
/// if there are none.
pub(crate) fn advice(missing: &[String]) -> String {
    let (acme, documents): (Vec<_>, Vec<_>) = missing.iter().cloned().partition(|name| name == ACME_NAME);
    let mut advice = String::new();
    if !documents.is_empty() {
        advice += &format!(
            "\nwithout the private keys of {}: apply these documents again with their keys; \
             sealane dkim rotate makes new ones for DKIM",
            documents.join(", ")
        );
    }
    if documents.iter().any(|name| name.starts_with("Protection/")) {
        advice += "\nmail that their keys sign or decrypt is deferred until then";
    }
    if documents.iter().any(|name| name.starts_with("Submitter/")) {
        advice += "\nthe API keys of these submitters do not work: replace them with sealane api-key create and revoke";
    }
    if !acme.is_empty() {
        advice += "\nwithout the key of the ACME certificate: the relays make a new one, so replace your TLSA records";
    }
    advice
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn a_passphrase_is_the_first_line_however_it_was_saved() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("passphrase");
        let passphrase = || PassphraseFile::new(path.clone()).passphrase().map(<[u8]>::to_vec);
        for text in ["a b", "a b\n", "a b\r\nmore\n", "\u{feff}a b\n"] {
            std::fs::write(&path, text).unwrap();
            assert_eq!(passphrase().unwrap(), b"a b", "{text:?}");
        }
        std::fs::write(&path, "\n").unwrap();
        let why = format!("{:#}", passphrase().unwrap_err());
        assert!(why.contains("first line"), "{why}");
    }
}
