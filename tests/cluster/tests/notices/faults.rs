//! Breaks a site, and repairs it.
use super::site::{MX_ADDRESS, RELAY, Site, TIMEOUT, domain, reply_always};

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result};
use nix::sys::signal::Signal;
use sealane_tests::cluster::{Builder, Cluster, Loss};
use sealane_tests::links::LinkFault;
use sealane_tests::policy::{self, SERVED};
use sealane_tests::sink::{Action, Rule, Sink, SinkConfig, Stage};
use sealane_tests::webhook::SECRET;
use sealane_tests::{clocks, layout, ports, tools};

const NODES: [&str; 3] = ["control-plane-1", "control-plane-2", "control-plane-3"];
const VICTIM: &str = NODES[2];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    MailboxServerDown,
    RouteWithoutAddress,
    LoginRefused,
    NoTls,
    SessionRefused,
    NoGreeting,
    HangsUp,
    Port25Blocked,
    NextHopCertificateEnds,
    BounceRefused,
    MuchBounces,
    CalloutFails,
    HookDown,
    DirectoryDown,
    PickupWithoutUrl,
    WebhookDown,
    AcmeFails,
    SpoolDown,
    RelayDead,
    BackupFails,
    BackupMissing,
    ClientIdentityEnds,
    RelayIdentityEnds,
    CertificateEnds,
    PolicyKeyEnds,
    HeldMailEnds,
    NodeDead,
    NodePaused,
    VolumeDamaged,
    NodeMoved,
    NoQuorum,
    AllDead,
    DisksFull,
    DiskHangs,
    ClockWrong,
    CutOff,
    CutApart,
    CutOneWay,
    LinkMissing,
    CallsBlocked,
    LinksLate,
    LinksNarrow,
    PacketsDropped,
    ConnectionsReset,
}
use Fault::*;

impl Fault {
    /// Returns the smallest cluster that can have this fault.
    pub(super) fn cluster(self) -> Builder {
        let three = Cluster::builder();
        match self {
            NodeDead | NodePaused | VolumeDamaged | NodeMoved | NoQuorum | AllDead | ClockWrong => three,
            DisksFull | DiskHangs => three.disks(),
            CutOff | CutApart | CutOneWay | LinkMissing | CallsBlocked | LinksLate | LinksNarrow => three.links(),
            PacketsDropped | ConnectionsReset => three.namespaces(),
            _ => three.control_planes(1),
        }
    }

