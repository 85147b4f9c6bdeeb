//! Postfix's defaults for the parameters that the translation reads, where they are not empty.

/// The defaults as `postconf -d` prints them. A test compares the two.
pub(super) const DEFAULTS: &[(&str, &str)] = &[
    ("alias_maps", "hash:/etc/aliases, nis:mail.aliases"),
    ("anvil_rate_time_unit", "60s"),
    ("append_at_myorigin", "yes"),
    ("append_dot_mydomain", "${{$compatibility_level} <level {1} ? {yes} : {no}}"),
    ("cleanup_service_name", "cleanup"),
    ("compatibility_level", "0"),
    ("data_directory", "/var/lib/postfix"),
    ("default_database_type", "hash"),
    ("default_transport", "smtp"),
    ("inet_interfaces", "all"),
    ("local_recipient_maps", "proxy:unix:passwd.byname $alias_maps"),
    ("local_transport", "local:$myhostname"),
    ("maximal_backoff_time", "4000s"),
    ("message_size_limit", "10240000"),
    ("milter_default_action", "tempfail"),
    ("milter_macro_daemon_name", "$myhostname"),
    ("minimal_backoff_time", "300s"),
    ("mydestination", "$myhostname, localhost.$mydomain, localhost"),
    ("mynetworks_style", "${{$compatibility_level} <level {2} ? {subnet} : {host}}"),
    ("myorigin", "$myhostname"),
    (
        "parent_domain_matches_subdomains",
        "debug_peer_list,fast_flush_domains,mynetworks,permit_mx_backup_networks,\
         qmqpd_authorized_clients,relay_domains,smtpd_access_maps",
    ),
    ("queue_directory", "/var/spool/postfix"),
    ("relay_domains", "${{$compatibility_level} <level {2} ? {$mydestination} : {}}"),
    ("relay_transport", "relay"),
    ("smtp_fallback_relay", "$fallback_relay"),
    ("smtpd_reject_unlisted_recipient", "yes"),
    (
        "smtpd_relay_restrictions",
        "${{$compatibility_level} <level {1} ? {} : \
         {permit_mynetworks, permit_sasl_authenticated, defer_unauth_destination}}",
    ),
    ("smtpd_sasl_path", "smtpd"),
    ("smtpd_tls_eckey_file", "$smtpd_tls_eccert_file"),
    ("smtpd_tls_key_file", "$smtpd_tls_cert_file"),
    ("smtputf8_enable", "${{$compatibility_level} <level {1} ? {no} : {yes}}"),
    ("virtual_alias_domains", "$virtual_alias_maps"),
    ("virtual_alias_maps", "$virtual_maps"),
    ("virtual_mailbox_domains", "$virtual_mailbox_maps"),
    ("virtual_transport", "virtual"),
];

pub(super) fn default(name: &str) -> &'static str {
    match DEFAULTS.iter().find(|(known, _)| *known == name) {
        Some((_, value)) => value,
        None if name == "myhostname" => "localhost",
        None => "",
    }
}

#[cfg(test)]
mod tests {
    use super::DEFAULTS;

    #[test]
    fn the_defaults_are_those_of_postconf() {
        for (name, value) in DEFAULTS {
            let printed = crate::tests::run("postconf", "", &["-dh", name]);
            assert_eq!(printed.trim_end(), *value, "{name}");
        }
    }
}
