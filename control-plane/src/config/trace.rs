//! What is kept of signed traces, and who may read and sign the log of them.
use crate::evidence::witnesses;
use sealane_evidence::witness::{self, Witness};
use sealane_runtime::{
    config::{ConfigError, ConfigSpan},
    public_files,
    reload::CertificateFigures,
};
use serde::Deserialize;
use std::{net::SocketAddr, path::PathBuf, time::Duration};

/// Certified deliveries are evidence that somebody asked for: they are kept for longer than what
/// became of other mail.
const CERTIFIED: Duration = Duration::from_secs(90 * 24 * 3600);

/// The log of signed traces, and what it proves.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct TraceConfig {
    /// How long records are kept whose hashes are in the log. Default: of messages as long as
    /// `history` says, of certified deliveries 90d.
    pub retention: Option<ConfigSpan>,
    /// HTTPS listener of the log, for everybody.
    pub listen: Option<SocketAddr>,
    /// PEM file that its readers see.
    pub certificate: Option<PathBuf>,
    /// Its key.
    pub key: Option<PathBuf>,
    /// File with witnesses outside the cluster (C2SP tlog-policy).
    pub witnesses: Option<PathBuf>,
}

impl TraceConfig {
    /// From the last change of a certified delivery.
    pub(crate) fn certified(&self) -> Duration {
        self.retention.map_or(CERTIFIED, |span| span.0)
    }

    /// Where the log is read, with certificate and key.
    pub(crate) fn listener(&self) -> Option<(SocketAddr, PathBuf, PathBuf)> {
        Some((self.listen?, self.certificate.clone()?, self.key.clone()?))
    }

    /// Those of the file; none without one.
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

    /// The files can be used.
    pub(super) fn check_files(&self) -> Result<(), ConfigError> {
        if let Some((_, certificate, key)) = self.listener() {
            public_files::load(certificate, key, CertificateFigures::default())
                .map_err(|e| ConfigError::field("trace.certificate", format!("{e:#}")))?;
        }
        self.witnesses().map(drop)
    }

    /// `history`: how long it is known what became of messages.
    pub(super) fn check(&self, history: Duration) -> Result<(), ConfigError> {
        let wrong = |field: &str, why: &str| Err(ConfigError::field(field, why));
        if self.retention.is_some_and(|span| span.0 < history) {
            return wrong(
                "trace.retention",
                "must not be less than history.keep: what became of a message is in its record too",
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
        Ok(())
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
