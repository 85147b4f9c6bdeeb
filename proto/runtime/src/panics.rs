//! Panic handling: a panic aborts the process, unless it happens in a containment scope.
//!
//! After a panic nobody knows whether shared state still holds its invariants, so by default the
//! process aborts and is restarted. Work on one message is different: its input comes from anybody,
//! and its state is its own. That work runs in [`contain`], which turns a panic into an error.
//!
//! A scope marks its thread for the length of each poll. [`crate::blocking::run`] carries the mark
//! over to its work, but a task that is spawned inside a scope is outside of it.
//!
//! Code in a scope must release what it holds in `Drop`, and a mutex that it locks must be usable
//! when poisoned.
use prometheus_client::{
    metrics::{counter::Counter, family::Family},
    registry::Registry,
};
use std::{
    any::Any,
    cell::Cell,
    future::poll_fn,
    panic::{self, AssertUnwindSafe},
    pin::Pin,
    sync::LazyLock,
    task::Poll,
};

thread_local! {
    static IS_CONTAINED: Cell<bool> = const { Cell::new(false) };
}

/// The counters of contained panics, by scope. They are global, like the panic hook.
static PANICS: LazyLock<Family<[(&str, &str); 1], Counter>> = LazyLock::new(Family::default);

/// The work that a contained panic fails, as the log and the metric name it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// A client's connection outside of a transaction, or a connection to a web server.
    Connection,
    /// The acceptance of a message, with its checks.
    Transaction,
    /// A delivery attempt or a call-out.
    Delivery,
    /// Reading or writing a TLS report, or answering a request for revocation lists.
    Report,
}

impl Scope {
    const ALL: [Self; 4] = [Self::Connection, Self::Transaction, Self::Delivery, Self::Report];

    fn as_str(self) -> &'static str {
        match self {
            Self::Connection => "connection",
            Self::Transaction => "transaction",
            Self::Delivery => "delivery",
            Self::Report => "report",
        }
    }

    fn counter(self) -> Counter {
        PANICS.get_or_create(&[("scope", self.as_str())]).clone()
    }
}

/// The work panicked. That has been logged and counted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("internal error")]
pub struct Panicked;

/// Makes every panic outside of a containment scope abort the process. Each `main` calls this first.
pub fn abort_unless_contained() {
    let print = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        print(info);
        if !is_contained() {
            std::process::abort();
        }
    }));
}

/// Registers the counter of contained panics.
pub fn register(registry: &mut Registry) {
    // Create each series at 0, because Prometheus sees no increase in one that first appears at 1.
    for scope in Scope::ALL {
        scope.counter();
    }
    let help = "Panics that failed one message or connection, by scope";
    registry.register("sealane_contained_panics", help, PANICS.clone());
}

/// Runs `work` in a containment scope.
pub fn contain_sync<T>(scope: Scope, work: impl FnOnce() -> T) -> Result<T, Panicked> {
    catch(work).map_err(|payload| {
        let formatted = payload.downcast_ref::<String>().map(String::as_str);
        let panic = formatted.or_else(|| payload.downcast_ref::<&str>().copied());
        scope.counter().inc();
        tracing::error!(scope = scope.as_str(), panic, "panic contained");
        Panicked
    })
}

/// Polls `work` in a containment scope. It is passed pinned, so that the caller's future does not
/// need room for it twice.
///
/// # Cancel safety
/// Cancel safe if `work` is.
pub async fn contain<F: Future + Unpin>(scope: Scope, mut work: F) -> Result<F::Output, Panicked> {
    poll_fn(|cx| match contain_sync(scope, || Pin::new(&mut work).poll(cx)) {
        Ok(poll) => poll.map(Ok),
        Err(panicked) => Poll::Ready(Err(panicked)),
    })
    .await
}

pub(crate) fn is_contained() -> bool {
    IS_CONTAINED.get()
}

/// Runs `work` with the thread marked, and returns the payload of its panic.
pub(crate) fn catch<T>(work: impl FnOnce() -> T) -> Result<T, Box<dyn Any + Send>> {
    let outer = IS_CONTAINED.replace(true);
    let result = panic::catch_unwind(AssertUnwindSafe(work));
    IS_CONTAINED.set(outer);
    result
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
