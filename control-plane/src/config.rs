//! Loads the files that a control-plane node's configuration names. `sealane-config` has its fields and
//! rules.
mod encryption;

pub(crate) use encryption::{check_key_file, volume_keys};
pub use sealane_config::control::*;

use sealane_config::{ConfigError, ServiceUrl, blame};
use sealane_content::{SignerRule, Trust};
use sealane_evidence::witness::{self, Witness};
use sealane_runtime::{identity, public_files, reload::CertificateMetrics, telemetry};

/// Checks that every file is usable. The key command is not run.
pub fn check_files(config: &ControlPlaneConfig) -> Result<(), ConfigError> {
    if config.data_dir.is_file() {
        let why = format!("{} is a file, and must be a folder", config.data_dir.display());
        return Err(ConfigError::field("dataDir", why));
    }
    if let Some(path) = &config.encryption.key_file {
        encryption::read_file(path)?;
    }
    telemetry::filter(&config.telemetry)?;
    if let Some((_, files)) = config.trace.listener() {
        blame("trace.certificate", public_files::load(&files, CertificateMetrics::default()))?;
    }
    witnesses(&config.trace)?;
    timestamp_ca(&config.trace)?;
    identity::check_files(&config.identity).map(drop)
}

/// Reads and validates the witness file. Returns an empty list if none is configured.
pub(crate) fn witnesses(trace: &TraceConfig) -> Result<Vec<Witness>, ConfigError> {
    let Some(path) = &trace.witnesses else {
        return Ok(Vec::new());
    };
    let wrong = |why: String| ConfigError::field("trace.witnesses", format!("{}: {why}", path.display()));
    let file = std::fs::read_to_string(path).map_err(|e| wrong(e.to_string()))?;
    let witnesses = witness::parse(&file).map_err(|e| wrong(e.to_string()))?;
    for Witness { url, .. } in &witnesses {
        ServiceUrl::confidential(url).map_err(|why| wrong(format!("{url:?}: {why}")))?;
    }
    Ok(witnesses)
}

/// Reads the CA certificates of the time-stamping authority, if they are configured.
pub(crate) fn timestamp_ca(trace: &TraceConfig) -> Result<Option<Trust>, ConfigError> {
    let wrong = |why: String| ConfigError::field("trace.timestampCa", why);
    let pem = match &trace.timestamp_ca {
        None => return Ok(None),
        Some(text) if text.contains("-----BEGIN ") => text.clone().into_bytes(),
        Some(path) => std::fs::read(path).map_err(|e| wrong(format!("{path}: {e}")))?,
    };
    let trust = Trust::new(SignerRule::Address).with_roots(&pem);
    trust.map(Some).map_err(|e| wrong(e.to_string()))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn the_ca_of_time_stamps_is_optional_and_is_a_file_or_its_text() {
        let read = |value: Option<&str>| {
            timestamp_ca(&TraceConfig { timestamp_ca: value.map(str::to_owned), ..TraceConfig::default() })
        };
        let pem = include_str!("../../proto/mail/content/src/tests/gpgsm/root.pem");
        let file = tempfile::NamedTempFile::new().unwrap();
        let e = read(file.path().to_str()).unwrap_err().to_string();
        assert!(e.contains("trace.timestampCa: has no certificate"), "{e}");
        std::fs::write(&file, pem).unwrap();
        for value in [None, Some(pem), file.path().to_str()] {
            assert_eq!(read(value).unwrap().is_some(), value.is_some());
        }
    }

    #[test]
    fn the_command_line_names_a_node_that_its_file_does_not() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("node.yaml");
        let text = "{listen: '127.0.0.1:7000', dataDir: /data, hostname: mail.example, cluster: {bootstrap: true},
            identity: {certificate: /none.crt, key: /none.key, ca: /none.crt}}";
        std::fs::write(&file, text).unwrap();
        // A missing name is the first error reported. With a name, validation proceeds to the next
        // error.
        let complaint = |name: Option<&str>| {
            let rename = |c: &mut ControlPlaneConfig| c.rename(name.map(str::to_owned));
            let loaded = sealane_runtime::config::load(&file, rename, check_files);
            loaded.unwrap_err().to_string()
        };
        let e = complaint(None);
        assert!(e.contains(": name: must not be empty") && e.contains("SEALANE_NAME"), "{e}");
        let e = complaint(Some(""));
        assert!(e.contains(": --name: must not be empty"), "{e}");
        let e = complaint(Some("control-plane-0"));
        assert!(e.contains("identity.certificate: /none.crt"), "{e}");

        std::fs::write(&file, text.replace("127.0.0.1", "0.0.0.0")).unwrap();
        let e = complaint(Some("control-plane-0"));
        assert!(e.contains(": advertise: is missing"), "{e}");
    }

    #[test]
    fn the_documented_example_lacks_nothing_but_its_certificates() {
        let blocks = include_str!("../../docs/install.md").split("```");
        let example = blocks
            .filter_map(|block| block.strip_prefix("yaml\n"))
            .find(|yaml| yaml.starts_with("# /etc/sealane/control-plane.yaml"))
            .unwrap();
        let parsed = sealane_runtime::config::parse(example, "example", |_| Ok(()), check_files);
        let e = parsed.unwrap_err().to_string();
        let first = ": identity.certificate: /etc/sealane/control-plane-1.crt";
        assert!(e.contains(first), "{e}");
    }
}
