//! Finds the clients and next hops that have used no TLS in Postfix's log. Sealane would stop their mail.
use crate::{Finding, Outcome, config::Scope, report::printable};
use sealane_policy::{Given, PolicySnapshot, Question, explain_message};
use sealane_types::{Mailbox, ReversePath};
use std::collections::{BTreeMap, BTreeSet};

/// The name of the log in a [`Finding`].
pub const LOG_FILE: &str = "mail log";
/// Maximum number of entries in each table. Further peers are left out, and the report says so.
const MAX_ENTRIES: usize = 20_000;
/// Maximum number of unauthenticated clients that are named.
const MAX_NAMED: usize = 20;

/// A session of smtpd(8).
#[derive(Debug, Default)]
struct Session {
    has_tls: bool,
    has_login: bool,
    /// The number of transactions in which it had a recipient accepted.
    messages: u64,
}

/// What the lines of a log say about TLS.
#[derive(Debug, Default)]
pub struct MailLog {
    /// The open sessions, by the name and number of their process.
    sessions: BTreeMap<String, Session>,
    /// The sums of the sessions without TLS, by their client.
    plain_clients: BTreeMap<String, Session>,
    /// The number of recipients that were delivered to each `host[address]:port`.
    deliveries: BTreeMap<String, u64>,
    hops_with_tls: BTreeSet<String>,
    /// Whether the present file has a line of interest.
    has_lines: bool,
    /// The files that add nothing, each with the cause.
    unused_files: Vec<(String, String)>,
    is_cut: bool,
}

/// Returns the entry for `key`, or sets `is_cut` if the table is full.
fn entry<'a, T: Default>(table: &'a mut BTreeMap<String, T>, key: &str, is_cut: &mut bool) -> Option<&'a mut T> {
    let has_room = table.len() < MAX_ENTRIES || table.contains_key(key);
    *is_cut |= !has_room;
    has_room.then(|| table.entry(key.to_owned()).or_default())
}

/// Returns the text after `mark`, up to the next white space, without the punctuation at its end.
fn word_after<'a>(text: &'a str, mark: &str) -> Option<&'a str> {
    let word = text.split_once(mark)?.1.split_whitespace().next()?;
    Some(word.trim_end_matches([':', ',']))
}

impl MailLog {
    /// Reads a line of syslog, of `journalctl` or of `maillog_file`.
    pub fn add_line(&mut self, line: &str) {
        let Some((head, text)) = line.split_once("]: ") else {
            return;
        };
        let process = head.rsplit(' ').next().unwrap_or_default();
        let name = process.split('[').next().unwrap_or_default();
        if name.ends_with("/smtpd") {
            // A service with TLS from the first byte has no STARTTLS to count.
            self.add_server_line(process, name.contains("smtps") || name.contains("submissions"), text);
        } else if let Some(hop) =
            word_after(text, "TLS connection established to ").or_else(|| word_after(text, "TLS connection reused to "))
        {
            if self.hops_with_tls.len() < MAX_ENTRIES {
                self.hops_with_tls.insert(hop.to_owned());
            }
        } else if name.ends_with("/smtp") && text.contains(" status=sent ") {
            self.has_lines = true;
            let count = word_after(text, " relay=").and_then(|hop| entry(&mut self.deliveries, hop, &mut self.is_cut));
            count.into_iter().for_each(|count| *count += 1);
        }
    }

    /// Ends the file `name`, which may have been read only up to a `fault`.
    pub fn end_file(&mut self, name: &str, fault: Option<String>) {
        let nothing = || {
            "It has no line of Postfix's smtpd or smtp. Give the log of a few weeks with traffic, uncompressed."
                .to_owned()
        };
        let has_lines = std::mem::take(&mut self.has_lines);
        self.unused_files.extend(fault.or_else(|| (!has_lines).then(nothing)).map(|cause| (name.to_owned(), cause)));
    }

