//! The configuration of a control-plane node.
mod encryption;
mod events;
mod trace;
mod zone;

pub use encryption::EncryptionConfig;
pub use events::EventsConfig;
pub use trace::TraceConfig;
pub use zone::{InvalidZone, Zone};

use crate::{
    ByteSize, Config, ConfigError, ConfigSpan, IdentityConfig, check, check_name_is_given, telemetry::TelemetryConfig,
};
use sealane_types::DAY_SECONDS;
use serde::Deserialize;
use std::{net::SocketAddr, ops::RangeInclusive, path::PathBuf, time::Duration};

const DEFAULT_ERASE_WITHIN: Duration = Duration::from_secs(3600);
/// The allowed values of `eraseWithin`, in seconds.
const ERASE_WITHIN: RangeInclusive<u64> = 10..=365 * DAY_SECONDS;

/// The configuration of a control-plane node: the file that `control-plane --config` reads.
#[derive(Debug, Clone, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ControlPlaneConfig {
    /// The node's name, as in its identity. It is recorded on the volume, and cannot change. It is
    /// required, unless `--name` or `SEALANE_NAME` overrides it.
    #[serde(default)]
    pub name: String,
    /// Address and port on which the node serves other nodes and `sealane`.
    pub listen: SocketAddr,
    /// The `host:port` at which others reach this node. Required if `listen` is a wildcard address.
    /// Default: `listen`.
    pub advertise: Option<String>,
    /// The node's zone: up to 63 letters, digits, `.`, `_` and `-`, in any case. `--zone` or
    /// `SEALANE_ZONE` overrides it, unless that is empty. See docs/zones.md.
    #[serde(default)]
    #[cfg_attr(test, schemars(with = "String"))]
    pub zone: Zone,
    /// The folder of the queue, preferably on a file system of its own.
    pub data_dir: PathBuf,
    /// The files from `sealane pki issue --role control`, and `ca.crt`.
    pub identity: IdentityConfig,
    /// The cluster to bootstrap or to join.
    pub cluster: ClusterConfig,
    /// Your mail system's name in bounces and other DSNs.
    pub hostname: String,
    /// How long a relay node may be silent before its messages go to another one. Change it only
    /// while nothing is being delivered. It must be at least `5s`, and the same on all nodes.
    /// Default: `60s`.
    #[serde(default = "default_lease")]
    #[cfg_attr(test, schemars(with = "crate::schema::Duration"))]
    pub lease: ConfigSpan,
    /// A message is held once this many relay nodes in a row have died while delivering it. `0`
    /// turns this off. It must be the same on all nodes. Default: `2`. See
    /// docs/operations.md#a-message-that-crashes-relay-nodes.
    #[serde(default = "default_hold_after_relay_deaths")]
    pub hold_after_relay_deaths: u32,
    /// Whether the node sets a damaged volume aside and rejoins, if the others can do without it, and
    /// whether a message is tried alone three more times before `holdAfterRelayDeaths` holds it. It should be
    /// the same on all nodes. Default: `false`. See docs/operations.md#a-node-heals-itself.
    #[serde(default)]
    pub healing: bool,
    /// Whether the operating system's CAs are trusted for servers too. Changes to them need no restart. See
    /// docs/configuration.md#trusted-cas. Default: `false`.
    #[serde(default)]
    pub system_roots: bool,
    /// The log, and the export to an OpenTelemetry collector. See docs/telemetry.md.
    #[serde(default)]
    pub telemetry: TelemetryConfig,
    /// Address and port of `/metrics`, `/livez` and `/readyz`, over HTTP without authentication.
    pub metrics_listen: Option<SocketAddr>,
    /// Raft timing.
    #[serde(default)]
    pub raft: RaftConfig,
    /// Memory for message bodies that are passing through the node. It must be at least `8MiB`.
    /// Default: `128MiB`.
    #[serde(default = "default_in_flight")]
    #[cfg_attr(test, schemars(with = "crate::schema::Size"))]
    pub in_flight: ByteSize,
    /// With less free space than this, the node accepts no mail. It must be at least 1.25 ×
    /// `diskBallast`. Default: `512MiB`. See docs/operations.md#a-volume-is-full.
    #[serde(default = "default_reserve")]
    #[cfg_attr(test, schemars(with = "crate::schema::Size"))]
    pub disk_reserve: ByteSize,
    /// Space reserved so that the node can start on a full volume. `0` reserves none. Default:
    /// `256MiB`.
    #[serde(default = "default_ballast")]
    #[cfg_attr(test, schemars(with = "crate::schema::Size"))]
    pub disk_ballast: ByteSize,
    /// The periodic scan of the volume for latent damage.
    #[serde(default)]
    pub scrub: ScrubConfig,
    /// Encryption of the volume. See docs/encryption.md.
    #[serde(default)]
    pub encryption: EncryptionConfig,
    /// The time within which deleted data leaves the volume's files. Setting it, or `encryption`,
    /// also erases removed keys and passwords from the policy history. `0s` switches both off.
    /// Other values are from `10s` to `365d`. Default: `1h`. See
    /// docs/encryption.md#erasure-of-deleted-data and
    /// docs/encryption.md#removed-keys-and-passwords.
    #[serde(default)]
    #[cfg_attr(test, schemars(with = "Option<crate::schema::Duration>"))]
    pub erase_within: Option<ConfigSpan>,
    /// How long the time after a clock jump or a long downtime must last before it is accepted
    /// without `sealane cluster confirm-time`. Default: `30m`. See docs/clocks.md.
    #[serde(default = "default_accept_clock_jump_after")]
    #[cfg_attr(test, schemars(with = "crate::schema::Duration"))]
    pub accept_clock_jump_after: ConfigSpan,
    /// For how long, and for how many messages, you can look up the outcome. Whichever limit is
    /// reached first applies. Without `trace.retention`, they also limit inclusion proofs. See
    /// docs/growth.md#when-records-are-deleted.
    #[serde(default)]
    pub history: HistoryConfig,
    /// Retention of the event log. It must be the same on all nodes. See
    /// docs/events.md#how-long-events-are-kept.
    #[serde(default)]
    pub events: EventsConfig,
    /// The evidence log of signed traces: retention, public listener and witnesses.
    #[serde(default)]
    pub trace: TraceConfig,
}

