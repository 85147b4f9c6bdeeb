//! What each restriction of postconf(5), and each action of access(5), means for the policy.
use super::{restrictions::Client, rules::Verdict};
use crate::{
    config::{display_name, endpoint, words},
    names,
    translate::matching::{Condition, Field, Lookup, literal},
    yaml::{Fields, Value},
};

/// A label of a host name as Postfix allows it.
const LABEL: &str = "[a-z0-9_]([a-z0-9_-]*[a-z0-9_])?";
const IPV4: &str = "[0-9]+([.][0-9]+){3}";

/// A restriction with its argument, if it takes one.
#[derive(Debug, Clone, Copy)]
pub(super) struct Restriction<'a> {
    pub(super) name: &'a str,
    pub(super) argument: &'a str,
    /// Whether `warn_if_reject` precedes it.
    pub(super) only_warns: bool,
}

#[derive(Debug)]
pub(super) enum Meaning {
    Rule(Condition, Verdict),
    Table(Lookup),
    PermitMynetworks,
    PermitAuthenticated,
    PermitServed,
    RefuseRelaying(Verdict),
    UnknownSenderDomain,
    VerifyRecipient,
    SenderLogin,
    PolicyService,
    NotNeeded(&'static str),
    /// It has no translation, and refuses only mail that is broken or cannot be delivered.
    Differs(&'static str),
    /// It has no translation, and can only permit. The result is stricter without it.
    UnknownPermit(&'static str),
    /// It has no translation, and may refuse mail.
    Unknown(&'static str),
}

/// Splits a list into restrictions. A bare table is searched as `implied` says. The restriction
/// `classes` take no argument, whatever their names.
pub(super) fn parse<'a>(list: &'a str, implied: &'static str, classes: &[&str]) -> Vec<Restriction<'a>> {
    let mut words = words(list).into_iter();
    let mut all = Vec::new();
    let mut only_warns = false;
    while let Some(word) = words.next() {
        let takes_argument = word.starts_with("check_") && word != "check_relay_domains"
            || ["_rbl", "_rhsbl", "_dnswl", "_rhswl"].iter().any(|part| word.contains(part))
                && word != "reject_maps_rbl"
            || word == "sleep";
        let (name, argument) = match word {
            "warn_if_reject" => {
                only_warns = true;
                continue;
            }
            table if table.contains(':') => (implied, table),
            name if classes.contains(&name) => (name, ""),
            name if takes_argument => (name, words.next().unwrap_or_default()),
            name => (name, ""),
        };
        all.push(Restriction { name, argument, only_warns: std::mem::take(&mut only_warns) });
    }
    all
}

impl Restriction<'_> {
    /// Returns the restriction as the report names it.
    pub(super) fn label(&self) -> String {
        match self.argument {
            "" => self.name.to_owned(),
            service if self.name == "check_policy_service" => {
                format!("{} {}", self.name, endpoint(service).0)
            }
            table if self.name.starts_with("check_") => {
                format!("{} {}", self.name, display_name(table))
            }
            // The name of a DNS list can begin with an access key.
            zone => {
                let labels: Vec<&str> = zone.split('=').next().unwrap_or(zone).split('.').collect();
                let public = labels.get(labels.len().saturating_sub(3)..).unwrap_or_default();
                format!("{} {}", self.name, public.join("."))
            }
        }
    }

    /// Returns the name in lower case, and in today's spelling.
    pub(super) fn current_name(&self) -> String {
        let name = self.name.to_ascii_lowercase();
        let current = match name.as_str() {
            "reject_rbl" => "reject_rbl_client",
            "reject_non_fqdn_hostname" => "reject_non_fqdn_helo_hostname",
            "reject_invalid_hostname" => "reject_invalid_helo_hostname",
            "reject_unknown_client" => "reject_unknown_client_hostname",
            other => other,
        };
        current.to_owned()
    }

    /// Returns how the rule for this restriction treats the client differently, if it does.
    pub(super) fn difference(&self, client: Client) -> Option<&'static str> {
        let is_submitter = matches!(client, Client::InMynetworks | Client::Authenticated);
        match self.current_name().as_str() {
            _ if self.only_warns => None,
            "reject_rbl_client" if !self.argument.contains('=') => Some(
                "An Access rule. It ignores the answers outside 127.0.0.0/8, and those in \
                      127.255.255.0/24, with which a list refuses a query.",
            ),
            "reject_non_fqdn_sender" | "reject_non_fqdn_recipient" if is_submitter => Some(
                "An Access rule. A submitter's address without any domain passes it, unless \
                      you remove defaultDomain.",
            ),
            _ => None,
        }
    }

    pub(super) fn meaning(&self) -> Meaning {
        let always = |verdict| Meaning::Rule(Condition::default(), verdict);
        let reject = |test: &str, text: &str| Meaning::Rule(Condition::test(test), Verdict::Reject(text.into()));
        let relaying = || "Relaying denied".to_owned();
        match self.current_name().as_str() {
            _ if self.only_warns => Meaning::NotNeeded("With warn_if_reject, it only logs."),
            "permit" => always(Verdict::Permit),
            "reject" => always(Verdict::Reject(String::new())),
            "defer" | "defer_if_permit" => always(Verdict::Tempfail(String::new())),
            "permit_mynetworks" => Meaning::PermitMynetworks,
            "permit_sasl_authenticated" => Meaning::PermitAuthenticated,
            "permit_auth_destination" => Meaning::PermitServed,
            "reject_unauth_destination" | "check_relay_domains" => Meaning::RefuseRelaying(Verdict::Reject(relaying())),
            "defer_unauth_destination" => Meaning::RefuseRelaying(Verdict::Tempfail(relaying())),
            "check_client_access" => Meaning::Table(Lookup::Client),
            "check_helo_access" => Meaning::Table(Lookup::Helo),
            "check_sender_access" => Meaning::Table(Lookup::Access(Field::From)),
            "check_recipient_access" => Meaning::Table(Lookup::Access(Field::To)),
            "reject_rbl_client" => dns_list(self.argument, Verdict::Reject("Listed in DNS".into())),
            "permit_dnswl_client" => dns_list(self.argument, Verdict::Permit),
            "reject_non_fqdn_helo_hostname" => {
                reject(&helo_is_not(&format!("{LABEL}([.]{LABEL})+[.]?"), ""), "Need a fully qualified host name")
            }
            "reject_invalid_helo_hostname" => reject(
                &helo_is_not(&format!("{LABEL}([.]{LABEL})*[.]?"), &format!("|{IPV4}|[0-9a-f]*:[0-9a-f]*:[0-9a-f:.]*")),
                "Invalid host name",
            ),
            "reject_non_fqdn_sender" => reject("!from.matches('@.*[.:]')", "Need a fully qualified sender"),
            "reject_non_fqdn_recipient" => reject("!to.matches('@.*[.:]')", "Need a fully qualified recipient"),
            "reject_unknown_client_hostname" => Meaning::Rule(
                Condition::test("clientName == ''"),
                Verdict::Tempfail("Cannot find your host name".into()),
            ),
            "reject_unknown_sender_domain" => Meaning::UnknownSenderDomain,
            "reject_unverified_recipient" => Meaning::VerifyRecipient,
            name if name.ends_with("sender_login_mismatch") => Meaning::SenderLogin,
            "reject_unlisted_recipient" => Meaning::NotNeeded("The recipients of a Domain are checked."),
            "reject_unauth_pipelining" | "sleep" => {
                Meaning::Differs("sessions.earlyTalkers and sessions.greetingPause apply to all of port 25 instead.")
            }
            "reject_multi_recipient_bounce" => Meaning::Differs("A bounce may have several recipients."),
            "reject_plaintext_session" => Meaning::NotNeeded("TLS is always required."),
            "reject_unknown_recipient_domain" => {
                Meaning::Differs("Mail for a domain that does not exist is accepted, and then bounced.")
            }
            "permit_tls_clientcerts" | "permit_tls_all_clientcerts" => {
                Meaning::UnknownPermit("Add a Submitter with certificates.")
            }
            "permit_mx_backup" => Meaning::UnknownPermit("Add a Domain for each domain that you back up."),
            name if name.starts_with("permit_") => {
                Meaning::UnknownPermit("Name the clients in an Access rule or a Submitter.")
            }
            "check_policy_service" => Meaning::PolicyService,
            "reject_unknown_reverse_client_hostname" => {
                Meaning::Unknown("Rules know only the forward-confirmed name. The stricter test is clientName == ''.")
            }
            _ => Meaning::Unknown("No Access rule can test this. A hook such as rspamd may."),
        }
    }
}

/// Returns the test that the client greets with neither a host `name` nor an address literal.
/// `addresses` has further alternatives for addresses. A name does not consist only of digits.
fn helo_is_not(name: &str, addresses: &str) -> String {
    let address = literal(&format!(r"^(\[({IPV4}|ipv6:[0-9a-f:.]+)\]{addresses})$"));
    format!("!helo.matches({address}) && (!helo.matches('^{name}$') || helo.matches('^[0-9.]+$'))")
}

/// Parses `zone` or `zone=127.0.0.[2..4;9]`.
fn dns_list(argument: &str, verdict: Verdict) -> Meaning {
    let list = match argument.split_once('=') {
        None => names::domain(argument).map(Value::from),
        Some((zone, filter)) => names::domain(zone)
            .zip(answers(filter))
            .map(|(zone, answers)| Fields::default().with("zone", zone).with("answers", Value::list(answers)).into()),
    };
    match list {
        Some(list) => Meaning::Rule(Condition::listed(list), verdict),
        None => Meaning::Unknown("Write an Access rule with lists, and its answers as networks."),
    }
}

/// Returns the addresses of a filter in which only the last byte varies.
fn answers(filter: &str) -> Option<Vec<String>> {
    let (network, ranges) = filter.split_once('[').unwrap_or((filter, ""));
    if ranges.is_empty() {
        return Some(vec![filter.to_owned()]);
    }
    let mut all = Vec::new();
    for range in ranges.strip_suffix(']')?.split(';') {
        let (first, last) = range.split_once("..").unwrap_or((range, range));
        let bytes = first.parse::<u8>().ok()?..=last.parse().ok()?;
        all.extend(bytes.map(|byte| format!("{network}{byte}")));
    }
    Some(all)
}

/// The meaning of the right side of an access table.
#[derive(Debug)]
pub(super) enum Action {
    Decides(Verdict),
    /// It is a list of restrictions.
    Restrictions,
    /// The verdict stands in for an action that has no translation, with the way out.
    Replaced(Verdict, &'static str),
    /// It keeps mail from its recipient in a way that has no translation.
    Diverts(&'static str),
}

/// Returns the feature that the right side of an access table uses, unless it lists restrictions.
pub(super) fn action_feature(value: &str) -> Option<String> {
    let word = value.split([' ', '\t']).next().unwrap_or_default();
    let name = match (action(value), word.parse::<u16>()) {
        (Action::Restrictions, _) => return None,
        (Action::Decides(Verdict::Permit), _) => "OK".to_owned(),
        (_, Ok(code)) => format!("{}NN", code / 100),
        _ => word.to_ascii_uppercase(),
    };
    Some(format!("access {name}"))
}

pub(super) fn action(value: &str) -> Action {
    let (word, text) = value.split_once([' ', '\t']).unwrap_or((value, ""));
    let is_number = word.bytes().all(|b| b.is_ascii_digit());
    let text = reply_text(text);
    match word.to_ascii_uppercase().as_str() {
        // Postfix treats an empty result as a configuration error, and defers the mail.
        "" => Action::Decides(Verdict::Tempfail(text)),
        "OK" => Action::Decides(Verdict::Permit),
        _ if is_number && word == value => Action::Decides(Verdict::Permit),
        "DUNNO" | "WARN" | "INFO" => Action::Decides(Verdict::Dunno),
        "REJECT" => Action::Decides(Verdict::Reject(text)),
        _ if is_number && word.starts_with('5') => Action::Decides(Verdict::Reject(text)),
        "DEFER" | "DEFER_IF_PERMIT" => Action::Decides(Verdict::Tempfail(text)),
        _ if is_number => Action::Decides(Verdict::Tempfail(text)),
        "DEFER_IF_REJECT" => Action::Replaced(Verdict::Dunno, "Change the later rule to tempfail."),
        "DISCARD" => Action::Replaced(
            Verdict::Reject(String::new()),
            "Sealane discards no mail, so the rule rejects it. To stay silent, hold it with a Flow rule.",
        ),
        "PREPEND" | "BCC" => Action::Replaced(Verdict::Dunno, "Write a Flow rule with addHeaders or copyTo."),
        "HOLD" | "FILTER" | "REDIRECT" => Action::Diverts("Write a Flow rule with hold or route."),
        _ => Action::Restrictions,
    }
}

/// Returns the text of a refusal without its enhanced status code, which the relay writes itself.
pub(super) fn reply_text(text: &str) -> String {
    let is_status = |word: &str| word.split('.').count() == 3 && word.starts_with(['4', '5']);
    let text = match text.trim().split_once(' ') {
        Some((status, rest)) if is_status(status) => rest,
        _ => text,
    };
    // The text of a rule is fixed, so it cannot have the `${1}` of a pattern.
    let words: Vec<&str> = text.split(' ').filter(|word| !word.contains('$')).collect();
    words.join(" ")
}
