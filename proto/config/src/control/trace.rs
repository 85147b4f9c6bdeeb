//! Configuration of the evidence log of signed traces: retention, public listener, witnesses and
//! time stamps.
use crate::{ConfigError, ConfigSpan, PublicCertificate, ServiceUrl, blame, check};
use sealane_types::DAY_SECONDS;
use serde::Deserialize;
use std::{net::SocketAddr, ops::RangeInclusive, path::PathBuf, time::Duration};

/// Default retention of certified deliveries. It is longer than the message history, because the
/// sender explicitly asked for this evidence.
const CERTIFIED: Duration = Duration::from_secs(90 * DAY_SECONDS);
/// Default of `timestampInterval`. Public authorities limit the rate of requests, and others charge
/// for each.
const TIMESTAMP_INTERVAL: Duration = Duration::from_secs(60);
const TIMESTAMP_INTERVALS: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(DAY_SECONDS);

/// Settings of the evidence log of signed traces.
#[derive(Debug, Clone, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct TraceConfig {
    /// How long evidence records are kept. If it is set, `history.messages` does not limit them. It
    /// must be at least `history.keep`, and the same on all nodes. Default: as the history, and
    /// `90d` for certified deliveries. See docs/evidence.md#what-is-kept and
    /// docs/growth.md#other-records.
    #[cfg_attr(test, schemars(with = "Option<crate::schema::Duration>"))]
    pub retention: Option<ConfigSpan>,
    /// The address of the public HTTPS listener that serves the log without authentication. It
    /// needs `certificate` and `key`. See docs/evidence.md#who-watches-the-log.
    pub listen: Option<SocketAddr>,
    /// The PEM file with the certificate for `listen`.
    pub certificate: Option<PathBuf>,
    /// The PEM file with the private key of `certificate`.
    pub key: Option<PathBuf>,
    /// The file that lists witnesses outside the cluster (C2SP tlog-policy). It must be the same on
    /// all nodes. See docs/evidence.md#who-watches-the-log.
    pub witnesses: Option<PathBuf>,
    /// The URL of the authority that stamps the log's checkpoints (RFC 3161). It must be the same
    /// on all nodes. See docs/proofs.md#time-stamps.
    pub timestamps: Option<String>,
    /// The CA certificates of the time-stamping authority: the path of a PEM file, or its text. A
    /// stamp from another issuer is discarded. Default: any issuer.
    pub timestamp_ca: Option<String>,
    /// The minimum time between two requests for a time stamp, from `1s` to `1d`. Default: `1m`.
    #[cfg_attr(test, schemars(with = "Option<crate::schema::Duration>"))]
    pub timestamp_interval: Option<ConfigSpan>,
}

impl TraceConfig {
    /// Returns how long a certified delivery is kept after its last change.
    pub fn certified(&self) -> Duration {
        self.retention.map_or(CERTIFIED, |span| span.0)
    }

    /// Returns the address and the files of the public listener, if it is configured.
    pub fn listener(&self) -> Option<(SocketAddr, PublicCertificate)> {
        let certificate = self.certificate.clone()?;
        let key = self.key.clone()?;
        Some((self.listen?, PublicCertificate { certificate, key }))
    }

    /// Parses the URL of the time-stamping authority. HTTP is allowed, because many authorities offer
    /// nothing else: a request has only a hash, and the reply is signed.
    pub fn authority(&self) -> Result<Option<ServiceUrl>, ConfigError> {
        let url = self.timestamps.as_deref().map(ServiceUrl::parse);
        blame("trace.timestamps", url.transpose())
    }

    /// Returns the minimum time between two time stamps.
    pub fn timestamp_interval(&self) -> Duration {
        self.timestamp_interval.map_or(TIMESTAMP_INTERVAL, |span| span.0)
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
        for (field, file) in [("trace.certificate", &self.certificate), ("trace.key", &self.key)] {
            if file.is_some() != self.listen.is_some() {
                return wrong(field, "goes with trace.listen: give listen, certificate and key, or none of them");
            }
        }
        check(
            self.authority()?.is_some() || self.timestamp_ca.is_none(),
            "trace.timestampCa",
            "goes with trace.timestamps",
        )?;
        let is_in_range = TIMESTAMP_INTERVALS.contains(&self.timestamp_interval());
        check(is_in_range, "trace.timestampInterval", "must be between 1s and 1d")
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
        let kept = |days| TraceConfig { retention: Some(ConfigSpan(span(days))), ..TraceConfig::default() };
        assert_eq!(check(kept(7)), "");
        assert!(check(kept(6)).contains("trace.retention: must not be less"));
        assert_eq!(TraceConfig::default().certified(), span(90));
        let only_ca = TraceConfig { timestamp_ca: Some("/tsa.pem".into()), ..TraceConfig::default() };
        assert!(check(only_ca).contains("trace.timestampCa: goes with trace.timestamps"));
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