/// Retention of the history of finished messages.
#[derive(Debug, Clone, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct HistoryConfig {
    /// How long a message's history is kept after the message ends. `0s` keeps it for about a
    /// minute. Default: `7d`.
    #[cfg_attr(test, schemars(with = "crate::schema::Duration"))]
    pub keep: ConfigSpan,
    /// The maximum number of messages in the history, over all shards. The oldest are deleted
    /// first, so the default lasts seven days only up to 142,000 messages a day. It must be at
    /// least 1000, and the same on all nodes. For the space that they take, see docs/growth.md.
    pub messages: u64,
    /// Whether subjects and the names of authors are kept, so that you can search for them. It must
    /// be the same on all nodes. Default: `false`. See docs/search.md#subjects.
    pub subjects: bool,
}

impl Default for HistoryConfig {
    fn default() -> Self {
        Self { keep: ConfigSpan(Duration::from_secs(7 * DAY_SECONDS)), messages: 1_000_000, subjects: false }
    }
}

/// Settings of the scrub, which periodically reads the whole volume to find damage.
#[derive(Debug, Clone, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct ScrubConfig {
    /// Interval between the starts of two passes. Default: `24h`.
    #[cfg_attr(test, schemars(with = "crate::schema::Duration"))]
    pub every: ConfigSpan,
    /// Maximum read rate, in bytes per second. It also limits the encryption of existing data.
    /// Default: `8MiB`.
    #[cfg_attr(test, schemars(with = "crate::schema::Size"))]
    pub rate: ByteSize,
}

impl Default for ScrubConfig {
    fn default() -> Self {
        Self { every: ConfigSpan(Duration::from_secs(DAY_SECONDS)), rate: ByteSize(8 << 20) }
    }
}

/// Settings for bootstrapping or joining a cluster.
#[derive(Debug, Clone, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ClusterConfig {
    /// Set `true` on exactly one node. That node bootstraps a new cluster when a majority of it and
    /// its `peers` is reachable, and none of them belongs to a cluster yet. Default: `false`.
    #[serde(default)]
    pub bootstrap: bool,
    /// The `host:port` of other control-plane nodes. A node with an empty volume joins through
    /// them.
    #[serde(default)]
    pub peers: Vec<String>,
    /// The number of parts of the queue, 1 to 255. It is fixed at bootstrap. See
    /// docs/performance.md#scale.
    #[serde(default = "default_shards")]
    pub shards: u32,
    /// The replication factor at bootstrap: 1, 3, 5 or 7. The cluster accepts mail once it has that
    /// many nodes. Default: `3`.
    #[serde(default = "default_replicas")]
    pub replicas: u32,
}

