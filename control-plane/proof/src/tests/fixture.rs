//! A message with its evidence, and a folder in which a stranger checks it.
use crate::Receipt;
use sealane_content::{Manifest, timestamp};
use sealane_evidence::{
    Covered, Keys, SigningKey,
    certified::{self, Logged, MailboxAnswer, Offer, Proof, Secret},
    checkpoint::Head,
    field::{self, Seal},
    hex,
    merkle::{Batch, leaf},
    note,
    outcome::{Outcome, Path, Stamped, Writer},
    proof, sha256,
};
use sealane_types::MessageId;
use sealane_wire::v1::{self, recipient_record::State};
use std::{fs, process::Command, sync::Arc};
use tempfile::TempDir;

/// 2026-11-23T12:00:00Z, when the message was accepted.
pub(super) const NOW: u64 = 1_795_435_200;
pub(super) const MESSAGE: &str = "Date: Mon, 23 Nov 2026 12:00:00 +0000\r\n\
    Message-ID: <1@a.example>\r\n\
    From: ann@a.example\r\n\
    Subject: Notice <script>\r\n\
    Content-Type: multipart/mixed; boundary=part\r\n\r\n\
    --part\r\n\r\nHello\r\nFrom now on\r\n\
    --part\r\nContent-Type: application/pdf; name=notice.pdf\r\n\
    Content-Transfer-Encoding: base64\r\n\r\nYWJj\r\n\
    --part--\r\n";

pub(super) fn key() -> SigningKey {
    SigningKey::new("mail.example/trace", &[8; 32]).unwrap()
}

pub(super) fn trusted() -> Keys {
    Keys::from(key().public().clone())
}

pub(super) fn id() -> MessageId {
    MessageId::from_slice(&[1; 16]).unwrap()
}

/// Returns the records of `message`, as a relay makes them for this many recipients.
fn records(message: &str, recipients: usize) -> (v1::Envelope, v1::EntryRecord) {
    let recipients =
        (0..recipients).map(|n| v1::Recipient { mailbox: format!("r{n}@b.example"), ..Default::default() });
    let envelope =
        v1::Envelope { reverse_path: "ann@a.example".into(), recipients: recipients.collect(), ..Default::default() };
    let manifest = Manifest::of(message.as_bytes());
    let attachments = manifest.attachments.into_iter().map(|a| v1::ManifestAttachment {
        name: a.name,
        size: a.size,
        sha256: a.sha256.into(),
    });
    let mut entry = v1::EntryRecord {
        message_id: "1@a.example".into(),
        accepted_at_ms: NOW * 1000,
        manifest: Some(Box::new(v1::Manifest {
            subject: manifest.subject,
            attachments: attachments.collect(),
            incomplete: false,
        })),
        ..Default::default()
    };
    let seal = Seal::new(Arc::new(key()), entry.clone(), envelope.clone());
    let covered = Covered::new(message.as_bytes(), true);
    entry.relay_trace = Some(seal.kept(&id().to_string(), &covered));
    (envelope, entry)
}

/// Returns the history of `message`, with a recipient in each of `states`.
pub(super) fn history(message: &str, states: &[State]) -> v1::MessageHistory {
    let (envelope, entry) = records(message, states.len());
    let parts = (0..).zip(states).map(|(n, state)| v1::MessageHistoryPart {
        recipients: vec![n],
        state: (*state).into(),
        last_attempt_ms: (NOW + 4) * 1000,
        ..Default::default()
    });
    v1::MessageHistory {
        envelope: Some(envelope),
        entry: Some(entry),
        recipients: parts.collect(),
        ..Default::default()
    }
}

/// Returns the statement about the recipient `only` of a message, or about all.
pub(super) fn statement_of(m: &v1::MessageHistory, only: &str) -> String {
    let id = id().to_string();
    let entry = m.entry.as_ref().unwrap();
    let trace = field::again(Arc::new(key()), &id, entry, m.envelope.as_ref().unwrap());
    sealane_evidence::statement::delivery(&id, "mail.example", &trace.unwrap_or_default(), only, m, &[], &[])
}

pub(super) fn statement(message: &str, states: &[State]) -> String {
    statement_of(&history(message, states), "")
}

/// Returns the proof that the first recipient has personally accepted or refused the message.
pub(super) fn receipt(is_accepted: bool) -> Receipt {
    receipt_with(MESSAGE, &secret(), is_accepted, |_| "a signed mail".to_owned())
}

/// Returns the proof that the message was accepted on the pick-up page.
pub(super) fn mailbox_receipt() -> Receipt {
    receipt_with(MESSAGE, &secret(), true, |offer| {
        let answer = MailboxAnswer { offer: offer.id(), accepts: true, mailbox: offer.to.clone(), code_sent: NOW };
        answer.text()
    })
}

/// Returns the key of the offer, as earlier releases made it.
pub(super) fn secret() -> Secret {
    Secret::of(&key(), &certified::tx(id(), 0))
}

pub(super) fn offer(message: &str, secret: &Secret) -> Offer {
    Offer {
        tx: certified::tx(id(), 0),
        from: "ann@a.example".into(),
        to: "r0@b.example".into(),
        sent: NOW,
        content: secret.content(message.as_bytes()),
        sealed: [2; 32],
        key: secret.commitment(),
        log: key().public().id(),
        answer_by: NOW,
        release_by: NOW,
    }
}

