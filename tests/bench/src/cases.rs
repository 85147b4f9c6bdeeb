//! The benchmark cases. Each varies one aspect of the case `base`.

use anyhow::{Result, bail};
use serde::Serialize;

use crate::inspection::Inspection;

/// The policy that a case adds to `sealane_tests::policy::demo`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub(crate) enum Rules {
    Demo,
    /// DKIM signing for the sender's domain, with a 2048-bit RSA key.
    Dkim,
    /// A Content rule that checks for a signature, and still delivers unsigned mail.
    Content,
    /// Six Flow rules with conditions on the envelope, none of which fits the mail.
    FlowIdle,
    /// Flow rules that read the subject of every message, and edit its header.
    FlowEdits,
    /// The served domain sends DMARC reports, so that every message is counted.
    Reports,
    /// An S/MIME signature with a user's key, and encryption to a learnt certificate.
    Keys {
        users: usize,
        learnt: usize,
    },
}

/// The processes of one program.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub(crate) enum Tier {
    ControlPlane,
    Relays,
}

impl Tier {
    /// Returns whether the process of this name belongs to the tier.
    pub(crate) fn has(self, process: &str) -> bool {
        process.starts_with(match self {
            Self::ControlPlane => "control-plane",
            Self::Relays => "relay-node",
        })
    }
}

/// The workload and cluster configuration of one benchmark case.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Case {
    pub(crate) name: &'static str,
    /// The message size in bytes.
    pub(crate) size: usize,
    pub(crate) connections: usize,
    /// Messages over one connection before QUIT.
    pub(crate) per_connection: usize,
    /// The total number of messages.
    pub(crate) messages: usize,
    pub(crate) shards: u32,
    pub(crate) nodes: usize,
    pub(crate) relays: usize,
    /// The tier whose processes each get a CPU quota.
    pub(crate) limited: Option<Tier>,
    /// The number of policy documents added to the demo policy.
    pub(crate) documents: usize,
    pub(crate) rules: Rules,
    /// Whether mail comes from an authenticated user on the submission port, instead of arriving on
    /// MX.
    pub(crate) submitted: bool,
    /// Whether that user calls the HTTP API instead.
    pub(crate) api: bool,
    /// Whether that user has a brake, which does not trip.
    pub(crate) brake: bool,
    /// Whether the clients slow down while delivery is behind, so that the queue does not grow.
    pub(crate) paced: bool,
    /// Whether mail arrives with a DKIM signature, made with a 2048-bit RSA key.
    pub(crate) arrives_signed: bool,
    /// Whether relays check the sender's domain, SPF and DMARC in DNS, as they do by default.
    pub(crate) checked: bool,
    /// Whether the sink defers all mail until every message has been accepted.
    pub(crate) hold: bool,
    /// The sink takes seconds for each message, and may have many connections.
    pub(crate) slow_host: bool,
    /// Each message goes to a domain of its own.
    pub(crate) scattered: bool,
    /// Whether the case is also run on Postfix for comparison.
    pub(crate) peer: bool,
}

const BASE: Case = Case {
    name: "base",
    size: 4 << 10,
    connections: 100,
    per_connection: 100,
    messages: 30_000,
    shards: 8,
    nodes: 3,
    relays: 2,
    limited: None,
    documents: 0,
    rules: Rules::Demo,
    submitted: false,
    api: false,
    brake: false,
    paced: false,
    arrives_signed: false,
    checked: false,
    hold: false,
    slow_host: false,
    scattered: false,
    peer: true,
};

/// Incoming mail as the Internet sends it.
const MX: Case = Case {
    name: "mx",
    size: 32 << 10,
    per_connection: 1,
    messages: 6_000,
    arrives_signed: true,
    checked: true,
    ..BASE
};

const SUBMITTED: Case =
    Case { name: "16k-submitted", size: 16 << 10, messages: 10_000, submitted: true, peer: false, ..BASE };

const SIGNED: Case = Case { name: "16k-signed", rules: Rules::Dkim, peer: true, ..SUBMITTED };

const LARGE: Case = Case { name: "1m", size: 1 << 20, connections: 20, messages: 2_000, ..BASE };

const ONE_CONNECTION: Case = Case { name: "1-connection", connections: 1, messages: 3_000, ..BASE };

/// Returns a case on what `sealane setup` installs: one replica, and one relay node.
fn one_node(name: &'static str, case: Case) -> Case {
    Case { name, nodes: 1, relays: 1, ..case }
}

/// Returns a case of `scale-out`, with `count` limited processes and a load in proportion to them.
fn limited(name: &'static str, tier: Tier, count: usize) -> Case {
    let (nodes, relays) = match tier {
        Tier::ControlPlane => (count, 1),
        Tier::Relays => (BASE.nodes, count),
    };
    Case {
        name,
        connections: 50 * count,
        messages: 4_000 * count,
        shards: 12,
        nodes,
        relays,
        limited: Some(tier),
        peer: false,
        ..BASE
    }
}

