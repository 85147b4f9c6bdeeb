//! Fuzz targets: functions that take any bytes, and panic only where a rule is broken.
//!
//! `make test-full` calls each target some thousand times, with samples that a seeded generator mutates,
//! and replays the inputs in `findings`. `ROUNDS=100000 make test TESTS="--test seeded"` runs
//! longer. `make fuzz` runs the same targets under libFuzzer, which is guided by coverage.
//!
//! Foreign input without a target of its own:
//!
//! | input | why |
//! |---|---|
//! | TLS records, DNS messages, HTTP, gRPC frames | rustls, hickory, hyper and tonic read them |
//! | header fields that the relay looks for in content | its modules are private: `accept/header/tests.rs` of `relay-node` does the same |
//! | certificates that TLS peers show | x509-parser and webpki read them; `PEM files` has their parser too |
//! | Raft messages, records on disk | they come from nodes with a certificate of the cluster, and carry checksums |
#![forbid(unsafe_code)]
#![allow(clippy::unwrap_used, clippy::panic, reason = "a panic is how a target reports")]

mod certified;
mod header;
mod learnt;
mod mutator;
mod parsers;
mod protected;
mod report;
mod samples;
mod ses;
mod sessions;
mod timestamp;
mod view;

pub use mutator::Mutator;

use sealane_directory::fuzzing as directory;

/// A fuzz target: a function that accepts arbitrary bytes.
#[derive(Debug, Clone, Copy)]
pub struct Target {
    /// The kind of input that the target parses.
    pub name: &'static str,
    /// The target itself, which panics if a rule is broken.
    pub run: fn(&[u8]),
    /// Seed inputs that reach deep into the parser.
    pub samples: &'static [&'static [u8]],
}

const fn target(name: &'static str, run: fn(&[u8]), samples: &'static [&'static [u8]]) -> Target {
    Target { name, run, samples }
}

/// Related targets that share one corpus and one run of libFuzzer.
#[derive(Debug, Clone, Copy)]
pub struct Fuzzer {
    /// The name in `make fuzz FUZZERS=…`.
    pub name: &'static str,
    /// The first byte of an input is an index into this list. Add new targets at the end, so that
    /// saved inputs keep their meaning.
    pub targets: &'static [Target],
}

impl Fuzzer {
    /// Finds a fuzzer in [`FUZZERS`].
    pub fn named(name: &str) -> Option<&'static Self> {
        FUZZERS.iter().find(|fuzzer| fuzzer.name == name)
    }

    /// Calls the target that the first byte selects, with the other bytes.
    pub fn run(&self, input: &[u8]) {
        if let Some((index, rest)) = input.split_first()
            && let Some(target) = self.targets.get(usize::from(*index))
        {
            (target.run)(rest);
        }
    }

    /// Returns the samples of all targets as inputs for [`Self::run`].
    pub fn seeds(&self) -> impl Iterator<Item = Vec<u8>> {
        (0..)
            .zip(self.targets)
            .flat_map(|(index, target)| target.samples.iter().map(move |sample| [&[index], *sample].concat()))
    }
}

/// All fuzzers. The script `run` lists their names too.
pub const FUZZERS: &[Fuzzer] = &[
    Fuzzer { name: "smtp", targets: SMTP },
    Fuzzer { name: "header", targets: HEADER },
    Fuzzer { name: "content", targets: CONTENT },
    Fuzzer { name: "reencode", targets: REENCODE },
    Fuzzer { name: "records", targets: RECORDS },
];

const SMTP: &[Target] = &[
    target("SMTP server", sessions::server, samples::CLIENTS),
    target("SMTP client", sessions::client, samples::SERVERS),
    target("DATA", sessions::delivery, samples::CONTENT),
    target("BDAT", sessions::chunks, samples::CONTENT),
    target("PROXY header", parsers::proxy, samples::PROXY),
    target("addresses", parsers::addresses, samples::ADDRESSES),
    target("xtext", parsers::xtext, samples::XTEXT),
    target("SCRAM", parsers::scram, samples::SCRAM),
    target("tokens", parsers::tokens, samples::TOKENS),
    target("milter", sealane_mail_checks::fuzzing::read_milter_packets, samples::MILTERS),
    target("API requests", ses::request, ses::REQUESTS),
    target("LDAP", directory::read_ldap_replies, samples::LDAP),
    target("Dovecot", directory::read_dovecot_replies, samples::DOVECOT),
    target("socketmap", directory::read_socketmap_reply, samples::SOCKETMAP),
    target("policy delegation", sealane_mail_checks::fuzzing::read_policy_reply, samples::POLICY_REPLIES),
    target("frames for the spool", sealane_sendmail::fuzzing::request, samples::SPOOL_FRAMES),
    target("calls of sendmail", sealane_sendmail::fuzzing::call, samples::SENDMAIL_CALLS),
];

const HEADER: &[Target] = &[
    target("DKIM signing", parsers::dkim, samples::CONTENT),
    target("DKIM and ARC", parsers::signatures, samples::SIGNATURES),
    target("signed trace", parsers::trace, samples::CONTENT),
    target("header readers", header::readers, samples::CONTENT),
    target("header edits", header::edits, samples::CONTENT),
    target("address lists", header::address_list, header::ADDRESS_LISTS),
    target("lists of recipients", header::recipients, header::ADDRESS_LISTS),
];

const CONTENT: &[Target] = &[
    target("protected content", parsers::content, samples::CONTENT),
    target("CMS", protected::cms, protected::CMS),
    target("OpenPGP packets", protected::packets, protected::PACKETS),
    target("decrypted content", protected::round_trip, samples::CONTENT),
    target("DSNs and feedback reports", report::read, report::SAMPLES),
    target("time stamps", timestamp::read, timestamp::SAMPLES),
    target("view of a message", view::message, samples::CONTENT),
    target("view of HTML", view::html, view::HTML),
    target("form of an answer", view::answer, view::FORMS),
    target("learnt certificates", learnt::signature, learnt::SIGNATURES),
    target("fetched CRLs", learnt::list, learnt::LISTS),
];

const REENCODE: &[Target] = &[target("7-bit", parsers::seven_bit, samples::CONTENT)];

const RECORDS: &[Target] = &[
    target("certified offer", certified::offer, samples::OFFERS),
    target("reply to an offer", certified::reply, samples::REPLIES),
    target("answer of a domain", certified::domain_answer, samples::DOMAIN_ANSWERS),
    target("receipt", certified::receipt, samples::RECEIPTS),
    target("TLS report", parsers::tls_report, samples::REPORTS),
    target("DMARC report", parsers::dmarc_report, samples::DMARC_REPORTS),
    target("TXT records", parsers::txt_records, samples::TXT),
    target("MTA-STS policy", parsers::sts_policy, samples::STS),
    target("PEM files", parsers::pem, samples::PEM),
    target("policy documents", parsers::policy, samples::POLICIES),
    target("backup", parsers::backup, samples::BACKUPS),
    target("messages of relays", parsers::records, samples::RECORDS),
];
