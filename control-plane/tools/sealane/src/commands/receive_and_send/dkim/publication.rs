//! Checks whether a DKIM key is published in DNS.
use sealane_next_hop::{Missing, Resolver, ResolverOptions};
use std::{fmt, net::SocketAddr};

/// The result of looking up a key's TXT record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum PublicationStatus {
    /// A record contains the key.
    Published,
    /// A TXT record exists, but does not contain this key.
    OtherKey,
    /// No TXT record exists.
    NoRecord,
    /// The lookup failed with this error.
    LookupFailed(String),
}

impl fmt::Display for PublicationStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Published => f.write_str("published"),
            Self::OtherKey => f.write_str("the record has another key"),
            Self::NoRecord => f.write_str("no record"),
            Self::LookupFailed(why) => write!(f, "{why}"),
        }
    }
}

/// Looks for `public` in the TXT records of `name`, at this server or at those of the system.
pub(super) async fn look_up(server: Option<SocketAddr>, name: &str, public: &[u8]) -> PublicationStatus {
    // A new resolver has an empty cache, so a caller that polls sees a record as soon as it is
    // there.
    let resolver =
        Resolver::new(ResolverOptions { nameservers: server.into_iter().collect(), ..ResolverOptions::default() });
    let texts = match resolver {
        Ok(resolver) => resolver.texts(name).await,
        Err(e) => return PublicationStatus::LookupFailed(e.to_string()),
    };
    let has_key = |text: &Vec<u8>| sealane_dkim::matches(&String::from_utf8_lossy(text), public);
    match texts {
        Ok(texts) if texts.iter().any(has_key) => PublicationStatus::Published,
        Ok(_) => PublicationStatus::OtherKey,
        Err(Missing::NoDomain | Missing::NoData { .. }) => PublicationStatus::NoRecord,
        Err(e) => PublicationStatus::LookupFailed(e.to_string()),
    }
}
