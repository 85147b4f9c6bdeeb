//! The final output of `sealane setup`: the files, the DNS records, a test command and the
//! remaining steps.
use super::{
    Stage,
    automation::CRON,
    files::FileOutcome,
    plan::{CONFIG, Machine, PKI, RELAY_CONFIG},
    volume_key,
};
use sealane_dns_records::{Record, zone};
use serde_json::json;

/// The results of a setup run.
#[derive(Debug)]
pub(super) struct SetupSummary {
    pub(super) machine: Machine,
    pub(super) outcomes: Vec<(String, FileOutcome)>,
    pub(super) stage: Stage,
    pub(super) dry_run: bool,
    /// The cluster's replication factor. Above one, this machine has returned to a cluster that has grown.
    pub(super) replicas: u32,
    pub(super) records: Vec<Record>,
    /// What is left to do at the provider of a tenant.
    pub(super) tenant_steps: Option<String>,
    /// What `--restore` has to report.
    pub(super) restored: Option<crate::commands::operate::restore::Outcome>,
    /// The first submitter's name and password.
    pub(super) login: Option<(String, String)>,
    pub(super) sender: String,
    pub(super) is_self_signed: bool,
    /// Whether the relay has a configuration without ACME, such as one that an earlier run wrote.
    pub(super) lacks_acme: bool,
    /// Whether the site takes the place of one whose DNS records are published already.
    pub(super) keeps_records: bool,
    /// The values of the policy that are not safe, each with its cause and its remedy.
    pub(super) warnings: Vec<String>,
}

impl SetupSummary {
    pub(super) fn json(&self) -> serde_json::Value {
        let files = files_json(&self.outcomes, self.dry_run);
        let mut value = json!({
            "files": files, "running": self.stage == Stage::Running,
            "address": self.machine.address.to_string(),
            "records": crate::commands::start::dns::as_json(&self.records),
            "login": self.login.as_ref().map(|(name, password)| json!({ "name": name, "password": password })),
        });
        value["warnings"] = self.warnings.clone().into();
        if let Some(steps) = &self.tenant_steps {
            value["tenantSteps"] = steps.as_str().into();
        }
        if let Some((restored, _)) = &self.restored {
            value["restored"] = restored.clone();
        }
        value
    }

    fn test(&self) -> String {
        let Some((name, password)) = &self.login else {
            return String::new();
        };
        format!(
            "\nSend a test message, to an address of yours elsewhere (apt-get install swaks):\n\n  swaks --server \
             127.0.0.1:587 --tls --auth PLAIN --auth-user {name} --auth-password {password} \\\n    --from {} --to \
             you@elsewhere.example\n  sealane queue list\n\n\
             A timer tells you when mail stops. To see who is told, and whether that arrives: sealane notices test\n",
            self.sender
        )
    }

    fn api_advice(&self) -> String {
        let listener = if self.machine.has_https() {
            String::new()
        } else {
            format!("add `https: \"0.0.0.0:443\"` to listeners in\n{RELAY_CONFIG}, restart the relay node, and ")
        };
        format!(
            "\nFor programs that send with the API of Amazon SES, {listener}make a key: \
             sealane api-key create SUBMITTER\n"
        )
    }

    pub(super) fn text(&self) -> String {
        let mut text = files_text(&self.outcomes, self.dry_run);
        if !self.machine.bootstraps {
            let joins = if self.stage == Stage::Running { "has joined" } else { "will join" };
            text += &format!(
                "\nThe other machines of the cluster still run, so this one {joins} them. Only its files come from the \
                 backup.\nIf {} is a new address, correct controlPlane and cluster.peers on the others.\n",
                self.machine.advertised()
            );
        }
        if self.dry_run || (!self.machine.bootstraps && self.stage == Stage::Running) {
            return text;
        }
        if self.replicas > 1 {
            return format!(
                "{text}\nSealane runs, in a cluster with {} copies of the mail that waits. \
                 sealane doctor checks it and its DNS records.",
                self.replicas
            );
        }
        text += &match self.stage {
            Stage::Written => "\nNothing was started. The services start when the machine boots, if its image enables \
                               them:\n  systemctl --root=DIR enable sealane-control-plane sealane-relay-node sealane-doctor.timer \
                               sealane-renew.timer\n"
                .to_owned(),
            Stage::NotStarted => not_started("sealane setup"),
            Stage::Running => "\nSealane runs, on one node with one copy of the mail that waits. \
                               More machines keep three copies: sealane node invite 2\n"
                .to_owned(),
        };
        if let Some((_, restored)) = &self.restored {
            text += &format!("\n{restored}\nsealane doctor checks the DNS records of the restored domains.\n");
        }
        text += match self.tenant_steps {
            Some(_) => {
                "\nPublish these DNS records, but MX only in the last step below. \
                 Keep your present SPF record, and add\nthe relay to it:\n\n"
            }
            None if self.keeps_records => "\nKeep your DNS records. Of these, publish only those that you lack:\n\n",
            None => "\nPublish these DNS records:\n\n",
        };
        text += &zone(&self.records);
        text += "\n";
        if self.stage == Stage::Running {
            text += &self.test();
        }
        if self.machine.acme.is_some() && self.lacks_acme {
            text +=
                &format!("\n{RELAY_CONFIG} was kept. docs/certificates.md shows the lines that it needs for ACME.\n");
        } else if self.machine.acme.is_some() && self.restored.is_some() {
            text += "\nsealane certificate show tells whether the backup's certificate is still valid.\n";
        } else if self.machine.acme.is_some() {
            text += "\nThe CA issues the certificate once these names lead to port 443 of this machine. \
                     Until then it is self-signed.\n\
                     After you have published the records: sealane certificate renew, then sealane doctor\n";
        } else if self.is_self_signed {
            text += "\nThe certificate that SMTP clients see is self-signed. Other servers accept it, but mail clients \
                     warn about it. Once you have a real one,\n\
                     run this command again with --certificate FILE --key FILE.\n";
        }
        text += self.tenant_steps.as_deref().unwrap_or_default();
        text += &self.api_advice();
        if self.machine.encrypts {
            text += &format!(
                "\nThe queue is encrypted with {}. Keep a copy of that file, apart from copies of the disk.\n",
                volume_key::PATH
            );
        }
        text + &format!("\nKeep a copy of {PKI} in a safe place: whoever has ca.key can read all mail in the queue.")
    }
}

pub(super) fn files_json(outcomes: &[(String, FileOutcome)], dry_run: bool) -> Vec<serde_json::Value> {
    let file = |(path, outcome): &(String, FileOutcome)| json!({ "path": path, "state": outcome.describe(dry_run) });
    outcomes.iter().map(file).collect()
}

pub(super) fn files_text(outcomes: &[(String, FileOutcome)], dry_run: bool) -> String {
    let line = |(path, outcome): &(String, FileOutcome)| format!("{path}  {}\n", outcome.describe(dry_run));
    outcomes.iter().map(line).collect()
}

/// Returns instructions for starting the programs by hand on a machine without systemd.
pub(super) fn not_started(command: &str) -> String {
    format!(
        "\nThere is no systemd here. Start these programs, each under its account:\n\n  setpriv --reuid \
         sealane-control --regid sealane-control --clear-groups control-plane --config {CONFIG}\n  setpriv --reuid \
         sealane-relay --regid sealane-relay --clear-groups --inh-caps +net_bind_service \\\n    --ambient-caps \
         +net_bind_service relay-node --config {RELAY_CONFIG}\n\nThen run `{command}` again: it does the rest.\n\
         For notices, let cron run `sealane notices run` as root every five minutes.\n{CRON}"
    )
}
