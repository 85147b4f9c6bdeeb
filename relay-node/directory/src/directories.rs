//! The clients of all directories, with the log and the metrics of their look-ups.
use crate::{
    client::{Answered, Client},
    failure::{DirectoryFailure, Failure},
    login::{LoginAnswer, LoginName},
    metrics::DirectoryMetrics,
};
use moka::{policy::EvictionPolicy, sync::Cache};
use rustls::ClientConfig;
use sealane_policy::{
    AcceptedRecipient, Directory, DirectoryAnswer, DirectoryAnswers, DirectoryPaths, DirectoryQuestion, Expansion,
    ListenerRole, Members, PolicySnapshot,
};
use sealane_runtime::{
    blocking,
    server_trust::{Roots, ServerTrust},
};
use sealane_types::{Mailbox, Reply};
use std::{fmt, net::IpAddr, sync::Arc, time::Duration};
use tokio::time::{Instant, timeout_at};

/// Maximum number of directories, and of their versions, that keep their connections and caches.
const MAX_CLIENTS: u64 = 256;
/// How long an unused client is kept. A changed document has left it behind, most likely.
const MAX_UNUSED: Duration = Duration::from_secs(3600);
/// The time for all look-ups of one recipient. A client waits five minutes for the reply to RCPT
/// (RFC 5321 section 4.5.3.2.3).
const EXPANSION_DEADLINE: Duration = Duration::from_secs(60);
/// The work of expanding one address, in bytes of linear work.
const ADDRESS_BYTES: usize = 256;

/// A directory cannot answer now. The cause has been logged and counted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the directory is unavailable")]
pub struct Unavailable;

/// Why a recipient was not expanded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NotExpanded {
    /// A directory cannot answer now.
    Unavailable,
    /// The answers show that the recipient can get no mail, as this reply says.
    Refused(Reply),
}

/// The access to all directories. There is one per process.
pub struct Directories {
    /// The CAs for directories that name none.
    roots: Roots,
    metrics: DirectoryMetrics,
    /// The key is the whole document, so any change to it starts with empty caches.
    clients: Cache<Arc<Directory>, Arc<Client>>,
}

impl fmt::Debug for Directories {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Directories").finish_non_exhaustive()
    }
}

impl Default for Directories {
    /// Trusts only the CAs that documents name, and publishes no metrics.
    fn default() -> Self {
        Self::new(Roots::default(), DirectoryMetrics::default())
    }
}

impl Directories {
    /// Trusts `roots` for each directory that has no `tls.rootsPem`.
    pub fn new(roots: impl Into<Roots>, metrics: DirectoryMetrics) -> Self {
        let clients = Cache::builder().max_capacity(MAX_CLIENTS);
        let clients = clients.eviction_policy(EvictionPolicy::lru());
        Self { roots: roots.into(), metrics, clients: clients.time_to_idle(MAX_UNUSED).build() }
    }

