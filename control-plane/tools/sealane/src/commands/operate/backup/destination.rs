//! Where a new backup goes: a file, or an object in S3.
use super::s3::{Object, S3Url, Upload};
use sealane_backup_file::{Encryption, OutputFile, StreamWriter};
use std::{
    cell::RefCell,
    io::{self, Write},
    path::Path,
    rc::Rc,
};

/// A buffer between a synchronous writer and an asynchronous consumer. Clones share the content.
#[derive(Clone, Default)]
pub(super) struct Spool(Rc<RefCell<Vec<u8>>>);

impl Spool {
    /// Removes and returns what was written.
    pub(super) fn take(&self) -> Vec<u8> {
        self.0.take()
    }
}

impl Write for Spool {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.borrow_mut().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A backup that is being stored, and encrypted on request. It ends with a successful
/// [`Self::keep`], or else with [`Self::discard`].
pub(super) enum Destination {
    /// The file is `None` once it has been kept.
    File(Option<OutputFile>),
    Object {
        upload: Box<Upload>,
        /// Encrypts into `ciphertext`.
        cipher: Option<StreamWriter<Spool>>,
        ciphertext: Spool,
        /// Length of the plaintext so far, in bytes.
        written: u64,
    },
}

/// The outcome of [`Destination::truncate`].
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Truncation {
    NotNeeded,
    Done,
    /// Uploaded parts cannot be read back, and encrypting other data at their positions would use
    /// nonces twice. The backup has to begin again.
    Impossible,
}

impl Destination {
    /// Creates the file or begins the upload. `to` must not exist.
    pub(super) async fn create(to: &Path, encryption: Option<Encryption>) -> anyhow::Result<Self> {
        let Some(url) = S3Url::object(to)? else {
            return Ok(Self::File(Some(OutputFile::create(to, encryption)?)));
        };
        let object = Object::new(url)?;
        let ciphertext = Spool::default();
        let cipher = encryption.map(|encryption| encryption.encrypt(ciphertext.clone()));
        Ok(Self::Object {
            cipher: cipher.transpose()?,
            upload: Box::new(Upload::begin(object).await?),
            ciphertext,
            written: 0,
        })
    }

    pub(super) async fn write(&mut self, plaintext: &[u8]) -> anyhow::Result<()> {
        match self {
            Self::File(file) => Ok(file.as_mut().ok_or_else(kept)?.write_all(plaintext)?),
            Self::Object { upload, cipher, ciphertext, written } => {
                *written += plaintext.len() as u64;
                let Some(cipher) = cipher else {
                    return upload.write(plaintext).await;
                };
                cipher.write_all(plaintext)?;
                upload.write(&ciphertext.take()).await
            }
        }
    }

    /// Discards all but the first `length` bytes of the plaintext.
    pub(super) fn truncate(&mut self, length: u64) -> io::Result<Truncation> {
        match self {
            Self::File(Some(file)) if file.written() > length => file.truncate(length).map(|()| Truncation::Done),
            Self::Object { written, .. } if *written > length => Ok(Truncation::Impossible),
            _ => Ok(Truncation::NotNeeded),
        }
    }

    /// Gives the backup its name. Returns its stored size in bytes.
    pub(super) async fn keep(&mut self) -> anyhow::Result<u64> {
        match self {
            Self::File(file) => Ok(file.take().ok_or_else(kept)?.keep()?),
            Self::Object { upload, cipher, .. } => {
                if let Some(cipher) = cipher.take() {
                    upload.write(&cipher.finish()?.take()).await?;
                }
                upload.complete().await
            }
        }
    }

    /// Deletes what was stored.
    pub(super) async fn discard(self) {
        match self {
            Self::File(file) => drop(file),
            Self::Object { upload, .. } => upload.abort().await,
        }
    }
}

fn kept() -> io::Error {
    io::Error::other("the backup is already complete")
}
