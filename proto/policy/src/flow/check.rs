//! Validation of Flow documents. It keeps line ends out of everything that enters a header.
use super::{Action, FlowRule, name_of};
use crate::{
    access::{Selector, check_rules, is_field_name},
    document::{FieldError, err},
};
use sealane_records::v1::{self, access_rule::Listener};
use sealane_types::Mailbox;

/// Maximum number of entries in one action.
const MAX_ENTRIES: usize = 100;
/// Maximum number of submitters in a rule.
const MAX_SUBMITTERS: usize = 10_000;
/// Maximum bytes of a subject prefix.
const MAX_PREFIX_BYTES: usize = 100;
/// Maximum bytes of the reason for a hold.
const MAX_REASON_BYTES: usize = 200;
/// Maximum bytes of an added field's value, which must fit on one line with its name.
const MAX_VALUE_BYTES: usize = 900;

/// The fields that say how to read the body. Changing them would damage it, and any signature.
const MIME_FIELDS: [&str; 4] = ["MIME-Version", "Content-Type", "Content-Transfer-Encoding", "Content-Disposition"];
/// The fields that a message may have only once (RFC 5322 section 3.6), and that it has already or
/// gets from the relay.
const SINGLE_FIELDS: [&str; 5] = ["Date", "Message-ID", "To", "Cc", "Bcc"];
/// The fields that the relay writes itself, or has read before Flow rules act.
const TRANSPORT_FIELDS: [&str; 7] = [
    "Received",
    "Relay-Trace",
    "Authentication-Results",
    "DKIM-Signature",
    "TLS-Required",
    "MT-Priority",
    "Certified-Delivery",
];

pub(crate) fn check(x: &v1::FlowDocument) -> Result<(), FieldError> {
    check_rules(&x.name, &x.rules, name_of, rule)
}

/// Refuses conditions that cost too much. [`check`] must let them pass in stored documents.
pub(crate) fn check_cost(x: &v1::FlowDocument) -> Result<(), FieldError> {
    for when in x.rules.iter().filter_map(|rule| rule.when.as_ref()) {
        Selector::check_new(&mut when.clone()).or_else(|why| err("rules", format!("{}: if: {why}", when.name)))?;
    }
    Ok(())
}

fn rule(x: &v1::FlowRule) -> Result<(), FieldError> {
    let Some(when) = &x.when else {
        return err("name", "is missing");
    };
    Selector::check(when)?;
    at_most(MAX_SUBMITTERS, &x.submitters).or_else(|why| err("submitter", why))?;
    if !x.submitters.is_empty() && !when.listener().any(|l| l == Listener::Submission) {
        let why = "is for listener: submission, because nobody logs in at mx";
        return err("submitter", why);
    }
    let only_submissions = !when.listener.is_empty() && when.listener().all(|l| l == Listener::Submission);
    if x.certified && !only_submissions {
        let why = "is only for listener: submission, because the answers go to your own senders";
        return err("certified", why);
    }
    let protecting = Action::all(x).find(|action| matches!(action, Action::Encrypt(_) | Action::Sign));
    if let Some(action) = protecting.filter(|_| !only_submissions) {
        let why = "is only for listener: submission, because the relays protect only the mail of your own senders";
        return err(action.name(), why);
    }
    if x.hide_client {
        if !only_submissions {
            let why = "is only for listener: submission, because the results of SPF name the client";
            return err("hideClient", why);
        }
        let compiled = FlowRule::new("", x.clone());
        if compiled.needs_end() || !compiled.fields().is_empty() {
            let why = "is decided before the content arrives, so `if` cannot read the message";
            return err("hideClient", why);
        }
    }
    if x.keep_reply_to && x.rewrite_from.is_empty() {
        return err("keepReplyTo", "needs rewriteFrom in the same rule");
    }
    if x.own_mail {
        own_mail(x, when)?;
    }
    if when.named_only && x.route.is_some() {
        return err("followAliases", "cannot be false with a route, which goes by the final mailbox");
    }
    if Action::all(x).next().is_none() {
        let all = "copyTo, redirectTo, subjectPrefix, removeHeaders, addHeaders, hideClient, hold, reject, rewriteFrom, \
                   certified, encrypt, sign or route";
        return err("action", format!("is missing: write {all}"));
    }
    Action::all(x).try_for_each(action)
}

