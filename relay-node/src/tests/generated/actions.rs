//! A further action of a rule, or a directory that fails, takes protection from nobody (INV-17).
use super::*;

/// What is different at the second acceptance of a letter.
#[derive(Debug, Clone, PartialEq)]
enum Difference {
    /// `rewriteFrom` names a domain that requires encryption for these addresses, and has their keys.
    NewSender(Addresses),
    Copy(Address),
    Route(Address),
    /// The directory does not answer for its groups.
    NoDirectory,
}

impl Site {
    fn with_difference(&self, rules: &Rules, difference: &Difference, revision: u64) -> Arc<PolicySnapshot> {
        let mut yaml = self.yaml(rules);
        let action = match difference {
            Difference::NewSender(required) => {
                let keys = required.iter().map(|a| &*self.identities[*a].0.certificate);
                yaml += &format!(
                    "---\nkind: Protection\nname: host.example\nencrypt: {{ require: {}, certificates: {:?} }}\n",
                    list(required.iter().copied().chain([ADDRESSES])),
                    keys.collect::<String>()
                );
                "rewriteFrom: it@host.example".to_owned()
            }
            Difference::Copy(to) => format!("copyTo: {}", text(*to)),
            Difference::Route(to) => format!("to: {}, route: further.example", text(*to)),
            Difference::NoDirectory => {
                // Another base gets a cache of its own.
                let yaml = yaml.replace("dc=law", &format!("dc=down{revision}"));
                let is_user = |address: &Address| GROUPS.iter().all(|(group, _)| group != address);
                return self.policy_of(&yaml, revision, (0..OWN).filter(is_user));
            }
        };
        yaml += &format!("---\nkind: Flow\nname: further\nrules: [{{ name: r, listener: submission, {action} }}]\n");
        self.policy_of(&yaml, revision, 0..OWN)
    }
}

impl Case {
    fn difference(&self, seed: u64) -> Difference {
        let random = &mut StdRng::seed_from_u64(!seed);
        let mut copies = self.before.archive.iter().flat_map(|a| self.before.paths(*a, true)).flatten();
        let has_group = copies.any(|address| self.before.members(address).is_some());
        match random.random_range(0..4) {
            0 | 1 if has_group => Difference::NoDirectory,
            0 => Difference::Copy(random.random_range(0..ADDRESSES)),
            1 => Difference::Route(random.random_range(0..ADDRESSES)),
            _ => Difference::NewSender((0..ADDRESSES).filter(|_| random.random_bool(0.3)).collect()),
        }
    }

    /// Submits the letter again with one difference, and compares what arrives with `fates`. Returns whether
    /// there was anything to compare.
    pub(super) async fn judge_action(
        &self,
        site: &Site,
        seed: u64,
        replies: &Replies,
        fates: &Fates,
        after: &Arc<PolicySnapshot>,
    ) -> bool {
        let is_protected =
            |fate: &Result<Arrival, _>| !fate.as_ref().is_ok_and(|a| !a.is_encrypted && !a.has_smime_signature);
        if !fates.values().any(is_protected) {
            return false;
        }
        let difference = self.difference(seed);
        site.relay.apply(&site.with_difference(&self.before, &difference, 3 * seed + 3));
        let again = site.send(&self.letter).await;
        let Some(queued) = again.queued.filter(|_| again.recipients == replies.recipients) else {
            return false;
        };
        site.relay.apply(after);
        site.answer(after, 0..OWN);
        let (changed, _) = site.deliver(&queued).await;

        let accepted = self.letter.recipients.iter().zip(&replies.recipients).filter(|(_, refusal)| refusal.is_none());
        let mut paths: Vec<_> = accepted.flat_map(|((to, _), _)| self.before.paths(*to, true)).collect();
        let requested = Addresses::from_iter(paths.iter().flat_map(|path| path.last().copied()));
        let copies = self.before.archive.iter().flat_map(|a| self.before.paths(*a, true));
        // The sender's own recipients outside the directory's domain do not wait for it to say who else gets the
        // message. All others take the paths that still exist when it answers.
        let later: Vec<_> = self.before.archive.iter().flat_map(|a| self.after.paths(*a, true)).collect();
        let is_known = |path: &Vec<_>| {
            let mailbox = path.last().unwrap();
            let has_left = requested.contains(mailbox) && *mailbox >= OWN;
            difference != Difference::NoDirectory || (!has_left && later.contains(path))
        };
        paths.extend(copies.filter(is_known));
        for (&mailbox, fate) in fates {
            // A copy that is resolved late follows the aliases of that time.
            assert!(changed.contains_key(&mailbox) || difference == Difference::NoDirectory);
            let Some(Ok(now)) = changed.get(&mailbox) else {
                continue;
            };
            // Otherwise it may have been encrypted only because it shared its content with somebody.
            let is_alone = changed.keys().filter(|a| domain(**a) == domain(mailbox)).count() == 1;
            let is_owed = self.is_named_by(&(&self.before.require | &self.after.require), &paths, mailbox)
                || (is_alone
                    && self.letter.is_from_our_domain()
                    && self.is_named_by(&(&self.before.prefer | &self.after.prefer), &paths, mailbox)
                    && fate.as_ref().is_ok_and(|then| then.is_encrypted));
            assert!(now.is_encrypted || !is_owed, "u{mailbox} is in clear with {difference:?}");
            let was_signed = self.before.signs
                && self.letter.sender == ANN
                && fate.as_ref().is_ok_and(|then| then.has_smime_signature);
            assert!(now.has_smime_signature || !was_signed, "u{mailbox} is unsigned with {difference:?}");
        }
        true
    }
}
