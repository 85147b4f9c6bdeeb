//! The task that finds out, for `dnssec: auto`, whether the name servers pass signatures on.
//!
//! No delivery may bypass DANE merely because the probe has not had its turn yet: neither right
//! after a start, nor when a name server that was down comes back. At those two moments look-ups
//! that need validation wait for it, for [`GRACE`] at most. No other look-up ever does.
use super::validator::Validator;
use crate::name_servers::Pool;
use hickory_resolver::proto::{
    op::Query,
    rr::{Name, RecordType},
};
use std::{pin::pin, sync::Arc, time::Duration};
use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep, timeout},
};

/// How long look-ups wait for the root's keys to arrive. It allows for one lost datagram.
const GRACE: Duration = Duration::from_secs(2);
/// The pause after a response without valid signatures.
const UNSIGNED_PAUSE: Duration = Duration::from_secs(300);
/// The pause after a query without a usable response.
const FAILURE_PAUSE: Duration = Duration::from_secs(10);
/// If lookups waited for a probe that got no answer, they cannot trigger another for this multiple
/// of the wait. That bounds the cost of a name server that answers everything but the probe.
const HOLD_FACTOR: u32 = 150;

/// Whether look-ups are validated.
#[derive(Debug, Clone, PartialEq, Eq)]
enum State {
    /// A probe is running, and lookups wait for its result.
    Undecided,
    Off {
        why: String,
        /// The earliest time at which a lookup may trigger a probe. `None` if the last probe was
        /// answered.
        next_request: Option<Instant>,
    },
    /// Validation is on. This state is final, or else an attacker who strips the root's signatures
    /// could switch off the validation of every name.
    On,
}

/// The state that the task shares with the look-ups.
pub(super) struct Probe {
    state: watch::Sender<State>,
    requested: Notify,
}

impl Probe {
    /// With `is_on`, validation needs no probe, and [`Self::run`] is not called.
    pub(super) fn new(is_on: bool) -> Self {
        Self { state: watch::Sender::new(if is_on { State::On } else { State::Undecided }), requested: Notify::new() }
    }

    pub(super) fn is_on(&self) -> bool {
        *self.state.borrow() == State::On
    }

    /// Returns why validation is off, or `None` if it is on.
    pub(super) async fn why_off(&self) -> Option<String> {
        let mut state = self.state.subscribe();
        let decided = state.wait_for(|state| *state != State::Undecided).await;
        match decided.as_deref() {
            Ok(State::Off { why, .. }) => Some(why.clone()),
            _ => None,
        }
    }

    /// Reports that a name server answered a look-up. If none answered the last probe, one may
    /// have come back, and the probe is repeated at once.
    pub(super) fn server_answered(&self) {
        self.state.send_if_modified(|state| {
            let is_due = matches!(state, State::Off { next_request: Some(at), .. } if *at <= Instant::now());
            if is_due {
                *state = State::Undecided;
                self.requested.notify_one();
            }
            is_due
        });
    }

    /// Asks for the root's keys until they validate.
    pub(super) async fn run(self: Arc<Self>, pool: Pool, validator: Arc<Validator>) {
        let mut prober = Prober {
            state: &self.state,
            pool,
            validator,
            requested_at: None,
            next_request: Instant::now(),
            has_warned: false,
        };
        while !self.is_on() {
            tokio::select! {
                biased;
                () = self.requested.notified() => prober.requested_at = Some(Instant::now()),
                () = prober.probe_and_pause() => {}
            }
        }
        tracing::info!("the name servers pass signatures on: DNSSEC and DANE are checked");
    }
}

struct Prober<'a> {
    state: &'a watch::Sender<State>,
    pool: Pool,
    validator: Arc<Validator>,
    /// When a look-up asked for the probe that is under way.
    requested_at: Option<Instant>,
    next_request: Instant,
    has_warned: bool,
}

impl Prober<'_> {
    async fn probe_and_pause(&mut self) {
        let query = Query::query(Name::root(), RecordType::DNSKEY);
        // The validator is asked only when there is something to validate, because it would cache
        // a failure to fetch the keys.
        let pool = self.pool.clone();
        let mut response = pin!(pool.query(query.clone(), false));
        let response = match timeout(GRACE, &mut response).await {
            Ok(response) => response,
            Err(_) => {
                self.unanswered("no answer in time");
                response.await
            }
        };
        let answers = match response {
            Ok(response) => response.answers,
            Err(error) => {
                self.unanswered(&error.to_string());
                return sleep(FAILURE_PAUSE).await;
            }
        };
        let mut why = "the name servers pass no signatures on";
        if answers.iter().any(|r| r.record_type() == RecordType::RRSIG) {
            self.state.send_replace(State::Undecided);
            let keys = self.validator.lookup(query).await;
            if keys.is_ok_and(|keys| keys.answers().iter().any(|r| r.proof.is_secure())) {
                self.state.send_replace(State::On);
                return;
            }
            why = "the root's keys do not validate: check the clock and the trust anchors";
        }
        self.switch_off(why.to_owned(), None);
        sleep(UNSIGNED_PAUSE).await;
    }

    fn unanswered(&mut self, error: &str) {
        if let Some(requested_at) = self.requested_at.take() {
            self.next_request = Instant::now() + requested_at.elapsed() * HOLD_FACTOR;
        }
        let why = format!("the query for the root's keys failed: {error}");
        self.switch_off(why, Some(self.next_request));
    }

    fn switch_off(&mut self, why: String, next_request: Option<Instant>) {
        if !std::mem::replace(&mut self.has_warned, true) {
            tracing::warn!(
                why,
                "DNSSEC is not validated, so DANE is not checked. See resolver.dnssec in the \
                 documentation"
            );
        }
        self.state.send_replace(State::Off { why, next_request });
    }
}