/// Returns a case in which each message goes to another of the `learnt` certificates.
fn with_keys(name: &'static str, users: usize, learnt: usize) -> Case {
    Case { name, messages: 2_000, scattered: true, rules: Rules::Keys { users, learnt }, ..SUBMITTED }
}

/// Every case.
pub(crate) fn all() -> Vec<Case> {
    vec![
        BASE,
        Case { name: "64k", size: 64 << 10, connections: 20, messages: 6_000, ..BASE },
        LARGE,
        Case { name: "64k-waits", size: 64 << 10, connections: 20, messages: 6_000, hold: true, peer: false, ..BASE },
        ONE_CONNECTION,
        Case { name: "20-connections", connections: 20, messages: 20_000, ..BASE },
        Case { name: "1000-connections", connections: 1000, peer: false, ..BASE },
        Case { name: "1-message", per_connection: 1, messages: 6_000, ..BASE },
        Case { name: "1-shard", shards: 1, peer: false, ..BASE },
        Case { name: "4-shards", shards: 4, peer: false, ..BASE },
        Case { name: "12-shards", shards: 12, peer: false, ..BASE },
        Case { name: "24-shards", shards: 24, peer: false, ..BASE },
        Case { name: "slow-host", messages: 12_000, slow_host: true, peer: false, ..BASE },
        Case { name: "10000-documents", documents: 10_000, peer: false, ..BASE },
        Case { name: "checked", checked: true, peer: false, ..BASE },
        MX,
        Case { name: "mx-reports", rules: Rules::Reports, peer: false, ..MX },
        Case { name: "flow-idle", rules: Rules::FlowIdle, peer: false, ..BASE },
        Case { name: "flow-edits", rules: Rules::FlowEdits, peer: false, ..BASE },
        SUBMITTED,
        Case { name: "api", api: true, ..SUBMITTED },
        Case { name: "16k-brake", brake: true, ..SUBMITTED },
        Case { name: "16k-scattered", scattered: true, ..SUBMITTED },
        Case { name: "16k-scattered-slow", messages: 20_000, scattered: true, slow_host: true, ..SUBMITTED },
        SIGNED,
        Case { name: "16k-judged", rules: Rules::Content, ..SUBMITTED },
        with_keys("few-keys", 10, 2_000),
        with_keys("many-keys", 5_000, 100_000),
        one_node("1-node", BASE),
        one_node("1-node-16k", Case { size: 16 << 10, peer: false, ..BASE }),
        one_node("1-node-1m", LARGE),
        one_node("1-node-1-connection", ONE_CONNECTION),
        one_node("1-node-16k-signed", SIGNED),
        one_node("1-node-mx", MX),
        limited("3-limited-nodes", Tier::ControlPlane, 3),
        limited("6-limited-nodes", Tier::ControlPlane, 6),
        limited("1-limited-relay", Tier::Relays, 1),
        limited("2-limited-relays", Tier::Relays, 2),
    ]
}

/// All cases with limited processes. The next two names select those of one tier.
pub(crate) const SCALE_OUT: &str = "scale-out";
pub(crate) const SCALE_OUT_NODES: &str = "scale-out-nodes";
pub(crate) const SCALE_OUT_RELAYS: &str = "scale-out-relays";
/// Leaders killed while mail flows: `crate::failover`.
pub(crate) const FAILOVER: &str = "failover";
/// Nodes added and removed while mail flows: `crate::growth`.
pub(crate) const GROWTH: &str = "growth";
/// Very many idle and slow clients: `crate::connections`.
pub(crate) const CONNECTIONS: &str = "idle-and-slow";
/// A cluster without mail: `crate::idle`.
pub(crate) const IDLE: &str = "idle";
/// A crowd of waiting messages: `crate::waiting`.
pub(crate) const WAITING: &str = "waiting";
/// What erasure costs beside a backlog: `crate::erasure`.
pub(crate) const ERASURE: &str = "erasure";

/// The cases selected on the command line.
#[derive(Debug, Default)]
pub(crate) struct Selection {
    pub(crate) cases: Vec<Case>,
    pub(crate) failover: bool,
    pub(crate) growth: bool,
    pub(crate) connections: bool,
    pub(crate) idle: bool,
    pub(crate) waiting: bool,
    pub(crate) erasure: bool,
}

/// Selects the named cases, or all if `names` is empty.
///
/// # Errors
/// When there is no case of that name.
pub(crate) fn select(names: &[String]) -> Result<Selection> {
    let known = all();
    if names.is_empty() {
        return Ok(Selection {
            cases: known,
            failover: true,
            growth: true,
            connections: true,
            idle: true,
            waiting: true,
            erasure: true,
        });
    }
    let limiting = |tier: Tier| all().into_iter().filter(move |c| c.limited == Some(tier));
    let mut out = Selection::default();
    for name in names {
        match (name.as_str(), known.iter().find(|case| case.name == name)) {
            (_, Some(case)) => out.cases.push(case.clone()),
            (SCALE_OUT, None) => {
                out.cases.extend(limiting(Tier::ControlPlane));
                out.cases.extend(limiting(Tier::Relays));
            }
            (SCALE_OUT_NODES, None) => out.cases.extend(limiting(Tier::ControlPlane)),
            (SCALE_OUT_RELAYS, None) => out.cases.extend(limiting(Tier::Relays)),
            (FAILOVER, None) => out.failover = true,
            (GROWTH, None) => out.growth = true,
            (CONNECTIONS, None) => out.connections = true,
            (IDLE, None) => out.idle = true,
            (WAITING, None) => out.waiting = true,
            (ERASURE, None) => out.erasure = true,
            _ => bail!("no case is called {name:?}; --list names them"),
        }
    }
    Ok(out)
}

