//! The entries of a route, and how delivery to a Unix socket is recorded.
use crate::v1;
use bytes::Bytes;
use sha2::{Digest, Sha256};
use std::iter::once;

impl v1::Route {
    /// Returns the next hops in the order in which they are tried: this one, then its fallbacks.
    pub fn entries(&self) -> impl Iterator<Item = &Self> {
        once(self).chain(&self.fallbacks)
    }

    /// Returns the logins of all entries.
    pub fn logins(&self) -> impl Iterator<Item = &v1::RouteLogin> {
        self.entries().flat_map(|entry| &entry.login)
    }

    /// Returns the logins of all entries, for changing them.
    pub fn logins_mut(&mut self) -> impl Iterator<Item = &mut v1::RouteLogin> {
        let others = self.fallbacks.iter_mut().flat_map(|entry| &mut entry.login);
        self.login.iter_mut().chain(others)
    }

    /// Returns the TCP port of `host`, with the default filled in. No port is registered for LMTP,
    /// and 24 is customary.
    pub fn effective_port(&self) -> u32 {
        match self.port {
            0 if self.lmtp => 24,
            0 if self.implicit_tls => 465,
            0 => 25,
            port => port,
        }
    }
}

impl v1::OauthClient {
    /// Returns the key under which the successors of this client's refresh token are stored, if it has one. Another
    /// token in the policy has another key. It is part of the disk format.
    pub fn refresh_token_key(&self) -> Option<Bytes> {
        let parts = [&self.token_url, &self.client_id, &self.refresh_token].map(String::as_str);
        let has_token = self.grant() == v1::oauth_client::Grant::RefreshToken;
        has_token.then(|| Sha256::digest(parts.join("\0")).to_vec().into())
    }
}

impl v1::Reply {
    /// Whether the next hop was a Unix socket. Such an attempt has no TLS session, and its `remote`
    /// is `unix:` followed by the absolute path, which no host name can be mistaken for.
    pub fn is_from_unix_socket(&self) -> bool {
        self.remote.starts_with("unix:/")
    }
}

impl v1::FailingRoute {
    /// Returns what the entries about one route and one cause have in common.
    pub fn key(&self) -> (String, bool, i32, String) {
        (self.document.clone(), self.served, self.cause, self.deferral.clone())
    }

    /// Adds the mail of an entry with the same [key](Self::key).
    pub fn add(&mut self, other: Self) {
        let accepted_ms = |route: &Self| route.oldest_id.parse().ok().map(|id: sealane_types::MessageId| id.time_ms());
        if accepted_ms(&other) < accepted_ms(self) {
            self.oldest_id = other.oldest_id;
        }
        self.waiting += other.waiting;
        self.destinations.extend(other.destinations);
        self.destinations.sort_unstable();
        self.destinations.dedup();
        if other.failed_at_ms >= self.failed_at_ms {
            self.failed_at_ms = other.failed_at_ms;
            self.failure = other.failure;
        }
    }
}
