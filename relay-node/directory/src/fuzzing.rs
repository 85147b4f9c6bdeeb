//! The parsers of servers' replies as fuzz targets. Each panics only if a rule is broken.
use crate::{LoginAnswer, ber, dovecot, protocol::Response, socketmap};
use sealane_types::Mailbox;
use std::{
    pin::pin,
    task::{Context, Poll, Waker},
};

fn finish<T>(reading: impl Future<Output = T>) -> T {
    match pin!(reading).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(result) => result,
        Poll::Pending => unreachable!("reading from a slice never waits"),
    }
}

/// Reads LDAP messages. A server's text must be printable, and an identifier safe in a filter.
pub fn read_ldap_replies(mut bytes: &[u8]) {
    let mut budget = bytes.len();
    while let Ok(message) = finish(ber::read(&mut bytes, &mut budget)) {
        assert_eq!(budget, bytes.len());
        match Response::decode(message).map(|(_, response)| response) {
            Some(Response::Entry(entry)) => {
                assert_ne!(entry.next_range("member"), Some(0));
                assert!(entry.sid().is_none_or(|(_, id)| id.parse::<u32>().is_ok()));
            }
            Some(Response::Bind(result) | Response::SearchDone(result) | Response::Extended(result)) => {
                assert!(!result.to_string().contains(char::is_control));
            }
            Some(Response::Reference) | None => {}
        }
    }
}

/// Reads Dovecot's handshake, and its reply to request 1. Only OK may log a user in.
pub fn read_dovecot_replies(mut bytes: &[u8]) {
    let _ = finish(dovecot::read_handshake(&mut bytes));
    let is_ok = bytes.starts_with(b"OK\t");
    if let Ok(LoginAnswer::Accepted(user)) = finish(dovecot::read_reply(&mut bytes, 1)) {
        assert!(is_ok && !user.name().is_empty() && !user.name().contains(char::is_control));
    }
}

/// Reads a socketmap's reply, or else takes the bytes for its value. Members must parse again.
pub fn read_socketmap_reply(bytes: &[u8]) {
    let mut stream = bytes;
    let value = finish(socketmap::read_reply(&mut stream, "map")).ok().flatten();
    let members = socketmap::members(value.as_deref().unwrap_or(bytes), "user");
    for member in members.unwrap_or_default() {
        assert!(Mailbox::parse(&member.to_string()).is_ok_and(|m| m.domain().is_some()));
    }
}
