//! Tests of writing and reading backup files, with and without encryption.
use super::*;
use sealane_backup_file::OutputFile;
use std::{
    fs,
    io::{Read, Seek, SeekFrom, Write},
    os::unix::fs::PermissionsExt,
};
use tempfile::TempDir;

/// Size of an age chunk's plaintext, in bytes.
const CHUNK: usize = 64 << 10;
/// Size of an age chunk's authentication tag, in bytes.
const TAG: usize = 16;
/// The lowest work factor with two digits, like that of real backups.
const FAST: u8 = 10;

/// A directory for one backup, and a passphrase file outside it.
struct Scratch {
    backups: TempDir,
    secrets: TempDir,
}

impl Scratch {
    fn new() -> Self {
        Self { backups: tempfile::tempdir().unwrap(), secrets: tempfile::tempdir().unwrap() }
    }

    fn path(&self) -> PathBuf {
        self.backups.path().join("backup")
    }

    fn files(&self) -> Vec<PathBuf> {
        let entries = fs::read_dir(self.backups.path()).unwrap();
        entries.map(|entry| entry.unwrap().path()).collect()
    }

    fn passphrase(&self, content: &[u8]) -> PassphraseFile {
        let path = self.secrets.path().join("passphrase");
        fs::write(&path, content).unwrap();
        PassphraseFile::new(path)
    }

    fn create(&self, encrypted: bool) -> OutputFile {
        let encryption = self.passphrase(b"horse\n").encryption().unwrap();
        let encryption = encrypted.then(|| encryption.with_work_factor(FAST));
        OutputFile::create(&self.path(), encryption).unwrap()
    }

    /// Writes an encrypted file, and returns its bytes.
    fn encrypt(&self, plaintext: &[u8]) -> Vec<u8> {
        let mut file = self.create(true);
        file.write_all(plaintext).unwrap();
        file.keep().unwrap();
        fs::read(self.path()).unwrap()
    }

    fn read(&self, passphrase: &[u8]) -> anyhow::Result<Vec<u8>> {
        let mut file = InputFile::open(&self.path(), Some(&self.passphrase(passphrase)))?;
        let mut content = Vec::new();
        file.read_to_end(&mut content)?;
        Ok(content)
    }

    /// Replaces the file with `bytes`, and returns the error from reading it.
    fn refusal(&self, bytes: &[u8]) -> String {
        fs::write(self.path(), bytes).unwrap();
        format!("{:#}", self.read(b"horse").unwrap_err())
    }
}

/// Returns text in which no line occurs twice.
fn text(length: usize) -> Vec<u8> {
    let lines = (0..).flat_map(|n| format!("secret line {n}\n").into_bytes());
    lines.take(length).collect()
}

fn position(bytes: &[u8], part: &[u8]) -> Option<usize> {
    bytes.windows(part.len()).position(|window| window == part)
}

#[test]
fn an_encrypted_file_reads_back_whatever_its_length() {
    for length in [1, CHUNK - 1, CHUNK, CHUNK + 1, 2 * CHUNK] {
        let scratch = Scratch::new();
        let stored = scratch.encrypt(&text(length));
        assert_eq!(position(&stored, b"secret line"), None);
        assert!(scratch.read(b"\xef\xbb\xbfhorse\r\n").unwrap() == text(length));
    }
}

#[test]
fn clones_of_an_encrypted_file_can_seek_and_read_in_turns() {
    let scratch = Scratch::new();
    let content = text(3 * CHUNK);
    scratch.encrypt(&content);
    let file = InputFile::open(&scratch.path(), Some(&scratch.passphrase(b"horse"))).unwrap();
    for at in [3 * CHUNK - 100, 0, CHUNK - 50, 2 * CHUNK, CHUNK, 7] {
        let mut clone = file.clone();
        let mut read = [0; 100];
        clone.seek(SeekFrom::Start(at as u64)).unwrap();
        clone.read_exact(&mut read).unwrap();
        assert_eq!(read, content[at..at + 100], "at byte {at}");
    }
}

#[test]
fn truncating_keeps_the_start_and_leaves_one_private_file() {
    for encrypted in [false, true] {
        let scratch = Scratch::new();
        let mut file = scratch.create(encrypted);
        for length in [CHUNK + 9, 2 * CHUNK] {
            let written = usize::try_from(file.written()).unwrap();
            file.write_all(&text(length)[written..]).unwrap();
            file.write_all(&[b'x'; CHUNK]).unwrap();
            file.truncate(length as u64).unwrap();
        }
        let size = file.keep().unwrap();
        assert!(scratch.read(b"horse").unwrap() == text(2 * CHUNK));
        assert_eq!(scratch.files(), [scratch.path()]);
        let stored = fs::metadata(scratch.path()).unwrap();
        assert_eq!(stored.len(), size);
        assert_eq!(stored.permissions().mode() & 0o777, 0o600);
    }
}

