//! Makes the DKIM signatures of a small submission while the queue replicates it.
//!
//! The session waits for the signer, so a relay that is short of CPU time accepts mail no faster
//! than it can sign it. The signatures are cached with the body and never stored. If they are
//! missing or do not fit what is sent, delivery signs the message itself.
use super::{Signing, allowance::Allowance, signatures};
use crate::{delivery::prepare::rewrite::may_be_rewritten, lease::Lease};
use bytes::Bytes;
use sealane_dkim::{Reader, Signer};
use sealane_policy::PolicySnapshot;
use sealane_runtime::{
    blocking::MAX_INLINE_BYTES,
    panics::{Scope, contain_sync},
};
use sealane_wire::v1;
use std::{
    hash::{BuildHasher, RandomState},
    sync::{Arc, Once},
    time::Duration,
};
use tokio::{
    runtime::Handle,
    sync::{Semaphore, watch},
    task::{JoinHandle, spawn_blocking},
    time::{Instant, timeout},
};

/// The size of the largest message that is signed early, in bytes.
const MAX_MESSAGE_BYTES: usize = 256 << 10;
/// The number of bytes that are read at once in search of the end of the header.
const HEADER_STEP_BYTES: usize = 2 << 10;
/// How long a session waits for a signing thread, and later for the signatures.
const TIMEOUT: Duration = Duration::from_secs(1);
/// The age above which signatures are made again, because they state their time (`t=`).
const MAX_AGE: Duration = Duration::from_secs(300);
/// The number of allowances. Destinations with the same hash share one.
const ALLOWANCES: u64 = 256;

/// The signer for messages that are being accepted.
#[derive(Debug)]
pub(crate) struct EarlySigner {
    policy: watch::Receiver<Option<Arc<PolicySnapshot>>>,
    signing: Signing,
    /// One permit for each thread that may sign. More would take the cores away from delivery.
    threads: Arc<Semaphore>,
    allowances: Vec<Arc<Allowance>>,
    hasher: RandomState,
}

impl EarlySigner {
    /// Creates a signer that uses as many threads as the current runtime has workers.
    pub(crate) fn new(policy: watch::Receiver<Option<Arc<PolicySnapshot>>>) -> Self {
        let threads = Handle::current().metrics().num_workers();
        Self {
            policy,
            signing: Signing::default(),
            threads: Arc::new(Semaphore::new(threads)),
            allowances: (0..ALLOWANCES).map(|_| Arc::default()).collect(),
            hasher: RandomState::new(),
        }
    }

    /// Returns the work of signing `content`, or `None` if it gets no signature or is better signed
    /// at delivery. `lease` returns the lease that this relay expects to get for the message.
    pub(crate) fn prepare(
        &self,
        submitter: &str,
        content: &Bytes,
        lease: impl FnOnce() -> Option<v1::Lease>,
    ) -> Option<Box<SigningJob>> {
        if submitter.is_empty() || content.len() > MAX_MESSAGE_BYTES {
            return None;
        }
        let policy = self.policy.borrow().clone()?;
        // Bulk mail is expected to wait in the queue.
        if !policy.has_dkim_keys() || policy.is_bulk(submitter) {
            return None;
        }
        let job = || self.job(Lease::try_from(lease()?).ok()?, content.clone(), &policy);
        contain_sync(Scope::Transaction, job).ok()?
    }

