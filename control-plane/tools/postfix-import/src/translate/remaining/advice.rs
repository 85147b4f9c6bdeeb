//! What to say about the parameters that are not translated. In the tables, names are separated by
//! white space, `*` stands for any text, and the first row that matches counts.
use crate::{Outcome, translate::routing::requires_tls_1_3};

pub(super) const UNKNOWN: &str =
    "The importer does not know this setting. Check in postconf(5) whether you still need it.";

/// Parameters without which some mail is treated differently, each with the way out. They need
/// nothing if they are empty, `no` or `0`.
const NOT_POSSIBLE: &[(&str, &str)] = &[
    (
        "content_filter smtpd_proxy_filter",
        "Run the filter as a hook, by the milter protocol or as rspamd. For Amavis, use amavisd-milter.",
    ),
    (
        "receive_override_options",
        "Aliases and Flow rules apply to all mail. Limit a rule with its listener if you need to.",
    ),
    (
        "*body_checks mime_header_checks nested_header_checks *_mime_header_checks \
         *_nested_header_checks message_reject_characters message_strip_characters",
        "Flow rules read only the main header. Check the body and attachments with a hook such as rspamd.",
    ),
    (
        "*header_checks",
        "Write a Flow rule with header('Name'). It also sees the fields that milters add.",
    ),
    (
        "smtpd_milter_maps",
        "Hooks apply to all clients of a listener. Make exceptions in the milter.",
    ),
    (
        "masquerade_domains masquerade_exceptions remote_header_rewrite_domain *generic_maps \
         *canonical_maps",
        "Write a Flow rule with rewriteFrom for each sender or domain.",
    ),
    (
        "relocated_maps",
        "Write an Access rule that rejects the old address with the new one as its text.",
    ),
    (
        "luser_relay",
        "Give the Domain the alias \"*\", and list its recipients.",
    ),
    (
        "mailbox_command mailbox_command_maps mailbox_transport_maps fallback_transport \
         fallback_transport_maps best_mx_transport",
        "Sealane has no mailboxes. Give the Domain a route to Dovecot or another mailbox server.",
    ),
    (
        "relay_clientcerts",
        "Add a Submitter with certificates, and the CA in login.clientCa.",
    ),
    (
        "smtpd_tls_ask_ccert smtpd_tls_req_ccert",
        "Set login.clientCa in the relay configuration, and name the certificates in Submitters.",
    ),
    (
        "tls_server_sni_maps",
        "List the certificates in the relay configuration.",
    ),
    (
        "smtp_tls_cert_file smtp_tls_key_file smtp_tls_chain_files smtp_tls_eccert_file smtp_tls_eckey_file",
        "A next hop that asks for a certificate gets the first one of the relay configuration.",
    ),
    (
        "smtp_tls_per_site smtp_enforce_tls smtp_tls_*_cert_match smtp_tls_trust_anchor_file \
         lmtp_tls_policy_maps lmtp_tls_security_level",
        "Set tls in a Destination.",
    ),
    (
        "lmtp_sasl_auth_enable lmtp_sasl_password_maps",
        "Add a login to the route.",
    ),
    (
        "*_upstream_proxy_protocol",
        "List the load balancers in listeners.proxyProtocolFrom of the relay configuration.",
    ),
    (
        "smtpd_authorized_xclient_hosts smtpd_authorized_xforward_hosts",
        "Sealane has no XCLIENT or XFORWARD. A proxy can use the PROXY protocol.",
    ),
    (
        "postscreen_dnsbl_sites postscreen_access_list maps_rbl_domains",
        "Write Access rules with client, or with lists and score.",
    ),
    (
        "postscreen_greet_action",
        "Set sessions.greetingPause in the relay configuration.",
    ),
    (
        "smtpd_client_connection_rate_limit smtpd_client_new_tls_session_rate_limit",
        "An Access rule with a rate limits messages, and connectionsPerAddress limits connections.",
    ),
    (
        "smtpd_reject_unlisted_sender",
        "Limit the senders of each Submitter. DMARC covers other clients.",
    ),
    (
        "soft_bounce defer_transports",
        "To keep mail in the queue, write a Flow rule with hold.",
    ),
    (
        "smtp_bind_address smtp_bind_address6 smtp_helo_name",
        "Set egress in a Destination or Submitter.",
    ),
    (
        "*_destination_rate_delay smtp_transport_rate_delay default_transport_rate_delay",
        "Set limits in a Destination. The lowest rate is one message a minute.",
    ),
    (
        "maximal_queue_lifetime delay_warning_time *_backoff_time",
        "The value is outside the range of retry in a Destination. Choose the nearest.",
    ),
    (
        "smtp_reply_filter smtpd_command_filter *_delivery_status_filter *_dns_reply_filter \
         *_discard_ehlo_keyword* bounce_template_file smtpd_reject_footer* rbl_reply_maps default_rbl_reply",
        "The protocol and the texts of replies cannot be changed. An Access rule can have its own text.",
    ),
    (
        "proxy_interfaces",
        "Name the MX hosts that lead to you in resolver.exchangeNames.",
    ),
    (
        "multi_instance_directories",
        "Import each instance separately, and merge the policies.",
    ),
    (
        "message_drop_headers",
        "Write a Flow rule with removeHeaders.",
    ),
];

