//! What the policy says about TLS and DMARC reports: where they arrive, whose they are, and who sends them.
use super::{ServedDomains, served::local_part};
use crate::{PolicySnapshot, in_use};
use sealane_records::v1::ReportKind;
use sealane_types::{Mailbox, with_parents};

impl ServedDomains {
    /// Whether this mailbox is the `tlsReports` or the `dmarcReports` address of a served domain.
    pub fn takes_reports(&self, mailbox: &Mailbox, kind: ReportKind) -> bool {
        match kind {
            ReportKind::Dmarc => self.lists_dmarc_address(mailbox).is_some(),
            ReportKind::Tls => self
                .of(mailbox)
                .is_some_and(|served| !served.tls_reports.is_empty() && served.tls_reports == local_part(mailbox)),
        }
    }

    /// Returns whether the `dmarcReports` address to which `mailbox` leads is also a listed recipient, or `None` if it
    /// leads to none.
    fn lists_dmarc_address(&self, mailbox: &Mailbox) -> Option<bool> {
        self.path(mailbox).find_map(|address| {
            let served = self.of(&address)?;
            served.is_dmarc_address(&address).then(|| served.lists(&address))
        })
    }

    /// Whether this is a `dmarcReports` address that its document does not list as a recipient. It may
    /// have no mailbox, and reporters must not get a bounce every day for that.
    pub(crate) fn is_only_for_reports(&self, mailbox: &Mailbox) -> bool {
        self.lists_dmarc_address(mailbox) == Some(false)
    }

    /// Whether the mail for `mailbox` is counted in DMARC reports to its authors' domains.
    pub fn sends_dmarc_reports(&self, mailbox: &Mailbox) -> bool {
        self.of(mailbox).is_some_and(|s| s.sends_dmarc_reports)
    }
}

impl PolicySnapshot {
    /// Returns the name under which reports about a lower-case `domain` are kept: that of the nearest
    /// Domain or DkimKey document. Anybody can invent subdomains, so they get no records of their own.
    pub fn report_owner(&self, domain: &str) -> Option<&str> {
        with_parents(domain).find_map(|name| {
            let served = self.domains().get(name).map(|served| &served.name);
            let signed = || self.dkim_keys().of(name).map(|keys| &keys.name);
            served.or_else(signed).map(String::as_str)
        })
    }

    /// Returns the domain in whose name a relay sends DMARC reports, or `None` if it must send none. It has
    /// an active DKIM key, and is the domain of the relay's `hostname` or else one that sends reports.
    pub fn dmarc_report_submitter(&self, hostname: &str) -> Option<&str> {
        let mut sending = self
            .domains()
            .iter()
            .filter(|(_, d)| d.sends_dmarc_reports)
            .map(|(name, _)| name.trim_start_matches('.'))
            .peekable();
        sending.peek()?;
        let mut documents = with_parents(hostname).chain(sending).filter_map(|name| self.dkim_keys().of(name));
        let signing = documents.find(|document| document.keys.iter().any(in_use))?;
        Some(&signing.name)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::parse_yaml;

    fn policy(yaml: &str) -> PolicySnapshot {
        let read = parse_yaml(yaml, "t", &mut || [7; 16]).unwrap();
        PolicySnapshot::new(1, read.iter().map(|d| d.wire().clone())).unwrap()
    }

    fn key(name: &str) -> String {
        format!("---\nkind: DkimKey\nname: {name}\nkeys: [{{ selector: s, publicKey: AAAA }}]\n")
    }

    #[test]
    fn the_address_for_dmarc_reports_needs_no_mailbox() {
        for (recipients, is_only_for_reports) in [("[ann]", true), ("ask", true), ("[dmarc]", false)] {
            let policy = policy(&format!(
                "kind: Domain\nname: a.example\nroute: mx\ndmarcReports: Dmarc\nrecipients: {recipients}\n"
            ));
            let domains = policy.domains();
            let address = Mailbox::parse("DMARC@a.example").unwrap();
            assert_eq!(domains.accepts(&address), Ok(()));
            assert!(!domains.asks_next_hop(&address));
            assert!(domains.takes_reports(&address, ReportKind::Dmarc));
            assert!(!domains.takes_reports(&address, ReportKind::Tls));
            assert_eq!(domains.is_only_for_reports(&address), is_only_for_reports);
        }
    }

    #[test]
    fn the_address_is_one_in_an_alias_domain_too() {
        let policy = policy(
            "kind: Domain\nname: a.example\ndmarcReports: d\n---\nkind: Domain\nname: b.example\naliasOf: a.example\n",
        );
        assert!(policy.domains().is_only_for_reports(&Mailbox::parse("d@b.example").unwrap()));
    }

    #[test]
    fn a_slip_is_no_address() {
        for slip in ["true", "'mailto:dmarc'", "'a b'", "'*'"] {
            let yaml = format!("kind: Domain\nname: a.example\ndmarcReports: {slip}\n");
            let error = parse_yaml(&yaml, "t", &mut || [7; 16]).err().unwrap().to_string();
            assert!(error.contains("such as dmarc-reports"), "{error}");
        }
    }

    #[test]
    fn a_report_belongs_to_the_nearest_document() {
        let policy = policy(&format!("kind: Domain\nname: a.example\n{}", key("news.a.example")));
        for (about, owner) in [
            ("a.example", Some("a.example")),
            ("x.y.a.example", Some("a.example")),
            ("x.news.a.example", Some("news.a.example")),
            ("nota.example", None),
        ] {
            assert_eq!(policy.report_owner(about), owner);
        }
    }

    #[test]
    fn reports_are_sent_only_if_switched_on_and_signed() {
        let off = "kind: Domain\nname: a.example\n";
        let on = "sendDmarcReports: true\n";
        let own = key("a.example");
        let host = key("host.example");
        for (yaml, submitter) in [
            (format!("{off}{own}{host}"), None),
            (format!("{off}{on}"), None),
            (format!("{off}{on}{own}"), Some("a.example")),
            (format!("{off}{on}{own}{host}"), Some("host.example")),
        ] {
            assert_eq!(policy(&yaml).dmarc_report_submitter("mx1.host.example"), submitter);
        }
    }
}
