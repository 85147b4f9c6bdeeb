//! The sessions of those who have signed in. They are in memory only, and take the time as an
//! argument.
use crate::{
    config::SessionLimits,
    secret::{Secret, digest},
    ui::Tone,
};
use sealane_runtime::identity::Person;
use std::{
    collections::HashMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::{sync::Semaphore, time::Instant};

/// Maximum number of sessions. Further logins are refused, and no session is ended for them.
const MAX_SESSIONS: usize = 10_000;
/// Maximum number of sessions of one person. A further login ends that person's oldest.
const MAX_SESSIONS_PER_PERSON: usize = 16;
/// Maximum number of live regions of one session.
pub(crate) const MAX_STREAMS_PER_SESSION: usize = 8;

/// A message that the next page shows once, such as the result of a change.
#[derive(Debug)]
pub(crate) struct Notice {
    pub(crate) tone: Tone,
    pub(crate) text: String,
}

#[derive(Debug)]
pub(crate) struct Session {
    pub(crate) person: Person,
    pub(crate) csrf: Secret,
    pub(crate) streams: Arc<Semaphore>,
    started: Instant,
    limits: SessionLimits,
    /// The time of the last request, or `None` once the session has been ended.
    last_used: Mutex<Option<Instant>>,
    notice: Mutex<Option<Notice>>,
}

impl Session {
    pub(crate) fn is_valid(&self, now: Instant) -> bool {
        let is_within = |since: Instant, limit: Duration| now.duration_since(since) < limit;
        let last_used = *lock(&self.last_used);
        last_used.is_some_and(|at| is_within(at, self.limits.idle_timeout.0))
            && is_within(self.started, self.limits.lifetime.0)
    }

    /// Restarts the idle timeout.
    pub(crate) fn touch(&self, now: Instant) {
        if let Some(last_used) = lock(&self.last_used).as_mut() {
            *last_used = now;
        }
    }

    pub(crate) fn end(&self) {
        *lock(&self.last_used) = None;
    }

    pub(crate) fn set_notice(&self, notice: Notice) {
        *lock(&self.notice) = Some(notice);
    }

    pub(crate) fn take_notice(&self) -> Option<Notice> {
        lock(&self.notice).take()
    }
}

#[derive(Debug)]
pub(crate) struct Sessions {
    limits: SessionLimits,
    /// By the hash of the token, so that the time of a look-up says nothing about a token.
    table: Mutex<HashMap<String, Arc<Session>>>,
}

impl Sessions {
    pub(crate) fn new(limits: SessionLimits) -> Self {
        let table = Mutex::default();
        Self { limits, table }
    }

    /// Starts a session and returns its token, or `None` if there are too many.
    pub(crate) fn start(&self, person: Person, now: Instant) -> Option<Secret> {
        let mut table = lock(&self.table);
        table.retain(|_, session| session.is_valid(now));
        let own = table.values().filter(|s| s.person.name() == person.name());
        if own.clone().count() >= MAX_SESSIONS_PER_PERSON {
            own.min_by_key(|session| session.started)?.end();
        } else if table.len() >= MAX_SESSIONS {
            return None;
        }
        let token = Secret::random();
        table.insert(digest(token.as_str()), self.session(person, now));
        Some(token)
    }

    fn session(&self, person: Person, now: Instant) -> Arc<Session> {
        Arc::new(Session {
            person,
            csrf: Secret::random(),
            streams: Arc::new(Semaphore::new(MAX_STREAMS_PER_SESSION)),
            started: now,
            limits: self.limits,
            last_used: Mutex::new(Some(now)),
            notice: Mutex::default(),
        })
    }

    /// Returns the session of a token, if it is still valid.
    pub(crate) fn find(&self, token: &str, now: Instant) -> Option<Arc<Session>> {
        let session = lock(&self.table).get(&digest(token)).cloned();
        session.filter(|session| session.is_valid(now))
    }
}

/// Locks a mutex whose value is consistent even if a contained panic has poisoned it.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    fn person(name: &str) -> Person {
        format!("viewer/{name}").parse().unwrap()
    }

    #[test]
    fn a_person_who_signs_in_again_and_again_ends_only_their_own_oldest_session() {
        let sessions = Sessions::new(SessionLimits::default());
        let mut now = Instant::now();
        let bob = sessions.start(person("bob"), now).unwrap();
        let mut ann = Vec::new();
        for _ in 0..=MAX_SESSIONS_PER_PERSON {
            now += Duration::from_secs(1);
            ann.push(sessions.start(person("ann"), now).unwrap());
        }
        let is_valid = |token: &Secret| sessions.find(token.as_str(), now).is_some();
        assert!(is_valid(&bob) && !is_valid(&ann[0]));
        assert!(ann[1..].iter().all(is_valid));
    }

    #[test]
    fn a_full_table_refuses_logins_until_sessions_expire() {
        let limits = SessionLimits::default();
        let sessions = Sessions::new(limits);
        let now = Instant::now();
        let bob = sessions.session(person("bob"), now);
        lock(&sessions.table).extend((0..MAX_SESSIONS).map(|n| (n.to_string(), bob.clone())));
        assert!(sessions.start(person("ann"), now).is_none());
        let later = now + limits.idle_timeout.0;
        assert!(sessions.start(person("ann"), later).is_some());
        assert_eq!(lock(&sessions.table).len(), 1);
    }
}