    fn add_server_line(&mut self, process: &str, is_implicit_tls: bool, text: &str) {
        self.has_lines = true;
        if text.starts_with("connect from ") {
            self.sessions.remove(process);
        } else if let Some(client) = word_after(text, "disconnect from ").filter(|_| text.starts_with("disconnect")) {
            let session = self.sessions.remove(process).unwrap_or_default();
            let has_tls = session.has_tls
                || is_implicit_tls
                || word_after(text, " starttls=").is_some_and(|count| !count.starts_with('0'));
            if !has_tls
                && session.messages > 0
                && let Some(sum) = entry(&mut self.plain_clients, client, &mut self.is_cut)
            {
                sum.messages += session.messages;
                sum.has_login |= session.has_login;
            }
        } else if let Some(session) = entry(&mut self.sessions, process, &mut self.is_cut) {
            session.has_tls |= text.contains("TLS connection established from ");
            if text.split(' ').nth(1).is_some_and(|word| word.starts_with("client=")) {
                session.messages += 1;
                session.has_login |= text.contains("sasl_username=");
            }
        }
    }

    /// Returns the findings for a site with the settings `main`, whose import is `policy`.
    pub(crate) fn findings(&self, main: &TlsSettings, policy: &PolicySnapshot) -> Vec<Finding> {
        let mut all = Vec::new();
        let mut add = |outcome, item: &str, note: &str| {
            let file = LOG_FILE.to_owned();
            let item = printable(item);
            let note = printable(note);
            all.push(Finding { file, line: 0, item, outcome, note, features: Vec::new() });
        };
        for (name, cause) in &self.unused_files {
            add(Outcome::NotPossible, "content", &format!("{name}: {cause}"));
        }
        if self.is_cut {
            add(
                Outcome::NotPossible,
                "size",
                &format!("It has more than {MAX_ENTRIES} peers, and the others were left out. Give it in parts."),
            );
        }
        let is_own = |(client, sum): &(&String, &Session)| sum.has_login || is_submitter(policy, client);
        let (own, mut others): (Vec<_>, Vec<_>) = self.plain_clients.iter().partition(is_own);
        let note = if main.offers_starttls {
            "It used no TLS, so its mail would be refused. Switch STARTTLS on in it."
        } else {
            "Postfix offers it no STARTTLS. \
             Set smtpd_tls_security_level = may with a certificate, and import a later log."
        };
        for (client, sum) in own {
            add(Outcome::NotPossible, &format!("client {client}, messages: {}", sum.messages), note);
        }
        others.sort_by_key(|(_, sum)| std::cmp::Reverse(sum.messages));
        let note = format!("It is one of {} other servers that used no TLS. Their mail will be refused.", others.len());
        for (client, sum) in others.iter().take(MAX_NAMED) {
            add(Outcome::Differs, &format!("client {client}, messages: {}", sum.messages), &note);
        }
        if !self.deliveries.is_empty() && self.hops_with_tls.is_empty() && !main.logs_outgoing_tls {
            let note = "The log does not show their TLS. Set smtp_tls_loglevel = 1, \
                        and smtp_tls_security_level to may or higher, and import a later log.";
            add(Outcome::NotPossible, "next hops", note);
            return all;
        }
        for (hop, count) in self.deliveries.iter().filter(|(hop, _)| !self.hops_with_tls.contains(*hop)) {
            let note = "It got mail without TLS, so Sealane would deliver none to it. Ask its owner to offer STARTTLS.";
            add(Outcome::NotPossible, &format!("next hop {hop}, recipients: {count}"), note);
        }
        all
    }
}

/// Whether the policy lets the client `name[address]` submit mail.
fn is_submitter(policy: &PolicySnapshot, client: &str) -> bool {
    let address = client.split(['[', ']']).nth(1).and_then(|address| address.parse().ok());
    let question = Question {
        from: ReversePath::NULL,
        author: None,
        to: Mailbox::parse("anybody@any.invalid").expect("a valid address"),
        client: address,
        client_name: None,
        helo: String::new(),
        user: None,
        listener: None,
    };
    explain_message(policy, &question, &Given::default()).submitter.is_some()
}

/// The settings that decide what a log can show.
#[derive(Debug)]
pub(crate) struct TlsSettings {
    offers_starttls: bool,
    /// Whether Postfix tries TLS with next hops, and logs it.
    logs_outgoing_tls: bool,
}

impl TlsSettings {
    pub(crate) fn read(main: Scope<'_>) -> Self {
        let is_on = |name: &str| !["", "0", "no", "none"].contains(&main.get(name).value.to_ascii_lowercase().as_str());
        Self {
            offers_starttls: is_on("smtpd_tls_security_level") || is_on("smtpd_use_tls"),
            logs_outgoing_tls: is_on("smtp_tls_loglevel")
                && (is_on("smtp_tls_security_level") || is_on("smtp_use_tls")),
        }
    }
}