/// Raft timing and log retention. The election timeout should be at least ten times the slowest
/// usual disk sync.
#[derive(Debug, Clone, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct RaftConfig {
    /// The interval between a leader's heartbeats. It must exceed the slowest round trip between
    /// nodes. For distant sites, use `400ms`. It must be at least `20ms`, and the same on all
    /// nodes. Default: `150ms`.
    #[cfg_attr(test, schemars(with = "crate::schema::Duration"))]
    pub heartbeat: ConfigSpan,
    /// Lower bound of the randomised election timeout. It must be at least three heartbeats, and
    /// should be ten times a typical disk sync. For distant sites, use `1600ms`. Default: `600ms`.
    #[cfg_attr(test, schemars(with = "crate::schema::Duration"))]
    pub election_min: ConfigSpan,
    /// Upper bound of the randomised election timeout. For distant sites, use `3200ms`. Default:
    /// `1200ms`.
    #[cfg_attr(test, schemars(with = "crate::schema::Duration"))]
    pub election_max: ConfigSpan,
    /// Maximum number of applied entries that each group keeps for lagging members. Entries that
    /// all members have are purged at once. A node that is further behind, or away for more than a
    /// sixth of `eraseWithin`, may get a snapshot.
    pub keep_entries: u64,
    /// Maximum size of the entries that each group keeps for lagging members. Default: `256MiB`.
    #[cfg_attr(test, schemars(with = "crate::schema::Size"))]
    pub keep_size: ByteSize,
}

impl Default for RaftConfig {
    fn default() -> Self {
        Self {
            heartbeat: ConfigSpan(Duration::from_millis(150)),
            election_min: ConfigSpan(Duration::from_millis(600)),
            election_max: ConfigSpan(Duration::from_millis(1200)),
            keep_entries: 50_000,
            keep_size: ByteSize(256 << 20),
        }
    }
}

fn default_lease() -> ConfigSpan {
    ConfigSpan(Duration::from_secs(60))
}
fn default_hold_after_relay_deaths() -> u32 {
    2
}
fn default_shards() -> u32 {
    8
}
fn default_replicas() -> u32 {
    3
}
fn default_in_flight() -> ByteSize {
    ByteSize(128 << 20)
}
/// Returns the default of `diskReserve`.
pub fn default_reserve() -> ByteSize {
    ByteSize(512 << 20)
}
/// Returns the total size of the memtables, which is the most that opening the database may have to
/// write.
fn default_ballast() -> ByteSize {
    ByteSize(256 << 20)
}

fn default_accept_clock_jump_after() -> ConfigSpan {
    ConfigSpan(Duration::from_secs(30 * 60))
}

impl ControlPlaneConfig {
    /// Returns the time within which deleted data leaves the volume's files. Zero means never.
    pub fn erase_data_within(&self) -> Duration {
        self.erase_within.map_or(DEFAULT_ERASE_WITHIN, |span| span.0)
    }

    /// Returns the time within which secrets that were removed from the policy leave the volume's
    /// files, or `None` if the policy history keeps them.
    ///
    /// Their erasure makes some rollbacks impossible, so it needs a key or an explicit `eraseWithin`.
    pub fn erase_secrets_within(&self) -> Option<Duration> {
        let is_wanted = self.encryption.is_on() || self.erase_within.is_some();
        Some(self.erase_data_within()).filter(|within| is_wanted && !within.is_zero())
    }

    /// Overrides the node's name with the one from the command line, if there is one.
    pub fn rename(&mut self, name: Option<String>) -> Result<(), ConfigError> {
        if let Some(name) = name {
            check_name_is_given("--name", &name)?;
            self.name = name;
        }
        Ok(())
    }

    /// Overrides the node's zone with the one from the command line, unless that is empty.
    /// Kubernetes passes an empty value for a label that does not exist.
    pub fn override_zone(&mut self, zone: Option<&str>) -> Result<(), ConfigError> {
        let zone = zone.unwrap_or_default().parse::<Zone>();
        let zone = zone.map_err(|e| ConfigError::field("--zone", e))?;
        if !zone.as_str().is_empty() {
            self.zone = zone;
        }
        Ok(())
    }

    /// Returns the address at which other nodes and relays reach this node.
    pub fn advertised(&self) -> String {
        self.advertise.clone().unwrap_or_else(|| self.listen.to_string())
    }
}

