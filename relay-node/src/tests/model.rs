//! Generated policies and messages, and what the manual promises for them. This shares no code with
//! the planner: addresses are small numbers, and every path is followed on its own.
use rand::{Rng, seq::SliceRandom};
use std::collections::{BTreeMap, BTreeSet};

pub(super) type Address = usize;
pub(super) type Addresses = BTreeSet<Address>;

/// Addresses below this number are in law.example. The others are in two outside domains.
pub(super) const OWN: Address = 6;
pub(super) const ADDRESSES: Address = 10;
/// The groups of the directory, with their members.
pub(super) const GROUPS: [(Address, &[Address]); 2] = [(1, &[3, 4]), (2, &[4, 5])];
pub(super) const USERS: [Address; 3] = [3, 4, 5];
/// The author of our own mail.
pub(super) const ANN: &str = "ann@law.example";
/// The same person in a domain that is an alias of ours.
const ANN_ELSEWHERE: &str = "ann@kanzlei.example";
const OUTSIDER: &str = "eve@far.example";

pub(super) fn domain(address: Address) -> &'static str {
    match address {
        0..OWN => "law.example",
        OWN..8 => "b.example",
        _ => "c.example",
    }
}

pub(super) fn text(address: Address) -> String {
    format!("u{address}@{}", domain(address))
}

fn some(random: &mut impl Rng, share: f64) -> Addresses {
    (0..ADDRESSES).filter(|_| random.random_bool(share)).collect()
}

fn maybe(random: &mut impl Rng, share: f64) -> Option<Address> {
    random.random_bool(share).then(|| random.random_range(0..ADDRESSES))
}

/// A policy.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Rules {
    pub(super) has_directory: bool,
    /// Each alias leads to higher addresses, or to its own mailbox.
    pub(super) aliases: BTreeMap<Address, Addresses>,
    pub(super) require: Addresses,
    pub(super) prefer: Addresses,
    /// The addresses whose certificates the policy has.
    pub(super) keys: Addresses,
    pub(super) signs: bool,
    pub(super) forwards: bool,
    /// The addresses that rules name: one of Access, two of Flow and one of Content.
    pub(super) rejected: Option<Address>,
    pub(super) archive: Option<Address>,
    pub(super) moved: Option<Address>,
    pub(super) only_encrypted: Option<Address>,
}

impl Rules {
    pub(super) fn new(random: &mut impl Rng, has_directory: bool) -> Self {
        let mut aliases = BTreeMap::new();
        for alias in [0, 3, 4, 5] {
            let members: Addresses = some(random, 0.25).split_off(&alias);
            if random.random_bool(0.5) && members.iter().any(|member| *member != alias) {
                aliases.insert(alias, members);
            }
        }
        Self {
            has_directory,
            aliases,
            require: some(random, 0.15),
            prefer: some(random, 0.3),
            keys: some(random, 0.85),
            signs: random.random(),
            forwards: random.random(),
            rejected: maybe(random, 0.2),
            archive: maybe(random, 0.4),
            moved: maybe(random, 0.5),
            only_encrypted: maybe(random, 0.15),
        }
    }

    pub(super) fn members(&self, address: Address) -> Option<&'static [Address]> {
        let group = GROUPS.into_iter().find(|(group, _)| *group == address);
        group.filter(|_| self.has_directory).map(|(_, members)| members)
    }

    /// Returns every path from `address` to a mailbox. Without `asks_directory`, a path ends at a group.
    pub(super) fn paths(&self, address: Address, asks_directory: bool) -> Vec<Vec<Address>> {
        let next: Vec<_> = match (self.aliases.get(&address), self.members(address)) {
            (Some(members), _) => members.iter().copied().collect(),
            (None, Some(members)) if asks_directory => members.to_vec(),
            (None, _) => vec![address],
        };
        let rest = |next| if next == address { vec![Vec::new()] } else { self.paths(next, asks_directory) };
        let whole = |rest: Vec<_>| [vec![address], rest].concat();
        next.into_iter().flat_map(rest).map(whole).collect()
    }
}

/// A transaction.
#[derive(Debug, Clone)]
pub(super) struct Letter {
    pub(super) is_submission: bool,
    pub(super) sender: &'static str,
    pub(super) author: &'static str,
    /// The recipients, each with the ORCPT of an earlier hop or with none.
    pub(super) recipients: Vec<(Address, &'static str)>,
    /// The recipients that the header shows.
    pub(super) shown: Addresses,
}

impl Letter {
    pub(super) fn new(random: &mut impl Rng) -> Self {
        let mut all: Vec<_> = (0..ADDRESSES).collect();
        all.shuffle(random);
        all.truncate(random.random_range(1..=3));
        let orcpts = ["", "", "", "rfc822;x@far.example"];
        Self {
            is_submission: random.random_bool(0.85),
            sender: [ANN, ANN, ANN, ANN_ELSEWHERE, OUTSIDER, ""][random.random_range(0..6)],
            author: [ANN, ANN, ANN, OUTSIDER][random.random_range(0..4)],
            shown: all.iter().copied().filter(|_| random.random_bool(0.7)).collect(),
            recipients: all.into_iter().map(|a| (a, orcpts[random.random_range(0..4)])).collect(),
        }
    }

    /// Whether the submitter may only be passing on what somebody else has written.
    pub(super) fn is_forwarded(&self, rules: &Rules) -> bool {
        rules.forwards && [OUTSIDER, ""].contains(&self.sender)
    }

    /// Whether we may vouch for the author under these rules.
    pub(super) fn may_be_signed(&self, rules: &Rules) -> bool {
        self.is_submission && self.author == ANN && !self.is_forwarded(rules)
    }

    /// Whether the whole Protection document applies, and not only its `require`.
    pub(super) fn is_from_our_domain(&self) -> bool {
        self.is_submission && self.sender != ANN_ELSEWHERE
    }
}
