//! The Notices document: who is told when something stops mail, and which routes are watched for that.
mod routes;
mod yaml;

pub use routes::{WatchedRoute, route_name};
pub(crate) use yaml::YamlNotices;

use crate::{FieldError, PolicySnapshot, WebhookUrl, document::err, server_tls};
use sealane_records::{
    Origin, domain_of,
    v1::{self, tls_requirement::Level},
};
use sealane_types::{DomainName, HOUR_MS, Mailbox};

/// The name of the one document of this kind.
const NAME: &str = "site";
/// Maximum number of addresses in `to`.
const MAX_ADDRESSES: usize = 10;

pub(crate) fn check(x: &v1::NoticesDocument) -> Result<(), FieldError> {
    if x.name != NAME {
        return err("name", format!("{:?}: a policy has one such document, so write {NAME}", x.name));
    }
    if x.to.len() > MAX_ADDRESSES {
        return err("to", format!("has more than {MAX_ADDRESSES} addresses: name an alias or a list"));
    }
    for address in &x.to {
        let mailbox = Mailbox::parse(address).or_else(|e| err("to", format!("{address:?}: {e}")))?;
        if !mailbox.domain().is_some_and(DomainName::is_fully_qualified) || !address.is_ascii() {
            return err("to", format!("{address:?}: write an ASCII address with its whole domain"));
        }
    }
    if !x.ping_url.is_empty() && x.ping_url.parse::<WebhookUrl>().is_err() {
        return err("pingUrl", "write https://host/path, without a user name, spaces or \"#\"");
    }
    if x.grace_ms != 0 && !(1000..=HOUR_MS).contains(&x.grace_ms) {
        return err("gracePeriod", "must be between 1s and 1h");
    }
    server_tls::check(&x.roots_pem, x.server_identity.as_ref())
}

impl PolicySnapshot {
    /// Returns the Notices document, or an empty one.
    pub fn notices(&self) -> &v1::NoticesDocument {
        &self.notices
    }

    /// Returns the addresses that get notices.
    pub fn notice_recipients(&self) -> Vec<String> {
        match self.notices.to.as_slice() {
            [] => self.postmaster().into_iter().collect(),
            named => named.to_vec(),
        }
    }

    /// Returns all that is needed to send notices while the policy cannot be fetched.
    pub fn notice_settings(&self) -> v1::NoticeSettings {
        let (inside, outside): (Vec<_>, Vec<_>) =
            self.notice_recipients().into_iter().partition(|address| self.is_in_served_domain(address));
        // A further served domain must not change the sender.
        let sender = inside.first().map(|address| format!("postmaster@{}", domain_of(address)));
        let recipient = |address: String| v1::NoticeRecipient { paths: self.direct_paths(&address), address };
        v1::NoticeSettings {
            document: Some(self.notices.clone()),
            sender: sender.or_else(|| self.postmaster()).unwrap_or_default(),
            inside,
            outside: outside.into_iter().map(recipient).collect(),
        }
    }

    /// Whether a message is a bounce that is held if it cannot be delivered.
    pub fn keeps_bounce(&self, envelope: &v1::Envelope, entry: &v1::EntryRecord) -> bool {
        // An alias may have led the bounce to another domain.
        let is_ours = |r: &v1::Recipient| self.is_in_served_domain(&r.mailbox) || self.is_in_served_domain(&r.orcpt);
        self.notices.keep_bounces
            && entry.origin() == Some(Origin::Dsn)
            && entry.reports_failure()
            && envelope.recipients.iter().any(is_ours)
    }

    /// Whether `address` has a domain that this cluster serves.
    pub fn is_in_served_domain(&self, address: &str) -> bool {
        DomainName::parse(&domain_of(address)).is_ok_and(|domain| self.domains().serves(&domain))
    }

    fn postmaster(&self) -> Option<String> {
        self.domains().home().map(|domain| format!("postmaster@{domain}"))
    }

