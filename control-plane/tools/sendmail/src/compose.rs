//! Makes a message for a relay from the arguments and the input of a call. It does no I/O.
//!
//! 1. `lines` repairs the line ends, and finds the end of the header.
//! 2. `authors` decides the envelope sender, From and Sender.
//! 3. `aliases` expands the recipients.
//! 4. The header loses Bcc, and gets Received and whichever of From, Date and Message-ID it lacks.
//!
//! A line that is no field ends the header, so that no From field below it escapes step 2. Only a relay knows whether
//! its rules need one of those fields, so a field of ours names that line.
mod address_list;
mod aliases;
mod authors;
mod lines;
mod notice;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;

pub(crate) use aliases::check as check_aliases;
pub(crate) use notice::notice;

use crate::{
    config::Config,
    envelope::{Dsn, Envelope, Message, SpoolId, User},
    failure::{Exit, Failure},
};
use authors::Authority;
use sealane_message::{BROKEN_LINE_FIELD, Field};
use sealane_types::{MAX_RECIPIENTS, Mailbox, Notify, Returned};
use serde::{Deserialize, Serialize};
use std::{io, path::Path};

/// Maximum length of ENVID in bytes (RFC 3461 section 4.4).
const MAX_ENVID_BYTES: usize = 100;
/// The fields that Postfix drops by default too (`message_drop_headers`), and our own.
const DROPPED: [&str; 5] = ["Bcc", "Resent-Bcc", "Return-Path", "Content-Length", BROKEN_LINE_FIELD];

/// A function that reads the aliases file, or a file that it includes.
pub(crate) type ReadFile<'a> = dyn Fn(&Path) -> io::Result<String> + 'a;

/// The options of a call that concern its message.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Call {
    /// The value of `-f` or `-r`.
    pub(crate) sender: Option<String>,
    /// The value of `-F`.
    pub(crate) full_name: Option<String>,
    /// The arguments, each of which is an address list.
    pub(crate) recipients: Vec<String>,
    /// Whether the header names recipients too (`-t`).
    pub(crate) reads_recipients: bool,
    pub(crate) dsn: Dsn,
}

/// The machine on which a message is composed.
pub(crate) struct Site<'a> {
    pub(crate) config: &'a Config,
    /// The names of the machine in lower case. The first is its host name.
    pub(crate) names: &'a [String],
    pub(crate) read: &'a ReadFile<'a>,
}

/// What makes a message unique.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Stamp {
    pub(crate) id: SpoolId,
    pub(crate) time: jiff::Timestamp,
}

#[derive(Debug)]
pub(crate) struct Composed {
    /// The message. It has no recipients if the aliases of all lead to `/dev/null`.
    pub(crate) message: Message,
    /// The members of aliases that were skipped, with the reasons.
    pub(crate) warnings: Vec<String>,
}

impl Site<'_> {
    /// Returns the local part of an address that has no domain, or a name of this machine as its domain.
    fn local_name<'t>(&self, address: &'t str) -> Option<&'t str> {
        let Some((name, domain)) = address.rsplit_once('@') else {
            return Some(address);
        };
        let configured = self.config.local_names.iter().map(|name| name.0.as_str());
        let mut own = self.names.iter().map(String::as_str).chain(configured);
        own.any(|own| own.eq_ignore_ascii_case(domain.trim_end_matches('.'))).then_some(name)
    }

    /// Parses an address. A local name gets the configured domain.
    fn qualify(&self, address: &str) -> Result<Mailbox, Failure> {
        let parsed = match self.local_name(address) {
            Some(name) => Mailbox::parse(&format!("{name}@{}", self.config.domain.0.as_str())),
            None => Mailbox::parse(address),
        };
        parsed.ok().filter(Mailbox::is_plain).ok_or_else(|| {
            let shown: String = address.chars().take(Mailbox::MAX_BYTES).collect();
            Exit::DataErr.because(format!("{shown:?} is not a valid address"))
        })
    }
}

