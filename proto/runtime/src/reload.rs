//! Reloads certificates while a process runs.
//!
//! ```text
//!  files ── read every few seconds ──► validated together ──► used for all new handshakes
//!                                         └ invalid ──► the old ones stay; logged once, counted
//! ```
//!
//! Changes are detected by content, not by modification time, because Kubernetes updates the files
//! by swapping a symbolic link. Open connections keep the certificates that they began with.
use crate::{blocking, pem::PemFile};
use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{counter::Counter, family::Family, gauge::Gauge},
};
use sha2::{Digest, Sha256};
use std::{
    fmt,
    path::PathBuf,
    sync::{Arc, Mutex, PoisonError, RwLock},
    time::Duration,
};

/// The interval at which certificate files are checked for changes.
pub const POLL_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct CertificateLabel {
    certificate: &'static str,
}

crate::metric_set! {
    /// The metrics for a process's certificates. Clones are cheap and share the values.
    #[derive(Debug, Clone)]
    pub struct CertificateMetrics {
        /// When the certificate in use ends, seconds since the epoch; of a CA bundle the first to end
        "sealane_certificate_not_after_seconds" => not_after: Family<CertificateLabel, Gauge>,
        /// Times that changed certificate files were taken into use
        "sealane_certificate_reloads" => reloads: Family<CertificateLabel, Counter>,
        /// Looks at certificate files that could not be used: the old ones stay in use
        "sealane_certificate_reload_failures" => failures: Family<CertificateLabel, Counter>,
    }
}

impl CertificateMetrics {
    /// Returns the expiry time of the named certificate in seconds since 1970, or 0 if there is
    /// none.
    pub fn not_after(&self, certificate: &'static str) -> i64 {
        self.not_after.get_or_create(&CertificateLabel { certificate }).get()
    }

    /// Returns the numbers of successful and failed reloads of the named certificate.
    pub fn reload_counts(&self, certificate: &'static str) -> (u64, u64) {
        let label = CertificateLabel { certificate };
        (self.reloads.get_or_create(&label).get(), self.failures.get_or_create(&label).get())
    }

    fn show(&self, ends: Vec<(&'static str, i64)>) {
        for (certificate, end) in ends {
            self.not_after.get_or_create(&CertificateLabel { certificate }).set(end);
        }
    }
}

/// A value that is built from certificate files, such as a TLS configuration.
pub trait Certified: Send + Sync + 'static {
    /// Returns the metric label and expiry time (seconds since 1970) of each certificate in it.
    fn ends(&self) -> Vec<(&'static str, i64)>;

    /// Whether all content of the files was usable. If not, they are validated again at every
    /// check, even if they are unchanged.
    fn is_whole(&self) -> bool {
        true
    }
}

/// A function that validates the files and builds a value. It also gets the value in use, if any.
type Validator<T> = Box<dyn Fn(&[PemFile], Option<&T>) -> anyhow::Result<T> + Send + Sync>;

/// The result of checking the files for changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReloadOutcome {
    /// The files are unchanged.
    Same,
    /// The files changed, and the new content is now in use.
    Renewed,
    /// The files are invalid, so the old content stays in use.
    Refused,
}

#[derive(Debug)]
struct FileDigests {
    /// The hash of the files that are in use.
    digest: [u8; 32],
    /// The hash of the last invalid files, so that the error is logged only once.
    refused: Option<[u8; 32]>,
}

/// A value that is rebuilt whenever its certificate files change.
pub struct Live<T> {
    name: &'static str,
    files: Vec<PathBuf>,
    validate: Validator<T>,
    current: RwLock<Arc<T>>,
    digests: Mutex<FileDigests>,
    figures: CertificateMetrics,
}

impl<T> fmt::Debug for Live<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Live({} of {:?})", self.name, self.files)
    }
}

impl<T: Certified> Live<T> {
    /// Reads the files and builds the first value. `validate` gets the files in order and, on a
    /// reload, the value that is being replaced.
    pub fn load(
        name: &'static str,
        files: Vec<PathBuf>,
        figures: CertificateMetrics,
        validate: impl Fn(&[PemFile], Option<&T>) -> anyhow::Result<T> + Send + Sync + 'static,
    ) -> anyhow::Result<Arc<Self>> {
        let (read, digest) = read(&files);
        let first = validate(&read, None)?;
        figures.show(first.ends());
        // Create both counters now, so that they are exported as 0.
        let _none_yet = figures.reload_counts(name);
        Ok(Arc::new(Self {
            name,
            files,
            validate: Box::new(validate),
            current: RwLock::new(Arc::new(first)),
            digests: Mutex::new(FileDigests { digest, refused: None }),
            figures,
        }))
    }

