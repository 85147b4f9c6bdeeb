//! The simulated sender of certified mail, and the recipients that answer its offers.

use sealane_test_kit::pki::Authority;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rand::seq::IndexedRandom;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::judge::{Behaviour, Delivery, Mails, Offered};
use crate::cluster::Cluster;
use crate::load::{self, ListenerKind, Target, token};
use crate::policy::{PASSWORD, SERVED, SUBMITTER, demo};
use crate::sink::Received;
use crate::tools;

const PARTNER: &str = "partner.example";
const PEOPLE: &str = "people.example";
const SILENT: &str = "silent.example";
const TEXT: &str = "This is what the offer hides.";
/// The number of connections that submit certified messages.
const SENDERS: usize = 2;
const PAUSE: Duration = Duration::from_millis(300);
/// The timeout for a transaction, in case the relay is suspended.
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(10);

/// The CA that issues the recipients' certificates, and the folder that holds them.
pub(super) struct People {
    folder: PathBuf,
    sealane: PathBuf,
    authority: Authority,
}

impl People {
    pub(super) fn new(cluster: &Cluster) -> Result<Self> {
        let folder = cluster.layout.root.join("people");
        fs::create_dir_all(&folder)?;
        let authority = Authority::new();
        fs::write(folder.join("root.pem"), &authority.pem)?;
        Ok(Self { folder, sealane: cluster.layout.sealane(), authority })
    }

    /// Returns the demo policy, extended by the test's domains and the CA that is trusted for
    /// answers.
    pub(super) fn policy(&self, cluster: &Cluster) -> String {
        let sink = cluster.sink.address();
        format!(
            "{}---\nkind: Domain\nname: {PARTNER}\nrecipients: any\ncertified: accept\n---\nkind: DkimKey\n\
             name: {PARTNER}\nkeys: [{{ selector: s1 }}]\n---\nkind: Content\nname: people\nfrom: '@{PEOPLE}'\n\
             to: '@{SERVED}'\nsigned: smime\notherwise: tag\ntrust:\n  rootsPem: |\n    {}\n---\nkind: Destination\n\
             name: {SILENT}\nroute: {{ host: {}, port: {} }}\nretry: {{ delays: [1s], lifetime: 30s }}\n",
            demo(sink, "[1s]"),
            self.authority.pem.replace('\n', "\n    "),
            sink.ip(),
            sink.port(),
        )
    }

    /// The signed mail with which `to` answers an offer.
    fn answer(&self, to: &str, verb: &str, offer: &Path) -> Result<Vec<u8>> {
        let name = rcgen::SanType::Rfc822Name(to.try_into()?);
        let own = self.authority.issue_with(&[], |p| p.subject_alt_names.push(name));
        let file = self.folder.join(format!("{to}.{verb}.pem"));
        fs::write(&file, own.certificate + &own.key)?;
        let mut command = Command::new(&self.sealane);
        command.args(["certified", verb]).arg(offer);
        Ok(tools::run(command.arg("--key").arg(file))?.stdout)
    }

    /// Checks that a third party's verification of a delivery's evidence agrees with the state that
    /// the cluster reports.
    pub(super) async fn check(&self, cluster: &Cluster, delivery: &Delivery) -> Result<()> {
        let file = self.folder.join(format!("{}.json", delivery.tx));
        let to = file.to_string_lossy().into_owned();
        let evidence = ["certified", "evidence", &delivery.tx, "--to", &to];
        tools::run(cluster.layout.admin().args(evidence))?;
        let mut verify = Command::new(&self.sealane);
        verify.args(["certified", "verify", "--roots"]);
        let output = verify.arg(self.folder.join("root.pem")).arg(file).output()?;
        let (status, word) = match delivery.state.as_str() {
            "accepted" => (0, "received"),
            other => (2, other),
        };
        let stdout = String::from_utf8_lossy(&output.stdout);
        ensure!(
            output.status.code() == Some(status) && stdout.contains(word),
            "{delivery:?}, and its evidence: {stdout}"
        );
        Ok(())
    }
}

/// The tasks that send certified mail and answer the offers, until they are stopped.
pub(super) struct Traffic {
    offered: Arc<Mutex<Vec<Offered>>>,
    senders: JoinSet<()>,
    readers: JoinSet<()>,
    no_more: CancellationToken,
    stop: CancellationToken,
}

pub(super) fn start(people: &Arc<People>, cluster: &Cluster) -> Traffic {
    let mut traffic = Traffic {
        offered: Arc::default(),
        senders: JoinSet::new(),
        readers: JoinSet::new(),
        no_more: CancellationToken::new(),
        stop: CancellationToken::new(),
    };
    for _ in 0..SENDERS {
        let targets = cluster.targets(ListenerKind::Submission);
        let sending = offer(targets, Arc::clone(&traffic.offered), traffic.no_more.clone());
        traffic.senders.spawn(sending);
    }
    let messages = cluster.sink.store().messages();
    let targets = cluster.targets(ListenerKind::Mx);
    let reading = answer(Arc::clone(people), messages.to_owned(), targets);
    let stop = traffic.stop.clone();
    traffic.readers.spawn(async move {
        stop.run_until_cancelled(reading).await;
    });
    traffic
}

