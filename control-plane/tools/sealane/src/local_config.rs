//! The parts of this machine's process configurations that the CLI needs. Unlike the processes, the
//! CLI ignores all other fields, even invalid ones.
use anyhow::Context;
use sealane_runtime::identity::IdentityConfig;
use serde::{Deserialize, de::DeserializeOwned};
use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
};

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ControlPlaneConfig {
    pub(crate) name: Option<String>,
    pub(crate) listen: Option<SocketAddr>,
    pub(crate) advertise: Option<String>,
    #[serde(default)]
    pub(crate) trace: Trace,
    pub(crate) data_dir: PathBuf,
    #[serde(default = "sealane_config::control::default_reserve")]
    pub(crate) disk_reserve: sealane_config::ByteSize,
    pub(crate) identity: IdentityConfig,
    pub(crate) metrics_listen: Option<SocketAddr>,
    pub(crate) telemetry: Option<Telemetry>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct RelayConfig {
    pub(crate) hostname: String,
    #[serde(default)]
    pub(crate) listeners: Listeners,
    pub(crate) certificate: Certificates,
    pub(crate) client_certificate: Option<CertificateFiles>,
    #[serde(default)]
    pub(crate) control_plane: Vec<String>,
    #[serde(default)]
    pub(crate) resolver: Resolver,
    #[serde(default)]
    pub(crate) pickup: Pickup,
    #[serde(default)]
    pub(crate) checks: serde_json::Value,
    pub(crate) identity: IdentityConfig,
    pub(crate) metrics_listen: Option<SocketAddr>,
    pub(crate) telemetry: Option<Telemetry>,
}

#[derive(Debug, Deserialize)]
pub(crate) struct ConsoleConfig {
    pub(crate) certificate: CertificateFiles,
    pub(crate) identity: IdentityConfig,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Telemetry {
    pub(crate) otlp_endpoint: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Resolver {
    pub(crate) exchange_names: Vec<String>,
}

#[derive(Debug, Default, Deserialize)]
pub(crate) struct Trace {
    pub(crate) certificate: Option<PathBuf>,
}

#[derive(Debug, Default, Deserialize)]
pub(crate) struct Pickup {
    pub(crate) url: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
pub(crate) struct Listeners {
    pub(crate) mx: Option<SocketAddr>,
    pub(crate) submission: Option<SocketAddr>,
    pub(crate) submissions: Option<SocketAddr>,
    #[serde(rename = "smtpsRelay")]
    pub(crate) smtps_relay: Option<SocketAddr>,
    pub(crate) https: Option<SocketAddr>,
}

#[derive(Debug, Deserialize)]
#[serde(untagged)]
pub(crate) enum Certificates {
    One(CertificateFiles),
    Several(Vec<CertificateFiles>),
    Acme { acme: Acme },
}

#[derive(Debug, Deserialize)]
pub(crate) struct Acme {
    pub(crate) directory: String,
    pub(crate) email: Option<String>,
    #[serde(default)]
    pub(crate) names: Vec<String>,
    pub(crate) ca: Option<PathBuf>,
}

#[derive(Debug, Deserialize)]
pub(crate) struct CertificateFiles {
    pub(crate) certificate: PathBuf,
    pub(crate) key: PathBuf,
}

impl Certificates {
    pub(crate) fn all(&self) -> &[CertificateFiles] {
        match self {
            Self::One(one) => std::slice::from_ref(one),
            Self::Several(all) => all,
            Self::Acme { .. } => &[],
        }
    }

    pub(crate) fn acme(&self) -> Option<&Acme> {
        match self {
            Self::Acme { acme } => Some(acme),
            Self::One(_) | Self::Several(_) => None,
        }
    }
}

/// Makes this command trust the operating system's CAs if one of the nodes with these configuration files does.
pub(crate) fn follow_system_roots(files: [&Path; 2]) {
    let is_set = |file| read::<serde_json::Value>(file).is_ok_and(|fields| fields["systemRoots"] == true);
    sealane_runtime::server_trust::use_system_roots(files.into_iter().any(is_set));
}

/// Maximum size of a configuration file, in bytes.
const MAX_FILE_BYTES: usize = 16 << 20;

pub(crate) fn read<T: DeserializeOwned>(path: &Path) -> anyhow::Result<T> {
    let name = || path.display().to_string();
    let bytes = crate::input::read(path, MAX_FILE_BYTES)?;
    let text = sealane_yaml::text(&bytes).with_context(name)?;
    sealane_yaml::parse(&text).with_context(name)
}
