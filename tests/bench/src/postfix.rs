//! One run of a case on a fresh Postfix, with OpenDKIM if the case has signatures.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;

use anyhow::{Context, Result};
use sealane_tests::postfix::Postfix;

use crate::cases::{Case, Rules};
use crate::measure;
use crate::opendkim::{self, OpenDkim};
use crate::report::Figures;
use crate::run::{Meter, Reading, Work, runtime};
use crate::sender::Sender;
use crate::sink::Sink;
use crate::times::Times;

/// The lines of `main.cf` that reuse connections, log less, and lift the limits that the cases
/// would reach.
const SETTINGS: &str = "\
smtp_tls_connection_reuse = yes
smtp_connection_cache_on_demand = yes
smtp_tls_loglevel = 0
smtpd_tls_loglevel = 0
smtpd_client_connection_count_limit = 0
smtpd_peername_lookup = no
message_size_limit = 104857600
mailbox_size_limit = 0
default_process_limit = 150
";
/// The results that OpenDKIM must report for signed mail. It checks neither SPF nor DMARC.
const RESULTS: &[&str] = &["dkim=pass"];

struct PostfixMeter {
    master: u32,
    milter: Option<u32>,
}

impl Meter for PostfixMeter {
    async fn read(&self) -> Result<Reading> {
        let mut processes = BTreeMap::from([("postfix".to_owned(), measure::tree(self.master)?)]);
        if let Some(pid) = self.milter {
            processes.insert(opendkim::NAME.to_owned(), measure::usage(pid)?);
        }
        Ok(Reading { processes, syncs: BTreeMap::new() })
    }
}

/// Runs a case on Postfix, alone on the machine, with TLS required in both directions, its own
/// durable queue, and connection reuse.
///
/// # Errors
/// When it does not start, mail is lost, or the delivered mail fails its inspection.
pub(crate) fn run(case: &Case) -> Result<Figures> {
    // Postfix trusts the load generator by its address, and is spared the login.
    let case = &Case { submitted: false, ..case.clone() };
    let main = runtime("main", 1)?;
    let sinks = runtime("sink", 1)?;
    let sink = sinks.block_on(Sink::start(Ipv4Addr::LOCALHOST.into(), Arc::new(Times::new(0)), case.hold))?;
    let sender = Sender::new(case)?;
    let milter = main.block_on(start_milter(case, &sender))?;
    let milter_setting = milter.as_ref().map(OpenDkim::postfix_setting);
    let settings = format!("{SETTINGS}{}", milter_setting.unwrap_or_default());
    let folder = tempfile::Builder::new().prefix("sealane-").tempdir()?;
    let postfix = Postfix::start(&folder.path().join("postfix"), sink.address, &settings)?;
    let meter = PostfixMeter { master: postfix.master()?, milter: milter.as_ref().map(OpenDkim::pid) };
    let inspection = case.inspection(RESULTS).map(|new| sink.inspect(new));
    let work = Work::new(case, sender.messages(case)?, &sink, vec![postfix.address]);
    let figures = work.measure(&main, &meter).with_context(|| {
        let log = postfix.log();
        let tail: Vec<&str> = log.lines().rev().take(20).collect();
        tail.join("\n")
    })?;
    if let Some(inspection) = inspection {
        sender.verify(inspection)?;
    }
    Ok(figures)
}

async fn start_milter(case: &Case, sender: &Sender) -> Result<Option<OpenDkim>> {
    if case.rules == Rules::Dkim {
        return OpenDkim::signing(sender.key()?).await.map(Some);
    }
    match sender.name_server() {
        Some(address) => OpenDkim::verifying(address).await.map(Some),
        None => Ok(None),
    }
}
