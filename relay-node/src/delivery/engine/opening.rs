//! How an attempt gets its connection: from the pool, or by opening one.
use super::{DeliveryEngine, HopEnd, resolve_failure, waits::AttemptContext};
use crate::{
    delivery::{
        ConnectionKind, ControlPlane, HopFailure, Lease, connect::Requirement,
        connection::Connection, dead_hosts::Health, pool::PoolKey,
    },
    resolve::{Hop, HopSource, ResolveError},
};
use sealane_shares::TokenKind;
use sealane_wire::v1;
use tokio::time::{Instant, timeout};

impl<C: ControlPlane> DeliveryEngine<C> {
    /// Returns the failure to use instead of dialling an address that timed out recently, or `None`
    /// if the address should be dialled.
    pub(super) fn reason_to_skip(&self, cx: &AttemptContext<'_>, hop: &Hop) -> Option<HopEnd> {
        match self.dead_hosts.health(hop, Instant::now()) {
            Health::Dead(failure) => Some(HopEnd::Next(failure)),
            Health::Suspect(failure) if cx.uses_failover_timeout => Some(HopEnd::Late(failure)),
            Health::Suspect(_) | Health::Good => None,
        }
    }

    /// Reports a host that is slow to open, for `queue summary`: the attempt may take minutes more.
    fn report_stall(&self, lease: &Lease, hop: &Hop) {
        if lease.is_callout {
            return;
        }
        let seconds = self.slow_opening.as_secs();
        let stall = v1::Stall {
            destination: lease.destination.to_string(),
            reply: Some(v1::Reply {
                text: format!("host not responding after {seconds} s"),
                remote: hop.remote(),
                ..v1::Reply::default()
            }),
        };
        self.control.stalled(lease.key, stall);
    }

    /// Prepares an idle connection for reuse: checks that it is alive, and gives it a connection
    /// slot of this destination.
    pub(super) async fn reuse(
        &self,
        cx: &AttemptContext<'_>,
        mut connection: Connection,
        key: &PoolKey,
    ) -> Result<Connection, HopEnd> {
        if connection.is_stale() {
            return Err(HopEnd::Stale);
        }
        // Several destinations may share a host, so the connection's slot may belong to another
        // destination.
        if !connection.is_at(cx.turn.destination()) {
            match self.slot(cx).await {
                Some(slot) => connection.move_to(slot),
                None => {
                    self.pool.put(key.clone(), connection);
                    return Err(HopEnd::NoSlot);
                }
            }
        }
        self.metrics.connection(ConnectionKind::Reused);
        Ok(connection)
    }

    /// Opens a new connection to `hop`, and records the result in the tables of dead hosts and
    /// refused logins.
    pub(super) async fn open(
        &self,
        lease: &Lease,
        cx: &AttemptContext<'_>,
        hop: &Hop,
        requirement: &Requirement,
    ) -> Result<Connection, HopEnd> {
        if let Some(refusal) = self.logins.refusal(hop) {
            return Err(HopEnd::Final(refusal));
        }
        let slot = self.slot(cx).await.ok_or(HopEnd::NoSlot)?;
        let opening = self
            .run(cx, TokenKind::Connection)
            .await
            .ok_or(HopEnd::NoSlot)?;
        // The future is boxed, so that handshake state does not enlarge attempts that reuse a
        // connection.
        let mut work = Box::pin(self.connector.open(hop, requirement, slot));
        let work = async {
            if let Ok(opened) = timeout(self.slow_opening, work.as_mut()).await {
                return opened;
            }
            // Release the permit, so that a slow host does not keep connections to others from
            // opening.
            drop(opening);
            // The report is repeated, because it expires, and because the shard's leader may
            // change.
            loop {
                self.report_stall(lease, hop);
                if let Ok(opened) = timeout(self.slow_opening, work.as_mut()).await {
                    return opened;
                }
            }
        };
        let dialled = Instant::now();
        let opened = if cx.uses_failover_timeout {
            timeout(self.failover_timeout, work).await
        } else {
            Ok(work.await)
        };
        let Ok(opened) = opened else {
            self.metrics.connection(ConnectionKind::Failed);
            let failure = HopFailure::own((4, 4, 2), "the host was not ready in time");
            let failure = failure.at(&hop.remote());
            self.dead_hosts.mark_suspect(hop, &failure, Instant::now());
            return Err(HopEnd::Late(failure));
        };
        if !opened.as_ref().is_err_and(|failure| failure.timed_out) {
            self.dead_hosts.mark_alive(hop, Instant::now());
        }
        match opened {
            Ok(connection) => {
                self.logins.taken(hop);
                self.metrics.connection(ConnectionKind::Opened);
                self.metrics.tls_session(&connection.tls().version);
                // An MX host that greets with our own name is a mail loop. A static route is
                // exempt, because it may lead to another cluster with the same name.
                if hop.source == HopSource::Exchange && self.resolver.is_own(connection.peer()) {
                    let failure = resolve_failure(&ResolveError::Loop).at(connection.remote());
                    return Err(HopEnd::Own(failure.within(connection.tls())));
                }
                Ok(connection)
            }
            Err(failure) => {
                self.metrics.connection(ConnectionKind::Failed);
                if failure.login_caused {
                    self.logins.refused(hop, &failure);
                    return Err(HopEnd::Final(failure));
                }
                if !failure.timed_out {
                    return Err(HopEnd::Next(failure));
                }
                let (waited, now) = (dialled.elapsed(), Instant::now());
                Err(HopEnd::Next(
                    self.dead_hosts.mark_dead(hop, failure, waited, now),
                ))
            }
        }
    }
}
