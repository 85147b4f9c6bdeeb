//! Verifies a password with version 1 of Dovecot's authentication protocol.
//!
//! ```text
//!  relay:   VERSION, CPID                  AUTH id PLAIN … resp=base64
//!  Dovecot: VERSION, MECH…, SPID, …, DONE                              OK id user=… | FAIL id …
//! ```
use crate::{
    connection::{Connection, within},
    entry,
    failure::Failure,
    login::{self, LoginAnswer, LoginQuery},
};
use data_encoding::BASE64;
use sealane_policy::Directory;
use std::{io, sync::Arc};
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncReadExt};

/// Maximum bytes of a line.
const MAX_LINE_BYTES: u64 = 16 << 10;
/// Maximum number of lines in the server's handshake.
const MAX_HANDSHAKE_LINES: usize = 64;
/// Maximum bytes of a name and a password together. Dovecot closes the connection if a line is too
/// long, which would count as a failure of the server.
const MAX_CREDENTIAL_BYTES: usize = 4096;

/// Exchanges the handshakes. No password is sent to a socket that has not completed this.
pub(crate) async fn shake_hands(connection: &mut Connection) -> Result<(), Failure> {
    let handshake = format!("VERSION\t1\t1\nCPID\t{}\n", std::process::id());
    connection.write(handshake.as_bytes()).await?;
    read_handshake(&mut connection.stream).await
}

pub(crate) async fn log_in(
    directory: &Directory,
    connection: &mut Connection,
    query: &LoginQuery<'_>,
) -> Result<LoginAnswer, Failure> {
    let name = query.name.typed();
    if name.contains(char::is_control) || name.len() + query.password.len() > MAX_CREDENTIAL_BYTES {
        return Ok(LoginAnswer::Rejected("the credentials are too long, or the name has a control character"));
    }
    let response = BASE64.encode(&["".as_bytes(), name.as_bytes(), query.password].join(&0));
    let id = connection.next_id();
    let client = query.client.to_canonical();
    // The relay delays repeated failures itself. Dovecot's penalty would exceed the timeout.
    let request =
        format!("AUTH\t{id}\tPLAIN\tservice=smtp\tnologin\tsecured\tno-penalty\trip={client}\tresp={response}\n");
    let asking = async {
        connection.write(request.as_bytes()).await?;
        read_reply(&mut connection.stream, id).await
    };
    match within(directory.timeout, asking).await {
        Err(Failure::Timeout) => Err(Failure::LoginTimeout { user: name.to_owned() }),
        result => result,
    }
}

pub(crate) async fn read_handshake(stream: &mut (impl AsyncBufRead + Unpin)) -> Result<(), Failure> {
    if !read_line(stream).await?.starts_with("VERSION\t1\t") {
        return Err(Failure::Malformed);
    }
    let mut has_plain = false;
    for _ in 0..MAX_HANDSHAKE_LINES {
        let line = read_line(stream).await?;
        let mut fields = line.split('\t');
        match (fields.next(), fields.next()) {
            (Some("MECH"), Some(name)) => has_plain |= name.eq_ignore_ascii_case("PLAIN"),
            // The sockets auth-master and auth-userdb send SPID without MECH, and never DONE.
            (Some("SPID" | "DONE"), _) if !has_plain => return Err(Failure::NoMechanism),
            (Some("DONE"), _) => return Ok(()),
            _ => {}
        }
    }
    Err(Failure::Malformed)
}

/// Reads the reply to the request `id`.
pub(crate) async fn read_reply(stream: &mut (impl AsyncBufRead + Unpin), id: u32) -> Result<LoginAnswer, Failure> {
    let line = read_line(stream).await?;
    let mut fields = line.split('\t');
    let status = fields.next();
    if fields.next().and_then(|text| text.parse::<u32>().ok()) != Some(id) {
        return Err(Failure::Malformed);
    }
    let is_temporary = fields.clone().any(|field| matches!(field, "temp" | "code=temp_fail"));
    let is_suspended = fields.clone().any(|field| field.split('=').next() == Some("nologin"));
    // Dovecot escapes only control characters, which no address has, so the name is not unescaped.
    match (status, fields.find_map(|field| field.strip_prefix("user="))) {
        (Some("OK"), _) if is_suspended => Ok(LoginAnswer::Rejected("Dovecot does not let this user log in")),
        (Some("OK"), Some(name)) if !name.is_empty() => {
            let user = login::user(name, entry::mailbox(name).as_slice());
            Ok(LoginAnswer::Accepted(Arc::new(user)))
        }
        (Some("FAIL"), _) if is_temporary => Err(Failure::Dovecot),
        (Some("FAIL"), _) => Ok(LoginAnswer::Rejected("Dovecot refuses the name or the password")),
        _ => Err(Failure::Malformed),
    }
}

async fn read_line(stream: &mut (impl AsyncBufRead + Unpin)) -> Result<String, Failure> {
    let mut limited = stream.take(MAX_LINE_BYTES);
    let mut line = Vec::new();
    limited.read_until(b'\n', &mut line).await?;
    match line.strip_suffix(b"\n") {
        Some(line) => Ok(String::from_utf8_lossy(line).into_owned()),
        None if limited.limit() == 0 => Err(Failure::TooLarge),
        None => Err(Failure::Lost(io::ErrorKind::UnexpectedEof.into())),
    }
}
