//! A backup file that is being written, and encrypted on request.
use crate::Encryption;
use age::stream::StreamWriter;
use std::{
    fmt,
    fs::{self, File, OpenOptions},
    io::{self, BufWriter, ErrorKind, Read, Seek, SeekFrom, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

/// A new backup. It has a temporary name until [`Self::keep`], and is deleted if it is dropped
/// before. With encryption, no plaintext reaches the disk.
pub struct OutputFile {
    to: PathBuf,
    temp: TempPath,
    sink: Sink,
    written: u64,
}

enum Sink {
    Plain(BufWriter<File>),
    Encrypted(StreamWriter<File>, Encryption),
}

impl fmt::Debug for OutputFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("OutputFile").field(&self.to).finish()
    }
}

impl OutputFile {
    /// Creates the file that will be named `to`, which must not exist.
    pub fn create(to: &Path, encryption: Option<Encryption>) -> io::Result<Self> {
        let temp = TempPath::beside(to)?;
        if to.exists() {
            let exists = format!("{} exists: name another file, or remove it first", to.display());
            return Err(io::Error::new(ErrorKind::AlreadyExists, exists));
        }
        let file = temp.create()?;
        let sink = match encryption {
            None => Sink::Plain(BufWriter::with_capacity(1 << 20, file)),
            Some(encryption) => Sink::Encrypted(encryption.encrypt(file)?, encryption),
        };
        Ok(Self { to: to.to_owned(), temp, sink, written: 0 })
    }

    /// Returns the length of the plaintext so far, in bytes.
    pub fn written(&self) -> u64 {
        self.written
    }

    /// Discards all but the first `length` bytes of the plaintext.
    pub fn truncate(&mut self, length: u64) -> io::Result<()> {
        match &mut self.sink {
            Sink::Plain(out) => {
                out.seek(SeekFrom::Start(length))?;
                out.get_ref().set_len(length)?;
            }
            // The nonce of a chunk is its position, so overwriting chunks would use a nonce twice.
            // The part that stays is copied into a new file with a new key instead.
            Sink::Encrypted(stream, encryption) => {
                fs::remove_file(&self.temp.path)?;
                let new = encryption.encrypt(self.temp.create()?)?;
                let mut old = std::mem::replace(stream, new).finish()?;
                old.rewind()?;
                let plaintext = encryption
                    .decrypt(old)
                    .map_err(|error| io::Error::other(format!("{} {error}", self.temp.path.display())))?;
                io::copy(&mut plaintext.take(length), stream)?;
            }
        }
        self.written = length;
        Ok(())
    }

    /// Completes and syncs the file, renames it, and syncs the directory. Returns the size of the
    /// file in bytes.
    pub fn keep(mut self) -> io::Result<u64> {
        let file = match self.sink {
            Sink::Plain(out) => out.into_inner().map_err(|e| e.into_error())?,
            Sink::Encrypted(stream, _) => stream.finish()?,
        };
        file.sync_all()?;
        fs::rename(&self.temp.path, &self.to).map_err(naming(&self.to))?;
        self.temp.renamed = true;
        File::open(folder(&self.to))?.sync_all()?;
        Ok(file.metadata()?.len())
    }

    fn writer(&mut self) -> &mut dyn Write {
        match &mut self.sink {
            Sink::Plain(out) => out,
            Sink::Encrypted(stream, _) => stream,
        }
    }
}

impl Write for OutputFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.writer().write(bytes)?;
        self.written += written as u64;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.writer().flush()
    }
}

/// The temporary name of a file, which is deleted on drop unless it was renamed.
struct TempPath {
    path: PathBuf,
    renamed: bool,
}

impl TempPath {
    /// Chooses a name in the same directory as `to`, so that the file can be renamed atomically.
    fn beside(to: &Path) -> io::Result<Self> {
        let name = to.file_name().ok_or_else(|| io::Error::other("--out needs the name of a file"))?;
        let hidden = format!(".{}.{}.part", name.to_string_lossy(), std::process::id());
        Ok(Self { path: folder(to).join(hidden), renamed: false })
    }

    fn create(&self) -> io::Result<File> {
        OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(true)
            .mode(0o600)
            .open(&self.path)
            .map_err(naming(folder(&self.path)))
    }
}

impl Drop for TempPath {
    fn drop(&mut self) {
        if !self.renamed {
            let _ = fs::remove_file(&self.path);
        }
    }
}

/// Returns a function that adds `path` to the message of an error.
fn naming(path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

fn folder(path: &Path) -> &Path {
    path.parent().filter(|p| !p.as_os_str().is_empty()).unwrap_or_else(|| Path::new("."))
}