const NOT_NEEDED: &[(&str, &str)] = &[
    (
        "*_directory *_path mail_owner mail_name mail_version setgid_group default_privs compatibility_level \
         default_database_type alias_database proxy_read_maps proxy_write_maps *_environment \
         multi_instance_* *_service_name authorized_*_users alternate_config_directories hash_queue_* \
         berkeley_db_* lmdb_* ipc_* master_service_disable queue_minfree enable_long_queue_ids",
        "It concerns Postfix's installation.",
    ),
    (
        "syslog_* maillog_* debug* *_loglevel *_logging notify_classes *_notice_recipient \
         helpful_warnings smtpd_log_* smtp_tls_note_starttls_offer",
        "Sealane has its own log and metrics.",
    ),
    (
        "*_tls_* tls_* tlsproxy_* *_use_tls *_enforce_tls smtp_dns_support_level",
        "TLS 1.2 or newer is always required, with current ciphers.",
    ),
    (
        "smtpd_sasl_* broken_sasl_auth_clients cyrus_sasl_* smtp_sasl_* lmtp_sasl_* smtpd_sender_login_maps \
         smtp_sender_dependent_authentication",
        "Logins are part of Submitters and routes, and always use TLS.",
    ),
    ("milter_* *_milters", "No translated hook needs it."),
    (
        "biff home_mailbox mailbox_* virtual_mailbox_* virtual_*id_maps virtual_minimum_uid \
         virtual_create_maildirsize virtual_maildir_* virtual_overquota_bounce forward_* local_* \
         allow_mail_to_* command_* prepend_delivered_header owner_request_special expand_owner_alias",
        "It concerns delivery to mailboxes, which is up to the mailbox server.",
    ),
    (
        "*_limit *_timeout *_time *_delay *_ttl *_feedback *_concurrency* qmgr_* max_idle max_use \
         bounce_queue_lifetime anvil_* *_connection_cache_* connection_cache_* fast_flush_* \
         smtpd_client_*_limit_exceptions",
        "Sealane has its own limits and timeouts, which the relay configuration can change.",
    ),
    (
        "smtpd_banner disable_vrfy_command smtpd_helo_required smtpd_delay_reject strict_* smtputf8_* \
         smtpd_forbid* *_code *_tempfail_action *_reject_reason show_user_unknown_table_name \
         smtpd_reject_unlisted_recipient enable_threaded_bounces \
         allow_percent_hack swap_bangpath allow_min_user always_add_missing_headers \
         smtpd_etrn_restrictions smtp_always_send_ehlo smtp_pix_* *_send_xforward_command \
         smtpd_relay_before_recipient_restrictions enable_original_recipient header_from_format \
         disable_mime_* postscreen_* address_verify_* smtpd_policy_service_* smtpd_peername_lookup",
        "Sealane's SMTP server and client have a fixed behaviour here.",
    ),
    (
        "*_host_lookup disable_dns_lookups smtp_address_preference smtp_dns_resolver_options",
        "Hosts are looked up in /etc/hosts and in DNS, and both address families are tried.",
    ),
    (
        "mydomain mynetworks mynetworks_style inet_interfaces inet_protocols relayhost *_transport \
         *_restrictions smtpd_restriction_classes *_classes *fallback_relay masquerade_* \
         propagate_unmatched_extensions",
        "No translated listener, domain or route depends on it.",
    ),
];

pub(super) fn find(name: &str, value: &str) -> Option<(Outcome, &'static str)> {
    if matches("*_tls_*protocols", name) && requires_tls_1_3(value) {
        let note = "TLS 1.2 is allowed too. Switch it off at the clients and next hops.";
        return Some((Outcome::NotPossible, note));
    }
    let row = |table: &[(&str, &'static str)]| {
        let has_name = |names: &str| {
            names
                .split_whitespace()
                .any(|pattern| matches(pattern, name))
        };
        table
            .iter()
            .find(|(names, _)| has_name(names))
            .map(|(_, note)| *note)
    };
    let is_off =
        ["", "no", "0", "0s", "none", "ignore"].contains(&value.to_ascii_lowercase().as_str());
    match row(NOT_POSSIBLE) {
        Some(note) if !is_off || name == "maximal_queue_lifetime" => {
            Some((Outcome::NotPossible, note))
        }
        Some(_) => Some((Outcome::NotNeeded, "It is switched off.")),
        None => row(NOT_NEEDED).map(|note| (Outcome::NotNeeded, note)),
    }
}

fn matches(pattern: &str, name: &str) -> bool {
    let Some((prefix, pattern)) = pattern.split_once('*') else {
        return pattern == name;
    };
    name.strip_prefix(prefix).is_some_and(|rest| {
        let mut tails = rest.char_indices().map(|(at, _)| at).chain([rest.len()]);
        tails.any(|at| rest.get(at..).is_some_and(|tail| matches(pattern, tail)))
    })
}
