//! Whether a hook works, for `sealane doctor`.
use super::{HookError, Protocol, socket};
use sealane_config::{
    ServiceUrl,
    relay::{HookConfig, PolicyAddress},
};
use std::{
    io,
    sync::{Mutex, PoisonError},
};
use tokio::net::TcpStream;

/// Why the latest call of a hook failed, unless it did not.
#[derive(Debug, Default)]
pub struct LastFailure(Mutex<Option<String>>);

impl LastFailure {
    /// Records the result of a call. A message that was too long for the hook says nothing about it.
    pub(super) fn note<T>(&self, result: &Result<T, HookError>) {
        if !matches!(result, Err(HookError::TooLong)) {
            let failure = result.as_ref().err().map(ToString::to_string);
            *self.0.lock().unwrap_or_else(PoisonError::into_inner) = failure;
        }
    }

    /// Returns the cause as a text for operators, which may quote the hook.
    pub fn cause(&self) -> Option<String> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

/// Opens a connection to a hook, and closes it again. The caller sets the timeout.
pub async fn probe(hook: &HookConfig) -> io::Result<()> {
    fn invalid(why: impl Into<String>) -> io::Error {
        io::Error::new(io::ErrorKind::InvalidInput, why.into())
    }
    let address = match hook.protocol {
        Protocol::Milter => PolicyAddress::Local(hook.url.parse().map_err(invalid)?),
        Protocol::Policy => hook.url.parse().map_err(invalid)?,
        Protocol::Rspamd | Protocol::Json => {
            let url = ServiceUrl::parse(&hook.url).map_err(invalid)?;
            return TcpStream::connect((url.host.trim_matches(['[', ']']), url.port)).await.map(drop);
        }
    };
    match address {
        PolicyAddress::Local(address) => socket::connect(&address).await.map(drop),
        PolicyAddress::Tls(host, port) => TcpStream::connect((host.as_str(), port)).await.map(drop),
    }
}
