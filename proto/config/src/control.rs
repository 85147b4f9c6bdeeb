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
    ByteSize, Config, ConfigError, ConfigSpan, IdentityConfig, check, check_name_is_given,
    telemetry::TelemetryConfig,
};
use serde::Deserialize;
use std::{net::SocketAddr, ops::RangeInclusive, path::PathBuf, time::Duration};

const DEFAULT_ERASE_WITHIN: Duration = Duration::from_secs(3600);
/// The allowed values of `eraseWithin`, in seconds.
const ERASE_WITHIN: RangeInclusive<u64> = 10..=365 * 24 * 3600;

/// The file given with `--config`.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ControlPlaneConfig {
    /// The node's name, as in its certificate: `spiffe://<cluster>/control/<name>`. It may be given
    /// with `--name` instead.
    #[serde(default)]
    pub name: String,
    /// The address of the gRPC listener.
    pub listen: SocketAddr,
    /// The `host:port` at which other members and relays reach this node. Default: `listen`.
    pub advertise: Option<String>,
    /// The node's failure domain, such as a building. The replicas of each group are spread over
    /// zones. It may be given with `--zone` instead. Default: none.
    #[serde(default)]
    pub zone: Zone,
    /// The directory of the node's volume, with its database, node id and staged snapshots.
    pub data_dir: PathBuf,
    /// Workload identity for mTLS.
    pub identity: IdentityConfig,
    /// The cluster to bootstrap or to join.
    pub cluster: ClusterConfig,
    /// The name of this mail system in DSNs (Reporting-MTA, RFC 3464).
    pub hostname: String,
    /// How long a relay's lease on a message lasts without renewal. After that the leader revokes
    /// it.
    #[serde(default = "default_lease")]
    pub lease: ConfigSpan,
    /// The number of consecutive relays that may die while holding a message's lease before the
    /// message is held. 0 disables this. Default 2.
    #[serde(default = "default_hold_after_relay_deaths")]
    pub hold_after_relay_deaths: u32,
    /// Logging and OpenTelemetry tracing.
    #[serde(default)]
    pub telemetry: TelemetryConfig,
    /// The address of the HTTP listener for /metrics, /livez and /readyz.
    pub metrics_listen: Option<SocketAddr>,
    /// Raft timing.
    #[serde(default)]
    pub raft: RaftConfig,
    /// Maximum bytes of submitted message bodies that this node processes at once.
    #[serde(default = "default_in_flight")]
    pub in_flight: ByteSize,
    /// Free space on the volume below which new mail is refused.
    #[serde(default = "default_reserve")]
    pub disk_reserve: ByteSize,
    /// Size of the ballast file, which reserves space so that a node with a full volume can
    /// continue or restart. 0 disables it.
    #[serde(default = "default_ballast")]
    pub disk_ballast: ByteSize,
    /// The periodic scan of the volume for latent damage.
    #[serde(default)]
    pub scrub: ScrubConfig,
    /// Encryption of the volume.
    #[serde(default)]
    pub encryption: EncryptionConfig,
    /// The time within which deleted data leaves the volume's files. 0s disables this. Default 1h.
    /// Setting it also erases removed secrets from the policy history, as encryption does.
    #[serde(default)]
    pub erase_within: Option<ConfigSpan>,
    /// How long the time after a clock jump or a long downtime must last before it is accepted
    /// without an administrator. Default 30m.
    #[serde(default = "default_accept_clock_jump_after")]
    pub accept_clock_jump_after: ConfigSpan,
    /// Retention of the history of finished messages.
    #[serde(default)]
    pub history: HistoryConfig,
    /// Retention of the event log.
    #[serde(default)]
    pub events: EventsConfig,
    /// The evidence log of signed traces: retention, public listener and witnesses.
    #[serde(default)]
    pub trace: TraceConfig,
}

/// Retention of the history of finished messages.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct HistoryConfig {
    /// How long a message's history is kept after the message ends. Default 7d.
    pub keep: ConfigSpan,
    /// Maximum number of messages in the history, over all shards. The oldest are deleted first.
    /// Default 1000000.
    pub messages: u64,
    /// Whether the subject of each message is kept, so that it can be searched for. Default false.
    pub subjects: bool,
}

