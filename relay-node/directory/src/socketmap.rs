//! Looks up recipients and aliases with the protocol of socketmap_table(5).
use crate::{
    connection::{Connection, within},
    entry,
    failure::Failure,
};
use sealane_policy::{Directory, DirectoryAnswer, DirectoryQuestion, Listing};
use sealane_runtime::blocking;
use sealane_types::{Mailbox, sanitize};
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncReadExt};

/// Maximum bytes of a reply, as in Postfix.
const MAX_REPLY_BYTES: usize = 100_000;
/// Maximum number of digits in the length of a reply.
const MAX_LENGTH_DIGITS: usize = 9;
/// Maximum number of bytes of a server's text that are logged.
const MAX_REASON_BYTES: usize = 200;

/// Asks the maps of aliases, and then those of recipients, until one has the address.
pub(crate) async fn recipient(
    directory: &Directory,
    connection: &mut Connection,
    question: &DirectoryQuestion,
) -> Result<DirectoryAnswer, Failure> {
    let (local_part, domain) = question.quoted_parts();
    let key = format!("{local_part}@{domain}");
    for map in &directory.alias_maps {
        if let Some(value) = within(directory.timeout, look_up(connection, map, &key)).await? {
            let forwards = blocking::if_large(value.len(), || members(&value, &local_part));
            let forwards = forwards.ok_or_else(|| Failure::Map {
                map: map.clone(),
                reason: format!("{:?} is not a list of addresses with domains", sanitize(&value, MAX_REASON_BYTES)),
            })?;
            return Ok(DirectoryAnswer::Listed(Arc::new(Listing { forwards, ..Listing::default() })));
        }
    }
    for map in &directory.recipient_maps {
        let value = within(directory.timeout, look_up(connection, map, &key)).await?;
        if value.is_some() {
            return Ok(DirectoryAnswer::Exists);
        }
    }
    Ok(DirectoryAnswer::Unknown)
}

/// A server may hang up after each reply, so a lost connection is opened once more, as Postfix does.
async fn look_up(connection: &mut Connection, map: &str, key: &str) -> Result<Option<Vec<u8>>, Failure> {
    match ask(connection, map, key).await {
        Err(Failure::Lost(_)) => connection.reopen().await?,
        result => return result,
    }
    ask(connection, map, key).await
}

async fn ask(connection: &mut Connection, map: &str, key: &str) -> Result<Option<Vec<u8>>, Failure> {
    let request = format!("{}:{map} {key},", map.len() + 1 + key.len());
    connection.write(request.as_bytes()).await?;
    let value = read_reply(&mut connection.stream, map).await?;
    // Replies have no ids, so a surplus one would be taken for the answer to the next request.
    match connection.stream.buffer() {
        [] => Ok(value),
        _ => Err(Failure::Malformed),
    }
}

/// Reads the reply of `map`, and returns its value if the key was found.
pub(crate) async fn read_reply(stream: &mut (impl AsyncRead + Unpin), map: &str) -> Result<Option<Vec<u8>>, Failure> {
    let reply = read_netstring(stream).await?;
    let mut parts = reply.splitn(2, |byte| *byte == b' ');
    let status = parts.next().unwrap_or_default();
    let reason = match (status, parts.next().unwrap_or_default()) {
        (b"OK", []) => "the value is empty".to_owned(),
        (b"OK", value) => return Ok(Some(value.to_vec())),
        (b"NOTFOUND", _) => return Ok(None),
        // PERM is an error in the server's configuration, and says nothing about the recipient.
        (b"TEMP" | b"TIMEOUT" | b"PERM", _) => sanitize(&reply, MAX_REASON_BYTES),
        _ => return Err(Failure::Malformed),
    };
    let map = map.to_owned();
    Err(Failure::Map { map, reason })
}

async fn read_netstring(stream: &mut (impl AsyncRead + Unpin)) -> Result<Vec<u8>, Failure> {
    let mut length = 0;
    for digits in 0..=MAX_LENGTH_DIGITS {
        match stream.read_u8().await? {
            b':' if digits > 0 => break,
            digit @ b'0'..=b'9' if digits < MAX_LENGTH_DIGITS => length = length * 10 + usize::from(digit - b'0'),
            _ => return Err(Failure::Malformed),
        }
    }
    if length > MAX_REPLY_BYTES {
        return Err(Failure::TooLarge);
    }
    let mut content = vec![0; length + 1];
    stream.read_exact(&mut content).await?;
    match content.pop() {
        Some(b',') => Ok(content),
        _ => Err(Failure::Malformed),
    }
}

/// Parses a value of virtual(5), in which white space separates addresses as commas do, unlike in a
/// header field. A leading `@domain` gets `local_part`. Returns `None` unless all of it is addresses.
pub(crate) fn members(value: &[u8], local_part: &str) -> Option<Vec<Mailbox>> {
    let value = std::str::from_utf8(value).ok()?;
    let prefix = if value.starts_with('@') { local_part } else { "" };
    let value = format!("{prefix}{value}");
    let mut is_quoted = false;
    let mut is_escaped = false;
    let words = value.split(|c: char| {
        is_quoted ^= c == '"' && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        !is_quoted && (c == ',' || c.is_ascii_whitespace())
    });
    let mut members = Vec::new();
    for word in words.filter(|word| !word.is_empty()) {
        let bare = word.strip_prefix('<').and_then(|w| w.strip_suffix('>'));
        members.push(entry::mailbox(bare.unwrap_or(word)).filter(Mailbox::is_plain)?);
    }
    (!members.is_empty()).then_some(members)
}