#[test]
fn truncating_an_encrypted_file_changes_its_key_and_stores_no_plaintext() {
    let scratch = Scratch::new();
    let mut file = scratch.create(true);
    file.write_all(&text(3 * CHUNK)).unwrap();
    let before = fs::read(&scratch.files()[0]).unwrap();
    file.truncate(2 * CHUNK as u64).unwrap();
    let after = fs::read(&scratch.files()[0]).unwrap();
    assert_ne!(before[1000..1032], after[1000..1032]);
    assert_eq!(position(&[before, after].concat(), b"secret line"), None);
    drop(file);
    assert!(scratch.files().is_empty(), "an unfinished file is deleted");
}

#[test]
fn a_missing_or_wrong_passphrase_is_named_as_the_cause() {
    let scratch = Scratch::new();
    scratch.encrypt(b"content");
    let missing = InputFile::open(&scratch.path(), None).err().unwrap();
    let missing = missing.to_string();
    assert!(missing.contains("add --passphrase-file"), "{missing}");
    for (passphrase, expected) in [(b"house", "the passphrase is not the one"), (b"h\xf6rse", "must be UTF-8 text")] {
        let why = format!("{:#}", scratch.read(passphrase).unwrap_err());
        assert!(why.contains(expected), "{why}");
    }
}

#[test]
fn a_file_that_is_not_encrypted_needs_no_passphrase_file() {
    let scratch = Scratch::new();
    scratch.create(false).keep().unwrap();
    let absent = PassphraseFile::new(scratch.secrets.path().join("absent"));
    let file = InputFile::open(&scratch.path(), Some(&absent)).unwrap();
    assert!(!file.is_encrypted());
}

#[test]
fn a_truncated_encrypted_file_is_reported_as_cut_off() {
    let scratch = Scratch::new();
    let whole = scratch.encrypt(&text(2 * CHUNK));
    let last_chunk = whole.len() - CHUNK - TAG;
    let first_chunk = last_chunk - CHUNK - TAG;
    let in_header = [30, first_chunk - 1];
    let in_payload = [first_chunk, first_chunk + 1, last_chunk, whole.len() - 1];
    for length in in_header.into_iter().chain(in_payload) {
        let why = scratch.refusal(&whole[..length]);
        assert!(why.contains("cut off"), "{length} bytes: {why}");
    }
}

#[test]
fn a_changed_or_added_byte_is_reported_as_damage() {
    let scratch = Scratch::new();
    let whole = scratch.encrypt(&text(2 * CHUNK));
    let last_chunk = whole.len() - CHUNK - TAG;
    let salt = position(&whole, b"scrypt ").unwrap() + 8;
    let mac = position(&whole, b"--- ").unwrap() + 5;
    for (at, expected) in [
        (salt, "damaged".to_owned()),
        (mac, "its age header is damaged".to_owned()),
        (1000, format!("the 64 KiB before byte {last_chunk}")),
        (whole.len() - 1, "its end is damaged".to_owned()),
    ] {
        let mut changed = whole.clone();
        changed[at] = if whole[at] == b'A' { b'B' } else { b'A' };
        let why = scratch.refusal(&changed);
        assert!(why.contains(&expected), "byte {at}: {why}");
    }
    let why = scratch.refusal(&[&whole[..], b"\n"].concat());
    assert!(why.contains("its end is damaged"), "{why}");
}

#[test]
fn an_excessive_work_factor_is_refused() {
    let scratch = Scratch::new();
    let mut file = scratch.encrypt(b"content");
    let at = position(&file, format!(" {FAST}\n").as_bytes()).unwrap() + 1;
    file[at..at + 2].copy_from_slice(b"21");
    let why = scratch.refusal(&file);
    assert!(why.contains("factor is 21, and the limit is 20"), "{why}");
}

#[test]
fn an_oversized_header_is_refused() {
    let scratch = Scratch::new();
    let mut file = scratch.encrypt(b"content");
    let at = position(&file, b"-> scrypt").unwrap();
    file.splice(at..at + 9, b"-> other\n\n".repeat(2000).into_iter().chain(*b"-> other"));
    let why = scratch.refusal(&file);
    assert!(why.contains("its age header is damaged"), "{why}");
}
