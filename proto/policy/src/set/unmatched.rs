//! Warnings about values that do not mean what they seem to: wildcards that are none, fields without effect, and
//! long forms that differ from their short forms.
use crate::{PolicySnapshot, access, address::widened, flow, secrets::logins};
use sealane_records::v1::{self, document::Kind, tls_requirement::Level};
use sealane_types::Network;

/// What a list of addresses is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Purpose {
    /// Its patterns select mail that is restricted or protected.
    Restricts,
    /// Its patterns select mail that is allowed, exempted, changed or redirected.
    Grants,
    /// Its entries are single names, and no patterns.
    Names,
}

pub(super) fn hints(document: &v1::Document, policy: &PolicySnapshot) -> Vec<String> {
    let mut out = Vec::new();
    let mut check = |field: &str, entries: &[String], purpose| {
        out.extend(
            entries
                .iter()
                .filter_map(|entry| match (&**entry, purpose) {
                    ("*", Purpose::Restricts) if field.ends_with("from") => Some(
                        "\"*\" does not match the empty sender of a bounce: to match all mail, leave the field out"
                            .to_owned(),
                    ),
                    _ => wildcard(entry, purpose),
                })
                .map(|hint| format!("{field}: {hint}")),
        );
    };
    let mut check_rule = |rule: &v1::AccessRule, restricts: bool| {
        let purpose = if restricts { Purpose::Restricts } else { Purpose::Grants };
        for (field, entries, purpose) in [
            ("from", &rule.from, purpose),
            ("to", &rule.to, purpose),
            ("certificate", &rule.certificate, Purpose::Names),
        ] {
            check(&format!("rules: {}: {field}", rule.name), entries, purpose);
        }
    };
    let mut routes = Vec::from_iter(logins::route(document));
    match &document.kind {
        Some(Kind::Access(x)) => x.rules.iter().for_each(|rule| check_rule(rule, access::refuses(rule))),
        Some(Kind::Flow(x)) => {
            let rules = || x.rules.iter().filter_map(|rule| Some((rule, rule.when.as_ref()?)));
            rules().for_each(|(rule, when)| check_rule(when, flow::restricts(rule)));
            for (rule, when) in rules() {
                check(&format!("rules: {}: copyTo", when.name), &rule.copy_to, Purpose::Names);
                check(&format!("rules: {}: redirectTo", when.name), &rule.redirect_to, Purpose::Names);
                if !rule.rewrite_from.starts_with('@') {
                    let field = format!("rules: {}: rewriteFrom", when.name);
                    check(&field, std::slice::from_ref(&rule.rewrite_from), Purpose::Names);
                }
                routes.extend(&rule.route);
            }
        }
        Some(Kind::Content(x)) => {
            check("from", &x.from, Purpose::Restricts);
            check("to", &x.to, Purpose::Restricts);
        }
        Some(Kind::Protection(x)) => {
            check("encrypt.require", &x.require, Purpose::Restricts);
            check("encrypt.prefer", &x.prefer, Purpose::Restricts);
            check("encrypt.except", &x.except, Purpose::Grants);
            check("encrypt.hideSubject", &x.hide_subject, Purpose::Restricts);
            check("algorithms.aesGcm", &x.aes_gcm, Purpose::Restricts);
            check("algorithms.rsaOaep", &x.rsa_oaep, Purpose::Restricts);
            check("algorithms.rsaPss", &x.rsa_pss, Purpose::Restricts);
            check("decryptCopiesTo", &x.decrypt_copies_to, Purpose::Grants);
        }
        Some(Kind::Submitter(x)) => {
            check("senders", &x.senders, Purpose::Grants);
            check("certificates", &x.certificates, Purpose::Names);
            check("tokens", &x.token_subjects, Purpose::Names);
            out.extend(shared_networks(x, policy));
        }
        Some(Kind::Directory(x)) => {
            let owned: Vec<String> = x.owners.iter().map(|entry| entry.address.clone()).collect();
            check("owners", &owned, Purpose::Grants);
        }
        Some(Kind::Domain(x)) => {
            check("recipients", &x.recipients, Purpose::Names);
            for alias in &x.aliases {
                if alias.local_part != crate::domain::served::CATCH_ALL {
                    check("aliases", std::slice::from_ref(&alias.local_part), Purpose::Names);
                }
                check(&format!("aliases: {}", alias.local_part), &alias.mailboxes, Purpose::Names);
            }
            if matches!(&x.recipients[..], [only] if only.eq_ignore_ascii_case("ask")) {
                out.push(
                    "recipients: a list with ask is the mailbox of that name and nobody else: write recipients: ask"
                        .to_owned(),
                );
            }
        }
        Some(Kind::Destination(x)) => out.extend(x.tls.iter().flat_map(unchecked_identity)),
        _ => {}
    }
    for entry in routes.into_iter().flat_map(v1::Route::entries) {
        out.extend(long_form(entry));
        out.extend(crate::submitter::tenant::route_hints(entry, policy));
    }
    out
}

