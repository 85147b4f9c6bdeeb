//! `sealane setup --from-postfix`: a site that takes the place of this machine's Postfix.
//!
//! [`Postfix::examine`] only reads, and fails if the site cannot switch. [`StoppedPostfix`] makes the switch undo itself.
mod service;
mod signers;

pub(super) use service::StoppedPostfix;

use super::{
    InstallTarget, SetupArgs, dovecot,
    first_policy::USER_BRAKE,
    first_policy::{dkim_document, documents, file_text, no_open_relay},
    options::RSPAMD_URL,
    plan::{Listeners, quoted},
    probe::Probes,
    services,
    shared_settings::Fields,
};
use crate::{commands::start::import, prompt};
use anyhow::{Context, bail, ensure};
use sealane_postfix_import::{Passwords, Takeover};
use sealane_wire::v1::document::Kind;
use serde_json::{Map, Value};
use signers::{Keys, OpenDkim};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, TcpStream},
    path::{Path, PathBuf},
};

const FOLDER: &str = "etc/postfix";
/// The address of rspamd's normal worker, as in [`RSPAMD_URL`].
const RSPAMD_WORKER: &str = "127.0.0.1:11333";
/// The starts of those steps of the import's verdict that setup takes itself, or checks.
const OWN_STEPS: [&str; 6] = [
    "If Dovecot runs Sieve",
    "If cron or PHP",
    "Let the account sealane-relay",
    "Move the socket",
    "Test each milter",
    "Add the passwords",
];
pub(super) const WAY_BACK: &str = "\n\nTo return to Postfix, wait until `sealane queue list` is empty, and run:\n\n  \
    systemctl disable --now sealane-relay-node sealane-doctor.timer\n  apt-get install -y postfix\n  \
    systemctl enable --now postfix\n";

/// What is taken over from Postfix and the programs beside it.
#[derive(Debug, Clone)]
pub(super) struct Postfix {
    takeover: Takeover,
    /// The domains that have users, the main one first.
    domains: Vec<String>,
    keys: Keys,
    /// The Unix sockets that the relay has to open.
    sockets: BTreeSet<String>,
    /// What setup will do, and what is left to the administrator.
    actions: Vec<String>,
    steps: Vec<String>,
}

impl Postfix {
    /// Imports Postfix's settings, and enters in `args` what follows from them. `may_ask` allows questions.
    pub(super) fn examine(args: &mut SetupArgs, site: &InstallTarget, may_ask: bool) -> anyhow::Result<Self> {
        let imported = import::postfix(&site.root.join(FOLDER), Some(site.root.clone()), Passwords::Include, None)?;
        if let Some(obstacles) = import::obstacles(&imported) {
            bail!("nothing was changed.\n{obstacles}sealane import postfix /{FOLDER} prints the whole report");
        }
        let mut steps = imported.steps;
        steps.retain(|step| !OWN_STEPS.iter().any(|own| step.starts_with(own)));
        let (keys, sockets, actions) = Default::default();
        let mut postfix = Self { takeover: imported.takeover, domains: Vec::new(), keys, sockets, actions, steps };
        postfix.take_names(args)?;
        postfix.take_certificate(args)?;
        postfix.take_milters(args, site);
        postfix.take_sockets(args, site)?;
        postfix.take_networks(args.mynetworks, may_ask)?;
        args.sendmail = true;
        if args.dovecot && site.is_live && args.forwarder.is_empty() {
            args.forwarder.extend(dovecot::account());
            postfix.actions.extend(args.forwarder.iter().map(|name| format!("Let {name} send for Sieve scripts.")));
        }
        postfix
            .steps
            .push("Install sealane-sendmail at once. Until then, mail from cron stays with Postfix.".to_owned());
        postfix.actions.push("Stop Postfix, check that its queue is empty, and start Sealane.".to_owned());
        // The keys have not been checked yet.
        let policy = postfix.policy(&Probes::default());
        for document in sealane_policy::parse_with_passwords(&policy, "the imported policy")?.0 {
            let name = sealane_policy::document_key(&document);
            sealane_policy_check::check(&document, &[], crate::output::now_ms() / 1000)
                .with_context(|| format!("nothing was changed: {name} cannot be taken over"))?;
        }
        Ok(postfix)
    }

    fn relay_fields(&self) -> anyhow::Result<Map<String, Value>> {
        Ok(sealane_yaml::parse(&self.takeover.relay_configuration())?)
    }