impl Config for ControlPlaneConfig {
    fn validate(&self) -> Result<(), ConfigError> {
        check_name_is_given("name", &self.name)?;
        sealane_types::DomainName::parse(&self.hostname).map_err(|e| ConfigError::field("hostname", e.to_string()))?;
        check(
            self.advertise.is_some() || !self.listen.ip().is_unspecified(),
            "advertise",
            "is missing: others cannot reach this node at what it listens on, which is every address",
        )?;
        check(
            self.listen.port() == 0 || self.metrics_listen != Some(self.listen),
            "metricsListen",
            "another listener has this address",
        )?;
        check((1..=255).contains(&self.cluster.shards), "cluster.shards", "must be 1 to 255")?;
        check(
            matches!(self.cluster.replicas, 1 | 3 | 5 | 7),
            "cluster.replicas",
            "must be 1, 3, 5 or 7: an even number of copies survives no more failures than one less",
        )?;
        check(
            self.cluster.bootstrap || !self.cluster.peers.is_empty(),
            "cluster.peers",
            "a node that does not found the cluster needs the address of a node that belongs to it",
        )?;
        check(self.lease.0 >= Duration::from_secs(5), "lease", "must be at least 5s")?;
        check(self.raft.heartbeat.0 >= Duration::from_millis(20), "raft.heartbeat", "must be at least 20ms")?;
        check(
            self.raft.election_min.0 >= self.raft.heartbeat.0 * 3,
            "raft.electionMin",
            "must be at least three heartbeats",
        )?;
        check(
            self.raft.election_max.0 > self.raft.election_min.0,
            "raft.electionMax",
            "must be above raft.electionMin",
        )?;
        check(self.raft.keep_entries >= 16, "raft.keepEntries", "must be at least 16")?;
        check(self.scrub.every.0 >= Duration::from_secs(1), "scrub.every", "must be at least 1s")?;
        check(self.scrub.rate.0 >= 64 << 10, "scrub.rate", "must be at least 64KiB")?;
        check(
            self.history.messages >= 1000,
            "history.messages",
            "must be at least 1000; to keep nothing, set history.keep to 0s",
        )?;
        self.events.check()?;
        self.trace.check(self.history.keep.0)?;
        check(self.in_flight.0 >= 8 << 20, "inFlight", "must be at least 8MiB")?;
        let erase_within = self.erase_data_within();
        check(
            erase_within.is_zero() || ERASE_WITHIN.contains(&erase_within.as_secs()),
            "eraseWithin",
            "must be 10s to 365d, or 0s to switch erasure off",
        )?;
        self.encryption.check()?;
        self.telemetry.validate()
    }

    fn files(&self) -> Vec<&PathBuf> {
        let trace = &self.trace;
        let files = [&self.encryption.key_file, &trace.certificate, &trace.key, &trace.witnesses];
        files.into_iter().flatten().collect()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_overrides_the_zone_unless_it_is_empty() {
        let zone = |in_file: &str, argument: Option<&str>| {
            let text = format!(
                "{{listen: '127.0.0.1:7000', dataDir: /data, hostname: mail.example, cluster: {{}},
                identity: {{certificate: /c, key: /k, ca: /a}}, {in_file}}}"
            );
            let config = sealane_yaml::parse::<ControlPlaneConfig>(&text);
            let mut config = config.map_err(|e| e.to_string())?;
            config.override_zone(argument).map_err(|e| e.to_string())?;
            Ok::<_, String>(config.zone.as_str().to_owned())
        };
        assert_eq!(zone("", None).unwrap(), "");
        assert_eq!(zone("zone: 1", None).unwrap(), "1");
        assert_eq!(zone("zone: A", Some("")).unwrap(), "a");
        assert_eq!(zone("zone: a", Some("b")).unwrap(), "b");
        let error = zone("zone: room 1", None).unwrap_err();
        assert!(error.contains("zone: must be at most 63"), "{error}");
        assert!(zone("", Some("a/b")).unwrap_err().contains("--zone: must"));
    }

    #[test]
    fn removed_secrets_are_erased_only_with_a_key_or_an_explicit_time() {
        let node = "listen: '127.0.0.1:7000'\ndataDir: /data\nhostname: mail.example\n\
            cluster: {bootstrap: true}\nidentity: {certificate: /a, key: /b, ca: /c}\n";
        for (lines, data, secrets) in [
            ("", 3600, None),
            ("eraseWithin: 1h", 3600, Some(3600)),
            ("encryption: {keyFile: /key}", 3600, Some(3600)),
            ("encryption: {keyCommand: [key]}", 3600, Some(3600)),
            ("encryption: {keyFile: /key}\neraseWithin: 1m", 60, Some(60)),
            ("encryption: {keyFile: /key}\neraseWithin: 0s", 0, None),
        ] {
            let text = [node, lines].concat();
            let config: ControlPlaneConfig = sealane_yaml::parse(&text).unwrap();
            assert_eq!(config.erase_data_within().as_secs(), data, "{lines}");
            let within = config.erase_secrets_within();
            assert_eq!(within, secrets.map(Duration::from_secs), "{lines}");
        }
    }
}
