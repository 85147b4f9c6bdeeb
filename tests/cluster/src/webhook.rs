//! An HTTPS endpoint for webhooks. It verifies every request, keeps the events that it accepts, and
//! fails as a test tells it to.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anyhow::{Context, Result, ensure};
use aws_lc_rs::hmac;
use data_encoding::BASE64;
use serde_json::Value;
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;
use tokio_util::task::AbortOnDropHandle;

use crate::tls;

/// The signing key in Base64, without its prefix `whsec_`.
pub const SECRET: &str = "MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";
/// The user name and password that the endpoint requires.
pub const CREDENTIALS: &str = "hook:basic-secret";

/// What the endpoint does with a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Answer {
    /// Keep the event, and answer with 200.
    Accept,
    /// Answer with this status, and do not keep the event.
    Fail(u16),
    /// Close the connection without an answer, and do not keep the event.
    Drop,
}

type Script = Box<dyn FnMut(&Value) -> Answer + Send>;

struct State {
    script: Script,
    /// The event under each `webhook-id`, whether or not it was accepted.
    seen: BTreeMap<String, Value>,
    accepted: BTreeSet<String>,
    requests: usize,
    /// What was wrong with requests.
    faults: BTreeSet<String>,
}

type Shared = Arc<Mutex<State>>;

fn lock(state: &Shared) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A running endpoint, which stops when it is dropped.
pub struct Endpoint {
    address: SocketAddr,
    certificate_pem: String,
    state: Shared,
    _server: AbortOnDropHandle<()>,
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Endpoint({})", self.address)
    }
}

impl Endpoint {
    /// Starts an endpoint that accepts everything. Its certificate names the address of `listen`.
    ///
    /// # Errors
    /// When the address cannot be bound.
    pub async fn start(listen: SocketAddr) -> Result<Self> {
        let listener = TcpListener::bind(listen).await?;
        let address = listener.local_addr()?;
        let (config, certificate_pem) = tls::self_signed_server_with_pem(&address.ip().to_string())?;
        let state = Arc::new(Mutex::new(State {
            script: Box::new(|_| Answer::Accept),
            seen: BTreeMap::new(),
            accepted: BTreeSet::new(),
            requests: 0,
            faults: BTreeSet::new(),
        }));
        let server = tokio::spawn(serve(listener, TlsAcceptor::from(config), state.clone()));
        Ok(Self { address, certificate_pem, state, _server: AbortOnDropHandle::new(server) })
    }

    /// Returns a Webhook document for this endpoint, to which further fields can be appended.
    #[must_use]
    pub fn document(&self, name: &str) -> String {
        let address = self.address;
        let roots = &self.certificate_pem;
        format!(
            "kind: Webhook\nname: {name}\nurl: https://{CREDENTIALS}@{address}/events\n\
             tls: {{ rootsPem: {roots:?} }}\nsecret: whsec_{SECRET}\n"
        )
    }

    /// Lets `script` answer all further requests. It gets the JSON of SES, in both formats.
    pub fn answer_with(&self, script: impl FnMut(&Value) -> Answer + Send + 'static) {
        lock(&self.state).script = Box::new(script);
    }

    /// Returns the number of requests so far.
    #[must_use]
    pub fn requests(&self) -> usize {
        lock(&self.state).requests
    }

    /// Returns the accepted events with this `eventType`. Repetitions are left out by their
    /// `webhook-id`, as a real receiver would do.
    #[must_use]
    pub fn events(&self, event_type: &str) -> Vec<Value> {
        let state = lock(&self.state);
        let accepted = state.accepted.iter().filter_map(|id| state.seen.get(id));
        let wanted = accepted.filter(|event| event["eventType"] == event_type);
        wanted.cloned().collect()
    }

    /// Returns the recipients of [`Self::events`].
    #[must_use]
    pub fn recipients(&self, event_type: &str) -> BTreeSet<String> {
        let events = self.events(event_type);
        let lists = events.iter().map(|event| &event["mail"]["destination"]);
        let recipients = lists.filter_map(Value::as_array).flatten();
        let recipients = recipients.filter_map(Value::as_str);
        recipients.map(str::to_owned).collect()
    }

