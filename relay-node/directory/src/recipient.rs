//! Finds the entries that have an address, and expands the groups among them, level by level.
use crate::{
    connection::{Connection, MAX_BATCH},
    entry::{self, Entry, OBJECT_SID},
    existence,
    failure::Failure,
    pool::Query,
    protocol::{Scope, Search, code},
    socketmap,
};
use sealane_policy::{DeliverTo, Directory, DirectoryAnswer, DirectoryProtocol, DirectoryQuestion, Listing};
use sealane_types::MAX_RECIPIENTS;
use std::{collections::HashSet, mem, sync::Arc};

/// Maximum number of distinct members in a group and the groups below it, including those that
/// receive no mail.
const MAX_MEMBERS: usize = 2 * MAX_RECIPIENTS;
/// Maximum number of levels of nested groups.
const MAX_DEPTH: usize = 32;
/// Maximum number of ranges or pages in which the members of one group are fetched.
const MAX_RANGES: usize = 100;

/// The classes that make an entry a group even if it has no members.
const GROUP_CLASSES: [&str; 4] = ["group", "groupOfNames", "groupOfUniqueNames", "posixGroup"];
/// The attributes with which Exchange moderates a group, or limits who may send to it. Expanding
/// such a group here would bypass them, so its mail goes to its own address.
const RESTRICTIONS: [&str; 6] = [
    "msExchRequireAuthToSendTo",
    "msExchEnableModeration",
    "authOrig",
    "unauthOrig",
    "dLMemSubmitPerms",
    "dLMemRejectPerms",
];

/// The look-up of an address.
#[derive(Debug)]
pub(crate) struct RecipientQuery<'a>(pub(crate) &'a DirectoryQuestion);

impl Query for RecipientQuery<'_> {
    type Answer = DirectoryAnswer;

    async fn run(&self, directory: &Directory, connection: &mut Connection) -> Result<DirectoryAnswer, Failure> {
        match directory.protocol {
            DirectoryProtocol::Socketmap => socketmap::recipient(directory, connection, self.0).await,
            _ if directory.has_placeholders() => existence::check(directory, connection, &self.0.address).await,
            _ => self.search(directory, connection).await,
        }
    }
}

impl RecipientQuery<'_> {
    async fn search(&self, directory: &Directory, connection: &mut Connection) -> Result<DirectoryAnswer, Failure> {
        let address = self.0.address.as_str();
        let is_check = directory.deliver_to == DeliverTo::Recipient;
        let configured = directory.address_attributes.iter().chain(if is_check {
            &[]
        } else {
            directory.member_attributes.as_slice()
        });
        let fixed = RESTRICTIONS.into_iter().chain(["objectClass", OBJECT_SID]);
        let mut attributes: Vec<&str> = configured.map(String::as_str).collect();
        attributes.extend(fixed);
        let search = Search {
            base: &directory.base,
            scope: Scope::Subtree,
            filter: entry::address_filter(directory, &directory.recipient_filter, address),
            attributes: &attributes,
        };
        let mut entries = connection.search(search).await?;
        if let Some(entry) = entries.iter().find(|e| is_unreadable(e, directory)) {
            let dn = entry.dn.clone();
            let what = "addresses";
            return Err(Failure::Unreadable { dn, what });
        }
        entries.retain(|entry| entry.has_address(directory, address));
        if entries.is_empty() {
            return Ok(DirectoryAnswer::Unknown);
        }
        if is_check {
            return Ok(DirectoryAnswer::Exists);
        }
        if entries.iter().any(|entry| entry.owns(directory, address)) {
            entries.retain(|entry| entry.owns(directory, address));
        }
        let expansion = GroupExpansion {
            directory,
            connection,
            attributes: &attributes,
            seen: entries.iter().map(|e| e.dn.to_lowercase()).collect(),
            pending: Vec::new(),
            listing: Listing::default(),
        };
        match expansion.run(entries).await {
            Ok(listing) => Ok(DirectoryAnswer::Listed(Arc::new(listing))),
            Err(Stop::TooLarge) => Ok(DirectoryAnswer::TooLarge),
            Err(Stop::Failed(failure)) => Err(failure),
        }
    }
}

