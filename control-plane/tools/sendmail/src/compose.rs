//! Makes a message for a relay from the arguments and the input of a call. It does no I/O.
//!
//! 1. `lines` repairs the line ends, and finds the end of the header.
//! 2. `authors` decides the envelope sender, From and Sender.
//! 3. `recipients` reads the address lists, and `aliases` expands what they name.
//! 4. The header loses Bcc, and gets Received and whichever of From, Date and Message-ID it lacks.
//!
//! A line that is no field ends the header, so that no From field below it escapes step 2. Only a relay knows whether
//! its rules need one of those fields, so a field of ours names that line.
//!
//! A forwarder's mail skips steps 2 and 4. A relay gets it under another login, and does not vouch for its author.
mod aliases;
mod authors;
mod lines;
mod notice;
mod recipients;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;

pub(crate) use aliases::check as check_aliases;
pub(crate) use notice::{Untold, notice};

use crate::{
    config::Config,
    envelope::{Dsn, Envelope, Message, Origin, SpoolId, User, quoted},
    failure::{Exit, Failure},
    protocol::ReadError,
};
use authors::Authority;
use recipients::Recipients;
use sealane_message::{BROKEN_LINE_FIELD, Field, Fields, VALUED_FIELDS};
use sealane_mutants::mutant;
use sealane_types::{Mailbox, Notify, Returned};
use serde::{Deserialize, Serialize};
use std::{io, path::Path};

/// Maximum length of ENVID in bytes (RFC 3461 section 4.4).
const MAX_ENVID_BYTES: usize = 100;
/// The fields that Postfix drops by default too (`message_drop_headers`), and our own.
const DROPPED: [&str; 5] = ["Bcc", "Resent-Bcc", "Return-Path", "Content-Length", BROKEN_LINE_FIELD];
/// The address literals of this machine.
const LOOPBACK: [&str; 2] = ["[127.0.0.1]", "[IPv6:::1]"];

/// A function that reads the aliases file, a file that it includes, or the list of accounts.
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
    /// What the caller may have meant as recipients and does not get the message, with the reasons.
    pub(crate) warnings: Vec<String>,
}

impl Site<'_> {
    /// Returns the local part of an address that has no domain, or a name of this machine as its domain.
    fn local_name<'t>(&self, address: &'t str) -> Option<&'t str> {
        let Some((name, domain)) = address.rsplit_once('@') else {
            return Some(address);
        };
        let domain = domain.trim_end_matches('.').to_ascii_lowercase();
        let configured = self.config.local_names.iter().map(|name| name.0.as_str());
        let mut own = self.names.iter().map(String::as_str).chain(configured).chain(LOOPBACK);
        // Postfix has `localhost.$mydomain`, where that is the host name without its first label.
        let is_localhost_in = |parent: &str| {
            parent == self.config.domain.0.as_str()
                || own.clone().any(|own| own.split_once('.').is_some_and(|(_, rest)| rest == parent))
        };
        let is_localhost = domain.strip_prefix("localhost.").is_some_and(is_localhost_in);
        (is_localhost || own.any(|own| own.eq_ignore_ascii_case(&domain))).then_some(name)
    }

    fn hostname(&self) -> &str {
        self.names.first().map_or("localhost", |name| name)
    }

    /// Parses an address. A local name gets the configured domain.
    fn qualify(&self, address: &str) -> Result<Mailbox, Failure> {
        let parsed = match self.local_name(address) {
            Some(name) => Mailbox::parse(&format!("{name}@{}", self.config.domain.0.as_str())),
            None => Mailbox::parse(address),
        };
        parsed.ok().filter(Mailbox::is_plain).ok_or_else(|| invalid_address(address))
    }

    fn origin(&self, user: &User) -> Origin {
        if self.config.is_forwarder(&user.name) { Origin::Forwarded } else { Origin::Written }
    }
}

fn invalid_address(text: &str) -> Failure {
    Exit::DataErr.because(format!("{} is not a valid address", quoted(text)))
}

impl Stamp {
    fn date(self) -> String {
        self.time.strftime("%a, %d %b %Y %H:%M:%S +0000").to_string()
    }

    /// Returns our trace field under this `name`.
    fn trace(self, name: &str, site: &Site<'_>, user: &User) -> Vec<u8> {
        let (host, uid, id, date) = (site.hostname(), user.uid.0, self.id, self.date());
        format!("{name}: by {host} (Sealane sendmail, from userid {uid})\r\n\tid {id}; {date}\r\n").into_bytes()
    }
}