    /// Reads the header and chooses the keys, unless the content is unlikely to be sent as it is.
    pub(in crate::delivery) fn job(
        &self,
        lease: Lease,
        mut unread: Bytes,
        policy: &PolicySnapshot,
    ) -> Option<Box<SigningJob>> {
        let is_re_encoded = lease.binary || lease.long_lines;
        if is_re_encoded || lease.is_certified() || may_be_rewritten(&lease, policy) {
            return None;
        }
        let mut reader = Reader::default();
        // This runs on the session's thread, so a long header is left to delivery. That also bounds
        // the authors, which are cached outside the memory budget.
        let size = unread.len();
        let authors = loop {
            reader.push(&unread.split_to(unread.len().min(HEADER_STEP_BYTES)));
            match reader.authors() {
                Some(authors) => break authors.ok()?,
                None if unread.is_empty() || size - unread.len() >= MAX_INLINE_BYTES => {
                    return None;
                }
                None => {}
            }
        };
        let chosen = (self.signing).choose_signers(&lease, Ok(authors.clone()), policy);
        let signers = chosen.ok()??;
        let index = usize::try_from(self.hasher.hash_one(&lease.destination) % ALLOWANCES).ok()?;
        let allowance = self.allowances.get(index)?;
        allowance.spend().then(|| {
            Box::new(SigningJob {
                lease,
                reader,
                unread,
                authors,
                signers,
                revision: policy.cache_key(),
                allowance: allowance.clone(),
                threads: self.threads.clone(),
            })
        })
    }
}

/// A message whose keys are chosen, and whose body is still to be hashed and signed.
#[derive(Debug)]
pub(crate) struct SigningJob {
    lease: Lease,
    reader: Reader,
    unread: Bytes,
    authors: Vec<String>,
    signers: Arc<Vec<Signer>>,
    revision: u64,
    allowance: Arc<Allowance>,
    threads: Arc<Semaphore>,
}

impl SigningJob {
    /// Waits for a signing thread and starts the work, or returns `None` on timeout. Call this
    /// before the enqueue, so that the signatures are ready by the time the message is leased.
    ///
    /// # Cancel safety
    /// Cancelling abandons the job.
    pub(crate) async fn start(self: Box<Self>) -> Option<PendingSignatures> {
        let permit = timeout(TIMEOUT, self.threads.clone().acquire_owned());
        let permit = permit.await.ok()?.ok()?;
        Some(PendingSignatures(spawn_blocking(move || {
            let _permit = permit;
            contain_sync(Scope::Transaction, || self.sign()).ok()?
        })))
    }

    fn sign(mut self) -> Option<Arc<EarlySignatures>> {
        self.reader.push(&self.unread);
        let content = self.reader.finish()?;
        Some(Arc::new(EarlySignatures {
            fields: signatures(&self.lease, &self.signers, &content).ok()?,
            authors: self.authors,
            revision: self.revision,
            signed_at: Instant::now(),
            allowance: self.allowance,
            refund: Once::new(),
        }))
    }
}

/// Signatures that another thread is making.
#[derive(Debug)]
pub(crate) struct PendingSignatures(JoinHandle<Option<Arc<EarlySignatures>>>);

impl PendingSignatures {
    /// Returns the signatures, or `None` if signing failed, panicked or took too long.
    ///
    /// # Cancel safety
    /// Cancelling discards the signatures.
    pub(crate) async fn finish(self) -> Option<Arc<EarlySignatures>> {
        timeout(TIMEOUT, self.0).await.ok()?.ok()?
    }
}

/// The DKIM-Signature fields for a message as the queue stores it.
#[derive(Debug)]
pub(crate) struct EarlySignatures {
    fields: Bytes,
    authors: Vec<String>,
    /// The revision of the policy that the keys come from.
    revision: u64,
    signed_at: Instant,
    allowance: Arc<Allowance>,
    refund: Once,
}

impl EarlySignatures {
    /// Returns the fields if `signing` would sign the stored content with the same keys now.
    pub(super) fn reuse(
        &self,
        signing: &Signing,
        lease: &Lease,
        policy: &PolicySnapshot,
    ) -> Option<Bytes> {
        if self.revision != policy.cache_key() || self.signed_at.elapsed() > MAX_AGE {
            return None;
        }
        // The lease that the queue granted decides who may sign, not the one that was expected.
        let chosen = signing.choose_signers(lease, Ok(self.authors.clone()), policy);
        if !matches!(chosen, Ok(Some(_))) {
            return None;
        }
        self.refund.call_once(|| self.allowance.refund());
        Some(self.fields.clone())
    }
}
