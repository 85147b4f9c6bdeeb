//! The spool service. It has a task for each caller (`requests`), and one that submits messages (`delivery`).
//!
//! With an invalid configuration, it only keeps the mail of the callers that are waiting, and then fails. systemd starts it
//! again, and the first service with a valid configuration composes that mail.
mod admission;
mod delivery;
mod notices;
mod requests;

use crate::{
    config::{Config, Limits},
    envelope::{Refusal, SpoolId, Uid, User},
    failure::{Exit, Failure},
    spool::{SharedSpool, Spool},
};
use notices::Notices;
use std::{
    collections::HashMap,
    io,
    os::{fd::AsFd, unix},
    path::Path,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};
use tokio::{
    net::{UnixListener, UnixStream},
    sync::{Notify, Semaphore},
    task::JoinSet,
};

/// The number of an account's requests that are served at once. Each may hold a message in memory.
const ACTIVE_PER_USER: usize = 2;
/// Maximum number of an account's connections. Further ones are closed, and `sendmail` exits with 75.
const MAX_CONNECTIONS_PER_USER: usize = 512;
/// The pause after `accept` has failed, as it does while no file descriptor is free.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// How long a service with an invalid configuration accepts callers.
const UNCONFIGURED_LIFETIME: Duration = Duration::from_secs(1);

/// What the tasks share.
#[derive(Debug)]
struct Service {
    config: Result<Arc<Config>, Failure>,
    limits: Limits,
    spool: SharedSpool,
    notices: Mutex<Notices>,
    /// Tells the delivery task that a message or a notice may have become due.
    wake: Notify,
}

impl Service {
    fn new(config: Result<Config, Failure>, folder: &Path) -> io::Result<Self> {
        let limits = config.as_ref().map_or_else(|_| Limits::default(), |config| config.limits);
        let now = Instant::now();
        let spool = Spool::open(folder, limits, now)?;
        let notices = Notices::restore(&spool.saved_notices(), now, jiff::Timestamp::now());
        let (spool, notices) = (SharedSpool::new(spool), Mutex::new(notices));
        Ok(Self { config: config.map(Arc::new), limits, spool, notices, wake: Notify::new() })
    }

    /// Returns the configuration. Only root learns why it is invalid, because that may quote a password.
    fn config_for(&self, caller: Uid) -> Result<Arc<Config>, Failure> {
        let concealed = || Exit::Config.because("sendmail.yaml is invalid: mailq tells root why");
        self.config.clone().map_err(|why| if caller == Uid::ROOT { why } else { concealed() })
    }

    /// Writes what root has not been told to the spool, if that has changed.
    async fn save_notices(&self) {
        let saved = self.notices().save(Instant::now(), jiff::Timestamp::now());
        if let Some(saved) = saved
            && let Err(error) = self.spool.with(move |spool| spool.save_notices(&saved)).await
        {
            tracing::error!(%error, "the refusals of which root has not been told would not survive a restart");
        }
    }

    fn notices(&self) -> MutexGuard<'_, Notices> {
        self.notices.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Logs the refusals of a message, and has root told of them. It has no `id` if it is lost.
    fn report(&self, owner: &User, id: Option<SpoolId>, refusals: &[Refusal]) {
        for Refusal { recipient, reply } in refusals {
            tracing::error!(
                id = id.map(tracing::field::display),
                uid = owner.uid.0,
                recipient,
                reply,
                "message refused"
            );
        }
        if !refusals.is_empty() {
            self.notices().add(owner, id, refusals, Instant::now());
            self.wake.notify_one();
        }
    }
}

/// Serves the listening socket on standard input until SIGTERM or SIGINT.
pub(crate) async fn run(config: Result<Config, Failure>, folder: &Path) -> Result<(), Failure> {
    let stop = sealane_runtime::shutdown::token();
    let log = tracing_subscriber::fmt().with_writer(io::stderr);
    log.with_ansi(false).with_target(false).without_time().init();
    let opened = inherited_listener()
        .map_err(|error| Exit::Usage.because(format!("standard input must be a listening Unix socket: {error}")));
    let listener = opened.map_err(|failure| config.as_ref().err().cloned().unwrap_or(failure))?;
    let service =
        Service::new(config, folder).map_err(|error| Exit::IoErr.because(format!("{}: {error}", folder.display())));
    let service = Arc::new(service?);
    let delivery = tokio::spawn({
        let (service, stop) = (service.clone(), stop.clone());
        async move {
            if let Ok(config) = &service.config {
                admission::compose_postponed(&service).await;
                delivery::run(&service, config).await;
            } else {
                tokio::time::sleep(UNCONFIGURED_LIFETIME).await;
                stop.cancel();
            }
        }
    });
    let mut callers = JoinSet::new();
    let mut turns = Turns::default();
    loop {
        tokio::select! {
            () = stop.cancelled() => break,
            Some(_) = callers.join_next() => {}
            accepted = listener.accept() => match accepted.and_then(|(stream, _)| identify(stream)) {
                Ok((stream, uid)) => {
                    if let Some(turn) = turns.join(uid) {
                        callers.spawn(requests::serve(service.clone(), stream, uid, turn));
                    }
                }
                Err(error) => {
                    tracing::warn!(%error, "a connection cannot be accepted");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            },
        }
    }
    // Callers that have been accepted get their replies. Later ones wait in systemd's socket for the next service.
    let _ = tokio::time::timeout(service.limits.timeout.0, callers.join_all()).await;
    // An attempt that ends here is repeated, which `deduplicate` makes harmless.
    delivery.abort();
    let _ = delivery.await;
    service.save_notices().await;
    service.config.clone().map(drop)
}

/// Takes the socket of `StandardInput=socket`. The one that `LISTEN_FDS` names could be had only with unsafe code.
fn inherited_listener() -> io::Result<UnixListener> {
    let listener = unix::net::UnixListener::from(io::stdin().as_fd().try_clone_to_owned()?);
    listener.local_addr()?;
    listener.set_nonblocking(true)?;
    UnixListener::from_std(listener)
}

fn identify(stream: UnixStream) -> io::Result<(UnixStream, Uid)> {
    let uid = Uid(stream.peer_cred()?.uid());
    Ok((stream, uid))
}

/// A semaphore for each account that has connections, so that an account can keep only itself waiting.
#[derive(Debug, Default)]
struct Turns(HashMap<Uid, Arc<Semaphore>>);

impl Turns {
    /// Returns the semaphore for a new connection, or `None` if the account has too many.
    fn join(&mut self, uid: Uid) -> Option<Arc<Semaphore>> {
        // Each connection holds one reference, and the map holds another.
        self.0.retain(|_, turn| Arc::strong_count(turn) > 1);
        let new = || Arc::new(Semaphore::new(ACTIVE_PER_USER));
        let turn = self.0.entry(uid).or_insert_with(new);
        (Arc::strong_count(turn) <= MAX_CONNECTIONS_PER_USER).then(|| turn.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_account_with_too_many_connections_locks_out_only_itself() {
        let mut turns = Turns::default();
        let joined = (0..1000).filter_map(|_| turns.join(Uid(1000)));
        let mut held: Vec<_> = joined.collect();
        assert_eq!(held.len(), MAX_CONNECTIONS_PER_USER);
        assert!(turns.join(Uid(1001)).is_some());
        held.pop();
        assert!(turns.join(Uid(1000)).is_some());
    }
}
