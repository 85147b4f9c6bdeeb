//! The format of SRS addresses, which is the "guarded" one of Mail::SRS and libsrs2.
//!
//! ```text
//!  ann@origin.example          ─▶  SRS0=HHHHHHHH=TT=origin.example=ann@ours.example
//!  SRS0=x@first.example        ─▶  SRS1=TTHHHHHHHH=first.example==x@ours.example
//!  SRS1=h=first.example==x@b   ─▶  SRS1=TTHHHHHHHH=first.example==x@ours.example
//! ```
//!
//! `TT` is the day, and `H` the hash. An SRS1 address leads back to the first forwarder, so addresses
//! do not grow with further hops. Only the domain that made a hash reads it, so ours differs from
//! theirs where that is safer:
//!
//! - It is 40 bits of HMAC-SHA-256 in base32, of which none is lost if a host changes letter case.
//! - It covers the address with its `@`. They join domain and local part without a separator, so a
//!   hash for `bob@a.com` is also valid for `mbob@a.co`.
//! - It covers the whole number of the day, so an address does not return when `TT` wraps around.
//! - In SRS1 it is preceded by the day, so that these addresses expire too.
use crate::{address::fold, yaml::names::written_local_part};
use aws_lc_rs::{constant_time, hmac};
use sealane_types::{DAY_MS, Mailbox};

/// The number of days after the day of its creation on which an address is still valid.
const MAX_AGE_DAYS: u64 = 21;
/// The longest address that fits a path of 256 bytes (RFC 5321 section 4.5.3.1.3).
const MAX_ADDRESS_BYTES: usize = 254;
const HASH_BYTES: usize = 5;
const BASE32: &[u8; 32] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";

/// Why an SRS address is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Invalid {
    Forged,
    Expired,
}

/// The fields of one of our addresses, not yet verified.
struct Fields<'a> {
    hash: &'a str,
    day: &'a str,
    original: Mailbox,
}

/// Returns what follows `tag` and the separator, for which other forwarders also use `+` and `-`.
fn after<'a>(tag: &str, local: &'a str) -> Option<&'a str> {
    let (start, rest) = local.split_at_checked(tag.len())?;
    let rest = rest.strip_prefix(['=', '+', '-'])?;
    start.eq_ignore_ascii_case(tag).then_some(rest)
}

/// Whether a mailbox begins like an SRS address.
pub(crate) fn has_prefix(mailbox: &Mailbox) -> bool {
    let local = mailbox.local_part_unquoted();
    after("SRS0", &local).or(after("SRS1", &local)).is_some()
}

/// Joins an unquoted local part and a domain. Returns `None` unless the result is a valid address in
/// a fully qualified domain, so that no bounce leads to an address literal or a local host name.
pub(crate) fn joined(local: &str, domain: &str) -> Option<Mailbox> {
    let mailbox = Mailbox::parse(&format!("{}@{domain}", written_local_part(local))).ok()?;
    let domain = mailbox.domain()?;
    (domain.literal().is_none() && domain.is_fully_qualified()).then_some(mailbox)
}

/// Splits any forwarder's SRS1 local part into its hash and the first forwarder's SRS0 address.
fn split_srs1(local: &str) -> Option<(&str, Mailbox)> {
    let (hash, rest) = after("SRS1", local)?.split_once('=')?;
    let (host, opaque) = rest.split_once('=')?;
    let first = format!("SRS0{opaque}");
    after("SRS0", &first)?;
    Some((hash, joined(&first, host)?))
}

fn parse(local: &str) -> Option<Fields<'_>> {
    let (hash, day, original) = match after("SRS0", local) {
        Some(rest) => {
            let (hash, rest) = rest.split_once('=')?;
            let (day, rest) = rest.split_once('=')?;
            let (host, user) = rest.split_once('=')?;
            (hash, day, joined(user, host)?)
        }
        None => {
            let (both, original) = split_srs1(local)?;
            let (day, hash) = both.split_at_checked(2)?;
            (hash, day, original)
        }
    };
    Some(Fields { hash, day, original })
}

/// Returns the address that an SRS address leads back to, without verifying it.
pub(crate) fn original(address: &Mailbox) -> Option<Mailbox> {
    Some(parse(&address.local_part_unquoted())?.original)
}

/// Like [`original`], but also reads Microsoft's form, `ann+SRS=HHHHH=TT=origin.example=eve@ours.example`.
pub(crate) fn original_at_provider(address: &Mailbox) -> Option<Mailbox> {
    original(address).or_else(|| {
        let local = address.local_part_unquoted();
        let fields = local.get(local.to_ascii_lowercase().find("+srs=")? + "+srs".len()..)?;
        Some(parse(&format!("SRS0{fields}"))?.original)
    })
}

/// Returns the lowest ten bits of a day's number in base32.
fn timestamp(day: u64) -> String {
    let [low, high, ..] = day.to_le_bytes();
    let digit = |bits: u8| char::from(BASE32[usize::from(bits & 31)]);
    [digit(high << 3 | low >> 5), digit(low)].iter().collect()
}

fn hash(secret: &str, day: u64, original: &Mailbox) -> String {
    let key = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
    let local = fold(&original.local_part_unquoted());
    let domain = original.domain().map_or("", |domain| domain.as_str());
    let tag = hmac::sign(&key, format!("{day} {local}@{domain}").as_bytes());
    data_encoding::BASE32_NOPAD.encode(&tag.as_ref()[..HASH_BYTES])
}

/// Returns the SRS address for `sender` in `domain`, or `None` if there can be none.
pub(super) fn rewrite(sender: &Mailbox, domain: &str, secret: &str, now_ms: u64) -> Option<Mailbox> {
    let given = sender.local_part_unquoted();
    let original = match split_srs1(&given) {
        Some((_, first)) => first,
        None => joined(&given, sender.domain()?.as_str())?,
    };
    let day = now_ms / DAY_MS;
    let hash = hash(secret, day, &original);
    let day = timestamp(day);
    let user = original.local_part_unquoted();
    let host = original.domain()?;
    let local = match after("SRS0", &user).and(user.get("SRS0".len()..)) {
        Some(opaque) => format!("SRS1={day}{hash}={host}={opaque}"),
        None => format!("SRS0={hash}={day}={host}={user}"),
    };
    joined(&local, domain).filter(|address| address.as_given().len() <= MAX_ADDRESS_BYTES)
}

/// Checks that `address` was made with `secret`, and is not too old.
pub(super) fn verify(address: &Mailbox, secret: &str, now_ms: u64) -> Result<(), Invalid> {
    let local = address.local_part_unquoted();
    // Anybody could compute the hashes of an empty secret.
    let fields = parse(&local).filter(|_| !secret.is_empty());
    let fields = fields.ok_or(Invalid::Forged)?;
    let today = now_ms / DAY_MS;
    // Tomorrow is valid too, because the clock of the relay that made the address may be ahead.
    let mut valid_days = today.saturating_sub(MAX_AGE_DAYS)..=today + 1;
    let day = valid_days.find(|day| timestamp(*day).eq_ignore_ascii_case(fields.day));
    let expected = hash(secret, day.ok_or(Invalid::Expired)?, &fields.original);
    let given = fields.hash.to_ascii_uppercase();
    constant_time::verify_slices_are_equal(expected.as_bytes(), given.as_bytes()).map_err(|_| Invalid::Forged)
}