    /// Checks that every request had the right signature and password, and that no `webhook-id` was
    /// used for two different events.
    ///
    /// # Errors
    /// Lists what was wrong.
    pub fn check(&self) -> Result<()> {
        let state = lock(&self.state);
        ensure!(state.faults.is_empty(), "webhook: {:?}", state.faults);
        Ok(())
    }
}

async fn serve(listener: TcpListener, acceptor: TlsAcceptor, state: Shared) {
    let mut connections = JoinSet::new();
    while let Ok((socket, _)) = listener.accept().await {
        // A connection fails whenever a node is killed, so its error is of no interest.
        connections.spawn(converse(socket, acceptor.clone(), state.clone()));
        while connections.try_join_next().is_some() {}
    }
}

async fn converse(socket: TcpStream, acceptor: TlsAcceptor, state: Shared) -> Result<()> {
    let mut stream = BufReader::new(acceptor.accept(socket).await?);
    loop {
        let request = Request::read(&mut stream).await?;
        let answer = lock(&state).answer(&request);
        let status = match answer {
            Answer::Accept => 200,
            Answer::Fail(status) => status,
            Answer::Drop => return Ok(()),
        };
        let response = format!("HTTP/1.1 {status} Status\r\nContent-Length: 0\r\n\r\n");
        stream.write_all(response.as_bytes()).await?;
        stream.flush().await?;
    }
}

impl State {
    fn answer(&mut self, request: &Request) -> Answer {
        self.requests += 1;
        let (id, event) = match request.verify() {
            Ok(verified) => verified,
            Err(fault) => {
                self.faults.insert(format!("{fault:#}"));
                return Answer::Fail(400);
            }
        };
        let answer = (self.script)(&event);
        if answer == Answer::Accept {
            self.accepted.insert(id.to_owned());
        }
        let first = self.seen.insert(id.to_owned(), event.clone());
        if first.is_some_and(|first| first != event) {
            self.faults.insert(format!("{id} names two events"));
        }
        answer
    }
}

struct Request {
    /// The header fields, by their names in lower case.
    fields: BTreeMap<String, String>,
    body: Vec<u8>,
}

impl Request {
    async fn read(stream: &mut (impl AsyncBufRead + Unpin)) -> Result<Self> {
        let mut fields = BTreeMap::new();
        loop {
            let mut line = String::new();
            let length = stream.read_line(&mut line).await?;
            ensure!(length > 0, "the connection has ended");
            if line == "\r\n" {
                break;
            }
            if let Some((name, value)) = line.split_once(": ") {
                fields.insert(name.to_ascii_lowercase(), value.trim_end().to_owned());
            }
        }
        let length = fields.get("content-length").context("no Content-Length")?;
        let mut body = vec![0; length.parse::<usize>()?];
        stream.read_exact(&mut body).await?;
        Ok(Self { fields, body })
    }

    fn field(&self, name: &str) -> Result<&str> {
        let value = self.fields.get(name).map(String::as_str);
        value.with_context(|| format!("no field {name}"))
    }

    /// Returns the `webhook-id` and the event of an authentic request.
    fn verify(&self) -> Result<(&str, Value)> {
        let basic = format!("Basic {}", BASE64.encode(CREDENTIALS.as_bytes()));
        ensure!(self.field("authorization")? == basic, "a wrong password");
        let id = self.field("webhook-id")?;
        let timestamp = self.field("webhook-timestamp")?;
        let mut signed = format!("{id}.{timestamp}.").into_bytes();
        signed.extend_from_slice(&self.body);
        let key = hmac::Key::new(hmac::HMAC_SHA256, &BASE64.decode(SECRET.as_bytes())?);
        let expected = format!("v1,{}", BASE64.encode(hmac::sign(&key, &signed).as_ref()));
        let signature = self.field("webhook-signature")?;
        ensure!(signature == expected, "a wrong signature");
        let body: Value = serde_json::from_slice(&self.body)?;
        let event = match body["Message"].as_str() {
            Some(wrapped) => serde_json::from_str(wrapped)?,
            None => body,
        };
        Ok((id, event))
    }
}
