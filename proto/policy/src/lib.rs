//! Policy documents: YAML at the edge, protobuf on the wire, one validation for both.
//!
//! The crate does no I/O. Entry points: [`parse_yaml`], [`parse_with_passwords`] (CLI),
//! [`Document::from_wire`] (server), [`PolicySnapshot`] (relay and control plane). A policy cannot
//! allow plaintext delivery: `tls.level` has no `none` and no `may`.
//!
//! Each kind of document has a module with its YAML form, its checks and its look-ups. `route` and
//! `egress` are parts that several kinds share, and `plan` combines them for one message.
#![forbid(unsafe_code)]

mod access;
mod address;
mod admission;
mod content;
pub mod decision;
mod destination;
mod directory;
mod dkim;
mod document;
mod domain;
mod egress;
mod expectation;
mod explain;
mod flow;
mod notices;
mod plan;
mod protection;
pub mod relay_policy;
mod route;
mod secrets;
mod server_tls;
mod set;
mod snapshot;
mod submitter;
mod webhook;
mod yaml;

pub use access::{Access, Decision, Facts, Findings, GreylistKey, Lookup, Postponed, RateCounter, Ruling};
pub use address::{CanonicalAddress, fold};
pub use admission::{AcceptedRecipient, ListenerRole};
pub use content::{ContentRule, ContentRules};
pub use destination::{DelayNotice, Destination, Limits, RetrySchedule, index::Destinations, level_name};
pub use directory::{
    DeliverTo, Directories, Directory, DirectoryAnswer, DirectoryAnswers, DirectoryPaths, DirectoryProtocol,
    DirectoryQuestion, DirectoryServer, DirectoryUser, Expansion, Listing,
};
pub use dkim::{DkimKeys, in_use};
pub use document::{Document, FieldError, document_key};
pub use domain::{
    ServedDomains,
    aliases::TooManyMailboxes,
    dmarc::DmarcRule,
    mta_sts::{DEFAULT_MTA_STS_MAX_AGE_S, MtaStsPolicy, mta_sts_domain, mta_sts_host},
    served::RecipientRefusal,
    srs::{NotRewritten, complete_address_secrets, has_address_secret},
};
pub use egress::warm_up::{day_limit, source_of};
pub use expectation::{Failure, MAX_CASES, Trial};
pub use explain::{
    Delivery, Explanation, Fact, FlowStep, Given, KeyLookup, KeySources, Leaving, NextHop, NotAsked, OwedProtection,
    Question, RecipientKeys, Source, explain, explain_message,
};
pub use flow::{Action, Candidate, FlowPlan, FlowRule, Match, ReceivedMessage, RouteGone, Undecided};
pub use notices::{WatchedRoute, route_name};
pub use plan::{
    Addressed, Draft, Entitlement, Entitlements, ExpandedRecipient, FinalRecipient, FlowRefusal, FlowRefusalCause,
    MAX_CERTIFIED_BYTES, Mail, MailboxKeys, Members, Owed, ProtectionPlan, Rewrite, RuleBudget, TooManyMembers,
    TooManyRecipients, check_certified_size,
};
pub use protection::{
    Encryption, FormatChoice, ProtectionRule, ReplyAddress, SmimeEntry, address_inside, index::Protections,
    is_reply_address, smime_entries, smime_keys, user_key::user_key_name,
};
pub use route::hosts::{HostLimits, host_key, is_host_key, warm_up_receiver};
pub use sealane_smtp::server::Listener;
pub use secrets::{hide_passwords, hide_private_keys, hide_verifiers, logins::keep_passwords};
pub use set::{
    changes::{HIDDEN, audit_summary, compare, describe, describe_change},
    chunks::{PolicyAssembler, pieces},
    lint::hints,
    pem_texts::pem_texts,
    size::{MAX_POLICY, MAX_REQUEST, MAX_RESPONSE_BYTES, check_size, extra_timeout, size},
};
pub use snapshot::PolicySnapshot;
pub use submitter::{
    api_keys::{ApiKey, RevokedApiKeys, check_unique_api_keys, keep_api_keys, lists_api_keys, new_api_key},
    brake::brake_rate,
    certificates::PresentedCertificate,
    index::Submitters,
    networks::trusts_addresses,
    password::{
        Password, hash_password, parse_with_passwords, set_verifiers, stored_verifier, verifiers_of, verifiers_of_both,
        verify_password,
    },
    quota::Quota,
    scram::{ScramVerifier, prepared},
    service_accounts::{ServiceAccount, sending_namespaces},
    tenant::{
        ProviderClient, TENANT_SECRET_FIELD, TenantFields, TenantOrigin, Tenants, UntrustedFields, is_microsoft_host,
        provider_roots,
    },
};
pub use webhook::{WebhookUrl, unknown_submitters, webhook_key, webhook_wants};
pub use yaml::{
    PolicyError,
    blanks::text_hints,
    names::{parse_key, stored_key},
    parse_yaml, readable,
    schema::schema,
    to_yaml,
};