/// Returns a warning if `entry` looks like a pattern that it is not.
fn wildcard(entry: &str, purpose: Purpose) -> Option<String> {
    if !entry.contains('*') || (entry == "*" && purpose != Purpose::Names) {
        return None;
    }
    let domain = entry.rfind('@').map_or("", |at| &entry[at..]);
    Some(match (purpose, widened(entry) != entry) {
        (Purpose::Restricts, true) => return None,
        (Purpose::Grants, true) => {
            format!("{entry:?} matches only a mailbox that is named *: write {domain:?} for the whole domain")
        }
        (Purpose::Names, _) => {
            format!("{entry:?} stands only for this very name, because * is no wildcard here: write each name")
        }
        (_, false) => format!(
            "{entry:?} matches only a mailbox of this very name, because * is no wildcard here: write each address, \
             or {domain:?} for the whole domain"
        ),
    })
}

/// Finds the networks of a submitter that another one lists too, and gets.
fn shared_networks(submitter: &v1::SubmitterDocument, policy: &PolicySnapshot) -> Vec<String> {
    let hint = |text: &String| {
        let network: Network = text.parse().ok()?;
        let owner = policy.submitters().at(network.base()).filter(|owner| *owner != submitter.name)?;
        let is_shared = policy.submitters().documents.get(owner)?.networks.contains(text);
        is_shared.then(|| format!("networks: the clients in {text} count as Submitter/{owner}, which lists it too"))
    };
    submitter.networks.iter().filter_map(hint).collect()
}

/// Returns a warning for each field of a TLS requirement that its level does not look at.
fn unchecked_identity(tls: &v1::TlsRequirement) -> Vec<String> {
    let reads_names = matches!(tls.level(), Level::Secure | Level::Peer);
    let fields = [
        ("pins", tls.pins.is_empty() || tls.level() == Level::Fingerprint, "fingerprint"),
        ("names", tls.names.is_empty() || reads_names, "secure"),
        ("rootsPem", tls.roots_pem.is_empty() || reads_names, "secure"),
    ];
    let ignored = fields.into_iter().filter(|(_, is_fine, _)| !is_fine);
    ignored
        .map(|(field, _, level)| {
            format!("tls.{field}: has no effect at this level: write level: {level}, or remove it")
        })
        .collect()
}

/// Returns a warning if a route's entry differs from the short form that it resembles.
fn long_form(entry: &v1::Route) -> Option<String> {
    if entry.host.eq_ignore_ascii_case("mx") {
        return Some("route.host: this is a host that is named mx: for the MX records, write route: mx".to_owned());
    }
    (entry.port == 465 && !entry.implicit_tls).then(|| {
        format!("route.port: unlike {}:465, this form waits for a greeting in clear: add implicitTls: true", entry.host)
    })
}
