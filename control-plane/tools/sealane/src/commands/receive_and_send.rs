//! The commands that `--help` lists under "Receive and send".
pub(crate) mod api_key;
pub(crate) mod dkim;
pub(crate) mod dmarc;
pub(crate) mod explain;
pub(crate) mod policy;
pub(crate) mod sendmail;
pub(crate) mod sidecar;
pub(crate) mod suppression;
pub(crate) mod webhook;