pub(crate) fn compose(
    site: &Site<'_>,
    stamp: Stamp,
    user: &User,
    call: &Call,
    input: &[u8],
) -> Result<Composed, Failure> {
    check_dsn(&call.dsn)?;
    let text = lines::repair(input);
    let lines::Split { fields, body, broken } = lines::split(&text)?;
    let authority = Authority::new(site, user)?;
    let sender = authority.reverse_path(call.sender.as_deref())?;
    let (pending, warnings) = aliases::expand(site, &recipients(call, &fields)?)?;

    let date = stamp.time.strftime("%a, %d %b %Y %H:%M:%S +0000");
    let id = stamp.id;
    let host = site.names.first().map_or("localhost", |n| n);
    let mut content =
        format!("Received: by {host} (Sealane sendmail, from userid {})\r\n\tid {id}; {date}\r\n", user.uid.0)
            .into_bytes();
    content.extend(authority.fields(&fields, sender.as_ref(), call.full_name.as_deref())?);
    for field in &fields {
        let is_named = |name: &&str| field.is(name);
        if !DROPPED.iter().chain(&authors::FIELDS).any(is_named) && !is_empty_id(field) {
            content.extend(completed(site, field).as_deref().unwrap_or(field.raw()));
        }
    }
    let lacks = |name| !fields.iter().any(|f| f.is(name) && !is_empty_id(f));
    if lacks("Date") {
        content.extend(format!("Date: {date}\r\n").bytes());
    }
    if lacks("Message-ID") {
        let seconds = stamp.time.as_second();
        let domain = site.config.domain.0.as_str();
        content.extend(format!("Message-ID: <{seconds}.{id}@{domain}>\r\n").bytes());
    }
    match broken.filter(|line| line.cut_bcc.is_some() || lines::may_concern_rules(&fields, body)) {
        Some(line) => {
            content.extend(format!("{BROKEN_LINE_FIELD}: {}\r\n\r\n", line.number).bytes());
            // The field stays with the rest of its list, so that the message is refused for it.
            content.extend(line.cut_bcc.iter().flat_map(Field::raw));
        }
        None => content.extend(b"\r\n"),
    }
    content.extend(body);

    let envelope = Envelope {
        owner: user.clone(),
        arrived_s: stamp.time.as_second(),
        sender: sender.map_or_else(String::new, |sender| sender.as_given().to_owned()),
        pending,
        refused: Vec::new(),
        dsn: call.dsn.clone(),
        is_notice: false,
    };
    let message = Message { envelope, content };
    Ok(Composed { message, warnings })
}

/// Whether this is a Message-ID without a value, with which a relay would not recognise a retry.
fn is_empty_id(field: &Field<'_>) -> bool {
    field.is("Message-ID") && sealane_types::message_id_field(field.value()).is_empty()
}

fn check_dsn(dsn: &Dsn) -> Result<(), Failure> {
    let is_envid = |id: &str| id.len() <= MAX_ENVID_BYTES && id.bytes().all(|b| b == b' ' || b.is_ascii_graphic());
    let fault = if dsn.notify.as_deref().is_some_and(|text| Notify::parse(text).is_none()) {
        "-N takes never, or a list of success, delay and failure"
    } else if dsn.ret.as_deref().is_some_and(|text| Returned::parse(text).is_none()) {
        "-R takes full or hdrs"
    } else if dsn.envid.as_deref().is_some_and(|id| !is_envid(id)) {
        "-V takes up to 100 printable ASCII characters"
    } else {
        return Ok(());
    };
    Err(Exit::Usage.because(fault))
}

/// Returns the recipients in the arguments and, with `-t`, those in the header.
fn recipients(call: &Call, fields: &[Field<'_>]) -> Result<Vec<String>, Failure> {
    let mut lists = call.recipients.clone();
    if call.reads_recipients {
        let values = |names: [&str; 3]| -> Vec<String> {
            let named = fields.iter().filter(|f| names.iter().any(|n| f.is(n)));
            named.map(Field::text).collect()
        };
        // The earlier recipients of a resent message already have it (RFC 5322 section 3.6.6).
        let resent = values(["Resent-To", "Resent-Cc", "Resent-Bcc"]);
        lists.extend(if resent.is_empty() { values(["To", "Cc", "Bcc"]) } else { resent });
    }
    let all: Vec<String> =
        lists.iter().flat_map(|list| address_list::addresses(list)).take(MAX_RECIPIENTS + 1).collect();
    match all.len() {
        0 if call.reads_recipients => Err(Exit::DataErr.because("the header names no recipient")),
        0 => Err(Exit::Usage.because("name a recipient, or use -t")),
        1..=MAX_RECIPIENTS => Ok(all),
        _ => Err(too_many_recipients()),
    }
}

fn too_many_recipients() -> Failure {
    Exit::DataErr.because(format!("a message has at most {MAX_RECIPIENTS} recipients"))
}

/// Returns a To or Cc field that has only bare names, such as `To: root`, with full addresses.
fn completed(site: &Site<'_>, field: &Field<'_>) -> Option<Vec<u8>> {
    let name = ["To", "Cc"].into_iter().find(|name| field.is(name))?;
    let value = Some(field.text()).filter(|value| !value.contains(['@', ':']))?;
    let qualified = |name: &String| Some(site.qualify(name).ok()?.as_given().to_owned());
    let names = address_list::addresses(&value);
    let all: Vec<String> = names.iter().map(qualified).collect::<Option<_>>()?;
    (!all.is_empty()).then(|| format!("{name}: {}\r\n", all.join(",\r\n ")).into_bytes())
}