    pub(super) async fn begin(self, site: &mut Site) -> Result<()> {
        let smart_host = site.cluster.sink.address();
        let root = site.cluster.layout.root.clone();
        let closed = ports::free()?;
        let always = |stage, act| Rule { stage, containing: String::new(), act, times: None };
        match self {
            MailboxServerDown => site.apply(&domain(SERVED, closed)).await?,
            RouteWithoutAddress => site.apply("kind: Destination\nname: '*'\nroute: nowhere.example").await?,
            LoginRefused => {
                site.cluster.sink.script().offer(&["AUTH PLAIN"]);
                let (host, port) = (smart_host.ip(), smart_host.port());
                let route = format!("{{ host: {host}, port: {port}, login: {{ username: u, password: wrong }} }}");
                site.apply(&format!("kind: Destination\nname: '*'\nroute: {route}\ntls: {{ level: encrypt }}")).await?;
            }
            NoTls => site.cluster.sink.script().offer_starttls(false),
            SessionRefused => reply_always(&site.cluster.sink, Stage::Greeting, "", "421 4.3.2 closed"),
            NoGreeting => site.cluster.sink.script().add(always(Stage::Greeting, Action::Delay(TIMEOUT))),
            HangsUp => site.cluster.sink.script().add(always(Stage::Dot, Action::Drop)),
            Port25Blocked => {
                site.apply("kind: Destination\nname: .mx.example\nroute: mx\nretry: { delays: [1s] }").await?;
                for n in 1..=5 {
                    site.send(&format!("d{n}.mx.example")).await?;
                }
            }
            NextHopCertificateEnds => {
                site.issue(&public_certificate(30), 25)?;
                let roots = fs::read_to_string(site.cluster.layout.ca())?;
                let tls = format!("{{ level: secure, names: [localhost], rootsPem: {roots:?} }}");
                let route = site.cluster.layout.relays[0].submission;
                site.apply(&format!("kind: Destination\nname: peer.example\nroute: '{route}'\ntls: {tls}")).await?;
            }
            BounceRefused => {
                reply_always(&site.cluster.sink, Stage::Rcpt, "", "550 5.1.1 no such user");
                reply_always(&site.mailboxes, Stage::Rcpt, "ann@", "550 5.1.1 <ann@served.example> is unknown");
                site.send("partner.example").await?;
            }
            MuchBounces => reply_always(&site.cluster.sink, Stage::Rcpt, "", "550 5.7.1 blocked"),
            CalloutFails => {
                reply_always(&site.mailboxes, Stage::Rcpt, "private", "451 4.3.0 the user database is down");
                site.apply(&domain(SERVED, site.mailboxes.address()).replace("any", "ask")).await?;
            }
            HookDown => {
                let hook =
                    format!("hooks: [{{ name: own, protocol: json, url: 'http://{closed}/', onFailure: tempfail }}]");
                site.reconfigure(|text| text.replace("senders: false }", &format!("senders: false, {hook} }}")))
                    .await?;
            }
            DirectoryDown => {
                let served = domain(SERVED, site.mailboxes.address()).replace("any", "{ directory: maps }");
                let directory = "kind: Directory\nname: maps\nprotocol: socketmap\nmaps: { recipients: mailbox }";
                site.apply(&format!("{directory}\nurl: unix:/nonexistent/socket\n---\n{served}")).await?;
            }
            PickupWithoutUrl => {
                let encrypt = "{ require: '@partner.example', lookUp: false, otherwise: pickup }";
                site.apply(&format!("kind: Protection\nname: {SERVED}\nencrypt: {encrypt}")).await?;
                site.send("partner.example").await?;
            }
            WebhookDown => {
                site.apply(&format!("kind: Webhook\nname: app\nurl: http://{closed}/\nsecret: whsec_{SECRET}")).await?
            }
            AcmeFails => {
                let acme = format!(
                    "  https: {}\ncertificate:\n  acme: {{ directory: 'https://{closed}/' }}\n",
                    ports::free()?
                );
                let with_acme = |text: String| {
                    let (head, rest) = text.split_once("certificate:\n").unwrap_or_default();
                    format!("{head}{acme}{}", &rest[rest.find("identity:").unwrap_or(0)..])
                };
                site.reconfigure(with_acme).await?;
            }
            SpoolDown => drop(std::os::unix::net::UnixListener::bind(root.join("spool"))?),
            RelayDead => site.cluster.kill(RELAY)?,
            BackupFails => drop(site.admin("backup create --out /nonexistent/backup").await),
            BackupMissing => site.apply(&format!("{}maxBackupAge: 1d", site.settings)).await?,
            ClientIdentityEnds => back_up_as_nightly(site, 25)?,
            RelayIdentityEnds => site.issue("--role relay --name relay-node-1 --days 3", 0)?,
            CertificateEnds => site.issue(&public_certificate(3), 0)?,
            PolicyKeyEnds => {
                let mut expired = rcgen::CertificateParams::default();
                expired.not_after = rcgen::date_time_ymd(2020, 1, 2);
                let roots = expired.self_signed(&rcgen::KeyPair::generate()?)?.pem();
                site.apply(&format!(
                    "kind: Content\nname: court\nto: '@court.example'\nsigned: smime\ntrust: {{ rootsPem: {roots:?} }}"
                ))
                .await?;
            }
            HeldMailEnds => {
                let short = policy::elsewhere("partner.example", smart_host, "[1s]")
                    .replace("5d, tlsLifetime: 24h", "40s, tlsLifetime: 40s");
                let hold = "kind: Flow\nname: f\nrules: [{ name: look, listener: submission, hold: look first }]";
                site.apply(&format!("{hold}\n{short}")).await?;
                site.send("partner.example").await?;
            }
            _ => return self.begin_at_nodes(&mut site.cluster),
        }
        Ok(())
    }

    fn begin_at_nodes(self, cluster: &mut Cluster) -> Result<()> {
        let set_links = |cluster: &Cluster, pairs: &[(&str, &str)], fault| {
            let links = cluster.links.as_ref().context("links")?;
            pairs.iter().for_each(|(from, to)| links.set(from, to, fault));
            anyhow::Ok(())
        };
        let [a, b, c] = NODES;
        let of_victim = [(a, c), (b, c), (c, a), (c, b)];
        match self {
            NodeDead => cluster.kill(VICTIM),
            NodePaused => cluster.signal(VICTIM, Signal::SIGSTOP),
            VolumeDamaged => {
                cluster.kill(VICTIM)?;
                fs::write(cluster.layout.data(VICTIM).join("DAMAGED"), "a checksum is wrong")?;
                cluster.start(VICTIM)
            }
            NodeMoved => move_victim(cluster, [127, 0, 0, 2]),
            NoQuorum => [b, c].iter().try_for_each(|name| cluster.kill(name)),
            AllDead => NODES.iter().try_for_each(|name| cluster.kill(name)),
            DisksFull => {
                NODES.iter().try_for_each(|name| cluster.disk(name)?.command(&format!("space {}", 256 << 20)).map(drop))
            }
            DiskHangs => cluster.slow_syncs(&[VICTIM.to_owned()], 12_000),
            ClockWrong => clocks::set(&cluster.layout.clock(VICTIM), 600),
            CutOff => set_links(cluster, &of_victim, LinkFault::Cut),
            CutApart => set_links(cluster, &[&of_victim[..], &[(a, b), (b, a)]].concat(), LinkFault::Cut),
            CutOneWay => set_links(cluster, &[(c, a), (c, b)], LinkFault::Cut),
            LinkMissing => set_links(cluster, &[(b, c), (c, b)], LinkFault::Cut),
            LinksLate => set_links(cluster, &of_victim, LinkFault::Late(Duration::from_secs(10))),
            LinksNarrow => set_links(cluster, &of_victim, LinkFault::Narrow(20)),
            CallsBlocked => {
                let links = cluster.links.as_ref().context("links")?;
                [a, b, RELAY].iter().for_each(|caller| links.block_calls(caller, VICTIM));
                Ok(())
            }
            _ => {
                let loss = if self == ConnectionsReset { Loss::Reset } else { Loss::Both };
                cluster.namespaces.as_ref().context("namespaces")?.lose(VICTIM, loss)
            }
        }
    }