    fn take_names(&mut self, args: &mut SetupArgs) -> anyhow::Result<()> {
        let own = self.relay_fields()?.get("hostname").and_then(Value::as_str).unwrap_or_default().to_owned();
        let served = self.takeover.domains();
        // The machine's own name usually has only the aliases of root.
        let others = served.iter().filter(|name| **name != own && !args.domain.contains(name)).cloned();
        let mut others = Vec::from_iter(others);
        others.sort_by_key(|name| !own.ends_with(&format!(".{name}")));
        args.domain.extend(others);
        args.domain.extend(served.iter().filter(|_| args.domain.is_empty()).cloned().collect::<Vec<_>>());
        let first = args.domain.first().context("Postfix serves no domain: name that of your senders with --domain")?;
        if served.contains(first) {
            self.takeover.complete_domain(first);
        }
        self.domains.clone_from(&args.domain);
        let hostname = args.hostname.get_or_insert(own);
        self.actions.push(format!(
            "Handle the mail of {} as {hostname}, with Postfix's aliases and rules.",
            self.domains.join(", ")
        ));
        if self.takeover.limit_users(&self.domains, USER_BRAKE) {
            self.actions.push("Let users send only from addresses in these domains.".to_owned());
            self.actions.push(format!("Hold the mail of a user who exceeds {USER_BRAKE} recipients."));
        }
        Ok(())
    }

    fn take_certificate(&mut self, args: &mut SetupArgs) -> anyhow::Result<()> {
        let fields = self.relay_fields()?;
        let given = fields.get("certificate").map(|one| one.get(0).unwrap_or(one));
        let path = |name: &str| Some(PathBuf::from(given?[name].as_str()?));
        let hostname = args.hostname.as_deref().unwrap_or_default();
        if args.acme.is_given() || args.certificate.is_some() {
            return Ok(());
        }
        match path("certificate")
            .zip(path("key"))
            .filter(|(file, key)| super::public_pair(file, Some(key), hostname).is_ok())
        {
            Some((file, key)) => {
                self.actions.push(format!("Copy the certificate {}.", file.display()));
                self.steps.push("Run this command again after each renewal of the certificate, or use --acme.".into());
                (args.certificate, args.certificate_key) = (Some(file), Some(key));
            }
            None => {
                self.actions.push(format!("Make a self-signed certificate, because Postfix has none for {hostname}."))
            }
        }
        Ok(())
    }

    /// Takes the DKIM keys, and replaces the milters that have signed with them.
    fn take_milters(&mut self, args: &mut SetupArgs, site: &InstallTarget) {
        let has_worker = !site.is_live || TcpStream::connect(RSPAMD_WORKER).is_ok();
        if (has_worker || args.rspamd.is_some()) && self.takeover.remove_milters(signers::is_rspamd) {
            args.rspamd.get_or_insert_with(|| RSPAMD_URL.to_owned());
            self.actions.push("Have rspamd scan incoming mail, and defer that while rspamd is down.".to_owned());
        }
        self.keys = signers::of_rspamd(&site.root, &signers::rspamd_settings(site.is_live), &self.domains);
        let opendkim = OpenDkim::read(&site.root);
        if let Some(keys) = opendkim.keys(&site.root, &self.domains).filter(|keys| !keys.is_empty())
            && self.takeover.remove_milters(|url| opendkim.listens_at(url))
        {
            self.keys.extend(keys);
            self.actions.push("Sign and verify DKIM in OpenDKIM's place.".to_owned());
        }
        self.takeover.defer_on_failure();
        let signing = self.keys.iter().map(|(domain, key)| format!("Sign the mail of {domain} with {}.", key.path));
        self.actions.extend(signing);
        let keyless = self.domains.iter().filter(|domain| !self.keys.contains_key(*domain));
        self.actions.extend(keyless.map(|domain| {
            format!("Make a DKIM key for {domain}. Its signatures fail until you publish the record that setup prints.")
        }));
    }

    /// Replaces Dovecot's sockets in Postfix's private folder, which no other account may enter.
    fn take_sockets(&mut self, args: &mut SetupArgs, site: &InstallTarget) -> anyhow::Result<()> {
        let configuration = dovecot::configuration(&site.root);
        self.takeover.map_sockets(|path| match dovecot::service_at(&configuration, path) {
            Some("auth") => dovecot::AUTH.to_owned(),
            Some("lmtp") => dovecot::LMTP.to_owned(),
            _ => path.to_owned(),
        });
        self.takeover.map_sockets(|path| {
            self.sockets.insert(path.to_owned());
            path.to_owned()
        });
        if let Some(path) = self.sockets.iter().find(|path| path.contains("/postfix/private/")) {
            bail!(
                "nothing was changed: only Postfix may open {path}. Let its program listen on a loopback port, or in a \
                 folder that the account sealane-relay may enter, and tell Postfix of the new place"
            );
        }
        args.dovecot |= [dovecot::AUTH, dovecot::LMTP].iter().any(|path| self.sockets.contains(*path));
        if args.dovecot {
            self.actions.push(format!("Write {}, and ask Dovecot for logins and mailboxes. Each of its users then gets mail, even one that Postfix does not list.", dovecot::DROP_IN));
        }
        Ok(())
    }