fn is_unreadable(entry: &Entry, directory: &Directory) -> bool {
    directory.address_attributes.iter().all(|name| entry.values(name).next().is_none())
}

fn is_group(entry: &Entry, directory: &Directory) -> bool {
    let is_class = |class: &str| GROUP_CLASSES.iter().any(|c| c.eq_ignore_ascii_case(class));
    let has_class = entry.values("objectClass").any(is_class);
    directory.member_attributes.iter().any(|name| has_class || entry.values(name).next().is_some())
}

/// Whether `dn` is `base` or lies below it, ignoring letter case and spaces.
fn is_within(dn: &str, base: &str) -> bool {
    let plain = |dn: &str| format!(",{dn}").to_lowercase().replace(' ', "");
    base.is_empty() || plain(dn).ends_with(&plain(base))
}

/// Returns a `uniqueMember` value without its optional UID, such as `#'0101'B` (RFC 4517 section
/// 3.3.21).
fn without_uid(value: &str) -> &str {
    let parts = value.strip_suffix("'B").and_then(|v| v.rsplit_once("#'"));
    match parts {
        Some((dn, bits)) if bits.bytes().all(|bit| matches!(bit, b'0' | b'1')) => dn,
        _ => value,
    }
}

fn is_restricted(entry: &Entry) -> bool {
    let mut values = RESTRICTIONS.iter().flat_map(|name| entry.values(name));
    values.any(|value| value != "FALSE")
}

/// Why an expansion ends early.
enum Stop {
    TooLarge,
    Failed(Failure),
}

impl From<Failure> for Stop {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

struct GroupExpansion<'a> {
    directory: &'a Directory,
    connection: &'a mut Connection,
    attributes: &'a [&'a str],
    /// The members so far, in lower case. Each is read once, so a loop of groups ends.
    seen: HashSet<String>,
    /// The members of the next level, as DNs or login names.
    pending: Vec<String>,
    listing: Listing,
}

