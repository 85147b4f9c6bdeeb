//! Warnings about catch-all aliases and alias domains.
use crate::{PolicySnapshot, domain::served::CATCH_ALL};
use sealane_records::v1;
use sealane_types::Mailbox;

pub(crate) fn hints(document: &v1::DomainDocument, policy: &PolicySnapshot) -> Vec<String> {
    let mut out = caught_members(document, policy);
    out.extend(about_target(&document.alias_of, policy));
    out.extend(about_catch_all(document));
    if document.sends_dmarc_reports && !policy.dkim_keys().any() {
        let text = "sendDmarcReports: no report is sent unsigned: add a DkimKey for this domain";
        out.push(text.to_owned());
    }
    out
}

/// Warns if a catch-all takes the mail of every mailbox at the domain's route.
fn about_catch_all(document: &v1::DomainDocument) -> Option<String> {
    let has_catch_all = document.aliases.iter().any(|a| a.local_part == CATCH_ALL);
    let knows_mailboxes = !document.recipients.is_empty() || !document.directory.is_empty();
    let text = "aliases: \"*\" also gets the mail of every mailbox at the route: list them in `recipients`";
    (has_catch_all && document.route.is_some() && !knows_mailboxes).then(|| text.to_owned())
}

/// Finds the members of aliases whose mail a catch-all would take.
fn caught_members(document: &v1::DomainDocument, policy: &PolicySnapshot) -> Vec<String> {
    let is_caught = |member: &&String| {
        Mailbox::parse(member).is_ok_and(|member| {
            let member = policy.domains().redirected(&member);
            let served = policy.domains().of(&member);
            let alias = served.and_then(|served| served.alias(&member));
            alias.is_some_and(|(name, all)| name == CATCH_ALL && !all.contains(&member))
        })
    };
    let mut out = Vec::new();
    for alias in &document.aliases {
        for member in alias.mailboxes.iter().filter(is_caught) {
            out.push(format!(
                "aliases: {}: {member} is in no `recipients`, so the alias \"*\" of its domain gets its mail",
                alias.local_part
            ));
        }
    }
    out
}

fn about_target(target: &str, policy: &PolicySnapshot) -> Option<String> {
    let postmaster = Mailbox::parse(&format!("postmaster@{target}")).ok()?;
    if !policy.domains().is_local(&postmaster) {
        return Some(format!(
            "aliasOf: no Domain serves {target}, so mail for every local part is accepted and forwarded there"
        ));
    }
    let is_circle = policy.domains().accepts(&postmaster).is_err();
    is_circle.then(|| format!("aliasOf: {target} leads in a circle, so all mail is refused"))
}
