//! Expands a recipient through directories, and through the aliases that their answers lead to.
//!
//! ```text
//!  recipient, answers ─► Done, or Needs ─► the caller asks the directories, and calls again
//! ```
use crate::{
    AcceptedRecipient, CanonicalAddress, ListenerRole, PolicySnapshot, served::ServedDomain,
};
use sealane_types::{MAX_RECIPIENTS, Mailbox, Reply};
use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet, VecDeque},
    sync::Arc,
};

/// Maximum number of questions for one recipient.
const MAX_QUESTIONS: usize = 4000;
/// Maximum number of shortened forms that are looked up for an address with extensions.
const MAX_BASE_NAMES: usize = 3;
/// Maximum number of addresses that are recorded for all recipients of a message.
const MAX_PATH_ADDRESSES: usize = 4 * MAX_RECIPIENTS;

/// An address to look up.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DirectoryQuestion {
    /// The name of the Directory document.
    pub directory: String,
    /// The address in canonical form.
    pub address: String,
}

/// What a directory knows of an address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DirectoryAnswer {
    /// No entry has the address.
    Unknown,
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

/// The addresses that directories put behind the recipients of a message. A rule that names one of
/// them covers the recipient, as it does for an alias.
#[derive(Debug, Default)]
pub struct DirectoryPaths {
    by_recipient: BTreeMap<String, Vec<CanonicalAddress>>,
    addresses: usize,
}

impl DirectoryPaths {
    /// The paths of a message that passes no directory.
    pub const NONE: &Self = &Self {
        by_recipient: BTreeMap::new(),
        addresses: 0,
    };

    /// Adds the paths of a further recipient. Returns false, and adds nothing, if there is no room.
    #[must_use]
    pub fn try_add(&mut self, other: Self) -> bool {
        let addresses = self.addresses + other.addresses;
        if self.addresses > 0 && addresses > MAX_PATH_ADDRESSES {
            return false;
        }
        self.addresses = addresses;
        // If the directory has changed between two mentions of a recipient, both answers count.
        for (recipient, path) in other.by_recipient {
            self.by_recipient.entry(recipient).or_default().extend(path);
        }
        true
    }

    /// Like [`PolicySnapshot::addresses_behind`], with the addresses from directories at the end.
    pub(crate) fn addresses_behind(
        &self,
        policy: &PolicySnapshot,
        named: &Mailbox,
    ) -> Vec<CanonicalAddress> {
        let mut all = policy.addresses_behind(named);
        if self.addresses > 0 {
            let path = self.by_recipient.get(&named.to_string());
            all.extend(path.into_iter().flatten().cloned());
        }
        all
    }
}

/// The expansion has exceeded a limit.
struct TooLarge;

/// One pass over the answers so far. The sets hold the identities of mailboxes.
struct Walk<'a> {
    policy: &'a PolicySnapshot,
    answers: &'a DirectoryAnswers,
    /// The mailboxes, with aliases expanded, that have not been visited yet.
    pending: VecDeque<Mailbox>,
    /// The mailboxes that have been added to `pending`.
    queued: HashSet<String>,
    /// The addresses from directories whose aliases have been expanded.
    followed: HashSet<String>,
    /// The primary addresses that directories have given, which need no look-up.
    primary: HashSet<String>,
    questions: BTreeSet<DirectoryQuestion>,
    mailboxes: Vec<Mailbox>,
    path: Vec<CanonicalAddress>,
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
            pending: VecDeque::new(),
            queued: HashSet::new(),
            followed: HashSet::new(),
            primary: HashSet::new(),
            questions: BTreeSet::new(),
            mailboxes: Vec::new(),
            path: Vec::new(),
        };
        // 5.2.4 is "mailing list expansion problem" (RFC 3463 section 3.3).
        let unexpandable = |text| Reply::new(550, (5, 2, 4), text);
        let too_large = |TooLarge| unexpandable("This group is too large to be expanded");
        walk.run(&taken.mailboxes).map_err(too_large)?;
        if !walk.questions.is_empty() {
            return Ok(Expansion::Needs(walk.questions));
        }
        if listener_role == ListenerRole::Mx && walk.is_unknown(&taken.named) {
            return Err(Reply::new(550, (5, 1, 1), "No such mailbox here"));
        }
        if walk.mailboxes.is_empty() {
            return Err(unexpandable("This group has no member that receives mail"));
        }
        let paths = DirectoryPaths {
            addresses: walk.path.len(),
            by_recipient: [(taken.named.to_string(), walk.path)].into(),
        };
        let mailboxes = walk.mailboxes;
        Ok(Expansion::Done { mailboxes, paths })
    }
}