    /// Returns the current value. Call it for every handshake, to pick up renewals.
    pub fn current(&self) -> Arc<T> {
        let current = self.current.read();
        current.unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns the metrics that this value reports to.
    pub fn figures(&self) -> &CertificateMetrics {
        &self.figures
    }

    /// Reads the files, and switches to them if they have changed and are valid. Blocks.
    pub fn reload(&self) -> ReloadOutcome {
        let mut digests = self.digests.lock().unwrap_or_else(PoisonError::into_inner);
        let (files, digest) = read(&self.files);
        if digest == digests.digest && self.current().is_whole() {
            digests.refused = None;
            return ReloadOutcome::Same;
        }
        // Retry files that were refused before: a certificate may have become valid since then.
        let next = match (self.validate)(&files, Some(&*self.current())) {
            Ok(next) => next,
            Err(e) => return self.refuse(&mut digests, digest, &format!("{e:#}")),
        };
        let ends = next.ends();
        tracing::info!(
            certificate = self.name,
            not_after = ?ends,
            "certificate files changed: every handshake from now on is with the new ones"
        );
        *self.current.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(next);
        *digests = FileDigests { digest, refused: None };
        self.figures.show(ends);
        let label = CertificateLabel { certificate: self.name };
        self.figures.reloads.get_or_create(&label).inc();
        ReloadOutcome::Renewed
    }

    /// Switches to a value that does not come from files. This is for a `Live` that has none.
    pub fn replace(&self, next: T) {
        self.figures.show(next.ends());
        *self.current.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(next);
    }

    fn refuse(&self, digests: &mut FileDigests, refused: [u8; 32], why: &str) -> ReloadOutcome {
        let label = CertificateLabel { certificate: self.name };
        self.figures.failures.get_or_create(&label).inc();
        if digests.refused.as_ref() != Some(&refused) {
            tracing::error!(
                certificate = self.name,
                files = ?self.files,
                error = why,
                "certificate files changed and cannot be used: the old ones stay in use. Mend the files; \
                 they are looked at every few seconds"
            );
            digests.refused = Some(refused);
        }
        ReloadOutcome::Refused
    }

    /// Polls the files for changes, and never returns.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub async fn keep(self: Arc<Self>) {
        self.poll_files(POLL_INTERVAL).await;
    }

    async fn poll_files(self: Arc<Self>, every: Duration) {
        loop {
            tokio::time::sleep(every).await;
            let live = self.clone();
            if let Err(e) = blocking::run(move || live.reload()).await {
                tracing::error!(certificate = self.name, error = %e, "certificate files were not looked at");
            }
        }
    }
}

/// Reads the files and hashes their content. A read error is kept in its file, for `validate` to see.
fn read(files: &[PathBuf]) -> (Vec<PemFile>, [u8; 32]) {
    let mut digest = Sha256::new();
    let mut all = Vec::with_capacity(files.len());
    for path in files {
        let file = PemFile::read_or_fault(path);
        for part in [file.bytes(), file.fault().unwrap_or_default().as_bytes()] {
            digest.update((part.len() as u64).to_le_bytes());
            digest.update(part);
        }
        all.push(file);
    }
    (all, digest.finalize().into())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use std::{fs, os::unix::fs::symlink, path::Path};

    /// A fake certificate, whose file contains just its expiry time.
    #[derive(Debug)]
    struct Ends(i64);
    impl Certified for Ends {
        fn ends(&self) -> Vec<(&'static str, i64)> {
            vec![("public", self.0)]
        }
    }

    fn live(file: &Path) -> Arc<Live<Ends>> {
        let validate = |files: &[PemFile], old: Option<&Ends>| {
            let text = std::str::from_utf8(files[0].bytes())?;
            let end: i64 = text.trim().parse()?;
            anyhow::ensure!(old.is_none_or(|o| o.0 <= end), "older");
            Ok(Ends(end))
        };
        let files = vec![file.to_owned()];
        Live::load("public", files, CertificateMetrics::default(), validate).unwrap()
    }

    #[test]
    fn a_link_that_is_swapped_is_a_change_and_the_same_contents_are_none() {
        let folder = tempfile::tempdir().unwrap();
        let at = |name: &str| folder.path().join(name);
        for (version, end) in [("..1", "5"), ("..2", "5"), ("..3", "8")] {
            fs::create_dir(at(version)).unwrap();
            fs::write(at(version).join("tls.crt"), end).unwrap();
        }
        let swap = |to: &str| {
            symlink(to, at("..data_tmp")).unwrap();
            fs::rename(at("..data_tmp"), at("..data")).unwrap();
        };
        swap("..1");
        symlink("..data/tls.crt", at("tls.crt")).unwrap();
        let live = live(&at("tls.crt"));
        assert_eq!(live.figures().not_after("public"), 5);
        swap("..2");
        assert_eq!(live.reload(), ReloadOutcome::Same);
        swap("..3");
        assert_eq!(live.reload(), ReloadOutcome::Renewed);
        assert_eq!(live.reload(), ReloadOutcome::Same);
        assert_eq!((live.current().0, live.figures().not_after("public")), (8, 8));
        assert_eq!(live.figures().reload_counts("public"), (1, 0));
    }

    #[test]
    fn invalid_or_missing_files_leave_the_old_value_in_use() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("tls.crt");
        fs::write(&file, "5").unwrap();
        let live = live(&file);
        let held = live.current();
        for bad in ["", "half", "4"] {
            fs::write(&file, bad).unwrap();
            assert_eq!(live.reload(), ReloadOutcome::Refused, "{bad:?}");
            assert_eq!(live.current().0, 5);
        }
        fs::remove_file(&file).unwrap();
        assert_eq!(live.reload(), ReloadOutcome::Refused);
        assert_eq!(live.figures().reload_counts("public"), (0, 4));
        fs::write(&file, "5").unwrap();
        assert_eq!(live.reload(), ReloadOutcome::Same);
        fs::write(&file, "6").unwrap();
        assert_eq!(live.reload(), ReloadOutcome::Renewed);
        assert_eq!((live.current().0, held.0), (6, 5), "who holds it goes on");
    }

    #[tokio::test]
    async fn files_are_polled_repeatedly() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("tls.crt");
        fs::write(&file, "5").unwrap();
        let live = live(&file);
        let keeping = tokio::spawn(live.clone().poll_files(Duration::from_millis(5)));
        for end in [6, 7] {
            fs::write(&file, end.to_string()).unwrap();
            let renewed = async {
                while live.current().0 != end {
                    tokio::time::sleep(Duration::from_millis(5)).await;
                }
            };
            let in_time = tokio::time::timeout(Duration::from_secs(20), renewed);
            in_time.await.unwrap();
        }
        keeping.abort();
    }
}
