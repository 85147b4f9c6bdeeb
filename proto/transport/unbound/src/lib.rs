//! A safe, asynchronous binding to the DNSSEC validator of libunbound.
//!
//! ```text
//!  Context::resolve ──► libunbound's thread ──► one forwarder, by UDP
//!         ▲                     │
//!         └── Context::dispatch ◄┘
//! ```
//!
//! The library is the system's and is loaded at run time, so that it gets the distribution's
//! security updates, and so that a program still starts where it is missing. This crate exists
//! because no maintained binding is published. It holds all unsafe code of the workspace, in
//! `ffi.rs`, and it knows nothing of mail or of DNS messages.
mod ffi;

use std::{ffi::CString, io, net::SocketAddrV4, sync::Arc};
use tokio::sync::{Semaphore, oneshot};

/// The file name under which the library is loaded.
pub const LIBRARY: &str = "libunbound.so.8";

/// The maximum number of unfinished queries. libunbound sets no limit of its own.
const MAX_PENDING_QUERIES: usize = 4096;

/// A failure to create a context or to resolve a name.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The library is not installed, or lacks a function.
    #[error("{0}")]
    NotInstalled(String),
    /// The library returned an error.
    #[error("libunbound: {operation}: {reason}")]
    Failed {
        /// The operation that failed.
        operation: String,
        /// The library's description of the error code.
        reason: String,
    },
    /// Too many queries are unfinished.
    #[error("more than {MAX_PENDING_QUERIES} DNSSEC queries are pending")]
    Overloaded,
    /// The socket on which the library announces its results failed.
    #[error("libunbound: {0}")]
    Io(#[from] io::Error),
}

/// The security status of a response (RFC 4035 section 4.3).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Security {
    /// Every record, or the denial of existence, has a chain of trust to a trust anchor.
    Secure,
    /// A part of the response is provably unsigned. Failures such as SERVFAIL have this status too.
    Insecure,
    /// The response should be signed, and does not validate for this reason.
    Bogus(String),
}

/// The result of a query.
#[derive(Debug)]
pub struct Response {
    /// The DNS message in wire format, with the whole CNAME chain.
    pub message: Vec<u8>,
    /// The DNSSEC status of the message as a whole.
    pub security: Security,
}

/// The settings of a [`Context`].
#[derive(Debug)]
pub struct Config {
    /// The recursive resolver that gets all queries. No other host is contacted.
    pub forwarder: SocketAddrV4,
    /// DNSKEY or DS records, each as a line of a zone file.
    pub trust_anchors: Vec<String>,
    /// Names and values from unbound.conf(5), such as `("domain-insecure", "lan")`.
    pub options: Vec<(&'static str, String)>,
    /// Built-in local zones, such as `test.`, whose names are forwarded like all others.
    pub forwarded_local_zones: &'static [&'static str],
}

/// A validator with its caches and its thread.
#[derive(Debug)]
pub struct Context {
    raw: ffi::RawContext,
    pending: Arc<Semaphore>,
}

impl Context {
    /// Loads the library and applies the settings. The thread starts with the first query.
    pub fn new(config: &Config) -> Result<Self, Error> {
        Ok(Self { raw: ffi::RawContext::new(config)?, pending: Arc::new(Semaphore::new(MAX_PENDING_QUERIES)) })
    }

    /// Looks up and validates the records of class IN at `name`, which is in presentation format.
    /// It completes only while [`Self::dispatch`] runs.
    ///
    /// # Cancel safety
    /// The query goes on in the library, which caches its result.
    pub async fn resolve(&self, name: &str, record_type: u16) -> Result<Response, Error> {
        let permit = self.pending.clone().try_acquire_owned();
        let permit = permit.map_err(|_| Error::Overloaded)?;
        let (sender, receiver) = oneshot::channel();
        let on_result = Box::new(move |result| {
            drop(permit);
            let _ = sender.send(result);
        });
        self.raw.submit(&c_string(name)?, record_type, on_result)?;
        receiver.await.map_err(io::Error::other)?
    }

    /// Hands the library's results to the callers of [`Self::resolve`]. It returns only on failure.
    ///
    /// # Cancel safety
    /// Results stay in the library until this is called again.
    pub async fn dispatch(&self) -> Result<std::convert::Infallible, Error> {
        let results = self.raw.result_fd()?;
        loop {
            // Readiness is cleared first, so that a result that arrives meanwhile is not missed.
            results.readable().await?.clear_ready();
            self.raw.process_results()?;
        }
    }
}

fn c_string(text: &str) -> Result<CString, Error> {
    CString::new(text).map_err(|e| Error::Failed { operation: format!("{text:?}"), reason: e.to_string() })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use std::{
        net::{Ipv4Addr, UdpSocket},
        pin::pin,
        task::{self, Poll, Waker},
    };

    /// A configuration whose forwarder never answers.
    fn config() -> (Config, UdpSocket) {
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let port = socket.local_addr().unwrap().port();
        let config = Config {
            forwarder: SocketAddrV4::new(Ipv4Addr::LOCALHOST, port),
            trust_anchors: Vec::new(),
            options: Vec::new(),
            forwarded_local_zones: &["test."],
        };
        (config, socket)
    }

    #[tokio::test]
    async fn a_result_reaches_its_caller() {
        let context = Context::new(&config().0).unwrap();
        let (valid, invalid) = tokio::select! {
            ended = context.dispatch() => panic!("{ended:?}"),
            results = async {
                (context.resolve("localhost.", 1).await, context.resolve("a..b.", 1).await)
            } => results,
        };
        let valid = valid.unwrap();
        assert_eq!(valid.security, Security::Insecure);
        assert!(valid.message.windows(4).any(|w| w == [127, 0, 0, 1]));
        assert!(matches!(invalid, Err(Error::Failed { .. })), "{invalid:?}");
    }

    #[test]
    fn a_wrong_setting_is_refused_at_once() {
        let mut option = config().0;
        let mut anchor = config().0;
        option.options.push(("no-such-option", "yes".to_owned()));
        anchor.trust_anchors.push(". IN DNSKEY wrong".to_owned());
        let error = Context::new(&option).unwrap_err().to_string();
        assert!(error.contains("no-such-option"), "{error}");
        assert!(Context::new(&anchor).is_err());
    }

    #[test]
    fn abandoned_queries_count_towards_the_limit() {
        let (config, _forwarder) = config();
        let context = Context::new(&config).unwrap();
        let start = || {
            let query = pin!(context.resolve("silent.test.", 1));
            query.poll(&mut task::Context::from_waker(Waker::noop()))
        };
        assert!((0..MAX_PENDING_QUERIES).all(|_| start().is_pending()));
        assert!(matches!(start(), Poll::Ready(Err(Error::Overloaded))));
    }
}