    /// Sends the mail, if any, without which this fault or its end would not show.
    pub(super) async fn meet_mail(self, site: &Site) -> Result<()> {
        match self {
            NoTls | HangsUp | WebhookDown | DiskHangs | DisksFull => drop(site.send("partner.example").await),
            CalloutFails | HookDown | DirectoryDown => site.receive().await?,
            MuchBounces => {
                for _ in 0..10 {
                    site.send("partner.example").await?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Returns what must stay alive for the repair to last.
    pub(super) async fn repair(self, site: &mut Site) -> Result<Option<Sink>> {
        let root = site.cluster.layout.root.clone();
        site.cluster.sink.script().clear();
        site.mailboxes.script().clear();
        site.cluster.links.iter().for_each(sealane_tests::links::Links::heal);
        match self {
            MailboxServerDown | RouteWithoutAddress | LoginRefused => site.restore_policy().await?,
            DirectoryDown => {
                site.restore_policy().await?;
                site.admin("policy apply --remove Directory/maps").await?;
            }
            Port25Blocked => return Sink::start(SinkConfig::at(MX_ADDRESS.parse()?, root.join("mx"))).await.map(Some),
            NextHopCertificateEnds | CertificateEnds => site.issue(&public_certificate(365), 0)?,
            BounceRefused | HeldMailEnds => drop(site.admin("queue release --all").await?),
            HookDown | AcmeFails => site.reconfigure(|text| text).await?,
            PickupWithoutUrl => {
                site.admin(&format!("policy apply --remove Protection/{SERVED}")).await?;
                site.admin("queue delete --all --yes").await?;
            }
            WebhookDown => drop(site.admin("policy apply --remove Webhook/app").await?),
            PolicyKeyEnds => drop(site.admin("policy apply --remove Content/court").await?),
            SpoolDown => fs::remove_file(root.join("spool"))?,
            BackupFails | BackupMissing | ClientIdentityEnds => back_up_as_nightly(site, 0)?,
            RelayIdentityEnds => site.issue("--role relay --name relay-node-1", 0)?,
            _ => self.repair_nodes(&mut site.cluster)?,
        }
        Ok(None)
    }

    fn repair_nodes(self, cluster: &mut Cluster) -> Result<()> {
        match self {
            RelayDead => cluster.start(RELAY),
            NodeDead => cluster.start(VICTIM),
            NodePaused => cluster.signal(VICTIM, Signal::SIGCONT),
            VolumeDamaged => {
                cluster.reap(VICTIM)?;
                cluster.empty_volume(VICTIM)?;
                cluster.start(VICTIM)
            }
            NodeMoved => move_victim(cluster, [127, 0, 0, 1]),
            NoQuorum => NODES[1..].iter().try_for_each(|name| cluster.start(name)),
            AllDead => NODES.iter().try_for_each(|name| cluster.start(name)),
            DisksFull => NODES.iter().try_for_each(|name| cluster.disk(name)?.command("space unlimited").map(drop)),
            DiskHangs => cluster.slow_syncs(&[VICTIM.to_owned()], 0),
            ClockWrong => clocks::set(&cluster.layout.clock(VICTIM), 0),
            PacketsDropped | ConnectionsReset => {
                cluster.namespaces.as_ref().context("namespaces")?.heal(VICTIM).map(drop)
            }
            _ => Ok(()),
        }
    }
}

fn move_victim(cluster: &mut Cluster, address: [u8; 4]) -> Result<()> {
    cluster.kill(VICTIM)?;
    cluster.layout.control_planes[2].listen.set_ip(address.into());
    cluster.layout.write_control_plane(&cluster.layout.control_planes[2])?;
    cluster.start(VICTIM)
}

/// Returns the arguments that issue the relay node's certificate for SMTP.
fn public_certificate(days: u16) -> String {
    format!("--public --name {} --dns {RELAY}.test.example --dns localhost --days {days}", layout::public(RELAY))
}

/// Makes a backup with an identity of 30 days that was issued some days ago.
fn back_up_as_nightly(site: &Site, days_ago: i64) -> Result<()> {
    site.issue("--role backup --name nightly --days 30", days_ago)?;
    let file = site.cluster.layout.root.join(format!("backup-{days_ago}"));
    tools::run(site.cli_as("nightly").args(["backup", "create", "--out"]).arg(file)).map(drop)
}