    /// Returns the entries of the route to `address` that need no login, and then the MX hosts.
    fn direct_paths(&self, address: &str) -> Vec<v1::NoticePath> {
        let domain = domain_of(address);
        let destination = self.destination(&domain);
        let is_open = |route: &v1::Route| route.login.is_none() && route.socket.is_empty();
        let entries = destination.entries().filter(|entry| entry.route.as_ref().is_none_or(is_open));
        let mut paths: Vec<_> =
            entries.map(|entry| v1::NoticePath { route: entry.route.clone(), tls: Some(entry.tls.clone()) }).collect();
        if paths.iter().all(|path| path.route.is_some()) {
            let mut tls = self.destinations().matching(&domain).find_map(|d| d.tls.clone()).unwrap_or_default();
            // These levels describe the host of the route. An MX host has to prove its identity in its own way.
            if matches!(tls.level(), Level::Secure | Level::Fingerprint | Level::Peer) {
                tls = v1::TlsRequirement { level: Level::Verified.into(), ..Default::default() };
            }
            paths.push(v1::NoticePath { route: None, tls: Some(tls) });
        }
        paths
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::{parse_with_passwords, to_yaml};

    const SITE: &str = "kind: Domain\nname: a.example\nroute: box.example\n---\n";

    pub(super) fn policy(yaml: &str) -> PolicySnapshot {
        PolicySnapshot::new(1, parse_with_passwords(yaml, "t").unwrap().0).unwrap()
    }

    #[test]
    fn the_postmaster_is_told_unless_addresses_are_named() {
        assert_eq!(policy(SITE).notice_settings().inside, ["postmaster@a.example"]);
        let named = policy(&format!("{SITE}kind: Notices\nname: site\nto: [it@A.example, me@b.example]"));
        let settings = named.notice_settings();
        assert_eq!((settings.inside.len(), &*settings.outside[0].address), (1, "me@b.example"));
    }

    #[test]
    fn a_direct_notice_needs_no_login_and_gets_no_weaker_tls() {
        let login = "{ host: smart.example, login: { username: u, password: p } }";
        for (fields, expected) in [
            (format!("route: {login}"), vec![("", Level::Unspecified)]),
            (format!("route: {login}\ntls: {{ level: secure }}"), vec![("", Level::Verified)]),
            ("tls: { level: dane-only }".to_owned(), vec![("", Level::DaneOnly)]),
            ("route: gw.example".to_owned(), vec![("gw.example", Level::Unspecified), ("", Level::Unspecified)]),
        ] {
            let paths = policy(&format!("kind: Destination\nname: '*'\n{fields}")).direct_paths("me@b.example");
            let found =
                paths.iter().map(|p| (p.route.as_ref().map_or("", |r| &*r.host), p.tls.as_ref().unwrap().level()));
            assert_eq!(found.collect::<Vec<_>>(), expected, "{fields}");
        }
    }

    #[test]
    fn a_wrong_field_is_named_and_a_right_document_reads_back() {
        for (line, field) in [
            ("to: root", "to"),
            ("to: []", "to"),
            ("pingUrl: http://hc.example/x", "pingUrl"),
            ("gracePeriod: 2h", "gracePeriod"),
            ("maxBackupAge: 0s", "maxBackupAge"),
        ] {
            let error = parse_with_passwords(format!("kind: Notices\nname: site\n{line}"), "t").unwrap_err();
            assert!(error.to_string().contains(&format!("{field}: ")), "{error}");
        }
        let text = "kind: Notices\nname: site\nto: a@b.example\npingUrl: https://hc.example/x?up=1\n\
                    keepBounces: true\nmaxBackupAge: 8d\ngracePeriod: 5m";
        let documents = parse_with_passwords(text, "t").unwrap().0;
        assert_eq!(parse_with_passwords(to_yaml(&documents), "t").unwrap().0, documents);
    }
}
