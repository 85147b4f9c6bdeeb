//! When the token endpoint of one OAuth client is asked, and with which refresh token. No I/O.
use super::endpoint::{IssuedToken, TokenError};
use sealane_wire::v1;
use std::time::Duration;
use tokio::time::Instant;

/// How long before its expiry a token is replaced. Half its lifetime applies if that is shorter.
const RENEWAL_MARGIN: Duration = Duration::from_secs(300);
/// The pause after a failed request. It doubles with each further failure, up to `MAX_BACKOFF`.
const MIN_BACKOFF: Duration = Duration::from_secs(10);
const MAX_BACKOFF: Duration = Duration::from_secs(300);

/// What a relay node remembers of one OAuth client.
#[derive(Default)]
pub(super) struct TokenState {
    token: Option<AccessToken>,
    /// The refresh token that the endpoint has issued in place of the policy's (RFC 6749 section 6).
    rotated: Option<v1::RotatedToken>,
    /// Whether the policy's refresh token is used although there is a `rotated` one.
    falls_back: bool,
    /// The number under which leases on the refresh token are asked for, once one was.
    holder: Option<u64>,
    /// The epoch of the latest lease, or 0.
    epoch: u64,
    /// The failure of the latest request.
    failure: Option<Backoff>,
}

struct AccessToken {
    value: String,
    renew_at: Instant,
    expires_at: Instant,
}

struct Backoff {
    reason: String,
    pause: Duration,
    until: Instant,
}

impl TokenState {
    /// Returns the token or the failure to use without a request, or `None` if one is due.
    pub(super) fn cached(&self, now: Instant) -> Option<Result<String, String>> {
        if let Some(token) = self.token.as_ref().filter(|token| now < token.renew_at) {
            return Some(Ok(token.value.clone()));
        }
        let failure = self.failure.as_ref().filter(|f| now < f.until)?;
        Some(self.unexpired(now).ok_or_else(|| failure.reason.clone()))
    }

    /// Returns the token if it is still valid. It stays in use while its renewal fails.
    fn unexpired(&self, now: Instant) -> Option<String> {
        let token = self.token.as_ref().filter(|token| now < token.expires_at)?;
        Some(token.value.clone())
    }

    /// Returns the refresh token that replaces the policy's, if there is one.
    pub(super) fn refresh_token(&self) -> Option<&str> {
        self.rotated.as_ref().filter(|_| !self.falls_back).map(|token| token.value.as_str())
    }

    pub(super) fn rotated(&self) -> Option<v1::RotatedToken> {
        self.rotated.clone()
    }

    pub(super) fn holder(&mut self) -> u64 {
        *self.holder.get_or_insert_with(|| rand::random::<u64>().max(1))
    }

    /// Takes the cluster's refresh token, unless this relay has a later one that it could not hand in.
    pub(super) fn begin_lease(&mut self, lease: v1::RefreshTokenRecord) {
        self.epoch = lease.epoch;
        if lease.token.as_ref().map(|token| token.epoch) > self.rotated.as_ref().map(|token| token.epoch) {
            self.rotated = lease.token;
            self.falls_back = false;
        }
    }

    /// Records the response to a request that was sent at `asked`, and returns what to use now.
    pub(super) fn record(
        &mut self,
        response: Result<IssuedToken, TokenError>,
        asked: Instant,
        now: Instant,
    ) -> Result<String, String> {
        let error = match response {
            Ok(issued) => {
                let expires_at = asked + issued.lifetime;
                self.token = Some(AccessToken {
                    value: issued.access_token.clone(),
                    renew_at: expires_at - RENEWAL_MARGIN.min(issued.lifetime / 2),
                    expires_at,
                });
                if let Some(value) = issued.refresh_token {
                    self.rotated = Some(v1::RotatedToken { value, epoch: self.epoch });
                    self.falls_back = false;
                }
                self.failure = None;
                return Ok(issued.access_token);
            }
            Err(error) => error,
        };
        if error.is_invalid_grant() {
            // The policy's refresh token may have outlived its replacement. If it is refused too, they take turns.
            self.falls_back = !self.falls_back;
        }
        let doubled = self.failure.as_ref().map(|f| MAX_BACKOFF.min(2 * f.pause));
        let reason = error.to_string();
        let pause = doubled.unwrap_or(MIN_BACKOFF);
        self.failure = Some(Backoff { reason: reason.clone(), pause, until: now + pause });
        self.unexpired(now).ok_or(reason)
    }

    /// Drops the cached token if it is the `refused` one.
    pub(super) fn forget(&mut self, refused: &str) {
        self.token.take_if(|token| token.value == refused);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn issued(seconds: u32, refresh_token: Option<&str>) -> Result<IssuedToken, TokenError> {
        Ok(IssuedToken {
            access_token: "token".to_owned(),
            lifetime: SECOND * seconds,
            refresh_token: refresh_token.map(str::to_owned),
        })
    }

    #[test]
    fn a_token_is_renewed_shortly_before_it_expires() {
        for (lifetime, renewal) in [(3600, 3300), (60, 30)] {
            let mut state = TokenState::default();
            let zero = Instant::now();
            let token = state.record(issued(lifetime, None), zero, zero);
            assert_eq!(state.cached(zero + SECOND * (renewal - 1)), Some(token));
            assert_eq!(state.cached(zero + SECOND * renewal), None);
        }
    }

    #[test]
    fn the_old_token_is_used_until_it_expires_while_its_renewal_fails() {
        let mut state = TokenState::default();
        let zero = Instant::now();
        let token = state.record(issued(3600, None), zero, zero);
        let late = zero + SECOND * 3595;
        assert_eq!(state.record(Err(TokenError::Timeout), late, late), token);
        assert_eq!(state.cached(late + SECOND), Some(token));
        assert!(matches!(state.cached(late + SECOND * 5), Some(Err(_))));
    }

    #[test]
    fn the_pause_after_a_failure_doubles_up_to_five_minutes() {
        let mut state = TokenState::default();
        let mut now = Instant::now();
        for pause in [10, 20, 40, 80, 160, 300, 300] {
            let failure = state.record(Err(TokenError::Timeout), now, now);
            assert_eq!(state.cached(now + SECOND * (pause - 1)), Some(failure));
            now += SECOND * pause;
            assert_eq!(state.cached(now), None);
        }
    }

    #[test]
    fn a_rotated_refresh_token_is_used_until_the_endpoint_refuses_it() {
        let mut state = TokenState::default();
        let now = Instant::now();
        let refused = || TokenError::Refused { code: "invalid_grant".to_owned(), description: String::new() };
        for (response, expected) in [
            (issued(60, Some("second")), Some("second")),
            (issued(60, None), Some("second")),
            (Err(TokenError::Timeout), Some("second")),
            (Err(refused()), None),
            (issued(60, None), None),
            (Err(refused()), Some("second")),
        ] {
            let _ = state.record(response, now, now);
            assert_eq!(state.refresh_token(), expected);
        }
    }

    #[test]
    fn only_the_refused_token_is_forgotten() {
        let mut state = TokenState::default();
        let now = Instant::now();
        let token = state.record(issued(60, None), now, now);
        state.forget("an older token");
        assert_eq!(state.cached(now), Some(token));
        state.forget("token");
        assert_eq!(state.cached(now), None);
    }
}