impl Traffic {
    /// Stops sending new messages. Existing offers are still answered.
    pub(super) async fn end_of_offers(&mut self) {
        self.no_more.cancel();
        while self.senders.join_next().await.is_some() {}
    }

    pub(super) async fn stop(mut self) -> Vec<Offered> {
        self.stop.cancel();
        while self.readers.join_next().await.is_some() {}
        let offered = self.offered.lock();
        std::mem::take(&mut offered.unwrap_or_else(PoisonError::into_inner))
    }
}

/// Submits certified messages until cancelled. Each attempt has a unique recipient, so that its
/// result can be traced whatever reply the client got.
async fn offer(targets: Vec<Target>, offered: Arc<Mutex<Vec<Offered>>>, no_more: CancellationToken) {
    let behaviours = [
        (Behaviour::Served, PARTNER),
        (Behaviour::Accepts, PEOPLE),
        (Behaviour::Refuses, PEOPLE),
        (Behaviour::Wavers, PEOPLE),
        (Behaviour::Silent, SILENT),
    ];
    while !no_more.is_cancelled() {
        let (Some((behaviour, domain)), Some(target)) = (any(&behaviours), any(&targets)) else {
            return;
        };
        let to = format!("{behaviour:?}-{}@{domain}", token()).to_lowercase();
        let content = format!(
            "From: alice@{SERVED}\r\nTo: {to}\r\nSubject: Contract\r\nCertified-Delivery: request\r\n\r\n{TEXT}\r\n"
        );
        let from = format!("alice@{SERVED}");
        let code = send(target, &from, &to, content.as_bytes()).await;
        // Do not record a refused message, so that the check fails if it appears later.
        if !matches!(code, Ok(400..)) {
            let accepted = code.is_ok();
            let mut all = offered.lock().unwrap_or_else(PoisonError::into_inner);
            all.push(Offered { to, behaviour, accepted });
        }
        sleep(PAUSE).await;
    }
}

fn any<T: Copy>(all: &[T]) -> Option<T> {
    all.choose(&mut rand::rng()).copied()
}

/// Sends one message, and returns the code of the last reply.
async fn send(target: Target, from: &str, to: &str, content: &[u8]) -> Result<u16> {
    let sending = async {
        let mut client = load::connect(target, SUBMITTER, PASSWORD).await?;
        let reply = client.transaction(from, &[to.to_owned()], content).await?;
        client.quit().await;
        anyhow::Ok(reply.code)
    };
    tokio::time::timeout(TRANSACTION_TIMEOUT, sending).await?
}

/// Reads offers as they arrive at the sink, and answers each, retrying until the answer is
/// accepted.
async fn answer(people: Arc<People>, messages: PathBuf, targets: Vec<Target>) {
    let mut seen = BTreeSet::new();
    let mut answers = JoinSet::new();
    loop {
        for file in fs::read_dir(&messages).into_iter().flatten().flatten() {
            let mail = fs::read_to_string(file.path()).unwrap_or_default();
            if !seen.insert(file.path()) || !mail.contains("\r\nCertified-Offer: ") {
                continue;
            }
            let to = mail.split("\r\nTo: ").nth(1).and_then(|rest| rest.split("\r\n").next());
            let to = to.unwrap_or_default().to_owned();
            let verbs: &[&str] = match to.split('-').next() {
                Some("accepts") => &["accept"],
                Some("refuses") => &["refuse"],
                Some("wavers") => &["accept", "refuse"],
                _ => &[],
            };
            for verb in verbs {
                let people = Arc::clone(&people);
                let offer = file.path();
                let targets = targets.clone();
                answers.spawn(answer_with_retries(people, to.clone(), verb, offer, targets));
            }
        }
        sleep(PAUSE).await;
    }
}

async fn answer_with_retries(
    people: Arc<People>,
    to: String,
    verb: &'static str,
    offer: PathBuf,
    targets: Vec<Target>,
) {
    let signed = {
        let to = to.clone();
        tokio::task::spawn_blocking(move || people.answer(&to, verb, &offer)).await
    };
    let mail = match signed {
        Ok(Ok(mail)) => mail,
        other => return println!("{to} cannot {verb}: {other:?}"),
    };
    loop {
        let target = any(&targets);
        if let Some(target) = target
            && let Ok(250) = send(target, &to, &format!("alice@{SERVED}"), &mail).await
        {
            return;
        }
        sleep(PAUSE).await;
    }
}

/// Classifies the mail at the sink into delivered messages, receipts and bounces.
pub(super) fn mails(cluster: &Cluster) -> Result<Mails> {
    let mut mails = Mails::default();
    for mail in cluster.sink.store().list()? {
        note(&mut mails, &mail).with_context(|| mail.file.display().to_string())?;
    }
    Ok(mails)
}

fn note(mails: &mut Mails, mail: &Received) -> Result<()> {
    let text = String::from_utf8_lossy(&mail.bytes()?).into_owned();
    let after = |words: &str| {
        let rest = text.split(words).nth(1)?;
        Some(rest.split([' ', '\r']).next()?.to_owned())
    };
    if mail.envelope.reverse_path.is_empty() {
        mails.receipts.extend(after("\r\nSubject: Receipt: "));
        mails.bounced.extend(after("\r\nFinal-Recipient: rfc822; "));
    } else if text.contains(TEXT) {
        mails.readers.extend(mail.envelope.recipients.iter().cloned());
    }
    Ok(())
}