impl Case {
    /// Returns the case `base`, with which all others are compared.
    pub(crate) fn base() -> Self {
        BASE
    }

    /// Returns whether `next` can run after this case on the same cluster.
    pub(crate) fn leaves_cluster_for(&self, next: &Self) -> bool {
        let is_plain = |case: &Self| !(case.checked || case.api || case.brake || case.hold);
        let changes_nothing = self.rules == Rules::Demo && self.documents == 0 && !self.submitted && !self.slow_host;
        let size = |case: &Self| (case.nodes, case.relays, case.shards);
        changes_nothing && is_plain(self) && is_plain(next) && size(self) == size(next)
    }

    /// Returns the number of processes in a tier.
    pub(crate) fn processes(&self, tier: Tier) -> usize {
        match tier {
            Tier::ControlPlane => self.nodes,
            Tier::Relays => self.relays,
        }
    }

    /// Returns a one-line description for the user.
    pub(crate) fn describe(&self) -> String {
        format!("{}; {} in all", self.aspects().join(", "), self.messages)
    }

    /// Returns the aspects in which the case differs from `base`.
    pub(crate) fn differences(&self) -> Vec<String> {
        let mut aspects = self.aspects();
        let base = BASE.aspects();
        aspects.retain(|aspect| !base.contains(aspect));
        aspects
    }

    /// Returns a phrase for each aspect of the workload and the cluster.
    fn aspects(&self) -> Vec<String> {
        let counted = |count: usize, noun: &str| match count {
            1 => format!("1 {noun}"),
            _ => format!("{count} {noun}s"),
        };
        let mut aspects = vec![
            if self.size >= 1 << 20 { format!("{} MiB", self.size >> 20) } else { format!("{} KiB", self.size >> 10) },
            counted(self.connections, "connection"),
            counted(self.per_connection, "message") + " a connection",
            counted(self.nodes, "node"),
            counted(self.relays, "relay"),
            counted(self.shards as usize, "shard"),
        ];
        if self.documents > 0 {
            aspects.push(counted(self.documents, "more policy document"));
        }
        if let Rules::Keys { users, learnt } = self.rules {
            aspects.push(format!("{users} users' keys and {learnt} learnt ones"));
        }
        let rules = match self.rules {
            Rules::Keys { .. } => Some("signed and encrypted with S/MIME"),
            Rules::Demo => None,
            Rules::Reports => Some("counted for DMARC reports"),
            Rules::Dkim => Some("signed with DKIM (RSA-2048)"),
            Rules::Content => Some("a Content rule asks for signatures"),
            Rules::FlowIdle => Some("Flow rules that do not fit"),
            Rules::FlowEdits => Some("Flow rules edit every header"),
        };
        let optional = [
            self.limited.map(|tier| match tier {
                Tier::ControlPlane => "a tenth of a core for each node",
                Tier::Relays => "a tenth of a core for each relay",
            }),
            self.submitted.then_some("submitted"),
            self.api.then_some("through the HTTP API"),
            self.brake.then_some("with a brake"),
            self.checked.then_some("SPF and DMARC checked"),
            self.arrives_signed.then_some("DKIM verified"),
            rules,
            self.slow_host.then_some("to a host that takes 2 s"),
            self.scattered.then_some("each to a domain of its own"),
            self.hold.then_some("delivered after all is accepted"),
        ];
        aspects.extend(optional.into_iter().flatten().map(str::to_owned));
        aspects
    }

    /// Returns the inspection that delivered mail must pass, if the case has signatures. `results`
    /// are those that the system under test reports for mail that arrives signed.
    pub(crate) fn inspection(&self, results: &'static [&'static str]) -> Option<Inspection> {
        if self.rules == Rules::Dkim {
            return Some(Inspection::new(&["DKIM-Signature:"], self.messages));
        }
        self.arrives_signed.then(|| Inspection::new(results, self.messages))
    }

    /// Scales the number of messages to `percent` of the usual one.
    pub(crate) fn scaled(mut self, percent: u16) -> Self {
        self.messages = (self.messages * usize::from(percent)).div_ceil(100);
        self
    }

    /// Scales the case down for a smoke run.
    pub(crate) fn small(mut self) -> Self {
        self.messages = self.messages.min(200);
        self.connections = self.connections.min(20);
        if let Rules::Keys { users, learnt } = &mut self.rules {
            *users = 10;
            *learnt = self.messages;
        }
        self
    }
}
