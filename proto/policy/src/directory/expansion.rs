//! Expands a recipient through directories, and through the aliases that their answers lead to.
//!
//! ```text
//!  recipient, answers ─► Done, or Needs ─► the caller asks the directories, and calls again
//! ```
use super::{DirectoryPaths, DirectoryProtocol};
use crate::{
    AcceptedRecipient, CanonicalAddress, ListenerRole, PolicySnapshot, domain::served::ServedDomain,
    yaml::names::written_local_part,
};
use sealane_records::v1::ReportKind;
use sealane_types::{MAX_RECIPIENTS, Mailbox, Reply};
use std::{
    collections::{BTreeSet, HashMap, HashSet},
    sync::Arc,
};

/// Maximum number of questions for one recipient.
const MAX_QUESTIONS: usize = 4000;
/// Maximum number of shortened forms that are looked up for an address with extensions.
const MAX_BASE_NAMES: usize = 3;
/// Maximum number of addresses that the expansion of one recipient passes, with repetitions.
const MAX_VISITS: usize = 4 * MAX_RECIPIENTS;

/// An address to look up.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DirectoryQuestion {
    /// The name of the Directory document.
    pub directory: String,
    /// The address in canonical form.
    pub address: String,
}

impl DirectoryQuestion {
    /// Returns the local part, in quotes if it needs them, and the domain.
    pub fn quoted_parts(&self) -> (String, &str) {
        let (local_part, domain) = self.address.rsplit_once('@').unwrap_or_default();
        (written_local_part(local_part), domain)
    }
}

/// What a directory knows of an address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DirectoryAnswer {
    /// No entry has the address.
    Unknown,
    /// The address exists, and gets its mail as it was given.
    Exists,
    /// The address belongs to users or groups.
    Listed(Arc<Listing>),
    /// The address belongs to a group that is too large, or nested too deeply, to be expanded.
    TooLarge,
}

/// The recipients behind an address of a directory.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Listing {
    /// The primary addresses of the entries that get the mail.
    pub mailboxes: Vec<Mailbox>,
    /// The members that groups name by address. These may have to be looked up in turn.
    pub forwards: Vec<Mailbox>,
    /// The addresses of the groups that the mail passes.
    pub groups: Vec<Mailbox>,
}

impl Listing {
    /// Returns the number of all its addresses.
    pub fn address_count(&self) -> usize {
        self.mailboxes.len() + self.forwards.len() + self.groups.len()
    }
}

/// The answers that the caller has collected for one recipient.
pub type DirectoryAnswers = HashMap<DirectoryQuestion, DirectoryAnswer>;

/// The state of an expansion.
#[derive(Debug)]
pub enum Expansion {
    /// These questions have to be answered first.
    Needs(BTreeSet<DirectoryQuestion>),
    /// The recipient is accepted.
    Done {
        /// The distinct mailboxes that get the mail.
        mailboxes: Vec<Mailbox>,
        /// The addresses that the mail passes, for rules.
        paths: DirectoryPaths,
    },
}

/// The expansion has exceeded a limit.
struct TooLarge;

/// An item on the work stack of the expansion.
enum Step {
    /// Expands a mailbox whose aliases have been expanded.
    Visit(Mailbox),
    /// Marks the point at which the mailbox with this identity is fully expanded.
    Leave(String),
}

/// One depth-first pass over the answers so far. The sets hold the identities of mailboxes.
struct Walk<'a> {
    policy: &'a PolicySnapshot,
    answers: &'a DirectoryAnswers,
    steps: Vec<Step>,
    /// The mailboxes that were visited. While one is being expanded, and unless it is a group, the
    /// value is its spelling on the way in: an address that leads back to it means the real mailbox.
    visited: HashMap<String, Option<Mailbox>>,
    /// The primary addresses that directories have given, which need no look-up.
    primary: HashSet<String>,
    questions: BTreeSet<DirectoryQuestion>,
    delivered: HashSet<String>,
    mailboxes: Vec<Mailbox>,
    path: Vec<CanonicalAddress>,
    listings: Vec<(Mailbox, Listing)>,
}

