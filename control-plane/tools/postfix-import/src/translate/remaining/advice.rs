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
        "Sealane passes no mail through an SMTP filter. Run the filter as a hook, by the milter \
         protocol or as rspamd. For Amavis, use amavisd-milter.",
    ),
    ("smtpd_sasl_exceptions_networks", "Logins are offered to all clients. Refuse these with an Access rule."),
    (
        "body_checks *mtp_body_checks mime_header_checks nested_header_checks \
         *mtp_mime_header_checks *mtp_nested_header_checks message_reject_characters \
         message_strip_characters",
        "Flow rules read only the main header. Check the body and attachments with a hook such as rspamd.",
    ),
    (
        "header_checks *mtp_header_checks milter_header_checks",
        "Write a Flow rule with header('Name'). It sees the fields that a milter adds only if \
         you remove afterFlow from that hook.",
    ),
    ("smtpd_milter_maps", "Hooks apply to all clients of a listener. Make exceptions in the milter."),
    (
        "masquerade_exceptions remote_header_rewrite_domain *mtp_generic_maps \
         canonical_maps sender_canonical_maps recipient_canonical_maps",
        "Write a Flow rule with rewriteFrom for each sender or domain.",
    ),
    ("relocated_maps", "Write an Access rule that rejects the old address with the new one as its text."),
    ("luser_relay", "Give the Domain the alias \"*\", and list its recipients."),
    (
        "mailbox_command mailbox_command_maps mailbox_transport_maps fallback_transport \
         fallback_transport_maps best_mx_transport",
        "Sealane has no mailboxes. Give the Domain a route to Dovecot's LMTP socket or another \
         mailbox server.",
    ),
    ("relay_clientcerts", "Add a Submitter with certificates, and the CA in login.clientCa."),
    (
        "smtpd_tls_ask_ccert smtpd_tls_req_ccert",
        "Set login.clientCa in the relay configuration, and name the certificates in Submitters.",
    ),
    ("tls_server_sni_maps", "List the certificates in the relay configuration."),
    (
        "smtp_tls_cert_file smtp_tls_key_file smtp_tls_chain_files smtp_tls_eccert_file smtp_tls_eckey_file",
        "Set clientCertificate in the relay configuration. It is shown to the next hops whose \
         Destination has the TLS level peer.",
    ),
    (
        "smtp_tls_per_site smtp_enforce_tls smtp_tls_*_cert_match smtp_tls_trust_anchor_file \
         lmtp_tls_policy_maps lmtp_tls_security_level",
        "Set tls in a Destination.",
    ),
    ("lmtp_sasl_auth_enable lmtp_sasl_password_maps", "Add a login to the route."),
    ("*_upstream_proxy_protocol", "List the load balancers in listeners.proxyProtocolFrom of the relay configuration."),
    (
        "smtpd_authorized_xclient_hosts smtpd_authorized_xforward_hosts",
        "Sealane has no XCLIENT or XFORWARD. A proxy can use the PROXY protocol.",
    ),
    (
        "postscreen_dnsbl_sites postscreen_access_list maps_rbl_domains",
        "Write Access rules with client, or with lists and score.",
    ),
    ("postscreen_greet_action", "Set sessions.greetingPause in the relay configuration."),
    (
        "smtpd_client_connection_rate_limit smtpd_client_new_tls_session_rate_limit",
        "An Access rule with a rate limits messages, and connectionsPerAddress limits connections.",
    ),
    ("smtpd_reject_unlisted_sender", "Limit the senders of each Submitter. DMARC covers other clients."),
    ("soft_bounce defer_transports", "To keep mail in the queue, write a Flow rule with hold."),
    ("smtp_bind_address smtp_bind_address6 smtp_helo_name", "Set egress in a Destination or Submitter."),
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
         bounce_template_file smtpd_reject_footer* rbl_reply_maps default_rbl_reply",
        "The protocol and the texts of replies cannot be changed. An Access rule can have its own text.",
    ),
    ("proxy_interfaces", "Name the MX hosts that lead to you in resolver.exchangeNames."),
    ("multi_instance_directories", "Import each instance separately, and merge the policies."),
    ("message_drop_headers", "Write a Flow rule with removeHeaders."),
];

