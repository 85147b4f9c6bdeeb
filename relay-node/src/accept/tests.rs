//! Transactions without a transport. The queue is a mock that only reports mail as durable.
mod authors;
mod certified;
pub(crate) mod fake_queue;
mod flow;
mod hooks;
mod idempotency;
mod manifest;
mod own_results;
mod panics;
mod refusal_log;
mod slow_clients;
mod trace;

use super::{Acceptor, Client, Services, Transaction};
use crate::tests::fakes::{self, config};
use bytes::Bytes;
use fake_queue::{FakeQueue, StoredMessage};
use hyper_util::rt::TokioIo;
use sealane_client::Members;
use sealane_policy::{PolicySnapshot, hash_password};
use sealane_smtp::{
    MailParameters, RcptParameters,
    server::{BodyOutcome, Listener},
};
use sealane_types::{Mailbox, ReversePath, TlsFacts};
use sealane_wire::v1::{
    self,
    content_document::{Otherwise, Protection},
    document::Kind,
    queue_server::QueueServer,
    submit_outcome,
};
use std::{future::ready, io, sync::Arc, time::Duration};
use tokio::{
    sync::{mpsc, watch},
    time::Instant,
};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tokio_util::sync::CancellationToken;

/// An unauthenticated client on port 25.
pub(crate) fn mx_client() -> Arc<Client> {
    Arc::new(Client {
        address: "192.0.2.1:4000".parse().unwrap(),
        is_hidden: false,
        listener: Listener::Mx,
        helo: "client.example".into(),
        tls: TlsFacts::default(),
        certificate: None,
        public_certificate: Default::default(),
        submitter: None,
        user: None,
        workload: None,
        by_network: false,
        pickup: None,
    })
}

/// The submitter alice on port 587.
pub(crate) fn submitter() -> Arc<Client> {
    Arc::new(Client {
        listener: Listener::Submission,
        submitter: Some("alice".into()),
        ..Arc::into_inner(mx_client()).unwrap()
    })
}

/// A Content rule under which all mail is staged whole, and accepted.
fn tagging_rule() -> Kind {
    let rule = v1::ContentDocument {
        name: "signed".into(),
        signed: vec![Protection::Openpgp.into()],
        openpgp_keys: include_str!("../../../proto/mail/content/src/tests/openpgp/keys.asc").into(),
        otherwise: Otherwise::Tag.into(),
        ..Default::default()
    };
    Kind::Content(rule)
}

/// Returns an acceptor with the default configuration, and what its queue has stored. They are
/// connected in memory.
pub(crate) async fn acceptor(
    policy: watch::Receiver<Option<Arc<PolicySnapshot>>>,
    change: impl FnOnce(&mut Services),
) -> (Acceptor, StoredMessage) {
    let kept = StoredMessage::default();
    let fake_queue = QueueServer::new(FakeQueue {
        kept: kept.clone(),
        verdict: submit_outcome::Kind::Durable,
        node: 1,
        leads: 1..=8,
        full: watch::channel(false).1,
        aborts: Arc::default(),
    });
    let (connections, incoming) = mpsc::unbounded_channel();
    let server = tonic::transport::Server::builder().add_service(fake_queue);
    let incoming = UnboundedReceiverStream::new(incoming);
    tokio::spawn(server.serve_with_incoming(incoming));
    let connector = tower::service_fn(move |_| {
        let (ours, theirs) = tokio::io::duplex(1 << 20);
        let _ = connections.send(io::Result::Ok(theirs));
        ready(io::Result::Ok(TokioIo::new(ours)))
    });
    let dial = move |address: &str| {
        let endpoint = tonic::transport::Endpoint::from_shared(format!("http://{address}"))?;
        Ok(endpoint.connect_with_connector_lazy(connector.clone()))
    };
    let members = Members::new(vec!["queue:1".to_owned()], Arc::new(dial));
    let mut services = fakes::accept_services(members, policy, &CancellationToken::new());
    let deadline = Instant::now() + Duration::from_secs(20);
    services.submit.led_shard(deadline).await.unwrap();
    change(&mut services);
    (Acceptor::new(&config(), services), kept)
}

/// An acceptor for alice and served.example with the default configuration, and its queue.
struct Fixture {
    acceptor: Arc<Acceptor>,
    kept: StoredMessage,
}

impl Fixture {
    async fn start(documents: Vec<Kind>) -> Self {
        Self::with(documents, |_| {}).await
    }

