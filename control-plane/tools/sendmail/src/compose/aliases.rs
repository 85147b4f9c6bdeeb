//! Expands recipients by aliases(5).
//!
//! There are no local mailboxes. Where Postfix would deliver to one, the name gets the configured domain. So does
//! a name whose members all have to be skipped, so that its mail is not lost.
use super::{ReadFile, Site, invalid_address};
use crate::{
    envelope::{Refusal, quoted},
    failure::Failure,
};
use sealane_message::address::LocalName;
use sealane_postfix_import::alias_file::{self, Member};
use sealane_types::{MAX_RECIPIENTS, Mailbox};
use std::{
    cell::OnceCell,
    collections::{HashMap, HashSet},
    io,
    path::Path,
};

/// Maximum number of aliases and included files that lead to one another.
const MAX_DEPTH: usize = 20;
/// Maximum number of included files that are read for one message.
const MAX_INCLUDES: usize = 100;
/// Maximum number of warnings about one message. Further ones are counted.
const MAX_WARNINGS: usize = 20;

/// The aliases and the accounts of a machine. Each file is read when it is first needed.
pub(super) struct Aliases<'a> {
    site: &'a Site<'a>,
    table: OnceCell<Result<HashMap<String, String>, String>>,
    accounts: OnceCell<HashSet<String>>,
}

/// Who gets a message, and who does not.
pub(super) struct Expanded {
    /// The addresses, each once.
    pub(super) addresses: Vec<String>,
    pub(super) refused: Vec<Refusal>,
    pub(super) warnings: Vec<String>,
}

impl<'a> Aliases<'a> {
    pub(super) fn new(site: &'a Site<'a>) -> Self {
        Self { site, table: OnceCell::new(), accounts: OnceCell::new() }
    }

    /// Returns the name and the value of the alias for a local part. One for `root` also serves `root+cron`.
    fn find(&self, local_part: &str) -> Option<(&String, &String)> {
        let table = self.table.get_or_init(|| {
            let lines = read_table(self.site.read, &self.site.config.aliases)?;
            // Of several lines for a name, the first counts.
            Ok(lines.into_iter().rev().filter_map(|(_, entry)| entry).collect())
        });
        let table = table.as_ref().ok()?;
        let name = local_part.trim_matches('"').to_lowercase();
        table.get_key_value(&name).or_else(|| table.get_key_value(name.split_once('+')?.0))
    }

    pub(super) fn look_up(&self, name: &str) -> Option<LocalName> {
        let read_accounts = || {
            let passwd = (self.site.read)(Path::new("/etc/passwd")).unwrap_or_default();
            alias_file::accounts(&passwd).map(|(name, _)| name.to_owned()).collect()
        };
        let alias = self.find(name).map(|_| LocalName::Alias);
        alias.or_else(|| self.accounts.get_or_init(read_accounts).contains(name).then_some(LocalName::Account))
    }

    /// Parses a recipient. A bare name outside ASCII is taken for a part of somebody's name, because as an address it
    /// would make the whole message need SMTPUTF8.
    pub(super) fn qualify(&self, address: &str) -> Result<Mailbox, Failure> {
        if address.is_ascii() || address.contains('@') {
            self.site.qualify(address)
        } else {
            Err(invalid_address(address))
        }
    }

    pub(super) fn expansion(&self) -> Expansion<'_> {
        Expansion {
            aliases: self,
            path: Vec::new(),
            expanded: HashSet::new(),
            included: HashSet::new(),
            known: HashSet::new(),
            addresses: Vec::new(),
            missed: Vec::new(),
            warnings: Vec::new(),
            further_warnings: 0,
        }
    }
}

/// Returns a warning for each line of the aliases file that is ignored, and for each member that would be skipped.
pub(crate) fn check(read: &ReadFile<'_>, path: &Path) -> Vec<String> {
    let lines = match read_table(read, path) {
        Ok(lines) => lines,
        Err(why) => return vec![why],
    };
    let mut warnings = Vec::new();
    let mut names = HashSet::new();
    for (number, entry) in lines {
        let why = match entry {
            None => "write name: member, member",
            Some((name, _)) if name.contains('@') => "the name of an alias has no domain",
            Some((name, _)) if !names.insert(name.clone()) => "an earlier line has the same name",
            Some((name, value)) => {
                warnings.extend(faults(read, alias_file::members(&value)).iter().map(|why| warning(&name, why)));
                continue;
            }
        };
        warnings.push(format!("line {number} of {} is ignored: {why}", path.display()));
    }
    warnings
}

/// Returns why some of `members`, or of those in the files that they include, would be skipped.
fn faults(read: &ReadFile<'_>, mut members: Vec<Member>) -> Vec<String> {
    let mut included = HashSet::new();
    let mut faults = Vec::new();
    members.reverse();
    while let Some(member) = members.pop() {
        let checked = match member {
            Member::Address(address) => {
                let domain = if address.contains('@') { "" } else { "@localhost" };
                let parsed = Mailbox::parse(&format!("{}{domain}", address.trim_start_matches('\\')));
                parsed.map(drop).map_err(|_| invalid_address(&address).text)
            }
            Member::Unreadable(text) => Err(invalid_address(&text).text),
            Member::Include(file) if included.len() >= MAX_INCLUDES || !included.insert(file.clone()) => Ok(()),
            Member::Include(file) => include(read, &file).map(|more| members.extend(more.into_iter().rev())),
            Member::Delivery(target) => deliver(&target),
        };
        faults.extend(checked.err());
    }
    faults
}

