//! Tells a name server that is down from one that is working on a slow domain.
//!
//! Checking a message or finding a next hop takes several queries in a row. If each waited its whole
//! timeout for a dead first server, none would finish in time. A slow answer alone is no reason to
//! ask the next server, though: that one may not know our private names, and their mail would bounce.
use hickory_resolver::{
    net::xfer::{DnsHandle, FirstAnswer},
    proto::{
        op::{DnsRequestOptions, Query},
        rr::{Name, RecordType},
    },
};
use std::{
    sync::{Mutex, PoisonError},
    time::Duration,
};
use tokio::time::{self, Instant};

/// How long a server that was found down gets only a short time to show that it is back.
const DOWN_PERIOD: Duration = Duration::from_secs(60);

/// The liveness state of one name server.
#[derive(Default)]
pub(super) struct Liveness {
    down_until: Mutex<Option<Instant>>,
}

impl Liveness {
    /// Completes if the server is down, and otherwise never. It runs alongside a query with this
    /// `timeout`, and probes with `localhost`, which a server can answer or refuse at once.
    pub(super) async fn found_down(&self, server: &impl DnsHandle, timeout: Duration) {
        let down_until = || self.down_until.lock().unwrap_or_else(PoisonError::into_inner);
        let was_down = down_until().is_some_and(|until| Instant::now() < until);
        let check_timeout = if was_down {
            timeout / 20
        } else {
            time::sleep(timeout / 5).await;
            timeout * 2 / 5
        };
        let localhost = Name::from_ascii("localhost.").expect("a valid name");
        let query = Query::query(localhost, RecordType::A);
        let check = server.lookup(query, DnsRequestOptions::default());
        if time::timeout(check_timeout, check.first_answer()).await.is_ok() {
            *down_until() = None;
            return std::future::pending().await;
        }
        if !was_down {
            *down_until() = Some(Instant::now() + DOWN_PERIOD);
        }
    }
}
