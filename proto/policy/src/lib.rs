//! Policy documents: YAML at the edge, protobuf on the wire, one validation for both.
//!
//! The crate does no I/O. Entry points: [`parse_yaml`], [`parse_with_passwords`] (CLI),
//! [`Document::from_wire`] (server), [`PolicySnapshot`] (relay and control plane). A policy cannot
//! allow plaintext delivery: `tls.level` has no `none` and no `may`.
#![forbid(unsafe_code)]

mod access;
mod address;
mod admission;
mod aliases;
mod api_keys;
mod certificates;
mod changes;
mod chunks;
mod content;
mod destination;
mod directory;
mod dkim;
mod dmarc;
mod document;
mod domains;
mod egress;
mod explain;
mod flow;
mod letters;
mod lint;
mod listeners;
mod logins;
mod manifest;
mod mta_sts;
mod names;
mod networks;
mod password;
mod pem_texts;
mod priority;
mod protection;
mod providers;
mod quota;
mod route;
mod schema;
mod scram;
mod secrets;
mod senders;
mod served;
mod size;
mod snapshot;
mod srs;
mod suppression;
mod trusted_networks;
mod warm_up;
mod webhook;
mod words;
mod yaml;

pub use access::{
    Access, Decision, Facts, Findings, GreylistKey, Lookup, Postponed, RateCounter, Ruling,
};
pub use address::{CanonicalAddress, fold};
pub use admission::{AcceptedRecipient, ListenerRole};
pub use aliases::TooManyMailboxes;
pub use api_keys::{
    ApiKey, RevokedApiKeys, check_unique_api_keys, keep_api_keys, lists_api_keys, new_api_key,
};
pub use certificates::PresentedCertificate;
pub use changes::{HIDDEN, audit_summary, compare, describe, describe_change};
pub use chunks::{PolicyAssembler, pieces};
pub use content::ContentRule;
pub use destination::{DelayNotice, Destination, Limits, RetrySchedule};
pub use directory::{
    Directory, DirectoryAnswer, DirectoryAnswers, DirectoryPaths, DirectoryQuestion,
    DirectoryServer, DirectoryUser, Expansion, Listing,
};
pub use dkim::in_use;
pub use dmarc::DmarcRule;
pub use document::{Document, FieldError, document_key};
pub use explain::{
    Delivery, Explanation, FlowStep, NextHop, Question, Source, explain, explain_message,
};
pub use flow::{
    Action, Candidate, FlowPlan, FlowRule, Match, ReceivedMessage, RouteGone, Undecided,
};
pub use lint::hints;
pub use logins::keep_passwords;
pub use mta_sts::{DEFAULT_MTA_STS_MAX_AGE_S, MtaStsPolicy, mta_sts_domain, mta_sts_host};
pub use names::{parse_key, stored_key};
pub use password::{
    Password, hash_password, parse_with_passwords, set_verifiers, stored_verifier, verifiers_of,
    verify_password,
};
pub use pem_texts::pem_texts;
pub use protection::{Encryption, ProtectionRule, SmimeEntry, smime_entries};
pub use quota::Quota;
pub use schema::schema;
pub use scram::{ScramVerifier, prepared};
pub use secrets::{hide_passwords, hide_private_keys, hide_verifiers};
pub use served::RecipientRefusal;
pub use size::{MAX_POLICY, MAX_REQUEST, MAX_RESPONSE_BYTES, check_size, extra_timeout, size};
pub use snapshot::PolicySnapshot;
pub use srs::{NotRewritten, complete_srs_secrets, has_srs};
pub use warm_up::{day_limit, source_of};
pub use webhook::{WebhookUrl, unknown_submitters, webhook_key, webhook_wants};
pub use yaml::{PolicyError, level_name, parse_yaml, readable, to_yaml};
