//! How an attempt gets its connection: from the pool, or by opening one.
use super::{DeliveryEngine, entries::resolve_failure, hops::HopEnd, waits::AttemptContext};
use crate::{
    delivery::{
        ConnectionKind,
        send::{connect::Requirement, connection::Connection, dead_hosts::Health, egress, pool::PoolKey},
    },
    queue::lease::{ControlPlane, Envelope, HopFailure},
    resolve::{Hop, HopSource, ResolveError},
};
use sealane_quota::TokenKind;
use sealane_smtp::client::{Login, Secret};
use sealane_wire::v1;
use std::sync::Arc;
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

    /// Reports a host that is slow to open, for the scheduler and `queue summary`: the attempt may take
    /// minutes more.
    fn report_stall(&self, envelope: &Envelope, cx: &AttemptContext<'_>, hop: &Hop) {
        let Some(lease) = cx.turns.lease else {
            return;
        };
        let seconds = self.slow_opening.as_secs();
        let stall = v1::Stall {
            destination: envelope.destination.to_string(),
            reply: Some(v1::Reply {
                text: format!("host not responding after {seconds} s{}", egress::suffix(hop)),
                remote: hop.remote(),
                ..v1::Reply::default()
            }),
            lease: None,
        };
        self.control.stalled(lease, stall);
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
        if !connection.is_at(cx.turns.current().destination()) {
            match self.slot(cx.turns.current(), cx.until).await {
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

    /// Opens a new connection to `hop` and logs in, unless its credentials were refused recently.
    /// An access token may have been revoked since it was cached, so one that the host refuses is
    /// replaced once before that counts as a refusal.
    pub(super) async fn open(
        &self,
        envelope: &Envelope,
        cx: &AttemptContext<'_>,
        hop: &Hop,
        requirement: Option<&Requirement>,
    ) -> Result<Connection, HopEnd> {
        let client = hop.login.as_ref().and_then(|login| login.oauth.as_ref());
        let mut may_replace_token = true;
        loop {
            if let Some(refusal) = self.logins.refusal(hop) {
                return Err(HopEnd::Login(refusal));
            }
            let login = self.login(hop).await?;
            let failure = match self.dial(envelope, cx, hop, requirement, login.clone()).await {
                Err(HopEnd::Login(failure)) => failure,
                other => return other,
            };
            // Without a reply code there was no common mechanism, and the token was not sent.
            if let Some((client, login)) = client.zip(login).filter(|_| failure.reply.code != 0)
                && let Secret::BearerToken(token) = &login.secret
            {
                Box::pin(self.tokens.forget(client, token)).await;
                if std::mem::take(&mut may_replace_token) {
                    continue;
                }
            }
            self.logins.refused(hop, &failure);
            return Err(HopEnd::Login(failure));
        }
    }

    /// Returns the credentials for `hop`. An access token is obtained before a connection slot is
    /// taken, so that a slow token endpoint keeps no connection waiting.
    async fn login(&self, hop: &Hop) -> Result<Option<Arc<Login>>, HopEnd> {
        let Some(login) = &hop.login else {
            return Ok(None);
        };
        let secret = match &login.oauth {
            None => Secret::Password(login.password.clone()),
            Some(client) => match Box::pin(self.tokens.get(client)).await {
                Ok(token) => Secret::BearerToken(token),
                Err(why) => {
                    return Err(HopEnd::Login(HopFailure {
                        login_caused: true,
                        ..HopFailure::own((4, 7, 0), why).at(&hop.remote())
                    }));
                }
            },
        };
        let username = login.username.clone();
        Ok(Some(Arc::new(Login { username, secret })))
    }

    /// Records that a connection to `hop` was given up before its timeout, so that other addresses are
    /// tried first. Returns the failure.
    fn mark_late(&self, hop: &Hop) -> HopFailure {
        self.metrics.connection(ConnectionKind::Failed);
        let failure = HopFailure::own((4, 4, 2), "the host was not ready in time");
        let failure = failure.at(&hop.remote());
        self.dead_hosts.mark_suspect(hop, &failure, Instant::now());
        failure
    }

    /// Makes one connection to `hop`, and records the result in the table of dead hosts.
    async fn dial(
        &self,
        envelope: &Envelope,
        cx: &AttemptContext<'_>,
        hop: &Hop,
        requirement: Option<&Requirement>,
        login: Option<Arc<Login>>,
    ) -> Result<Connection, HopEnd> {
        let slot = self.slot(cx.turns.current(), cx.until).await;
        let slot = slot.ok_or(HopEnd::NoSlot)?;
        let opening = self.run(cx, TokenKind::Connection).await.ok_or(HopEnd::NoSlot)?;
        // The future is boxed, so that handshake state does not enlarge attempts that reuse a
        // connection.
        let mut work = Box::pin(self.connector.open(hop, requirement, login, slot));
        let mut retried = Box::pin(self.retried.notified());
        let work = async {
            if let Ok(opened) = timeout(self.slow_opening, work.as_mut()).await {
                return Ok(opened);
            }
            // Release the permit, so that a slow host does not keep connections to others from
            // opening.
            drop(opening);
            let mut displaced = Box::pin(cx.turns.until_displaced());
            // The report is repeated, because it expires, and because the shard's leader may
            // change.
            loop {
                self.report_stall(envelope, cx, hop);
                tokio::select! {
                    biased;
                    opened = timeout(self.slow_opening, work.as_mut()) => if let Ok(opened) = opened {
                        return Ok(opened);
                    },
                    // A repaired host may never answer this connection, which occupies a slot.
                    () = &mut retried => return Err(HopEnd::Stale),
                    () = &mut displaced => {
                        self.mark_late(hop);
                        return Err(HopEnd::NoSlot);
                    }
                }
            }
        };
        let dialled = Instant::now();
        let opened = if cx.uses_failover_timeout { timeout(self.failover_timeout, work).await } else { Ok(work.await) };
        let Ok(opened) = opened else {
            return Err(HopEnd::Late(self.mark_late(hop)));
        };
        let opened = opened?;
        if !opened.as_ref().is_err_and(|failure| failure.timed_out) {
            self.dead_hosts.mark_alive(hop, Instant::now());
        }
        match opened {
            Ok(connection) => {
                self.logins.taken(hop);
                self.metrics.connection(ConnectionKind::Opened);
                match connection.tls() {
                    Some(tls) => self.metrics.tls_session(&tls.version),
                    None => self.metrics.unix_socket_session(),
                }
                // An MX host that greets with our own name is a mail loop. A static route is
                // exempt, because it may lead to another cluster with the same name.
                if hop.source == HopSource::Exchange && self.resolver.is_own(connection.peer()) {
                    let failure = resolve_failure(&ResolveError::Loop);
                    return Err(HopEnd::Own(connection.with_session(failure)));
                }
                Ok(connection)
            }
            Err(failure) => {
                self.metrics.connection(ConnectionKind::Failed);
                if failure.login_caused {
                    return Err(HopEnd::Login(failure));
                }
                if !failure.timed_out {
                    return Err(HopEnd::Next(failure));
                }
                let waited = dialled.elapsed();
                let now = Instant::now();
                Err(HopEnd::Next(self.dead_hosts.mark_dead(hop, failure, waited, now)))
            }
        }
    }
}
