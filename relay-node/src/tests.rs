//! Tests of acceptance and delivery together, with a queue in memory between them.
mod asked;
mod decrypted;
pub(crate) mod fakes;
mod forwarder;
mod generated;
mod judges;
mod model;
mod readable;
mod repairs;
mod required;
mod rewrites;
mod structure;
mod tenant;

use crate::{
    accept::{self, Acceptor, Client, TenantStage, tests::fake_queue::StoredMessage},
    delivery::tests::offline::{Leaving, OfflineDelivery},
    queue::lease::{Deferral, Lease, RecipientOutcome},
};
use bytes::Bytes;
use sealane_policy::{DirectoryAnswer, DirectoryQuestion, Listing, PolicySnapshot, parse_with_passwords};
use sealane_smtp::{MailParameters, RcptParameters, server::BodyOutcome};
use sealane_types::{Mailbox, Reply, ReversePath};
use sealane_wire::v1;
use std::{collections::BTreeMap, sync::Arc};
use tokio::sync::watch;

/// A directory that is down, unless a test gives its answers.
const DIRECTORY: &str = "kind: Directory\nname: corp\nurl: ldaps://127.0.0.1:1\nschema: openldap\nbase: dc=law\n---\n";

/// A certificate with its key, as PEM.
struct Identity {
    certificate: String,
    key: String,
}

impl Identity {
    fn new(address: &str) -> Self {
        Self::with(&[address], 4000)
    }

    /// Certifies these addresses until the beginning of `year`.
    fn with(addresses: &[&str], year: i32) -> Self {
        let key = rcgen::KeyPair::generate().unwrap();
        let mut parameters = rcgen::CertificateParams::default();
        let name = |address: &&str| rcgen::SanType::Rfc822Name((*address).try_into().unwrap());
        parameters.subject_alt_names = addresses.iter().map(name).collect();
        parameters.not_after = rcgen::date_time_ymd(year, 1, 1);
        Self { certificate: parameters.self_signed(&key).unwrap().pem(), key: key.serialize_pem() }
    }

    /// Returns the field `sign` of a Protection document.
    fn sign_field(&self) -> String {
        format!("sign: {{ smime: {} }}\n", self.entry())
    }

    /// Returns the identity as an entry of `sign.smime`.
    fn entry(&self) -> String {
        let Self { certificate, key } = self;
        format!("{{ certificate: {certificate:?}, key: {key:?} }}")
    }
}

fn documents(yaml: &str) -> Vec<v1::Document> {
    let parsed = parse_with_passwords(yaml, "t");
    parsed.unwrap_or_else(|e| panic!("{e}\n{yaml}")).0
}

/// A message in the queue.
#[derive(Clone)]
struct Queued {
    enqueue: v1::Enqueue,
    body: Bytes,
}

impl Queued {
    /// Returns the lease on these recipients, who share a domain.
    fn lease(&self, envelope: &v1::Envelope, numbers: &[u32]) -> Lease {
        let recipient = |n: &u32| {
            let stored = &envelope.recipients[*n as usize];
            v1::LeasedRecipient {
                recipient: *n,
                mailbox: stored.mailbox.clone(),
                orcpt: stored.orcpt.clone(),
                ..Default::default()
            }
        };
        let entry = self.enqueue.entry.as_ref().unwrap();
        let lease = v1::Lease {
            id: self.enqueue.id.clone(),
            lease_ms: 3_600_000,
            destination: envelope.recipients[numbers[0] as usize].domain(),
            recipients: numbers.iter().map(recipient).collect(),
            size: self.enqueue.size,
            submitter: entry.submitter.clone(),
            arrival: Some(entry.arrival()),
            ..v1::Lease::of(envelope)
        };
        lease.try_into().unwrap()
    }

    /// Returns the statement of a proof, after the recipient `number` was delivered with this record.
    fn statement(&self, number: u32, handling: Option<&v1::Handling>) -> String {
        let reply = v1::Reply {
            protection: handling.map(v1::Handling::summary).unwrap_or_default(),
            handling: handling.cloned().map(Box::new),
            ..Default::default()
        };
        let mut history = v1::MessageHistory {
            envelope: self.enqueue.envelope.clone(),
            entry: self.enqueue.entry.clone(),
            recipients: vec![v1::MessageHistoryPart {
                recipients: vec![number],
                state: v1::recipient_record::State::Delivered.into(),
                reply: Some(reply),
                ..Default::default()
            }],
            ..Default::default()
        };
        // A directory may have added the recipient.
        let recipients = &mut history.envelope.as_mut().unwrap().recipients;
        recipients.resize(recipients.len().max(number as usize + 1), v1::Recipient::default());
        sealane_evidence::statement::delivery("", "", "", "", &history, &[], &[])
    }
}

/// The replies that a client gets, up to the first that ends the transaction. `None` is success.
struct Replies {
    mail: Option<Reply>,
    recipients: Vec<Option<Reply>>,
    end: Option<Reply>,
    queued: Option<Queued>,
}

/// A relay whose policy can change, and which has no listener and no next hop.
struct Relay {
    policy: watch::Sender<Option<Arc<PolicySnapshot>>>,
    acceptor: Arc<Acceptor>,
    queue: StoredMessage,
    delivery: OfflineDelivery,
}

