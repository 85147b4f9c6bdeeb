//! Submitter documents: who may submit mail, with which credentials, and as whom.
pub(crate) mod api_keys;
pub(crate) mod brake;
pub(crate) mod certificates;
mod check;
pub(crate) mod index;
pub(crate) mod listeners;
pub(crate) mod networks;
pub(crate) mod password;
pub(crate) mod priority;
pub(crate) mod quota;
pub(crate) mod scram;
pub(crate) mod senders;
pub(crate) mod service_accounts;
pub(crate) mod suppression;
pub(crate) mod tenant;
pub(crate) mod trusted_networks;
mod yaml;

pub(crate) use check::check;
pub(crate) use yaml::YamlSubmitter;