    /// Returns the mailboxes that get the mail for a recipient, and the addresses on the way to them.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub async fn expand(
        &self,
        policy: &PolicySnapshot,
        role: ListenerRole,
        recipient: &AcceptedRecipient,
    ) -> Result<(Vec<Mailbox>, DirectoryPaths), NotExpanded> {
        let deadline = Instant::now() + EXPANSION_DEADLINE;
        let mut answers = DirectoryAnswers::new();
        let mut addresses = recipient.mailboxes.len();
        loop {
            let expanding = || policy.expand_recipient(role, recipient, &answers);
            let expansion = blocking::if_large(addresses * ADDRESS_BYTES, expanding);
            let questions = match expansion.map_err(NotExpanded::Refused)? {
                Expansion::Needs(questions) => questions,
                Expansion::Done { mailboxes, paths } => return Ok((mailboxes, paths)),
            };
            for question in questions {
                let asked = timeout_at(deadline, self.recipient(policy, &question)).await;
                let Ok(Ok(answer)) = asked else {
                    return Err(NotExpanded::Unavailable);
                };
                if let DirectoryAnswer::Listed(listing) = &answer {
                    addresses += listing.address_count();
                }
                answers.insert(question, answer);
            }
        }
    }

    /// Expands a recipient that the cluster has added. As for a submission, the mailbox server judges an
    /// address that the directory does not know.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub async fn members(&self, policy: &PolicySnapshot, named: &Mailbox) -> Result<Members, NotExpanded> {
        let recipient = AcceptedRecipient { named: named.clone(), mailboxes: vec![named.clone()] };
        let expanded = self.expand(policy, ListenerRole::Submission, &recipient);
        let (mailboxes, paths) = expanded.await?;
        let work = mailboxes.len() * ADDRESS_BYTES;
        Ok(blocking::if_large(work, || policy.members(named, mailboxes, &paths)))
    }

    /// Caches an answer as if a server had given it, so that a test needs none.
    #[cfg(feature = "testing")]
    pub fn assume(&self, policy: &PolicySnapshot, question: &DirectoryQuestion, answer: &DirectoryAnswer) {
        if let Ok(client) = self.client(policy, &question.directory) {
            client.remember(&question.address, answer);
        }
    }

    /// Looks up the recipients behind an address.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub async fn recipient(
        &self,
        policy: &PolicySnapshot,
        question: &DirectoryQuestion,
    ) -> Result<DirectoryAnswer, Unavailable> {
        let directory = &question.directory;
        let asking = async { self.client(policy, directory)?.recipient(question).await };
        self.record(directory, "recipient", asking.await, |answer| match answer {
            DirectoryAnswer::Listed(_) | DirectoryAnswer::Exists => "found",
            DirectoryAnswer::Unknown => "unknown",
            DirectoryAnswer::TooLarge => "rejected",
        })
    }

    /// Verifies the password of a client at `from` in the directory of this name. The caller throttles
    /// failures.
    ///
    /// # Cancel safety
    /// Cancel safe, although the directory may still count the attempt.
    pub async fn log_in(
        &self,
        policy: &PolicySnapshot,
        directory: &str,
        name: &LoginName,
        password: &[u8],
        from: IpAddr,
    ) -> Result<LoginAnswer, Unavailable> {
        let asking = async { self.client(policy, directory)?.log_in(name, password, from).await };
        let answered = asking.await;
        let is_timed_out = matches!(answered, Err(Failure::LoginTimeout { .. }));
        let result = self.record(directory, "login", answered, |answer| match answer {
            LoginAnswer::Accepted(_) => "found",
            LoginAnswer::Unknown => "unknown",
            LoginAnswer::Rejected(_) => "rejected",
            LoginAnswer::TimedOut => "failed",
        });
        if is_timed_out {
            return Ok(LoginAnswer::TimedOut);
        }
        result
    }

    /// Returns what failed in the latest attempts to use the directories of `policy`, sorted by
    /// directory. It asks no server, so a directory that has not been used has no failure.
    pub fn failures(&self, policy: &PolicySnapshot) -> Vec<DirectoryFailure> {
        let mut all = Vec::new();
        for (directory, client) in &self.clients {
            if policy.directories().get(&directory.name) == Some(&*directory) {
                all.extend(client.failures(&directory.name));
            }
        }
        all.sort_by(|a, b| a.directory.cmp(&b.directory));
        all
    }

    fn client(&self, policy: &PolicySnapshot, name: &str) -> Result<Arc<Client>, Failure> {
        let directory = policy.directories().get(name).ok_or(Failure::Missing)?;
        Ok(self.clients.get_with_by_ref(directory, || {
            let tls = self.tls(directory).into();
            let metrics = self.metrics.clone();
            Arc::new(Client::new(directory.clone(), tls, metrics))
        }))
    }

    fn tls(&self, directory: &Directory) -> Arc<ClientConfig> {
        let identity = directory.server_identity.as_ref();
        ServerTrust::of_document(&directory.roots_pem, identity, &self.roots).client_config()
    }

    fn record<T>(
        &self,
        directory: &str,
        kind: &'static str,
        answered: Result<Answered<T>, Failure>,
        label: impl Fn(&T) -> &'static str,
    ) -> Result<T, Unavailable> {
        let (label, result) = match answered {
            Ok(Answered::FromCache(answer)) => ("cached", Ok(answer)),
            Ok(Answered::ByServer(answer)) => (label(&answer), Ok(answer)),
            // The pool has reported each server.
            Err(Failure::Down) => ("failed", Err(Unavailable)),
            Err(failure) => {
                self.metrics.failed(directory, &failure);
                tracing::warn!(directory, kind, error = %failure, "a directory look-up failed");
                ("failed", Err(Unavailable))
            }
        };
        self.metrics.looked_up(directory, kind, label);
        result
    }
}
