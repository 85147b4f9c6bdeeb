//! The mutants, and the tests that must catch them.

use std::fmt;

/// A deliberate bug, with its name in `sealane_mutants::Mutant`.
#[derive(Debug)]
pub(super) struct Mutant {
    pub(super) name: &'static str,
    pub(super) breaks: &'static str,
    /// The catchers that must all detect it, fastest first.
    pub(super) caught_by: &'static [Catcher],
}

/// A test or simulation run that must detect a mutant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Catcher {
    /// A test, identified by its target and its full name.
    Test { target: &'static str, name: &'static str },
    /// A range of simulation seeds. The first that fails must print the expected message.
    Simulation { first: u64, seeds: u64, expected: &'static str },
}

impl Catcher {
    /// Returns this catcher, with a simulation restricted to `seed` if that is given.
    pub(super) fn narrowed(self, seed: Option<u64>) -> Self {
        match (self, seed) {
            (Self::Simulation { expected, .. }, Some(first)) => Self::Simulation { first, seeds: 1, expected },
            _ => self,
        }
    }

    /// Describes what is run, without the expected message.
    pub(super) fn run(&self) -> String {
        match self {
            Self::Test { target, name } => format!("{target}: {name}"),
            Self::Simulation { first, seeds: 1, .. } => format!("simulation, seed {first}"),
            Self::Simulation { first, seeds, .. } => {
                format!("simulation, seeds {first} to {}", first + seeds - 1)
            }
        }
    }
}

impl fmt::Display for Catcher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.run())?;
        match self {
            Self::Simulation { expected, .. } => write!(f, ": {expected}"),
            _ => Ok(()),
        }
    }
}

const fn test(target: &'static str, name: &'static str) -> Catcher {
    Catcher::Test { target, name }
}

/// Tries many seeds, because the seed that reaches the mutated code changes with the product.
const fn simulation(expected: &'static str) -> Catcher {
    Catcher::Simulation { first: 1, seeds: 64, expected }
}

/// The simulation's message about a busy loop in which no simulated time passes.
const BUSY_LOOP: &str = "a task goes round without time passing";

const TENANT: &[Catcher] =
    &[test("sealane_policy", "submitter::tenant::tests::a_connector_and_an_automatic_reply_need_every_condition")];
const FORWARDER: &[Catcher] =
    &[test("sealane_policy", "plan::tests::a_forwarders_automatic_reply_needs_every_condition")];