    async fn with(mut documents: Vec<Kind>, change: impl FnOnce(&mut Services)) -> Self {
        documents.push(Kind::Domain(v1::DomainDocument { name: "served.example".into(), ..Default::default() }));
        documents.push(Kind::Submitter(v1::SubmitterDocument {
            name: "alice".into(),
            password_verifier: hash_password("secret", &[1; 16]).unwrap(),
            senders: vec!["alice@served.example".into()],
            ..Default::default()
        }));
        let document = |kind| v1::Document { kind: Some(kind) };
        let set = v1::PolicySet { revision: 1, documents: documents.into_iter().map(document).collect() };
        let policy = watch::channel(Some(Arc::new(PolicySnapshot::from_wire(&set).unwrap()))).1;
        let (acceptor, kept) = acceptor(policy, change).await;
        Self { acceptor: Arc::new(acceptor), kept }
    }

    async fn mail(&self, client: Arc<Client>) -> Transaction {
        let from = ReversePath::parse("alice@served.example").unwrap();
        let parameters = MailParameters::default();
        let begun = Transaction::mail(self.acceptor.clone(), client, from, parameters);
        begun.await.unwrap()
    }

    /// Returns a transaction for one recipient that is ready for its content.
    async fn data(&self, client: Arc<Client>, to: &str) -> Transaction {
        let mut transaction = self.mail(client).await;
        assert_eq!(rcpt(&mut transaction, to).await, Ok(()));
        transaction.data("ESMTPS").await.unwrap();
        transaction
    }
}

/// Returns the code of a refusal as the error.
async fn rcpt(transaction: &mut Transaction, to: &str) -> Result<(), u16> {
    let to = Mailbox::parse(to).unwrap();
    let parameters = RcptParameters::default();
    let added = transaction.rcpt(to, &parameters).await;
    added.map_err(|refusal| refusal.refused.reply.code)
}

/// Writes `content` as a transport does: never more than the transaction has room for.
async fn write(transaction: &mut Transaction, content: impl Into<Bytes>) {
    let mut content = content.into();
    while !content.is_empty() {
        let length = transaction.read_limit().await.min(content.len());
        transaction.write(content.split_to(length), None).await;
    }
}

/// Returns the code of the final reply.
async fn finish(transaction: Transaction) -> u16 {
    match Box::pin(transaction.finish()).await {
        BodyOutcome::Durable(_) => 250,
        BodyOutcome::Reply(reply) => reply.code,
        BodyOutcome::Unknown => panic!("the outcome is unknown"),
    }
}

/// Returns body lines of about `bytes` in all.
fn lines(bytes: usize) -> String {
    format!("{:x<62}\r\n", "").repeat(bytes / 64)
}

#[tokio::test]
async fn a_message_is_accepted_without_a_client_socket() {
    let fixture = Fixture::start(Vec::new()).await;
    let mut transaction = fixture.mail(mx_client()).await;
    let foreign = rcpt(&mut transaction, "eve@elsewhere.example").await;
    assert_eq!(foreign, Err(550));
    assert_eq!(rcpt(&mut transaction, "bob@served.example").await, Ok(()));
    transaction.data("ESMTPS").await.unwrap();
    let content = "Subject: hello\r\n\r\nHello\r\n";
    write(&mut transaction, content).await;
    let BodyOutcome::Durable(durable) = Box::pin(transaction.finish()).await else {
        panic!("the message is not durable");
    };

    let (enqueue, stored) = fixture.kept.lock().unwrap().pop().unwrap();
    assert_eq!(enqueue.id[..], durable.id().as_bytes()[..]);
    assert!(stored.starts_with(b"Received: from client.example ([192.0.2.1])"));
    assert!(stored.ends_with(content.as_bytes()));
    let recipients = enqueue.envelope.unwrap().recipients;
    assert_eq!(recipients.len(), 1);
    assert_eq!(recipients[0].mailbox, "bob@served.example");
    assert_eq!(enqueue.entry.unwrap().rule, "Domain/served.example");
}

#[tokio::test]
async fn a_message_that_no_check_needs_streams_to_the_queue() {
    let fixture = Fixture::start(Vec::new()).await;
    let mut transaction = fixture.data(mx_client(), "bob@served.example").await;
    let in_use = fixture.acceptor.metrics.body_bytes();
    write(&mut transaction, "Subject: long\r\n").await;
    assert_eq!(in_use.get(), 16 << 10, "one buffer, and no staging");
    write(&mut transaction, "\r\n").await;
    write(&mut transaction, lines(12 << 20)).await;
    assert!(in_use.get() < 6 << 20, "{} bytes", in_use.get());
    assert_eq!(finish(transaction).await, 250);
}
