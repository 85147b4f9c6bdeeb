//! Tests of delivery attempts against scripted SMTP servers.
#![allow(clippy::unwrap_used, reason = "tests")]

mod addresses;
mod bench;
mod call_out;
mod connections;
mod content;
mod dane_oracles;
mod dead_hosts;
mod dnssec;
mod egress;
mod explained;
mod extensions;
mod flow;
mod hosts;
mod leases;
mod lmtp;
mod login;
mod oauth;
pub(crate) mod offline;
mod old_certificate;
mod panics;
mod protection;
mod providers;
mod replies;
mod route_limits;
mod route_lists;
mod rows;
mod signing;
mod srs;
mod sts;
mod tls;
mod trace;

use crate::queue::lease::RecipientOutcome;
use sealane_test_kit::pki::{Authority, ServerCertificate};

const BOB: &str = "bob@dest.example";

fn status(outcome: &RecipientOutcome) -> String {
    outcome.reply.enhanced.map(|e| e.to_string()).unwrap_or_default()
}

/// Returns a CA, and a certificate from it that is valid for the address that the tests dial.
fn valid() -> (Authority, ServerCertificate) {
    let authority = Authority::new();
    let certificate = authority.server(&["127.0.0.1"]);
    (authority, certificate)
}