/// Parameters with the values, in lower case, under which Postfix does what Sealane does.
const SAME: &[(&str, &[&str])] = &[
    (
        "append_at_myorigin disable_vrfy_command smtpd_helo_required smtpd_delay_reject \
         smtpd_tls_auth_only smtp_always_send_ehlo smtpd_peername_lookup \
         enable_original_recipient *_use_tls smtpd_enforce_tls smtp_sasl_auth_soft_bounce",
        &["yes"],
    ),
    (
        "append_dot_mydomain allow_percent_hack swap_bangpath strict_7bit_headers \
         strict_8bitmime* strict_mime_encoding_domain strict_smtputf8 disable_dns_lookups \
         disable_mime_* *_send_xforward_command smtpd_reject_unlisted_recipient \
         smtpd_sasl_authenticated_header broken_sasl_auth_clients postscreen_*_enable",
        &["no"],
    ),
    ("*_rate_limit mailbox_size_limit virtual_mailbox_limit", &["0"]),
    (
        "unknown_*_recipient_reject_code unknown_virtual_*_reject_code access_map_reject_code \
         reject_code relay_domains_reject_code maps_rbl_reject_code non_fqdn_reject_code \
         invalid_hostname_reject_code",
        &["5*"],
    ),
    ("unknown_address_reject_code unknown_client_reject_code *defer_code", &["4*"]),
    ("*_sasl_*security_options", &["", "noanonymous"]),
    ("smtpd_sasl_service", &["smtp"]),
    ("smtp_dns_support_level", &["dnssec"]),
    ("smtp_address_preference", &["any"]),
    ("postscreen_*_action", &["ignore"]),
    ("milter_protocol", &["6"]),
    ("propagate_unmatched_extensions", &[""]),
];

/// Parameters that do not affect mail, whatever their value.
const NOT_NEEDED: &[(&str, &str)] = &[
    (
        "*_directory mailq_path newaliases_path sendmail_path openssl_path mail_owner mail_name \
         mail_version setgid_group default_privs compatibility_level default_database_type \
         alias_database proxy_read_maps proxy_write_maps *_environment multi_instance_* \
         *_service_name authorized_flush_users authorized_mailq_users \
         alternate_config_directories hash_queue_* berkeley_db_* lmdb_* ipc_* \
         master_service_disable enable_long_queue_ids max_idle max_use *_session_cache_* \
         tls_random_* *_param_file biff",
        "It concerns Postfix's installation.",
    ),
    (
        "syslog_* maillog_* debug* *_loglevel *_logging helpful_warnings smtpd_log_* \
         smtp_tls_note_starttls_offer",
        "Sealane has its own log and metrics.",
    ),
    ("smtpd_banner show_user_unknown_table_name *_reject_reason", "It changes only the text of a reply."),
    (
        "mydomain myhostname myorigin mynetworks mynetworks_style inet_interfaces inet_protocols \
         relayhost *_transport smtpd_client_restrictions smtpd_helo_restrictions \
         smtpd_sender_restrictions smtpd_relay_restrictions smtpd_recipient_restrictions \
         smtpd_*data_restrictions smtpd_restriction_classes *canonical_classes *fallback_relay \
         masquerade_classes *_milters milter_default_action milter_macro_daemon_name \
         receive_override_options *_tls_security_level *_tls_wrappermode smtpd_tls_CA* \
         *_sasl_auth_enable *_sasl_type *_sasl_path smtpd_sasl_local_domain cyrus_sasl_* \
         smtp_sasl_password_maps smtpd_sender_login_maps smtp_sender_dependent_authentication \
         smtpd_policy_service_default_action anvil_*",
        "No translated listener, domain or route depends on it.",
    ),
];