fn read_table(read: &ReadFile<'_>, path: &Path) -> Result<Vec<alias_file::Line>, String> {
    match read(path) {
        Ok(text) => Ok(alias_file::entries(&text)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) => Err(format!("{} is ignored: {error}", path.display())),
    }
}

fn include(read: &ReadFile<'_>, file: &str) -> Result<Vec<Member>, String> {
    let text = read(Path::new(file)).map_err(|error| format!("{file:?}: {error}"))?;
    Ok(alias_file::included_members(&text))
}

/// Accepts only `/dev/null`, which asks for nothing to be done.
fn deliver(target: &str) -> Result<(), String> {
    match target {
        "/dev/null" => Ok(()),
        _ => Err(format!("commands and files get no mail: {}", quoted(target))),
    }
}

fn warning(name: &str, why: &str) -> String {
    format!("a member of the alias {name:?} is skipped: {why}")
}

/// The expansion of the recipients of one message.
pub(super) struct Expansion<'a> {
    aliases: &'a Aliases<'a>,
    /// The aliases and files that are being expanded, outermost first.
    path: Vec<String>,
    expanded: HashSet<String>,
    included: HashSet<String>,
    /// The entries of `addresses` in lower case.
    known: HashSet<String>,
    addresses: Vec<String>,
    /// The aliases of which somebody misses the message, because a member or a file cannot be read.
    missed: Vec<Refusal>,
    warnings: Vec<String>,
    further_warnings: usize,
}

impl Expansion<'_> {
    pub(super) fn recipient(&mut self, address: &str) -> Result<(), Failure> {
        let aliases = self.aliases;
        let alias = aliases.site.local_name(address).and_then(|name| aliases.find(name));
        // As in Postfix, an alias that leads back to itself stands for the account.
        let Some((name, value)) = alias.filter(|(name, _)| !self.path.contains(name)) else {
            return self.add(address);
        };
        if !self.expanded.insert(name.clone()) {
            return Ok(());
        }
        if self.members(name, name, alias_file::members(value)) { Ok(()) } else { self.add(address) }
    }

    pub(super) fn warn(&mut self, text: String) {
        if self.warnings.len() < MAX_WARNINGS {
            self.warnings.push(text);
        } else {
            self.further_warnings += 1;
        }
    }

    pub(super) fn finish(mut self, mut refused: Vec<Refusal>) -> Expanded {
        if self.further_warnings > 0 {
            self.warnings.push(format!("{} more entries get no mail", self.further_warnings));
        }
        if let Some(Err(why)) = self.aliases.table.get() {
            self.warnings.push(why.clone());
            refused.push(Refusal::of_text("aliases", why));
        }
        refused.append(&mut self.missed);
        Expanded { addresses: self.addresses, refused, warnings: self.warnings }
    }

    /// Expands the members in `source`, which is the alias `name` or a file. Returns whether any was usable.
    fn members(&mut self, name: &str, source: &str, members: Vec<Member>) -> bool {
        self.path.push(source.to_owned());
        let mut is_any_usable = false;
        for member in members {
            let is_for_people = !matches!(member, Member::Delivery(_));
            match self.member(name, member) {
                Ok(is_usable) => is_any_usable |= is_usable,
                Err(why) => {
                    if is_for_people && self.missed.len() < MAX_WARNINGS {
                        self.missed.push(Refusal::of_text(name, &warning(name, &why)));
                    }
                    self.warn(warning(name, &why));
                }
            }
        }
        self.path.pop();
        is_any_usable
    }

    fn member(&mut self, name: &str, member: Member) -> Result<bool, String> {
        if self.path.len() > MAX_DEPTH {
            return Err(format!("it is nested more than {MAX_DEPTH} deep"));
        }
        match member {
            Member::Address(address) => {
                let added = match address.strip_prefix('\\') {
                    Some(account) => self.add(account),
                    None => self.recipient(&address),
                };
                added.map(|()| true).map_err(|why| why.text)
            }
            Member::Unreadable(text) => Err(invalid_address(&text).text),
            Member::Delivery(target) => deliver(&target).map(|()| true),
            Member::Include(file) if self.included.contains(&file) => Ok(!self.path.contains(&file)),
            Member::Include(_) if self.included.len() >= MAX_INCLUDES => {
                Err(format!("more than {MAX_INCLUDES} files are included"))
            }
            Member::Include(file) => {
                let members = include(self.aliases.site.read, &file)?;
                self.included.insert(file.clone());
                Ok(self.members(name, &file, members))
            }
        }
    }

    fn add(&mut self, address: &str) -> Result<(), Failure> {
        let address = self.aliases.qualify(address)?.as_given().to_owned();
        // One address beyond the limit is enough to refuse the message.
        if self.addresses.len() <= MAX_RECIPIENTS && self.known.insert(address.to_lowercase()) {
            self.addresses.push(address);
        }
        Ok(())
    }
}