pub(crate) fn compose(
    site: &Site<'_>,
    stamp: Stamp,
    user: &User,
    call: &Call,
    input: &[u8],
) -> Result<Composed, Failure> {
    let max_bytes = site.config.limits.message_size.0;
    if input.len() as u64 > max_bytes {
        return Err(Exit::DataErr.because(ReadError::TooLarge(max_bytes).to_string()));
    }
    check_dsn(&call.dsn)?;
    let text = lines::repair(input);
    let origin = site.origin(user);
    let authority = Authority::new(site, user)?;
    let lists = Recipients::new(site, call);
    let (sender, expanded, content) = match origin {
        Origin::Written => {
            let split = lines::split(&text)?;
            let (sender, authors) = authority.decide(call, &split.fields)?;
            let content = [stamp.trace("Received", site, user), authors, repaired(&lists, stamp, &split)];
            (sender, lists.expand(&split.fields)?, content.concat())
        }
        Origin::Forwarded => {
            let mut fields = Fields::new(lines::without_separator(&text));
            let header = Vec::from_iter(fields.by_ref());
            // By the lack of a Received field, a relay recognises the replies that were written on this machine.
            let mut content = stamp.trace("X-Received", site, user);
            content.extend(header.iter().filter(|f| !(call.reads_recipients && f.is_bcc())).flat_map(Field::raw));
            content.extend(fields.rest());
            (authority.any_reverse_path(call)?, lists.expand(&header)?, content)
        }
    };
    let envelope = Envelope {
        sender: sender.map_or_else(String::new, |sender| sender.as_given().to_owned()),
        pending: expanded.addresses,
        refused: expanded.refused,
        dsn: call.dsn.clone(),
        origin,
        ..Envelope::new(user.clone(), stamp.time.as_second())
    };
    Ok(Composed { message: Message { envelope, content }, warnings: expanded.warnings })
}

/// Checks that the owner of a composed message may still send it, and returns the origin that it has now.
pub(crate) fn check_again(site: &Site<'_>, message: &Message) -> Result<Origin, Failure> {
    let owner = &message.envelope.owner;
    let origin = site.origin(owner);
    match (message.envelope.origin, origin) {
        (_, Origin::Forwarded) => {}
        _ if mutant!(RetriesUnchecked) => {}
        (Origin::Written, Origin::Written) => Authority::new(site, owner)?.check_composed(message).map_err(|why| {
            why.exit.because(format!("{why}. To have it rewritten, save it with --show, and send it anew"))
        })?,
        (Origin::Forwarded, Origin::Written) => {
            return Err(Exit::NoPerm.because(format!("the account {} is no longer a forwarder", owner.name)));
        }
    }
    Ok(origin)
}

/// Returns what follows the authors in an account's own message.
fn repaired(lists: &Recipients<'_>, stamp: Stamp, split: &lines::Split<'_>) -> Vec<u8> {
    let lines::Split { fields, body, broken } = split;
    let is_dropped = |field: &Field<'_>| {
        let is_named = |name: &&str| field.is(name);
        DROPPED.iter().chain(&authors::FIELDS).any(is_named)
            || (VALUED_FIELDS.iter().chain(&["Reply-To"]).any(is_named) && !field.has_usable_value())
    };
    let kept = Vec::from_iter(fields.iter().filter(|field| !is_dropped(field)));
    let mut content = Vec::from_iter(kept.iter().flat_map(|field| lists.completed(field)));
    let lacks = |name| !kept.iter().any(|field| field.is(name));
    if lacks("Date") {
        content.extend(format!("Date: {}\r\n", stamp.date()).bytes());
    }
    if lacks("Message-ID") {
        let (seconds, id, domain) = (stamp.time.as_second(), stamp.id, lists.site.config.domain.0.as_str());
        content.extend(format!("Message-ID: <{seconds}.{id}@{domain}>\r\n").bytes());
    }
    match broken.filter(|line| line.cut_bcc.is_some() || lines::may_concern_rules(fields, body)) {
        Some(line) => {
            content.extend(format!("{BROKEN_LINE_FIELD}: {}\r\n\r\n", line.number).bytes());
            // The field stays with the rest of its list, so that the message is refused for it.
            content.extend(line.cut_bcc.iter().flat_map(Field::raw));
        }
        None => content.extend(b"\r\n"),
    }
    content.extend(*body);
    content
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