    fn take_networks(&mut self, is_wanted: bool, may_ask: bool) -> anyhow::Result<()> {
        let networks = self.takeover.mynetworks();
        let is_loopback = |network: &String| {
            let address = network.split('/').next().and_then(|address| address.parse::<IpAddr>().ok());
            address.is_some_and(|address| address.to_canonical().is_loopback())
        };
        let all = networks.join(", ");
        let question = format!("Postfix lets {all} send to anybody without a login (mynetworks). Keep that?");
        if !networks.is_empty() && (is_wanted || (may_ask && prompt::agrees(&question)?)) {
            self.actions.push(format!("Let {all} send without a login, over TLS."));
        } else if !networks.is_empty() {
            self.takeover.leave_out_mynetworks();
            let who =
                if networks.iter().all(is_loopback) { "Programs that send to localhost" } else { "These clients" };
            self.actions
                .push(format!("Leave out mynetworks ({all}). {who} then need a login, unless you add --mynetworks."));
        }
        Ok(())
    }

    /// Says what setup will do.
    pub(super) fn plan(&self) -> String {
        let lines = |all: &[String]| all.iter().map(|line| format!("  {line}\n")).collect::<String>();
        format!(
            "To take Postfix's place, setup will:\n{}What is left to you:\n{}sealane import postfix /{FOLDER} lists each \
             setting, and what differs.",
            lines(&self.actions),
            lines(&self.steps)
        )
    }

    /// Returns Postfix's listeners, and the other fields of the relay's configuration.
    pub(super) fn relay_settings(&self) -> anyhow::Result<(Listeners, Fields)> {
        let fields = self.relay_fields()?;
        let given = fields.get("listeners").cloned().map(serde_json::from_value).transpose()?;
        let mut listeners: BTreeMap<String, String> = given.unwrap_or_default();
        // `sendmail` submits there.
        listeners.entry("submission".to_owned()).or_insert_with(|| "127.0.0.1:587".to_owned());
        Ok((Listeners::Given(listeners), Fields::of(fields)))
    }

    /// Fails unless the relay's account can open all its sockets.
    pub(super) fn check_sockets(&self) -> anyhow::Result<()> {
        for path in &self.sockets {
            let is_open = services::run("runuser", &["-u", "sealane-relay", "--", "test", "-w", path]).is_ok();
            let cause = if Path::new(path).exists() { "Add it to the socket's group" } else { "Start its program" };
            ensure!(is_open, "the account sealane-relay cannot open {path}. {cause}, and run this command again");
        }
        Ok(())
    }

    /// Returns the policy, with the safe values as far as the `probes` of its routes allow them.
    pub(super) fn policy(&self, probes: &Probes) -> String {
        let mut takeover = self.takeover.clone();
        for document in documents(&takeover.policy()) {
            let Some(Kind::Domain(domain)) = document.kind else { continue };
            let is_dovecots = domain.route.is_some_and(|route| route.socket == dovecot::LMTP);
            if is_dovecots {
                takeover.send_utf8_header(&domain.name);
            }
            if probes.refuses_unknown(&domain.name) {
                takeover.ask_route(&domain.name, is_dovecots);
            }
            // A socket has no certificate. The level protects the route once it leads to another machine.
            if is_dovecots || probes.is_verified(&domain.name) {
                takeover.verify_route(&domain.name);
            }
        }
        let domains = BTreeSet::from_iter(self.domains.iter().chain(self.keys.keys()));
        let dkim = domains.into_iter().map(|domain| {
            let key = self.keys.get(domain).map(|key| {
                let pem: String = key.pem.lines().map(|line| format!("      {}\n", line.trim())).collect();
                format!("\n  # From {}.\n  - selector: {}\n    privateKey: |\n{pem}", key.path, quoted(&key.selector))
            });
            dkim_document(domain, key)
        });
        file_text(&(takeover.policy() + &dkim.collect::<String>() + &no_open_relay())) + &takeover.drafts()
    }
}