/// Parameters for which Sealane has a behaviour of its own.
const DIFFERS: &[(&str, &str)] = &[
    ("notify_classes *_notice_recipient", "The postmaster gets no notices. Use metrics, events and `sealane doctor`."),
    (
        "smtp_tls_CApath tls_append_default_CA",
        "Mozilla's CAs are trusted. Put others into trustedCas of the relay configuration.",
    ),
    (
        "*_sasl_* broken_sasl_auth_clients",
        "Logins always use TLS, and Sealane chooses the mechanisms and how it announces and \
         records them.",
    ),
    (
        "*_tls_* tls_* tlsproxy_* *_use_tls *_enforce_tls",
        "TLS 1.2 or newer is always required, with ECDHE and AES-GCM or ChaCha20.",
    ),
    (
        "milter_* smtpd_policy_service_*",
        "A hook has one timeout of up to 60 seconds, and gets a fixed set of macros or attributes.",
    ),
    (
        "local_header_rewrite_clients always_add_missing_headers append_at_myorigin",
        "From, Date and Message-ID are completed in all submissions, and in no other mail.",
    ),
    (
        "home_mailbox mailbox_* virtual_mailbox_* virtual_*id_maps virtual_minimum_uid \
         virtual_create_maildirsize virtual_maildir_* virtual_overquota_bounce forward_* local_* \
         allow_mail_to_* command_* prepend_delivered_header owner_request_special \
         expand_owner_alias",
        "Sealane has no mailboxes. If Postfix delivered to them itself, set this on the mailbox \
         server.",
    ),
    ("postscreen_*", "The tests of postscreen are not made. Access rules can query DNS lists, and greylist."),
    ("*_code *_tempfail_action", "The imported rules reject or defer as Postfix does by default. Change their `then`."),
    ("propagate_unmatched_extensions", "An alias does not pass the extension on."),
    (
        "*_limit *_timeout *_time *_delay *_ttl *_feedback *_concurrency* qmgr_* queue_minfree \
         bounce_queue_lifetime *_connection_cache_* connection_cache_* \
         smtpd_client_*_limit_exceptions",
        "Sealane has its own limits and timeouts, which the relay configuration can change.",
    ),
    (
        "*_host_lookup disable_dns_lookups smtp_address_preference smtp_dns_*",
        "Hosts are looked up in /etc/hosts and in DNS, and both address families are tried.",
    ),
    (
        "disable_vrfy_command smtpd_helo_required smtpd_delay_reject strict_* smtputf8_* \
         smtpd_forbid* smtpd_reject_unlisted_recipient enable_threaded_bounces allow_percent_hack \
         swap_bangpath allow_min_user smtpd_etrn_restrictions fast_flush_* smtp_always_send_ehlo \
         smtp_pix_* *_send_xforward_command smtpd_relay_before_recipient_restrictions \
         enable_original_recipient header_from_format disable_mime_* address_verify_* \
         smtpd_peername_lookup authorized_submit_users *_discard_ehlo_keyword*",
        "Sealane's SMTP server and client have a fixed behaviour here, which this setting does \
         not change.",
    ),
];

/// Returns the outcome of an override in `master.cf` for a parameter that is read only from `main.cf`.
pub(super) fn of_override(name: &str) -> Option<(Outcome, &'static str)> {
    let names = "myhostname mydomain myorigin mydestination relay_domains virtual_alias_* \
                 virtual_mailbox_domains virtual_mailbox_maps *_recipient_maps message_size_limit \
                 inet_protocols";
    let note = "All listeners and routes share this setting, so the value of main.cf applies.";
    has_name(names, name).then_some((Outcome::NotPossible, note))
}

pub(super) fn has_name(patterns: &str, name: &str) -> bool {
    patterns.split_whitespace().any(|pattern| matches(pattern, name))
}

pub(super) fn find(name: &str, value: &str) -> Option<(Outcome, &'static str)> {
    if matches("*_tls_*protocols", name) && requires_tls_1_3(value) {
        let note = "TLS 1.2 is allowed too. Switch it off at the clients and next hops.";
        return Some((Outcome::NotPossible, note));
    }
    let row =
        |table: &[(&str, &'static str)]| table.iter().find(|(names, _)| has_name(names, name)).map(|(_, note)| *note);
    let value = value.to_ascii_lowercase();
    let is_off = ["", "no", "0", "0s", "none", "ignore"].contains(&value.as_str());
    let is_same =
        |(names, values): &(&str, &[&str])| has_name(names, name) && values.iter().any(|same| matches(same, &value));
    match row(NOT_POSSIBLE) {
        Some(note) if !is_off || name == "maximal_queue_lifetime" => Some((Outcome::NotPossible, note)),
        Some(_) => Some((Outcome::NotNeeded, "It is switched off.")),
        None if SAME.iter().any(is_same) => Some((Outcome::NotNeeded, "Sealane does the same.")),
        None => match row(NOT_NEEDED) {
            Some(note) => Some((Outcome::NotNeeded, note)),
            None => row(DIFFERS).map(|note| (Outcome::Differs, note)),
        },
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
