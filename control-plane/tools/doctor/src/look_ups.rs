//! Runs DNS look-ups together, so that silent name servers cost one deadline and not one for each.
use futures_util::{FutureExt, StreamExt, future::BoxFuture, stream};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// The time for all look-ups of a check.
pub(super) const DEADLINE: Duration = Duration::from_secs(10);
/// Maximum number of domains, hosts, addresses or records that are looked up at once.
const CONCURRENCY: usize = 32;

/// Runs the futures concurrently, and returns their results in order: `None` for each that is not ready at
/// the deadline. The future is boxed because the compiler cannot prove `Send` for an `async fn` that holds
/// such a stream.
pub(super) fn run_until<'a, T: Send + 'a>(
    deadline: Instant,
    futures: Vec<BoxFuture<'a, T>>,
) -> BoxFuture<'a, Vec<Option<T>>> {
    let mut limited = Vec::new();
    for (number, future) in futures.into_iter().enumerate() {
        limited.push(async move { (number, timeout_at(deadline, future).await.ok()) }.boxed());
    }
    // A look-up that hangs must not keep later ones from starting, so the order is restored afterwards.
    let results = stream::iter(limited).buffer_unordered(CONCURRENCY).collect::<Vec<_>>();
    let in_order = results.map(|mut results| {
        results.sort_by_key(|(number, _)| *number);
        results.into_iter().map(|(_, result)| result).collect()
    });
    in_order.boxed()
}

/// Describes a look-up of `name` that has missed the deadline.
pub(super) fn no_answer(name: &str) -> String {
    format!("{name}: no answer within {} seconds", DEADLINE.as_secs())
}