impl<'a> Walk<'a> {
    fn run(&mut self, mailboxes: &[Mailbox]) -> Result<(), TooLarge> {
        mailboxes.iter().cloned().for_each(|m| self.queue(m));
        while let Some(mailbox) = self.pending.pop_front() {
            match self.answer(&mailbox) {
                None => {}
                Some(DirectoryAnswer::Unknown) => match self.catch_all(&mailbox) {
                    Some(listing) => self.replace(mailbox, &listing)?,
                    None => self.mailboxes.push(mailbox),
                },
                Some(DirectoryAnswer::Listed(listing)) => self.replace(mailbox, listing)?,
                Some(DirectoryAnswer::TooLarge) => return Err(TooLarge),
            }
            if self.mailboxes.len() > MAX_RECIPIENTS
                || self.answers.len() + self.questions.len() > MAX_QUESTIONS
            {
                return Err(TooLarge);
            }
        }
        Ok(())
    }

    fn queue(&mut self, mailbox: Mailbox) {
        if self.queued.insert(self.policy.identity(&mailbox)) {
            self.pending.push_back(mailbox);
        }
    }

    /// Returns the answer for the longest form of `mailbox` that its directory knows, or `None` if
    /// a question is still open. A mailbox that needs no look-up counts as unknown.
    fn answer(&mut self, mailbox: &Mailbox) -> Option<&'a DirectoryAnswer> {
        const UNKNOWN: &DirectoryAnswer = &DirectoryAnswer::Unknown;
        let directory = self.policy.directory_of(mailbox);
        let directory =
            directory.filter(|_| !self.primary.contains(&self.policy.identity(mailbox)));
        let Some(directory) = directory else {
            return Some(UNKNOWN);
        };
        let mut names: Vec<String> = self.policy.canonical(mailbox).names().collect();
        names.drain(1..names.len().saturating_sub(MAX_BASE_NAMES).max(1));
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

    /// Replaces `mailbox` by its listing. Where that leads back to the mailbox, it means the real
    /// one, spelt as it was on the way in.
    fn replace(&mut self, mailbox: Mailbox, listing: &Listing) -> Result<(), TooLarge> {
        let policy = self.policy;
        let own_names: Vec<String> = policy.canonical(&mailbox).names().collect();
        let is_itself = |other: &Mailbox| {
            own_names.contains(&CanonicalAddress::without_extensions(other).text())
        };
        (self.path).extend(listing.groups.iter().map(|group| policy.canonical(group)));
        (self.primary).extend(listing.mailboxes.iter().map(|m| policy.identity(m)));
        let mut leads_back = false;
        for member in listing.mailboxes.iter().chain(&listing.forwards) {
            if is_itself(member) {
                leads_back = true;
            } else if self.followed.insert(policy.identity(member)) {
                self.path.extend(policy.addresses_behind(member));
                for next in policy.mailboxes(member).map_err(|_| TooLarge)? {
                    match is_itself(&next) {
                        true => leads_back = true,
                        false => self.queue(next),
                    }
                }
            }
            if self.path.len() > MAX_PATH_ADDRESSES {
                return Err(TooLarge);
            }
        }
        self.mailboxes.extend(leads_back.then_some(mailbox));
        Ok(())
    }

    /// Returns the domain of a mailbox that exists only if the directory of that domain knows it.
    fn domain_in_doubt(&self, mailbox: &Mailbox) -> Option<&'a ServedDomain> {
        let served = self.policy.domains().of(mailbox)?;
        let is_certain = served.directory.is_empty()
            || served.lists(mailbox)
            || self.primary.contains(&self.policy.identity(mailbox));
        (!is_certain).then_some(served)
    }

    /// Returns the catch-all that gets the mail of a mailbox that no directory knows.
    fn catch_all(&self, mailbox: &Mailbox) -> Option<Listing> {
        Some(Listing {
            forwards: self.domain_in_doubt(mailbox)?.catch_all()?.to_vec(),
            ..Listing::default()
        })
    }

    /// Whether neither the directory of its domain nor the Domain document knows the recipient.
    fn is_unknown(&mut self, named: &Mailbox) -> bool {
        let named = self.policy.redirected(named);
        let served = self.domain_in_doubt(&named);
        served.is_some_and(|served| served.catch_all().is_none())
            && self.answer(&named) == Some(&DirectoryAnswer::Unknown)
    }
}