impl PolicySnapshot {
    /// Completes [`Self::admit_recipient`] for a recipient with a mailbox for which
    /// [`Self::directory_of`] names a directory. The error is the reply to the client.
    pub fn expand_recipient(
        &self,
        listener_role: ListenerRole,
        taken: &AcceptedRecipient,
        answers: &DirectoryAnswers,
    ) -> Result<Expansion, Reply> {
        let mut walk = Walk {
            policy: self,
            answers,
            steps: taken.mailboxes.iter().rev().cloned().map(Step::Visit).collect(),
            visited: HashMap::new(),
            primary: HashSet::new(),
            questions: BTreeSet::new(),
            delivered: HashSet::new(),
            mailboxes: Vec::new(),
            path: Vec::new(),
            listings: Vec::new(),
        };
        // 5.2.4 is "mailing list expansion problem" (RFC 3463 section 3.3).
        let unexpandable = |text| Reply::new(550, (5, 2, 4), text);
        let too_large = |TooLarge| unexpandable("This group is too large to be expanded");
        walk.run().map_err(too_large)?;
        if !walk.questions.is_empty() {
            return Ok(Expansion::Needs(walk.questions));
        }
        if listener_role == ListenerRole::Mx && walk.is_unknown(&taken.named) {
            return Err(Reply::new(550, (5, 1, 1), "No such mailbox here"));
        }
        if walk.mailboxes.is_empty() {
            return Err(unexpandable("This group has no member that receives mail"));
        }
        let paths = DirectoryPaths::new(&taken.named, walk.path, walk.listings);
        let mailboxes = walk.mailboxes;
        Ok(Expansion::Done { mailboxes, paths })
    }
}

impl<'a> Walk<'a> {
    fn run(&mut self) -> Result<(), TooLarge> {
        while let Some(step) = self.steps.pop() {
            match step {
                Step::Visit(mailbox) => self.visit(mailbox)?,
                Step::Leave(identity) => drop(self.visited.insert(identity, None)),
            }
            if self.mailboxes.len() > MAX_RECIPIENTS || self.answers.len() + self.questions.len() > MAX_QUESTIONS {
                return Err(TooLarge);
            }
        }
        Ok(())
    }

    fn visit(&mut self, mailbox: Mailbox) -> Result<(), TooLarge> {
        let identity = self.policy.domains().identity(&mailbox);
        if let Some(real) = self.visited.get(&identity) {
            if let Some(real) = real.clone() {
                self.deliver(real);
            }
            return Ok(());
        }
        self.visited.insert(identity, None);
        match self.answer(&mailbox) {
            None => {}
            Some(DirectoryAnswer::Unknown) => match self.catch_all(&mailbox) {
                Some(listing) => self.replace(&mailbox, &listing)?,
                None => self.deliver(mailbox),
            },
            Some(DirectoryAnswer::Exists) => self.deliver(mailbox),
            Some(DirectoryAnswer::Listed(listing)) => self.replace(&mailbox, listing)?,
            Some(DirectoryAnswer::TooLarge) => return Err(TooLarge),
        }
        Ok(())
    }

    fn deliver(&mut self, mailbox: Mailbox) {
        if self.delivered.insert(self.policy.domains().identity(&mailbox)) {
            self.mailboxes.push(mailbox);
        }
    }