impl GroupExpansion<'_> {
    async fn run(mut self, entries: Vec<Entry>) -> Result<Listing, Stop> {
        for entry in entries {
            self.visit(entry).await?;
        }
        for _ in 0..MAX_DEPTH {
            for members in mem::take(&mut self.pending).chunks(MAX_BATCH) {
                for entry in self.read(members).await? {
                    self.visit(entry).await?;
                }
            }
        }
        if self.pending.is_empty() { Ok(self.listing) } else { Err(Stop::TooLarge) }
    }

    async fn visit(&mut self, entry: Entry) -> Result<(), Stop> {
        let directory = self.directory;
        let mut addresses = entry.addresses(directory);
        if !is_group(&entry, directory) || (is_restricted(&entry) && !addresses.is_empty()) {
            addresses.truncate(1);
            self.listing.mailboxes.extend(addresses);
        } else {
            self.listing.groups.extend(addresses);
            for attribute in &directory.member_attributes {
                self.add_members(&entry, attribute)?;
                self.add_further_ranges(&entry, attribute).await?;
            }
            self.add_primary_members(&entry).await?;
        }
        if self.listing.mailboxes.len().max(self.listing.groups.len()) > MAX_RECIPIENTS {
            Err(Stop::TooLarge)
        } else {
            Ok(())
        }
    }

    fn add_members(&mut self, group: &Entry, attribute: &str) -> Result<(), Stop> {
        let may_have_uid = attribute.eq_ignore_ascii_case("uniqueMember");
        let members = group.values(attribute).map(|value| if may_have_uid { without_uid(value) } else { value });
        // Some groups have an empty member, because their class demands at least one.
        members.filter(|member| !member.is_empty()).try_for_each(|member| self.add_member(member))
    }

    fn add_member(&mut self, member: &str) -> Result<(), Stop> {
        if !self.seen.insert(member.to_lowercase()) {
            return Ok(());
        }
        if self.seen.len() > MAX_MEMBERS {
            return Err(Stop::TooLarge);
        }
        match entry::mailbox(member) {
            Some(address) => self.listing.forwards.push(address),
            None => self.pending.push(member.to_owned()),
        }
        Ok(())
    }

    /// Adds the users whose primary group this is, as Domain Users is for most. Active Directory
    /// leaves them out of `member`.
    async fn add_primary_members(&mut self, group: &Entry) -> Result<(), Stop> {
        let directory = self.directory;
        let Some((domain, relative_id)) = group.sid() else {
            return Ok(());
        };
        let search = Search {
            base: &directory.base,
            scope: Scope::Subtree,
            filter: entry::primary_group_filter(directory, relative_id),
            attributes: &[OBJECT_SID],
        };
        let mut cookie = Vec::new();
        for _ in 0..MAX_RANGES {
            let (users, outcome) = self.connection.search_page(&search, &cookie).await?;
            for user in &users {
                // In a global catalog, each domain has a group with this relative identifier.
                if user.sid().is_none_or(|(own, _)| own == domain) {
                    self.add_member(&user.dn)?;
                }
            }
            cookie = outcome.cookie;
            if cookie.is_empty() {
                return Ok(());
            }
        }
        Err(Stop::TooLarge)
    }

    async fn add_further_ranges(&mut self, group: &Entry, attribute: &str) -> Result<(), Stop> {
        let mut next = group.next_range(attribute);
        for _ in 0..MAX_RANGES {
            let Some(start) = next else {
                return Ok(());
            };
            let range = format!("{attribute};range={start}-*");
            let search = Search {
                base: &group.dn,
                scope: Scope::Base,
                filter: "(objectClass=*)".to_owned(),
                attributes: &[&range],
            };
            let part = self.connection.search(search).await?.pop();
            let part = part.ok_or_else(|| Failure::Unreadable { dn: group.dn.clone(), what: "members" })?;
            self.add_members(&part, attribute)?;
            next = part.next_range(attribute);
        }
        Err(Stop::TooLarge)
    }

    /// Returns the entries of those `members` that exist and receive mail.
    async fn read(&mut self, members: &[String]) -> Result<Vec<Entry>, Failure> {
        let directory = self.directory;
        let attributes = self.attributes;
        let condition = &directory.recipient_filter;
        let searches: Vec<_> = members
            .iter()
            .map(|member| {
                if member.contains('=') {
                    Search { base: member, scope: Scope::Base, filter: condition.clone(), attributes }
                } else {
                    Search {
                        base: &directory.base,
                        scope: Scope::Subtree,
                        filter: entry::name_filter(directory, condition, member),
                        attributes,
                    }
                }
            })
            .collect();
        let results = self.connection.search_batch(&searches).await?;
        let mut all = Vec::new();
        for (search, (entries, outcome)) in searches.iter().zip(results) {
            match outcome.code {
                code::SUCCESS => all.extend(entries),
                // Outside `base`, this code may also mean that another server has the entry.
                code::NO_SUCH_OBJECT if !is_within(search.base, &directory.base) => {
                    let base = search.base.to_owned();
                    return Err(Failure::Search { base, outcome });
                }
                // The member was deleted and the group still names it, or bind.dn may not see it.
                code::NO_SUCH_OBJECT | code::INVALID_DN_SYNTAX => {
                    let directory = directory.name.as_str();
                    let member = search.base;
                    tracing::warn!(directory, ?member, "a member of a group does not exist");
                }
                // After a referral too: leaving out a member that exists would lose its mail.
                _ => {
                    let base = search.base.to_owned();
                    return Err(Failure::Search { base, outcome });
                }
            }
        }
        Ok(all)
    }
}

#[cfg(test)]
mod tests {
    use super::without_uid;

    #[test]
    fn only_a_bit_string_is_stripped_from_a_unique_member() {
        assert_eq!(without_uid("cn=ann,dc=a#'0101'B"), "cn=ann,dc=a");
        for plain in ["cn=ann,dc=a", "cn=a#'2'B", "cn=a#'01'B,dc=a"] {
            assert_eq!(without_uid(plain), plain);
        }
    }
}
