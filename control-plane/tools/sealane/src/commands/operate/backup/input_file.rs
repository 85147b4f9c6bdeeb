//! A backup that is being read from a file or from S3, and decrypted if it is encrypted.
use super::s3::{self, S3Url};
use crate::commands::operate::backup::keys::PassphraseFile;
use anyhow::{Context, anyhow, bail};
use sealane_backup_file::{OpenError, is_encrypted};
use std::{
    cell::RefCell,
    fs::File,
    io::{self, Read, Seek, SeekFrom},
    path::Path,
    rc::Rc,
};

trait Content: Read + Seek {}
impl<T: Read + Seek> Content for T {}

/// An open backup, which reads as plaintext. Nothing decrypted is written to disk.
///
/// Clones share one reader, so that the slow key derivation runs only once. Like duplicates of a
/// file descriptor, they also share its position.
#[derive(Clone)]
pub(crate) struct InputFile {
    path: Rc<Path>,
    size: u64,
    encrypted: bool,
    content: Rc<RefCell<dyn Content>>,
}

impl InputFile {
    /// Opens a file, or `s3://BUCKET/KEY`. The passphrase is used only if the whole backup is
    /// encrypted.
    pub(crate) fn open(path: &Path, passphrase: Option<&PassphraseFile>) -> anyhow::Result<Self> {
        if let Some(url) = S3Url::object(path)? {
            let object = s3::Reader::open(s3::Object::new(url)?)?;
            let size = object.size();
            return Self::new(path, object, size, passphrase);
        }
        let file = File::open(path).with_context(|| path.display().to_string())?;
        let size = file.metadata()?.len();
        Self::new(path, file, size, passphrase)
    }

    fn new(
        path: &Path,
        mut file: impl Content + 'static,
        size: u64,
        passphrase: Option<&PassphraseFile>,
    ) -> anyhow::Result<Self> {
        let name = path.display();
        let named = |error: OpenError| anyhow!("{name} {error}");
        let encrypted = is_encrypted(&mut file).map_err(named)?;
        let content: Rc<RefCell<dyn Content>> = match (encrypted, passphrase) {
            (false, _) => Rc::new(RefCell::new(file)),
            (true, None) => bail!("{name} is encrypted: add --passphrase-file FILE"),
            (true, Some(passphrase)) => {
                let plaintext = passphrase.encryption()?.decrypt(file);
                Rc::new(RefCell::new(plaintext.map_err(named)?))
            }
        };
        Ok(Self { path: path.into(), size, encrypted, content })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the size of the file or object, in bytes.
    pub(crate) fn size(&self) -> u64 {
        self.size
    }

    pub(crate) fn is_encrypted(&self) -> bool {
        self.encrypted
    }
}

impl Read for InputFile {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.content.borrow_mut().read(buffer)
    }
}

impl Seek for InputFile {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.content.borrow_mut().seek(to)
    }
}
