//! The load generator's client of the HTTP API. It calls SendEmail of SES v2 with raw content as an
//! SDK does: over a kept-alive connection, signed with SigV4, and with an invocation id.
//!
//! An SDK encodes and hashes the content for each request. Here that is done in advance, because
//! the generator shares the processors with the system under test.

use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use aws_lc_rs::{digest, hmac};
use data_encoding::{BASE64, HEXLOWER};
use jiff::Timestamp;
use memchr::memmem;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use sealane_tests::api::SEND_PATH;
use sealane_tests::policy::{API_KEY_ID, API_SECRET};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio_rustls::{TlsConnector, client::TlsStream};

use crate::load::{SENDER, read_more};

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const END_OF_HEAD: &[u8] = b"\r\n\r\n";

/// The part of a request's JSON body that precedes the recipient, and the state of its hash.
pub(crate) struct BodyPrefix {
    json: String,
    hash: digest::Context,
}

impl BodyPrefix {
    pub(crate) fn new(message: &[u8]) -> Self {
        let data = BASE64.encode(message);
        let json = format!(r#"{{"FromEmailAddress":"{SENDER}","Content":{{"Raw":{{"Data":"{data}"}}}},"Destination":"#);
        let mut hash = digest::Context::new(&digest::SHA256);
        hash.update(json.as_bytes());
        Self { json, hash }
    }
}

/// An HTTP/1.1 connection after its TLS handshake.
pub(crate) struct Connection {
    stream: TlsStream<TcpStream>,
    host: String,
    buffer: Vec<u8>,
    /// Whether the server has announced that it closes the connection.
    pub(crate) is_closing: bool,
}

impl Connection {
    pub(crate) async fn open(address: SocketAddr, tls: &Arc<ClientConfig>) -> Result<Self> {
        let tcp = TcpStream::connect(address).await?;
        tcp.set_nodelay(true)?;
        let stream = TlsConnector::from(Arc::clone(tls)).connect(ServerName::from(address.ip()), tcp).await?;
        Ok(Self { stream, host: address.to_string(), buffer: Vec::new(), is_closing: false })
    }

    /// Returns a signed request that sends a message to `recipient`. A retry must repeat the
    /// `invocation` of the first attempt.
    pub(crate) fn request(&self, prefix: &BodyPrefix, recipient: &str, invocation: u128) -> String {
        let suffix = format!(r#"{{"ToAddresses":["{recipient}"]}}}}"#);
        let mut hash = prefix.hash.clone();
        hash.update(suffix.as_bytes());
        let length = (prefix.json.len() + suffix.len()).to_string();
        let id = uuid(invocation);
        let now = Timestamp::now();
        let time = now.strftime("%Y%m%dT%H%M%SZ").to_string();
        let headers = [
            ("amz-sdk-invocation-id", id.as_str()),
            ("amz-sdk-request", "attempt=1; max=3"),
            ("content-length", length.as_str()),
            ("content-type", "application/json"),
            ("host", self.host.as_str()),
            ("x-amz-date", time.as_str()),
        ];
        let scope = format!("{}/us-east-1/ses/aws4_request", now.strftime("%Y%m%d"));
        let authorization = authorization(&headers, hash.finish(), &time, &scope);
        let lines = headers.map(|(name, value)| format!("{name}: {value}\r\n"));
        let head = format!("POST {SEND_PATH} HTTP/1.1\r\n{}authorization: {authorization}\r\n\r\n", lines.concat());
        [head.as_str(), prefix.json.as_str(), suffix.as_str()].concat()
    }

    /// Sends a request and reads its response.
    ///
    /// # Errors
    /// Unless the response is 200 with a message id.
    pub(crate) async fn call(&mut self, request: &str) -> Result<()> {
        self.stream.write_all(request.as_bytes()).await?;
        self.stream.flush().await?;
        let body_start = loop {
            match memmem::find(&self.buffer, END_OF_HEAD) {
                Some(at) => break at + END_OF_HEAD.len(),
                None => read_more(&mut self.stream, &mut self.buffer).await?,
            }
        };
        let head = String::from_utf8(self.buffer.drain(..body_start).collect())?;
        let length = header(&head, "content-length").with_context(|| format!("no Content-Length in {head}"))?;
        let length: usize = length.parse()?;
        while self.buffer.len() < length {
            read_more(&mut self.stream, &mut self.buffer).await?;
        }
        let body = String::from_utf8(self.buffer.drain(..length).collect())?;
        ensure!(head.starts_with("HTTP/1.1 200 ") && body.contains("\"MessageId\""), "{head}{body}");
        self.is_closing = header(&head, "connection") == Some("close");
        Ok(())
    }

    pub(crate) async fn shutdown(mut self) {
        let _closed = self.stream.shutdown().await;
    }
}

/// Returns the value of a response's header.
fn header<'a>(head: &'a str, name: &str) -> Option<&'a str> {
    let mut fields = head.lines().filter_map(|line| line.split_once(':'));
    let (_, value) = fields.find(|(field, _)| field.eq_ignore_ascii_case(name))?;
    Some(value.trim())
}

/// Writes a number in the form of a UUID.
fn uuid(number: u128) -> String {
    let mut text = format!("{number:032x}");
    for at in [20, 16, 12, 8] {
        text.insert(at, '-');
    }
    text
}

/// Returns the Authorization header of a POST to [`SEND_PATH`], with the demo submitter's key. All
/// `headers` are signed. Their names must be in lower case, and sorted.
fn authorization(headers: &[(&str, &str)], body_hash: digest::Digest, time: &str, scope: &str) -> String {
    let names: Vec<&str> = headers.iter().map(|(name, _)| *name).collect();
    let names = names.join(";");
    let lines: Vec<String> = headers.iter().map(|(name, value)| format!("{name}:{value}\n")).collect();
    let canonical_request =
        format!("POST\n{SEND_PATH}\n\n{}\n{names}\n{}", lines.concat(), HEXLOWER.encode(body_hash.as_ref()));
    let hash = digest::digest(&digest::SHA256, canonical_request.as_bytes());
    let hash = HEXLOWER.encode(hash.as_ref());
    let string_to_sign = format!("{ALGORITHM}\n{time}\n{scope}\n{hash}");
    let key = |bytes: &[u8]| hmac::Key::new(hmac::HMAC_SHA256, bytes);
    let secret = key(format!("AWS4{API_SECRET}").as_bytes());
    let signing_key =
        scope.split('/').fold(secret, |previous, part| key(hmac::sign(&previous, part.as_bytes()).as_ref()));
    let signature = hmac::sign(&signing_key, string_to_sign.as_bytes());
    let signature = HEXLOWER.encode(signature.as_ref());
    format!("{ALGORITHM} Credential={API_KEY_ID}/{scope}, SignedHeaders={names}, Signature={signature}")
}
