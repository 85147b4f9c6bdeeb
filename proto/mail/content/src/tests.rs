//! Messages that other programs made, and messages that somebody changed.
mod agreement;
mod attacks;
mod cost;
mod debian13;
mod decryption_cost;
mod garbage;
mod gpg;
mod gpg_damaged;
mod gpg_matrix;
mod gpg_validity;
mod identities;
mod learnt;
mod mailers;
mod matrix;
mod not_decrypted;
mod openpgp;
mod openpgp_cost;
mod openpgp_irregular;
mod openssl;
mod paths;
mod pem;
mod pkcs12;
mod protect;
mod readable;
mod relabelled;
mod revocations;
mod smime;
mod timestamp;

use crate::{ContentFormat, Finding, Signed, Trust, as_sent, check};
use std::time::SystemTime;

/// Returns the real time, because test certificates are valid from the moment they are made.
fn now() -> u64 {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    since.unwrap().as_secs()
}

/// Checks a message with these header fields in front.
fn found(fields: &str, rest: &[u8], trust: &Trust) -> Vec<Finding> {
    let message = [fields.as_bytes(), rest].concat();
    check(&as_sent(&message), trust, now())
}

/// Returns the kind, result and reason of the only finding.
fn one(findings: &[Finding]) -> (ContentFormat, Signed, &str) {
    let [one] = findings else {
        panic!("{findings:?}");
    };
    (one.kind, one.signed, &one.reason)
}
