//! Configuration of the evidence log of signed traces: retention, public listener, witnesses and
//! time stamps.
use crate::evidence::{Authority, Timestamper, witnesses};
use sealane_evidence::witness::{self, Witness};
use sealane_runtime::{
    config::{ConfigError, ConfigSpan},
    public_files,
    reload::CertificateMetrics,
};
use serde::Deserialize;
use std::{net::SocketAddr, ops::RangeInclusive, path::PathBuf, time::Duration};

/// Default retention of certified deliveries. It is longer than the message history, because the
/// sender explicitly asked for this evidence.
const CERTIFIED: Duration = Duration::from_secs(90 * 24 * 3600);
/// Default of `timestampInterval`. Public authorities limit the rate of requests, and others charge
/// for each.
const TIMESTAMP_INTERVAL: Duration = Duration::from_secs(60);
const TIMESTAMP_INTERVALS: RangeInclusive<Duration> =
    Duration::from_secs(1)..=Duration::from_secs(24 * 3600);

/// Settings of the evidence log of signed traces.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct TraceConfig {
    /// How long the records whose hashes are in the log are kept. By default trace records are kept
    /// as long as the message history, and certified deliveries for 90d.
    pub retention: Option<ConfigSpan>,
    /// The address of the public HTTPS listener that serves the log without authentication.
    pub listen: Option<SocketAddr>,
    /// The PEM file with that listener's certificate.
    pub certificate: Option<PathBuf>,
    /// The PEM file with that listener's private key.
    pub key: Option<PathBuf>,
    /// The file that lists witnesses outside the cluster (C2SP tlog-policy).
    pub witnesses: Option<PathBuf>,
    /// The URL of the authority that stamps the log's checkpoints (RFC 3161).
    pub timestamps: Option<String>,
    /// The minimum time between two time stamps. Default: 1m.
    pub timestamp_interval: Option<ConfigSpan>,
}

impl TraceConfig {
    /// Returns how long a certified delivery is kept after its last change.
    pub(crate) fn certified(&self) -> Duration {
        self.retention.map_or(CERTIFIED, |span| span.0)
    }

    /// Returns the address, certificate file and key file of the public listener, if it is
    /// configured.
    pub(crate) fn listener(&self) -> Option<(SocketAddr, PathBuf, PathBuf)> {
        Some((self.listen?, self.certificate.clone()?, self.key.clone()?))
    }

    /// Reads and validates the witness file. Returns an empty list if none is configured.
    pub(crate) fn witnesses(&self) -> Result<Vec<Witness>, ConfigError> {
        let Some(path) = &self.witnesses else {
            return Ok(Vec::new());
        };
        let wrong = |why: String| {
            ConfigError::field("trace.witnesses", format!("{}: {why}", path.display()))
        };
        let file = std::fs::read_to_string(path).map_err(|e| wrong(e.to_string()))?;
        let witnesses = witness::parse(&file).map_err(|e| wrong(e.to_string()))?;
        witnesses
            .iter()
            .try_for_each(witnesses::check)
            .map_err(wrong)?;
        Ok(witnesses)
    }

    /// Validates the settings for time stamps, and returns what acts on them.
    pub(crate) fn timestamper(&self) -> Result<Timestamper, ConfigError> {
        let authority = self.timestamps.as_deref().map(Authority::new).transpose();
        let authority = authority.map_err(|why| ConfigError::field("trace.timestamps", why))?;
        let interval = self
            .timestamp_interval
            .map_or(TIMESTAMP_INTERVAL, |span| span.0);
        if !TIMESTAMP_INTERVALS.contains(&interval) {
            let why = "must be between 1s and 1d";
            return Err(ConfigError::field("trace.timestampInterval", why));
        }
        Ok(Timestamper::new(authority, interval))
    }

    /// Checks that the certificate, key and witness files can be loaded.
    pub(super) fn check_files(&self) -> Result<(), ConfigError> {
        if let Some((_, certificate, key)) = self.listener() {
            public_files::load(certificate, key, CertificateMetrics::default())
                .map_err(|e| ConfigError::field("trace.certificate", format!("{e:#}")))?;
        }
        self.witnesses().map(drop)
    }

    /// Checks the settings for consistency. `history` is the retention period of the message
    /// history.
    pub(super) fn check(&self, history: Duration) -> Result<(), ConfigError> {
        let wrong = |field: &str, why: &str| Err(ConfigError::field(field, why));
        if self.retention.is_some_and(|span| span.0 < history) {
            return wrong(
                "trace.retention",
                "must not be less than history.keep: a trace record also holds the outcome of its message",
            );
        }
        for (field, file) in [
            ("trace.certificate", &self.certificate),
            ("trace.key", &self.key),
        ] {
            if file.is_some() != self.listen.is_some() {
                return wrong(
                    field,
                    "goes with trace.listen: give listen, certificate and key, or none of them",
                );
            }
        }
        self.timestamper().map(drop)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn what_belongs_together_is_given_together() {
        let span = |days: u64| Duration::from_secs(days * 24 * 3600);
        let check = |config: TraceConfig| {
            let checked = config.check(span(7));
            checked.err().map_or_else(String::new, |e| e.to_string())
        };
        let kept = |days| TraceConfig {
            retention: Some(ConfigSpan(span(days))),
            ..TraceConfig::default()
        };
        assert_eq!(check(kept(7)), "");
        assert!(check(kept(6)).contains("trace.retention: must not be less"));
        assert_eq!(TraceConfig::default().certified(), span(90));
        let mut listens = TraceConfig {
            listen: Some(([127, 0, 0, 1], 0).into()),
            certificate: Some("/log.crt".into()),
            ..TraceConfig::default()
        };
        assert!(check(listens.clone()).contains("trace.key: goes with trace.listen"));
        listens.key = Some("/log.key".into());
        assert_eq!(check(listens), "");
    }
}