fn own_mail(x: &v1::FlowRule, when: &v1::AccessRule) -> Result<(), FieldError> {
    let allowed = v1::AccessRule {
        name: when.name.clone(),
        to: when.to.clone(),
        empty_conditions: when.empty_conditions.clone(),
        ..Default::default()
    };
    if x.rewrite_from.starts_with('@') {
        return err("rewriteFrom", "needs a whole address with ownMail");
    }
    if *when != allowed {
        return err("ownMail", "takes no condition but `to`, because that mail has no client");
    }
    match Action::all(x)
        .find(|action| !matches!(action, Action::Route(_) | Action::RewriteFrom(_) | Action::KeepReplyTo))
    {
        Some(action) => err(action.name(), "does not go with ownMail, which takes route and rewriteFrom"),
        None => Ok(()),
    }
}

fn action(action: Action<'_>) -> Result<(), FieldError> {
    let checked = match action {
        Action::RemoveHeaders(names) => each(names, |name| removable(name)),
        Action::AddHeaders(fields) => each(fields, addable),
        Action::SubjectPrefix(text) => one_line(text, MAX_PREFIX_BYTES),
        Action::RewriteFrom(address) if !address.is_ascii() => {
            Err(format!("{address:?} is not ASCII: next hops without SMTPUTF8 would refuse the mail"))
        }
        Action::RewriteFrom(domain) if domain.starts_with('@') => {
            mailbox(&format!("user{domain}")).map_err(|_| format!("{domain:?} is not @ and a full domain name"))
        }
        Action::RewriteFrom(address) => mailbox(address),
        Action::HideClient | Action::KeepReplyTo | Action::Certified | Action::Encrypt(_) | Action::Sign => Ok(()),
        Action::CopyTo(addresses) | Action::RedirectTo(addresses) => each(addresses, |address| mailbox(address)),
        Action::Reject(text) if !text.is_ascii() => Err("a reply must be ASCII".to_owned()),
        Action::Hold(reason) | Action::Reject(reason) => one_line(reason, MAX_REASON_BYTES),
        Action::Route(route) => return crate::route::check(route),
    };
    checked.or_else(|why| err(action.name(), why))
}

fn at_most<T>(max: usize, entries: &[T]) -> Result<(), String> {
    match entries.len() {
        n if n > max => Err(format!("has {n} entries, at most {max} are taken")),
        _ => Ok(()),
    }
}

fn each<T>(entries: &[T], check: impl Fn(&T) -> Result<(), String>) -> Result<(), String> {
    at_most(MAX_ENTRIES, entries)?;
    entries.iter().try_for_each(check)
}

fn mailbox(address: &str) -> Result<(), String> {
    match Mailbox::parse(address) {
        Ok(mailbox) if mailbox.domain().is_some() && mailbox.is_plain() => Ok(()),
        _ => Err(format!("{address:?} is no mailbox: write user@domain")),
    }
}

fn one_line(text: &str, max_bytes: usize) -> Result<(), String> {
    if text.contains(|c: char| c.is_control() || matches!(c, '\u{2028}' | '\u{2029}')) {
        return Err(format!("{text:?} has a line end or another control character: write one line of text"));
    }
    if text.trim().is_empty() || text.len() > max_bytes {
        return Err(format!("needs 1 to {max_bytes} bytes of text"));
    }
    Ok(())
}

fn is_among(name: &str, all: &[&str]) -> bool {
    all.iter().any(|known| known.eq_ignore_ascii_case(name))
}

fn removable(name: &str) -> Result<(), String> {
    let why = if !is_field_name(name) {
        "is no field name: write it in full and without a colon, such as X-Mailer"
    } else if is_among(name, &MIME_FIELDS) {
        "cannot be changed: it says how to read the body and its signature"
    } else if is_among(name, &["From"]) {
        "is changed with rewriteFrom"
    } else {
        return Ok(());
    };
    Err(format!("{name:?} {why}"))
}

fn addable(field: &v1::HeaderField) -> Result<(), String> {
    let name = field.name.as_str();
    removable(name)?;
    let why = if is_among(name, &["Subject"]) {
        "is changed with subjectPrefix"
    } else if is_among(name, &SINGLE_FIELDS) {
        "cannot be added: a message may have only one"
    } else if is_among(name, &TRANSPORT_FIELDS) {
        "cannot be added: the relay reads or writes it itself"
    } else {
        return one_line(&field.value, MAX_VALUE_BYTES).map_err(|why| format!("{name}: {why}"));
    };
    Err(format!("{name:?} {why}"))
}
