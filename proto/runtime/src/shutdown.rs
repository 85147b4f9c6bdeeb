//! Turns SIGTERM and SIGINT into a cancellation token.
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

/// Returns a token that is cancelled at the first SIGTERM or SIGINT. Call it before any other work,
/// because until then these signals kill the process. Needs a running tokio runtime.
pub fn token() -> CancellationToken {
    let token = CancellationToken::new();
    let fired = token.clone();
    // Install the handlers here, because the task may not run until the caller first yields.
    let handlers = (signal(SignalKind::terminate()), signal(SignalKind::interrupt()));
    tokio::spawn(async move {
        let (Ok(mut term), Ok(mut int)) = handlers else {
            return tracing::error!("signals cannot be caught: stop this process with SIGKILL only");
        };
        tokio::select! {
            _ = term.recv() => {}
            _ = int.recv() => {}
        }
        fired.cancel();
    });
    token
}

#[cfg(test)]
mod tests {
    use nix::sys::signal::{Signal, raise};

    #[tokio::test]
    async fn a_signal_is_caught_before_the_caller_yields() {
        let token = super::token();
        assert_eq!(raise(Signal::SIGTERM), Ok(()));
        token.cancelled().await;
    }
}
