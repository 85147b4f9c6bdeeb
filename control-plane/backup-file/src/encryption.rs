//! Encryption of a whole backup with a passphrase, in the age format (<https://c2sp.org/age>).
//!
//! The plaintext is an ordinary backup, so `age --decrypt` yields a file that `restore` accepts.
//! age authenticates chunks of 64 KiB, which allows both streaming and random access.
use crate::PassphraseError;
use age::{
    Decryptor, Encryptor, scrypt,
    secrecy::SecretString,
    stream::{StreamReader, StreamWriter},
};
use std::{
    cell::RefCell,
    fmt,
    io::{self, ErrorKind, Read, Seek, SeekFrom, Write},
    iter,
    rc::Rc,
};

/// The scrypt work factor (log2 of N) of new backups, which takes 256 MiB. The program `age` uses
/// the same. The library would derive it from this machine's speed, and might choose one that the
/// restoring machine cannot afford.
const WORK_FACTOR: u8 = 18;
/// The highest work factor that is accepted from a file, which takes 1 GiB.
const MAX_WORK_FACTOR: u8 = 20;
/// Maximum size of an age header, in bytes. With a passphrase it has 150.
const MAX_HEADER_BYTES: u64 = 16 << 10;
const MAGIC: &[u8] = b"age-encryption.org/";
const ARMOR_MAGIC: &[u8] = b"-----BEGIN AGE ENCRYPTED FILE-----";

/// Why an age file cannot be opened. Each message continues a sentence that begins with the name of
/// the file.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The file key does not decrypt.
    #[error(
        "cannot be decrypted: the passphrase is not the one that the backup was made with, \
         or the file's first lines are damaged"
    )]
    WrongPassphrase,
    /// The header is malformed, or fails authentication.
    #[error("is refused: its age header is damaged or cut off; take another backup, or another copy of this one")]
    DamagedHeader,
    /// Deriving the key would take too much memory and time.
    #[error(
        "is refused: its scrypt work factor is {0}, and the limit is {MAX_WORK_FACTOR}. \
         If you trust the file, decrypt it with `age --decrypt` first"
    )]
    ExcessiveWork(u8),
    /// The file has recipients instead of a passphrase.
    #[error("is encrypted to an age key, not with a passphrase: decrypt it with `age --decrypt --identity KEY` first")]
    EncryptedToKey,
    /// The file is in the text encoding, which allows no random access.
    #[error("is an ASCII-armored age file: decrypt it with `age --decrypt` first")]
    Armored,
    /// Reading failed.
    #[error("cannot be read: {0}")]
    Io(io::Error),
}

impl From<io::Error> for OpenError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

impl From<age::DecryptError> for OpenError {
    fn from(error: age::DecryptError) -> Self {
        use age::DecryptError::{DecryptionFailed, ExcessiveWork, Io};
        match error {
            DecryptionFailed => Self::WrongPassphrase,
            ExcessiveWork { required, .. } => Self::ExcessiveWork(required),
            Io(e) if e.kind() != ErrorKind::UnexpectedEof => Self::Io(e),
            _ => Self::DamagedHeader,
        }
    }
}

/// The passphrase and the parameters with which a file is encrypted or decrypted.
#[derive(Debug, Clone)]
pub struct Encryption {
    passphrase: SecretString,
    work_factor: u8,
}

impl Encryption {
    /// Takes a passphrase as [`crate::parse_passphrase`] returns it.
    pub fn new(passphrase: &[u8]) -> Result<Self, PassphraseError> {
        let text = str::from_utf8(passphrase).map_err(|_| PassphraseError::NotText)?;
        Ok(Self { passphrase: text.into(), work_factor: WORK_FACTOR })
    }

    /// Sets the scrypt work factor (log2 of N) of new files. Tests lower it to save time.
    #[must_use]
    pub fn with_work_factor(self, work_factor: u8) -> Self {
        Self { work_factor, ..self }
    }

    /// Writes an age header with a new random file key, and returns the writer for the plaintext.
    pub fn encrypt<W: Write>(&self, file: W) -> io::Result<StreamWriter<W>> {
        let mut recipient = scrypt::Recipient::new(self.passphrase.clone());
        recipient.set_work_factor(self.work_factor);
        Encryptor::with_recipients(iter::once(&recipient as _)).map_err(io::Error::other)?.wrap_output(file)
    }

    /// Opens an age file, which must be positioned at its start.
    pub fn decrypt<R: Read + Seek>(&self, file: R) -> Result<Plaintext<R>, OpenError> {
        let mut identity = scrypt::Identity::new(self.passphrase.clone());
        identity.set_max_work_factor(MAX_WORK_FACTOR);
        let file = Shared(Rc::new(RefCell::new(file)));
        let decryptor = Decryptor::new(Shared(Rc::clone(&file.0)))?;
        let stream = decryptor.decrypt(iter::once(&identity as _))?;
        Ok(Plaintext { stream, file })
    }
}

/// Returns whether `file` is encrypted with a passphrase, and leaves it positioned at its start.
/// Fails for any other age file.
///
/// Call this before [`Encryption::decrypt`], because the library reads a header of any length.
pub fn is_encrypted(file: &mut (impl Read + Seek)) -> Result<bool, OpenError> {
    let mut start = Vec::new();
    file.by_ref().take(MAX_HEADER_BYTES).read_to_end(&mut start)?;
    file.rewind()?;
    if start.starts_with(ARMOR_MAGIC) {
        return Err(OpenError::Armored);
    }
    if !start.starts_with(MAGIC) {
        return Ok(false);
    }
    if !Decryptor::new_buffered(start.as_slice())?.is_scrypt() {
        return Err(OpenError::EncryptedToKey);
    }
    Ok(true)
}

/// The decrypted content of an age file. It yields only bytes that have been authenticated.
pub struct Plaintext<R> {
    stream: StreamReader<Shared<R>>,
    /// The stream's file, whose position tells where decryption failed.
    file: Shared<R>,
}

/// A file with two owners, because the library does not lend out the one that it reads.
struct Shared<R>(Rc<RefCell<R>>);

impl<R: Read> Read for Shared<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.borrow_mut().read(buffer)
    }
}

impl<R: Seek> Seek for Shared<R> {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.0.borrow_mut().seek(to)
    }
}

impl<R> fmt::Debug for Plaintext<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Plaintext").finish_non_exhaustive()
    }
}

impl<R: Seek> Plaintext<R> {
    /// Replaces the library's error for a chunk that fails authentication with one that says where
    /// the file is damaged.
    fn locate<T>(&mut self, result: io::Result<T>) -> io::Result<T> {
        match result {
            Err(e) if matches!(e.kind(), ErrorKind::InvalidData | ErrorKind::UnexpectedEof) => {}
            other => return other,
        }
        let at = self.file.stream_position()?;
        let length = self.file.seek(SeekFrom::End(0))?;
        self.file.seek(SeekFrom::Start(at))?;
        Err(io::Error::other(if at < length {
            format!("the backup is damaged in the 64 KiB before byte {at}: they do not decrypt")
        } else {
            format!("the backup was cut off after {at} bytes, or its end is damaged")
        }))
    }
}

impl<R: Read + Seek> Read for Plaintext<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.stream.read(buffer);
        self.locate(read)
    }
}

impl<R: Read + Seek> Seek for Plaintext<R> {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let position = self.stream.seek(to);
        self.locate(position)
    }
}