impl Relay {
    async fn start(configure: impl FnOnce(&mut accept::Services)) -> Self {
        let (policy, watched) = watch::channel(None);
        let (acceptor, queue) = accept::tests::acceptor(watched.clone(), configure).await;
        let acceptor = Arc::new(acceptor);
        Self { policy, delivery: OfflineDelivery::new(acceptor.clone(), watched), acceptor, queue }
    }

    fn apply(&self, policy: &Arc<PolicySnapshot>) {
        self.policy.send_replace(Some(policy.clone()));
    }

    /// Applies the documents in `yaml` as the next revision.
    fn apply_yaml(&self, yaml: &str) -> Arc<PolicySnapshot> {
        self.apply_documents(documents(yaml))
    }

    fn apply_documents(&self, documents: Vec<v1::Document>) -> Arc<PolicySnapshot> {
        let revision = self.policy.borrow().as_ref().map_or(1, |old| old.revision() + 1);
        let policy = Arc::new(PolicySnapshot::new(revision, documents).unwrap());
        self.apply(&policy);
        policy
    }

    /// Lets the directory `corp` answer that `address` leads to these mailboxes.
    fn list(&self, address: &str, mailboxes: &[&str]) {
        let question = DirectoryQuestion { directory: "corp".into(), address: address.into() };
        let answer = DirectoryAnswer::Listed(Arc::new(Listing {
            mailboxes: mailboxes.iter().map(|m| Mailbox::parse(m).unwrap()).collect(),
            ..Listing::default()
        }));
        let policy = self.policy.borrow().clone().unwrap();
        self.acceptor.directories.assume(&policy, &question, &answer);
    }

    /// Sends a message to `recipients`, each of which is an address and its ORCPT.
    async fn send(&self, client: Arc<Client>, sender: &str, recipients: &[(String, &str)], content: &str) -> Replies {
        let mut replies = Replies { mail: None, recipients: Vec::new(), end: None, queued: None };
        let acceptor = self.acceptor.clone();
        let sender = ReversePath::parse(sender).unwrap();
        let begun = TenantStage::mail(acceptor, client, sender, MailParameters::default()).await;
        let mut transaction = match begun {
            Ok(transaction) => transaction,
            Err(refused) => {
                replies.mail = Some(refused.reply);
                return replies;
            }
        };
        for (address, orcpt) in recipients {
            let parameters = RcptParameters { orcpt: (*orcpt).to_owned(), ..Default::default() };
            let added = transaction.rcpt(Mailbox::parse(address).unwrap(), &parameters).await;
            replies.recipients.push(added.err().map(|r| r.refused.reply));
        }
        if replies.recipients.iter().all(Option::is_some) {
            return replies;
        }
        transaction.data("ESMTPS").await.unwrap();
        let mut content = Bytes::from(content.to_owned());
        while !content.is_empty() {
            let length = transaction.read_limit().await.min(content.len());
            transaction.write(content.split_to(length), None).await;
        }
        match Box::pin(transaction.end().await.finish()).await {
            BodyOutcome::Reply(reply) => replies.end = Some(reply),
            BodyOutcome::Unknown => panic!("the outcome is unknown"),
            BodyOutcome::Durable(_) => {
                let (enqueue, body) = self.queue.lock().unwrap().pop().unwrap();
                let body = body.into();
                replies.queued = Some(Queued { enqueue, body });
            }
        }
        replies
    }

    /// Leases each recipient as the control plane would, and again those that a directory replaces.
    /// Returns what leaves, and the other mailboxes with their outcomes.
    async fn deliver(&self, queued: &Queued) -> (Vec<Leaving>, Vec<(String, RecipientOutcome)>) {
        let policy = self.policy.borrow().clone().unwrap();
        let mut envelope = queued.enqueue.envelope.clone().unwrap();
        let submitter = &queued.enqueue.entry.as_ref().unwrap().submitter;
        let count = |envelope: &v1::Envelope| u32::try_from(envelope.recipients.len()).unwrap();
        let mut due: Vec<u32> = (0..count(&envelope)).collect();
        let mut leaving = Vec::new();
        let mut others = Vec::new();
        while !due.is_empty() {
            let mut by_domain = BTreeMap::<_, Vec<_>>::new();
            for n in due.drain(..) {
                let domain = envelope.recipients[n as usize].domain();
                by_domain.entry(domain).or_default().push(n);
            }
            for numbers in by_domain.values() {
                let lease = queued.lease(&envelope, numbers);
                let (left, outcomes) = Box::pin(self.delivery.deliver(&lease, &queued.body)).await;
                leaving.extend(left);
                for outcome in outcomes {
                    let number = outcome.number;
                    let before = count(&envelope);
                    if let Deferral::Replace(members) = outcome.deferral {
                        policy.resolve(&mut envelope, submitter, number, *members).unwrap();
                        due.extend([number].into_iter().chain(before..count(&envelope)));
                    } else {
                        others.push((envelope.recipients[number as usize].mailbox.clone(), outcome));
                    }
                }
            }
        }
        (leaving, others)
    }
}
