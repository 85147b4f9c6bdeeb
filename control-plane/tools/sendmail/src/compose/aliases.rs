//! Expands recipients by aliases(5).
//!
//! There are no local mailboxes. Where Postfix would deliver to one, the name gets the configured domain. So does
//! a name whose members all have to be skipped, so that its mail is not lost.
use super::{ReadFile, Site, too_many_recipients};
use crate::failure::Failure;
use sealane_postfix_import::alias_file::{self, Member};
use sealane_types::MAX_RECIPIENTS;
use std::{
    collections::{HashMap, HashSet},
    io,
    path::Path,
};

/// Maximum number of aliases and included files that lead to one another.
const MAX_DEPTH: usize = 20;
/// Maximum number of included files that are read for one message.
const MAX_INCLUDES: usize = 100;
/// Maximum number of warnings about one message.
const MAX_WARNINGS: usize = 20;

/// Returns the addresses for `recipients`, each once, and warnings about the members that were skipped.
pub(super) fn expand(site: &Site<'_>, recipients: &[String]) -> Result<(Vec<String>, Vec<String>), Failure> {
    let mut expansion = Expansion {
        site,
        table: HashMap::new(),
        path: Vec::new(),
        expanded: HashSet::new(),
        included: HashSet::new(),
        known: HashSet::new(),
        addresses: Vec::new(),
        warnings: Vec::new(),
    };
    if recipients.iter().any(|r| site.local_name(r).is_some()) {
        match read_table(site.read, &site.config.aliases) {
            // Of several lines for a name, the first counts.
            Ok(entries) => expansion.table.extend(entries.into_iter().rev()),
            Err(why) => expansion.warnings.push(why),
        }
    }
    for recipient in recipients {
        expansion.recipient(recipient)?;
    }
    if expansion.addresses.len() > MAX_RECIPIENTS {
        return Err(too_many_recipients());
    }
    Ok((expansion.addresses, expansion.warnings))
}

/// Returns a warning for each member in the aliases file that would be skipped.
pub(crate) fn check(read: &ReadFile<'_>, path: &Path) -> Vec<String> {
    let entries = match read_table(read, path) {
        Ok(entries) => entries,
        Err(why) => return vec![why],
    };
    let mut warnings = Vec::new();
    for (name, value) in entries {
        let faults = alias_file::members(&value).into_iter().filter_map(|member| match member {
            Member::Address(_) => None,
            Member::Include(file) => include(read, &file).err(),
            Member::Delivery(target) => deliver(&target).err(),
        });
        warnings.extend(faults.map(|why| warning(&name, &why)));
    }
    warnings
}

fn read_table(read: &ReadFile<'_>, path: &Path) -> Result<Vec<(String, String)>, String> {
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
        _ => Err("commands and files get no mail".to_owned()),
    }
}

fn warning(name: &str, why: &str) -> String {
    format!("a member of the alias {name:?} is skipped: {why}")
}

struct Expansion<'a> {
    site: &'a Site<'a>,
    table: HashMap<String, String>,
    /// The aliases and files that are being expanded, outermost first.
    path: Vec<String>,
    expanded: HashSet<String>,
    included: HashSet<String>,
    /// The entries of `addresses` in lower case.
    known: HashSet<String>,
    addresses: Vec<String>,
    warnings: Vec<String>,
}

impl Expansion<'_> {
    fn recipient(&mut self, address: &str) -> Result<(), Failure> {
        let name = self.site.local_name(address).map(str::to_lowercase);
        // As in Postfix, an alias that leads back to itself stands for the account.
        let name = name.filter(|name| self.table.contains_key(name) && !self.path.contains(name));
        let Some(name) = name else {
            return self.add(address);
        };
        if !self.expanded.insert(name.clone()) {
            return Ok(());
        }
        let members = alias_file::members(self.table.get(&name).map_or("", |value| value));
        if self.members(&name, &name, members) { Ok(()) } else { self.add(address) }
    }

    /// Expands the members in `source`, which is the alias `name` or a file. Returns whether any was usable.
    fn members(&mut self, name: &str, source: &str, members: Vec<Member>) -> bool {
        self.path.push(source.to_owned());
        let mut is_any_usable = false;
        for member in members {
            match self.member(name, member) {
                Ok(is_usable) => is_any_usable |= is_usable,
                Err(_) if self.warnings.len() >= MAX_WARNINGS => {}
                Err(why) => self.warnings.push(warning(name, &why)),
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
            Member::Delivery(target) => deliver(&target).map(|()| true),
            Member::Include(file) if self.included.contains(&file) => Ok(!self.path.contains(&file)),
            Member::Include(_) if self.included.len() >= MAX_INCLUDES => {
                Err(format!("more than {MAX_INCLUDES} files are included"))
            }
            Member::Include(file) => {
                let members = include(self.site.read, &file)?;
                self.included.insert(file.clone());
                Ok(self.members(name, &file, members))
            }
        }
    }

    fn add(&mut self, address: &str) -> Result<(), Failure> {
        let address = self.site.qualify(address)?.as_given().to_owned();
        // One address beyond the limit is enough to refuse the message.
        if self.addresses.len() <= MAX_RECIPIENTS && self.known.insert(address.to_lowercase()) {
            self.addresses.push(address);
        }
        Ok(())
    }
}