/// All mutants. M1 to M15 are the classic mistakes of a durable relay, and M16 to M20 concern
/// unknown outcomes and leases. M21 to M26 reintroduce bugs that the simulation found
/// (`tests/sim/regressions.seeds`). M27 to M29 concern signatures and encryption, M30 to M32
/// idempotency keys and events, M33 the return of redundancy, M34 to M36 the plan of a message,
/// M37 to M39 who may do what, M40 the mail that we write, M41 decrypted mail, M42 and M43
/// missing links, M44 tenants, M45 damaged content, M46 to M49 required encryption, M50 a stale policy,
/// M51 and M52 the spool of `sendmail`, M53 to M56 the mail of a forwarder, M57 to M61 that of a tenant, and M62 the sidecar.
pub(super) const MUTANTS: [Mutant; 62] = [
    Mutant {
        name: "M1",
        breaks: "250 is said before the entry is committed",
        caught_by: &[simulation("was acknowledged before any node applied it")],
    },
    Mutant {
        name: "M2",
        breaks: "the callback of an append runs before the sync",
        caught_by: &[
            test("sealane_store", "tests::syncs::without_a_thread_callbacks_wait_for_the_sync_too"),
            simulation("commit: group"),
        ],
    },
    Mutant {
        name: "M3",
        breaks: "a vote is answered before it is synced",
        caught_by: &[
            test("sealane_store", "tests::syncs::p2_a_vote_is_answered_after_its_sync"),
            simulation("vote: node"),
        ],
    },
    Mutant {
        name: "M4",
        breaks: "the result of any lease is accepted, whatever its epoch",
        caught_by: &[
            test("sealane_state_machine", "tests::only_the_current_epoch_counts"),
            test("sealane_state_machine", "tests::random_logs_agree_with_the_model"),
        ],
    },
    Mutant {
        name: "M5",
        breaks: "a repeated enqueue is stored again",
        caught_by: &[
            test("sealane_state_machine", "tests::enqueue_is_idempotent"),
            test("sealane_state_machine", "tests::random_logs_agree_with_the_model"),
        ],
    },
    Mutant {
        name: "M6",
        breaks: "a body goes with its message, though its entry is still needed",
        caught_by: &[test("sealane_store", "tests::log::a_body_lives_until_it_is_released_and_its_entry_is_purged")],
    },
    Mutant {
        name: "M7",
        breaks: "LF \".\" LF ends DATA",
        caught_by: &[
            test("sealane_smtp", "server::data::tests::only_crlf_dot_crlf_ends_data"),
            test("sealane_smtp", "server::tests::smuggled_messages_are_refused_whole"),
        ],
    },
    Mutant {
        name: "M8",
        breaks: "bytes after STARTTLS in clear are executed inside TLS",
        caught_by: &[test(
            "sealane_smtp",
            "server::tests::plaintext_after_starttls_closes_the_connection_and_is_not_executed",
        )],
    },
    Mutant {
        name: "M9",
        breaks: "where STARTTLS is not offered, mail goes in clear",
        caught_by: &[test("sealane_smtp", "client::tests::without_starttls_only_ehlo_and_quit_are_sent")],
    },
    Mutant {
        name: "M10",
        breaks: "entries are purged, where the log begins now is not stored",
        caught_by: &[
            test("sealane_store", "tests::log::p10_truncate_and_purge_leave_a_log_without_holes"),
            test("sealane_store", "tests::log::the_log_agrees_with_a_vector_model"),
        ],
    },
    Mutant {
        name: "M11",
        breaks: "a snapshot is installed without a look at its digest",
        caught_by: &[test(
            "sealane_store",
            "tests::snapshots::a_damaged_snapshot_is_refused_before_anything_is_changed",
        )],
    },
    Mutant {
        name: "M12",
        breaks: "a node's id is the ordinal in its name",
        caught_by: &[test("sealane_state_machine", "tests::p7_node_ids_are_never_reused")],
    },
    Mutant { name: "M13", breaks: "a sync that failed is tried again", caught_by: &[simulation("P4: ")] },
    Mutant {
        name: "M14",
        breaks: "the null reverse-path gets reports",
        caught_by: &[test("control_plane", "queue::deliver::dsn::tests::the_null_reverse_path_gets_no_bounce")],
    },
    Mutant {
        name: "M15",
        breaks: "a failed TLSA lookup counts as no TLSA records",
        caught_by: &[
            test("sealane_tls_policy", "tests::every_input_agrees_with_the_reference"),
            test("sealane_tls_policy", "tests::every_input_agrees_with_the_golden_table"),
        ],
    },
    Mutant {
        name: "M16",
        breaks: "an enqueue that was withdrawn is answered as durable",
        caught_by: &[simulation("was acknowledged and is void")],
    },
    Mutant {
        name: "M17",
        breaks: "the leader answers an unknown outcome as \"not proposed\"",
        caught_by: &[simulation("INV-5 (refused): ")],
    },
    Mutant {
        name: "M18",
        breaks: "a lost answer is taken for \"not proposed\"",
        caught_by: &[simulation("INV-5 (refused): ")],
    },
    Mutant {
        name: "M19",
        breaks: "the state machine leases what is leased",
        caught_by: &[
            test("sealane_state_machine", "tests::only_the_current_epoch_counts"),
            test("sealane_state_machine", "tests::random_logs_agree_with_the_model"),
        ],
    },
    Mutant {
        name: "M20",
        breaks: "it does, and the dispatcher offers what is leased",
        caught_by: &[simulation("is leased twice")],
    },
    Mutant {
        name: "M21",
        breaks: "leases that cannot be granted now are proposed again at once",
        caught_by: &[simulation(BUSY_LOOP)],
    },
    Mutant {
        name: "M22",
        breaks: "an append stream that was refused is opened again at once",
        caught_by: &[simulation(BUSY_LOOP)],
    },
    Mutant {
        name: "M23",
        breaks: "an empty FORMAT of a first start is taken for damage",
        caught_by: &[test("sealane_store", "tests::volumes::a_first_start_that_ended_early_is_no_damage")],
    },
    Mutant {
        name: "M24",
        breaks: "a repeated enqueue reserves a lease for what is known",
        caught_by: &[
            test("control_plane", "queue::dispatch::index::tests::a_message_that_is_known_gets_no_second_reservation"),
            simulation("INV-38: "),
        ],
    },
    Mutant {
        name: "M25",
        breaks: "a lease that is found ends by the wall clock",
        caught_by: &[test(
            "control_plane",
            "queue::dispatch::index::tests::a_lease_that_is_found_lasts_its_whole_time_from_then_whatever_the_wall_clock_says",
        )],
    },
    Mutant {
        name: "M26",
        breaks: "what is retried waits by the clock that was ahead",
        caught_by: &[test(
            "sealane_state_machine",
            "tests::clock::what_comes_after_a_clock_was_ahead_is_due_by_the_clock_that_is_right",
        )],
    },
    Mutant {
        name: "M27",
        breaks: "a forged trace verifies",
        caught_by: &[test("sealane_evidence", "verify::tests::what_a_reader_would_see_above_the_field_breaks_it")],
    },
    Mutant {
        name: "M28",
        breaks: "a revoked key passes",
        caught_by: &[test(
            "sealane_content",
            "tests::gpg_validity::a_revocation_counts_with_any_digest_and_in_any_place",
        )],
    },
    Mutant {
        name: "M29",
        breaks: "the table always answers \"in clear\"",
        caught_by: &[test(
            "relay_node",
            "protection::tests::no_spelling_of_sender_or_recipient_lets_required_mail_leave_in_clear",
        )],
    },
    Mutant {
        name: "M30",
        breaks: "a repeated key queues a second message",
        caught_by: &[test(
            "sealane_state_machine",
            "tests::idempotency::a_repetition_gets_the_first_id_before_and_after_the_delivery",
        )],
    },
    Mutant {
        name: "M31",
        breaks: "a repetition does not mark the first message as kept",
        caught_by: &[test(
            "sealane_state_machine",
            "tests::idempotency::a_message_that_a_reply_has_named_cannot_be_aborted",
        )],
    },
    Mutant {
        name: "M32",
        breaks: "a result writes no event",
        caught_by: &[
            test("sealane_state_machine", "tests::events::an_entry_writes_one_row_and_its_repetition_none"),
            simulation("INV-39: "),
        ],
    },
    Mutant {
        name: "M33",
        breaks: "a replica that returns after a purge never counts again",
        caught_by: &[simulation("INV-13: ")],
    },
    Mutant {
        name: "M34",
        breaks: "a rule for an alias does not protect its members",
        caught_by: &[test(
            "sealane_policy",
            "plan::tests::model::generated_mail_is_owed_what_any_path_and_either_policy_asks_for",
        )],
    },
    Mutant {
        name: "M35",
        breaks: "a later policy loosens the plan of queued mail",
        caught_by: &[test(
            "sealane_policy",
            "plan::tests::model::generated_mail_is_owed_what_any_path_and_either_policy_asks_for",
        )],
    },
    Mutant {
        name: "M36",
        breaks: "an outsider's mail is signed as its author's",
        caught_by: &[test(
            "sealane_policy",
            "plan::tests::forwarded_mail_stays_an_outsiders_when_forwarding_is_switched_off",
        )],
    },
    Mutant {
        name: "M37",
        breaks: "anybody may relay",
        caught_by: &[test(
            "sealane_policy",
            "domain::tests::a_domain_for_subdomains_serves_neither_its_parent_nor_a_similar_name",
        )],
    },
    Mutant {
        name: "M38",
        breaks: "any password logs in",
        caught_by: &[test("sealane_policy", "submitter::password::tests::only_the_right_password_verifies")],
    },
    Mutant {
        name: "M39",
        breaks: "any role may call any method",
        caught_by: &[test(
            "sealane_runtime",
            "grpc::access::tests::a_limited_caller_needs_the_role_and_a_method_that_knows_limits",
        )],
    },
    Mutant {
        name: "M40",
        breaks: "bounces and copies follow no route and no directory",
        caught_by: &[test(
            "sealane_policy",
            "plan::tests::our_own_mail_is_expanded_and_routed_unless_it_goes_to_a_final_mailbox",
        )],
    },
    Mutant {
        name: "M41",
        breaks: "decrypted mail is delivered although a hook refuses it",
        caught_by: &[test(
            "relay_node",
            "tests::decrypted::what_hooks_and_rules_refuse_after_decryption_is_in_quarantine_until_released",
        )],
    },
    Mutant { name: "M42", breaks: "a leader that nobody can call stays leader", caught_by: &[simulation("INV-16: ")] },
    Mutant {
        name: "M43",
        breaks: "a relay without a link to the leader of group 0 gets no connection slots",
        caught_by: &[simulation("INV-16: ")],
    },
    Mutant {
        name: "M44",
        breaks: "another tenant of the same provider may relay",
        caught_by: &[test(
            "sealane_policy",
            "submitter::tenant::tests::mail_must_prove_both_the_provider_and_the_tenant",
        )],
    },
    Mutant {
        name: "M45",
        breaks: "a body that does not match its checksum is delivered",
        caught_by: &[test("relay_node", "delivery::tests::content::a_flipped_bit_is_neither_delivered_nor_bounced")],
    },
    Mutant {
        name: "M46",
        breaks: "nothing checks that required encryption has happened",
        caught_by: &[test("relay_node", "tests::required::only_ciphertext_and_the_stored_exceptions_pass_the_check")],
    },
    Mutant {
        name: "M47",
        breaks: "a certificate that only travels with a signature is learnt",
        caught_by: &[test(
            "sealane_content",
            "tests::learnt::a_certificate_that_only_travels_with_a_signature_is_not_learnt",
        )],
    },
    Mutant {
        name: "M48",
        breaks: "a reply to an earlier answer leaves in clear after a change of the policy",
        caught_by: &[test(
            "sealane_policy",
            "protection::reply_address::tests::an_address_is_known_by_its_form_whatever_the_policy_has_become",
        )],
    },
    Mutant {
        name: "M49",
        breaks: "any code makes a reply address",
        caught_by: &[test(
            "sealane_policy",
            "protection::reply_address::tests::an_address_stands_for_one_recipient_towards_one_author",
        )],
    },
    Mutant { name: "M50", breaks: "a relay stays with a node that is cut off", caught_by: &[simulation("INV-20: ")] },
    Mutant {
        name: "M51",
        breaks: "sendmail replies before the message is synced",
        caught_by: &[test("sealane_sendmail", "spool::tests::a_message_whose_sync_fails_is_not_acknowledged")],
    },
    Mutant {
        name: "M52",
        breaks: "a retry does not check the sender again",
        caught_by: &[test(
            "sealane_sendmail",
            "compose::tests::senders::a_retry_checks_the_sender_again_as_the_original_account",
        )],
    },
    Mutant { name: "M53", breaks: "a forwarder's mail with a sender is signed", caught_by: FORWARDER },
    Mutant { name: "M54", breaks: "a forwarder's mail without Auto-Submitted is signed", caught_by: FORWARDER },
    Mutant { name: "M55", breaks: "a forwarder's mail with a Received field is signed", caught_by: FORWARDER },
    Mutant {
        name: "M56",
        breaks: "a forwarder's reply is signed for a domain that is not served",
        caught_by: FORWARDER,
    },
    Mutant { name: "M57", breaks: "mail from any connector of a tenant is signed", caught_by: TENANT },
    Mutant { name: "M58", breaks: "a tenant's mail is signed for an author outside senders", caught_by: TENANT },
    Mutant { name: "M59", breaks: "a tenant's bounce is signed", caught_by: TENANT },
    Mutant { name: "M60", breaks: "a stranger's automatic reply that a tenant forwards is signed", caught_by: TENANT },
    Mutant {
        name: "M61",
        breaks: "a provider's root vouches for any name",
        caught_by: &[test("relay_node", "auth::provider_cas::tests::a_providers_root_counts_only_for_its_mail_hosts")],
    },
    Mutant {
        name: "M62",
        breaks: "the sidecar takes plaintext on an address that is not loopback",
        caught_by: &[test("sealane_sendmail", "sidecar::tests::only_a_loopback_address_is_served")],
    },
];