impl Default for HistoryConfig {
    fn default() -> Self {
        Self {
            keep: ConfigSpan(Duration::from_secs(7 * 24 * 3600)),
            messages: 1_000_000,
            subjects: false,
        }
    }
}

/// Settings of the scrub, which periodically reads the whole volume to find damage.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct ScrubConfig {
    /// Interval between the starts of two passes. Default 24h.
    pub every: ConfigSpan,
    /// Maximum read rate, in bytes per second. It also limits the encryption of existing data.
    /// Default 8MiB.
    pub rate: ByteSize,
}

impl Default for ScrubConfig {
    fn default() -> Self {
        Self {
            every: ConfigSpan(Duration::from_secs(24 * 3600)),
            rate: ByteSize(8 << 20),
        }
    }
}

/// Settings for bootstrapping or joining a cluster.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ClusterConfig {
    /// Whether to bootstrap a new cluster if the volume is empty and no peer belongs to one. Set
    /// this on exactly one node.
    #[serde(default)]
    pub bootstrap: bool,
    /// The gRPC addresses of other control-plane nodes, through which a node with an empty volume
    /// joins.
    #[serde(default)]
    pub peers: Vec<String>,
    /// The number of queue shards, fixed at bootstrap.
    #[serde(default = "default_shards")]
    pub shards: u32,
    /// The replication factor with which the cluster is bootstrapped. A shard accepts mail once it
    /// has this many replicas.
    #[serde(default = "default_replicas")]
    pub replicas: u32,
}

/// Raft timing and log retention. The election timeout should be at least ten times the slowest
/// usual disk sync.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct RaftConfig {
    /// Interval between a leader's heartbeats.
    pub heartbeat: ConfigSpan,
    /// Lower bound of the randomised election timeout.
    pub election_min: ConfigSpan,
    /// Upper bound of the randomised election timeout.
    pub election_max: ConfigSpan,
    /// Maximum number of applied entries that each group keeps for lagging members. Entries that
    /// all members have are purged at once.
    pub keep_entries: u64,
    /// Maximum size of the entries kept for lagging members, in bytes.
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
fn default_reserve() -> ByteSize {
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
        self.erase_within
            .map_or(DEFAULT_ERASE_WITHIN, |span| span.0)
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
        self.advertise
            .clone()
            .unwrap_or_else(|| self.listen.to_string())
    }
}

impl Config for ControlPlaneConfig {
    fn validate(&self) -> Result<(), ConfigError> {
        check_name_is_given("name", &self.name)?;
        sealane_types::DomainName::parse(&self.hostname)
            .map_err(|e| ConfigError::field("hostname", e.to_string()))?;
        check(
            self.advertise.is_some() || !self.listen.ip().is_unspecified(),
            "advertise",
            "is missing: others cannot reach this node at what it listens on, which is every address",
        )?;
        check(
            (1..=255).contains(&self.cluster.shards),
            "cluster.shards",
            "must be 1 to 255",
        )?;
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
        check(
            self.lease.0 >= Duration::from_secs(5),
            "lease",
            "must be at least 5s",
        )?;
        check(
            self.raft.heartbeat.0 >= Duration::from_millis(20),
            "raft.heartbeat",
            "must be at least 20ms",
        )?;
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
        check(
            self.raft.keep_entries >= 16,
            "raft.keepEntries",
            "must be at least 16",
        )?;
        check(
            self.scrub.every.0 >= Duration::from_secs(1),
            "scrub.every",
            "must be at least 1s",
        )?;
        check(
            self.scrub.rate.0 >= 64 << 10,
            "scrub.rate",
            "must be at least 64KiB",
        )?;
        check(
            self.history.messages >= 1000,
            "history.messages",
            "must be at least 1000; to keep nothing, set history.keep to 0s",
        )?;
        self.events.check()?;
        self.trace.check(self.history.keep.0)?;
        check(
            self.in_flight.0 >= 8 << 20,
            "inFlight",
            "must be at least 8MiB",
        )?;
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
        let files = [
            &self.encryption.key_file,
            &trace.certificate,
            &trace.key,
            &trace.witnesses,
        ];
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