pub(super) fn receipt_with(
    message: &str,
    secret: &Secret,
    is_accepted: bool,
    answer_to: impl FnOnce(&Offer) -> String,
) -> Receipt {
    let offer = offer(message, secret);
    let answer = answer_to(&offer);
    let mut steps = vec![("offer", offer.id())];
    let hash = sha256(answer.as_bytes());
    if is_accepted {
        steps.extend([("accept", hash), ("release", *secret.bytes())])
    } else {
        steps.push(("refuse", hash))
    }
    let entries: Vec<String> =
        steps.iter().map(|(step, value)| certified::entry(&offer.tx, step, value, NOW * 1000)).collect();
    receipt_of(offer, answer, entries)
}

/// Returns the receipt for a log that has only these entries.
pub(super) fn receipt_of(offer: Offer, answer: String, entries: Vec<String>) -> Receipt {
    let key = key();
    let is_accepted = entries.iter().any(|entry| entry.contains("step: accept"));
    let log = Batch::new(entries.iter().map(|e| leaf(e.as_bytes())).collect());
    let logged = (0..).zip(entries).map(|(index, entry)| Logged {
        entry,
        index,
        path: log.inclusion(index).unwrap().iter().map(|h| hex(h)).collect(),
    });
    let proof = Proof::new(
        note::sign(&offer.text(), &key),
        answer,
        logged.collect(),
        note::sign(&checkpoint(&log), &key),
        key.public().line(),
    );
    Receipt { recipient: offer.to, file: proof.write(), is_accepted }
}

fn checkpoint(log: &Batch) -> String {
    let head = Head { origin: key().public().name().to_owned(), size: log.size(), root: log.root() };
    head.text()
}

/// A folder with the cluster's keys, and with a time-stamping authority of its own.
pub(super) struct Folder(TempDir);

impl Folder {
    pub(super) fn new() -> Self {
        let folder = Self(tempfile::tempdir().unwrap());
        folder.write("KEYS", format!("{}\n", key().public().line()).as_bytes());
        let config = "[req]\ndistinguished_name = none\n[none]\n\
                      [root]\nbasicConstraints = critical, CA:TRUE\n\
                      [signer]\nextendedKeyUsage = critical, timeStamping\n\
                      [it]\nserial = serial\nsigner_digest = sha256\ndefault_policy = 1.2.3.4\n\
                      digests = sha256\n";
        folder.write("config", config.as_bytes());
        let new = "openssl req -config config -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc";
        let commands = format!(
            "{new} -extensions root -subj /CN=root -keyout root.key -out authority.pem &&
             {new} -extensions signer -subj /CN=tsa -keyout tsa.key -out tsa.pem \
             -CA authority.pem -CAkey root.key"
        );
        folder.shell(&commands).unwrap();
        folder
    }

    fn write(&self, name: &str, content: &[u8]) {
        fs::write(self.0.path().join(name), content).unwrap();
    }

    /// Returns what the commands print, or `None` if they fail.
    fn shell(&self, commands: &str) -> Option<String> {
        let mut shell = Command::new("sh");
        shell.args(["-c", commands]).current_dir(self.0.path());
        let output = shell.output().unwrap();
        let printed = String::from_utf8_lossy(&output.stdout).into_owned();
        output.status.success().then_some(printed)
    }

    /// Saves `page`, and runs the commands as [`Self::shell`] does.
    pub(super) fn run(&self, commands: &str, page: &str) -> Option<String> {
        self.write("proof.html", page.as_bytes());
        self.shell(commands)
    }

    /// Logs the outcome of [`MESSAGE`] for one recipient, and has the log stamped.
    pub(super) fn stamp(&self, state: State) -> Stamped {
        self.stamp_of(&history(MESSAGE, &[state]))
    }

    /// Does the same for the first recipient of any message.
    pub(super) fn stamp_of(&self, m: &v1::MessageHistory) -> Stamped {
        let (envelope, entry) = m.envelope.as_ref().zip(m.entry.as_ref()).unwrap();
        let part = &m.recipients[0];
        let outcome = Outcome {
            recipient: 0,
            state: part.state(),
            at_ms: part.last_attempt_ms,
            reply: part.reply.as_ref(),
            tls: part.tls.as_ref(),
        };
        let text = Writer::new(&[7; 32], id(), envelope, entry).text(&outcome).unwrap();
        let batch = Batch::new(vec![[1; 32], leaf(text.as_bytes()), [2; 32]]);
        let logged = proof::entry(0, 9, 3, &batch.root());
        let log = Batch::new(vec![leaf(logged.as_bytes()), [3; 32]]);
        let mut path = Path::default();
        path.climb(1, 3, &batch.inclusion(1).unwrap());
        path.enter_log(0, 9, 3);
        path.climb(0, 2, &log.inclusion(0).unwrap());

        let checkpoint = checkpoint(&log);
        self.write("query", &timestamp::request(checkpoint.as_bytes(), 5));
        let reply = "openssl ts -reply -config config -section it -signer tsa.pem -inkey tsa.key \
                     -queryfile query -out response";
        self.shell(reply).unwrap();
        let response = fs::read(self.0.path().join("response")).unwrap();
        Stamped {
            text,
            path: path.into_text(),
            token: timestamp::token(&response, checkpoint.as_bytes(), 5).unwrap(),
            checkpoint,
        }
    }
}
