//! Decides which recipients in one domain can share a content, and which pick the message up.
//!
//! | a content of their own | because |
//! |---|---|
//! | those who are excepted, or for whom the relay decrypts | they need no key, whatever the others need |
//! | those with another format | they may be unable to read that of the others |
//! | each blind copy that is encrypted | an encrypted message names the keys of all who can read it |
//! | with `separately` or `neverDowngrade`, those with each kind of key | one without it would leave all in clear, or have all refused |
use super::{
    Formats, Message, Reader,
    table::{self, Decision, EncryptionFacts, Need},
};
use crate::Encryption;
use std::collections::{BTreeMap, BTreeSet};

/// Recipients who share a content, with those who pick it up because they could not read that content.
type Part<'r, 'o> = Vec<&'r Reader<'o>>;

fn grouped<'r, 'o, K: Ord>(readers: &[&'r Reader<'o>], key: impl Fn(&Reader<'_>) -> K) -> Vec<Part<'r, 'o>> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for reader in readers {
        groups.entry(key(reader)).or_default().push(*reader);
    }
    groups.into_values().collect()
}

fn is_required(reader: &Reader<'_>) -> bool {
    reader.encryption() == Encryption::Required
}

fn is_encrypted_for(reader: &Reader<'_>) -> bool {
    reader.encryption() != Encryption::Never && (reader.owed.had_key || reader.key.formats() != Formats::NONE)
}

/// Gives each recipient of an encrypted blind copy a part of its own. The remaining blind copies are also set apart if
/// they alone would leave the others in clear.
fn apart_from_blind_copies<'r, 'o>(readers: Part<'r, 'o>) -> Vec<Part<'r, 'o>> {
    let (apart, others): (Vec<_>, Vec<_>) = readers.into_iter().partition(|r| !r.is_shown && is_encrypted_for(r));
    // Acceptance stores as required what a Content rule has relied on. Delivery must still split alike.
    let is_only_preferred = others.iter().any(|r| is_encrypted_for(r))
        && others.iter().all(|r| !is_required(r) || r.owed.is_required_by_plan_only);
    let (shared, in_clear) = others.into_iter().partition(|r| !is_only_preferred || r.is_shown);
    let parts = [shared, in_clear].into_iter().chain(apart.into_iter().map(|r| vec![r]));
    parts.filter(|part: &Vec<_>| !part.is_empty()).collect()
}

impl Message<'_> {
    /// Whether [`Self::parts`] can return several, for any content and any header.
    pub fn may_have_parts(&self, readers: &[&Reader<'_>]) -> bool {
        let stands_apart = |r: &&Reader<'_>| is_encrypted_for(r) || self.would_be_downgraded(r);
        readers.len() > 1 && (self.by_form(readers).len() > 1 || readers.iter().any(stands_apart))
    }

    /// Splits the recipients in one domain into those who can share a content.
    pub fn parts<'r, 'o>(&self, readers: &[&'r Reader<'o>]) -> Vec<Part<'r, 'o>> {
        if self.content.arrival.is_encrypted() {
            return vec![readers.to_vec()];
        }
        let parts = self.by_form(readers).into_iter().flat_map(apart_from_blind_copies);
        parts.flat_map(|part| self.by_kind_of_key(part)).collect()
    }

    /// Divides a part into the recipients who pick the message up, and those to whom it is sent.
    pub fn pickups<'r, 'o>(&self, part: &[&'r Reader<'o>]) -> (Part<'r, 'o>, Part<'r, 'o>) {
        let picks_up = |reader: &Reader<'_>, need: Option<Need>| {
            let own = self.encryption_facts(&[reader], Formats::NONE);
            let is_too_large = reader.owed.is_too_large && self.may_pick_up(reader);
            match table::encryption(EncryptionFacts { need: need.unwrap_or(own.need), ..own }) {
                Decision::PickUp => true,
                Decision::Encrypt(_) => is_too_large,
                // The link needs no key, so nothing has to wait for one.
                Decision::Defer(_) | Decision::Refuse(_) => is_too_large && self.needs_key(reader),
                Decision::AlreadyEncrypted | Decision::InClear(_) => false,
            }
        };
        // If the content has to be encrypted for one who gets it, nobody without a key could read it.
        let is_encrypted = part.iter().any(|r| is_required(r) && !picks_up(r, None));
        part.iter().partition(|r| picks_up(r, is_encrypted.then_some(Need::Required)))
    }

    fn by_form<'r, 'o>(&self, readers: &[&'r Reader<'o>]) -> Vec<Part<'r, 'o>> {
        grouped(readers, |r| (r.exception().is_some(), self.policy.format_choices(r.owed, r.address)))
    }

    /// Required encryption that serves the whole part is not split, since it also covers those who were owed less.
    fn by_kind_of_key<'r, 'o>(&self, part: Part<'r, 'o>) -> Vec<Part<'r, 'o>> {
        let documents: BTreeSet<_> = part.iter().flat_map(|r| &r.owed.documents).collect();
        let mut rules = documents.into_iter().filter_map(|name| self.policy.protections().of(name));
        if !rules.any(|rule| rule.document().separately || rule.document().never_downgrade) {
            return vec![part];
        }
        let (pickups, sent) = self.pickups(&part);
        let is_served = matches!(table::encryption(self.encryption_facts(&sent, Formats::NONE)), Decision::Encrypt(_));
        if part.iter().any(|r| is_required(r)) && is_served {
            return vec![part];
        }
        let mut parts = grouped(&sent, |r| {
            let kind = self.usable_formats(r).best().filter(|_| r.encryption() != Encryption::Never);
            (kind, kind.is_none() && self.needs_key(r))
        });
        match parts.iter_mut().find(|part| part.iter().any(|r| is_required(r))) {
            Some(encrypted) => encrypted.extend(pickups),
            None => parts.extend(Some(pickups).filter(|pickups| !pickups.is_empty())),
        }
        parts
    }
}
