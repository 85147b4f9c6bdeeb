//! The servers of one directory: failover between them, and their idle connections.
use crate::{
    connection::Connection,
    failure::{DirectoryFailure, Failure},
    metrics::DirectoryMetrics,
};
use sealane_policy::Directory;
use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::time::Instant;
use tokio_rustls::TlsConnector;

/// How long a server is left alone after it has failed.
pub(crate) const BACKOFF: Duration = Duration::from_secs(10);
/// How long an idle connection may be reused. A firewall may drop an older one without notice.
const MAX_IDLE: Duration = Duration::from_secs(60);

/// Work for a connection that has been prepared. It has to be safe to repeat.
pub(crate) trait Query: Sync {
    type Answer: Send;

    fn run(
        &self,
        directory: &Directory,
        connection: &mut Connection,
    ) -> impl Future<Output = Result<Self::Answer, Failure>> + Send;
}

#[derive(Debug, Default)]
struct ServerState {
    /// When the server may be tried again, if it failed last time.
    retry_at: Option<Instant>,
    /// Why it failed last time, if it did.
    failure: Option<String>,
    /// The idle connections, each with the time of its last use, oldest first.
    idle: Vec<(Connection, Instant)>,
}

/// The pool. It has at most as many connections to a server as the caller runs queries at once.
pub(crate) struct Pool {
    directory: Arc<Directory>,
    tls: TlsConnector,
    metrics: DirectoryMetrics,
    /// One state for each of the directory's servers.
    servers: Vec<Mutex<ServerState>>,
}

fn lock(state: &Mutex<ServerState>) -> MutexGuard<'_, ServerState> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

impl ServerState {
    /// Whether a query may use the server now. After the backoff one query may, and the others keep
    /// away until that has succeeded.
    fn admits(&mut self, timeout: Duration) -> bool {
        let now = Instant::now();
        let admits = self.retry_at.is_none_or(|at| at <= now);
        if admits && self.retry_at.is_some() {
            self.retry_at = Some(now + timeout + BACKOFF);
        }
        admits
    }

    /// Notes that the server has answered, and returns whether it had failed before.
    fn recover(&mut self) -> bool {
        self.failure = None;
        self.retry_at.take().is_some()
    }

    fn take_idle(&mut self) -> Option<Connection> {
        self.idle.retain(|(_, since)| since.elapsed() < MAX_IDLE);
        self.idle.pop().map(|(connection, _)| connection)
    }
}

impl Pool {
    pub(crate) fn new(directory: Arc<Directory>, tls: TlsConnector, metrics: DirectoryMetrics) -> Self {
        Self { servers: directory.servers.iter().map(|_| Mutex::default()).collect(), directory, tls, metrics }
    }

    /// Runs `query` on the first server that works. The failures of servers are logged here, and
    /// end as [`Failure::Down`].
    ///
    /// # Cancel safety
    /// Cancelling closes the connection.
    pub(crate) async fn run<Q: Query>(&self, query: &Q) -> Result<Q::Answer, Failure> {
        let directory = self.directory.name.as_str();
        for (index, server) in self.directory.servers.iter().enumerate() {
            let state = &self.servers[index];
            if !lock(state).admits(self.directory.timeout) {
                continue;
            }
            match self.attempt(index, query).await {
                Err(failure) if failure.is_of_server() => {
                    *lock(state) = ServerState {
                        retry_at: Some(Instant::now() + BACKOFF),
                        failure: Some(failure.to_string()),
                        idle: Vec::new(),
                    };
                    self.metrics.failed(directory, &failure);
                    tracing::warn!(directory, %server, error = %failure, "a directory server failed");
                }
                result => {
                    if lock(state).recover() {
                        tracing::info!(directory, %server, "a directory server answers again");
                    }
                    return result;
                }
            }
        }
        Err(Failure::Down)
    }

    /// Returns the failures of the servers before the first one that works. Those after it are not
    /// tried, so their last failure may be long over.
    pub(crate) fn failures(&self) -> Vec<DirectoryFailure> {
        let servers = self.directory.servers.iter().zip(&self.servers);
        let failures = servers.map_while(|(server, state)| {
            Some(DirectoryFailure {
                cause: lock(state).failure.clone()?,
                directory: self.directory.name.clone(),
                server: Some(server.to_string()),
            })
        });
        failures.collect()
    }

    async fn attempt<Q: Query>(&self, index: usize, query: &Q) -> Result<Q::Answer, Failure> {
        let server = &self.directory.servers[index];
        let state = &self.servers[index];
        let idle = lock(state).take_idle();
        if let Some(connection) = idle {
            match self.run_on(connection, state, query).await {
                // A server may close an idle connection at any moment.
                Err(Failure::Lost(_)) => {}
                result => return result,
            }
        }
        let connection = Connection::open(server, &self.tls, self.directory.timeout).await?;
        self.run_on(connection, state, query).await
    }

    async fn run_on<Q: Query>(
        &self,
        mut connection: Connection,
        state: &Mutex<ServerState>,
        query: &Q,
    ) -> Result<Q::Answer, Failure> {
        connection.prepare(&self.directory).await?;
        let answer = query.run(&self.directory, &mut connection).await?;
        lock(state).idle.push((connection, Instant::now()));
        Ok(answer)
    }
}