    /// Returns the answer for the longest form of `mailbox` that its directory knows, or `None` if
    /// a question is still open. A mailbox that needs no look-up counts as unknown.
    fn answer(&mut self, mailbox: &Mailbox) -> Option<&'a DirectoryAnswer> {
        const UNKNOWN: &DirectoryAnswer = &DirectoryAnswer::Unknown;
        let directory = self.policy.domains().directory_of(mailbox);
        let directory = directory.filter(|_| !self.primary.contains(&self.policy.domains().identity(mailbox)));
        let Some(directory) = directory else {
            return Some(UNKNOWN);
        };
        let mut names: Vec<String> = self.policy.domains().canonical(mailbox).names().collect();
        names.drain(1..names.len().saturating_sub(MAX_BASE_NAMES).max(1));
        // Postfix sends no partial keys, so such a server handles extensions itself, or refuses them.
        if self.is_in_socketmap(mailbox) {
            names.truncate(1);
        }
        for address in names {
            let directory = directory.to_owned();
            let question = DirectoryQuestion { directory, address };
            match self.answers.get(&question) {
                Some(DirectoryAnswer::Unknown) => {}
                Some(answer) => return Some(answer),
                None => {
                    self.questions.insert(question);
                    return None;
                }
            }
        }
        Some(UNKNOWN)
    }

    fn is_in_socketmap(&self, mailbox: &Mailbox) -> bool {
        let name = self.policy.domains().directory_of(mailbox);
        let directory = name.and_then(|name| self.policy.directories().get(name));
        directory.is_some_and(|directory| directory.protocol == DirectoryProtocol::Socketmap)
    }

    /// Replaces `mailbox` by its listing. If that has the mailbox itself, its spelling and its
    /// extension are kept, except that a socketmap decides the spelling.
    fn replace(&mut self, mailbox: &Mailbox, listing: &Listing) -> Result<(), TooLarge> {
        let policy = self.policy;
        let passed = self.path.len();
        let real = listing.groups.is_empty().then(|| mailbox.clone());
        self.visited.insert(policy.domains().identity(mailbox), real);
        self.steps.push(Step::Leave(policy.domains().identity(mailbox)));
        self.path.extend(listing.groups.iter().map(|group| policy.domains().canonical(group)));
        self.primary.extend(listing.mailboxes.iter().map(|m| policy.domains().identity(m)));
        let own_names = self.own_names(mailbox);
        for member in listing.mailboxes.iter().chain(&listing.forwards).rev() {
            if own_names.contains(&CanonicalAddress::without_extensions(member).text()) {
                let is_respelt = self.is_in_socketmap(mailbox);
                self.deliver(if is_respelt { member } else { mailbox }.clone());
            } else {
                self.path.extend(policy.domains().addresses_behind(member));
                let next = policy.domains().mailboxes(member).map_err(|_| TooLarge)?;
                self.steps.extend(next.into_iter().rev().map(Step::Visit));
            }
            if self.path.len() > MAX_VISITS {
                return Err(TooLarge);
            }
        }
        if self.path.len() > passed {
            self.listings.push((mailbox.clone(), listing.clone()));
        }
        Ok(())
    }

    /// Returns the addresses that mean `mailbox` itself in its listing. If the directory knows a
    /// form of it, a shorter one is another recipient, as `it` is for the group `it-team`.
    fn own_names(&self, mailbox: &Mailbox) -> Vec<String> {
        let names: Vec<String> = self.policy.domains().canonical(mailbox).names().collect();
        let directory = self.policy.domains().directory_of(mailbox).unwrap_or_default();
        let listed = names.iter().find(|address| {
            let question = DirectoryQuestion { directory: directory.to_owned(), address: (*address).clone() };
            let answer = self.answers.get(&question);
            matches!(answer, Some(DirectoryAnswer::Listed(_)))
        });
        listed.cloned().map_or(names, |address| vec![address])
    }

    /// Returns the domain of a mailbox that exists only if the directory of that domain knows it.
    fn domain_in_doubt(&self, mailbox: &Mailbox) -> Option<&'a ServedDomain> {
        let served = self.policy.domains().of(mailbox)?;
        let is_certain = served.directory.is_empty()
            || served.lists(mailbox)
            || self.primary.contains(&self.policy.domains().identity(mailbox));
        (!is_certain).then_some(served)
    }

    /// Returns the catch-all that gets the mail of a mailbox that no directory knows.
    fn catch_all(&self, mailbox: &Mailbox) -> Option<Listing> {
        Some(Listing { forwards: self.domain_in_doubt(mailbox)?.catch_all()?.to_vec(), ..Listing::default() })
    }

    /// Whether neither the directory of its domain nor the Domain document knows the recipient.
    fn is_unknown(&mut self, named: &Mailbox) -> bool {
        if self.policy.domains().takes_reports(named, ReportKind::Dmarc) {
            return false;
        }
        let named = self.policy.domains().redirected(named);
        let served = self.domain_in_doubt(&named);
        served.is_some_and(|served| served.catch_all().is_none())
            && self.answer(&named) == Some(&DirectoryAnswer::Unknown)
    }
}
