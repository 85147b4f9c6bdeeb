//! Generated aliases, rules and changes of the policy, judged by a model that follows every path.
use super::*;
use std::collections::BTreeMap;

const CASES: u64 = 2000;
/// Addresses below this number are in law.example, and may be aliases. The others are outside.
const OWN: usize = 6;
const ADDRESSES: usize = 10;

/// A SplitMix64 generator.
struct Random(u64);

impl Random {
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let z = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        usize::try_from((z ^ (z >> 31)) >> 40).unwrap() % end
    }

    /// Returns one to `max` addresses.
    fn addresses(&mut self, max: usize) -> Vec<usize> {
        (0..=self.below(max)).map(|_| self.below(ADDRESSES)).collect()
    }
}

fn text(address: usize) -> String {
    format!("u{address}@{}.example", if address < OWN { "law" } else { "b" })
}

#[derive(Debug)]
struct Model {
    aliases: BTreeMap<usize, Vec<usize>>,
    require: Vec<usize>,
    prefer: Vec<usize>,
}

impl Model {
    fn new(random: &mut Random) -> Self {
        let aliases = (0..=random.below(OWN)).map(|_| (random.below(OWN), random.addresses(3)));
        Self { aliases: aliases.collect(), require: random.addresses(2), prefer: random.addresses(2) }
    }

    fn policy(&self) -> PolicySnapshot {
        let list = |all: &[usize]| all.iter().map(|a| text(*a)).collect::<Vec<_>>().join(", ");
        let aliases = self.aliases.iter().map(|(a, to)| format!("u{a}: [{}]", list(to)));
        let aliases = format!("aliases: {{ {} }}", aliases.collect::<Vec<_>>().join(", "));
        let require = list(&self.require);
        let prefer = list(&self.prefer);
        law(&aliases, &format!("require: [{require}], prefer: [{prefer}]"))
    }

    fn setting(&self, address: usize) -> Encryption {
        match (self.require.contains(&address), self.prefer.contains(&address)) {
            (true, _) => Encryption::Required,
            (_, true) => Encryption::Preferred,
            _ => Encryption::Never,
        }
    }

    /// Returns the strictest setting of any address that lies between one of `named` and `mailbox`.
    fn owed(&self, named: &[usize], mailbox: usize) -> Encryption {
        let is_between = |a: &usize| named.iter().any(|n| self.leads(*n, *a, OWN)) && self.leads(*a, mailbox, OWN);
        let between = (0..ADDRESSES).filter(is_between).chain([mailbox]);
        between.map(|address| self.setting(address)).max().unwrap()
    }

    fn leads(&self, from: usize, to: usize, steps: usize) -> bool {
        let mut members = self.aliases.get(&from).into_iter().flatten();
        from == to || (steps > 0 && members.any(|member| self.leads(*member, to, steps - 1)))
    }
}

#[test]
fn generated_mail_is_owed_what_any_path_and_either_policy_asks_for() {
    for seed in 0..CASES {
        let random = &mut Random(seed);
        let before = Model::new(random);
        let after = Model::new(random);
        let policy = before.policy();
        let named = random.addresses(3);
        let expanded: Vec<_> =
            named.iter().flat_map(|a| policy.domains().mailboxes(&mailbox(&text(*a))).unwrap()).collect();
        let mailboxes = (0..ADDRESSES).filter(|a| expanded.contains(&mailbox(&text(*a))));
        let mailboxes: Vec<_> = mailboxes.collect();
        // An earlier hop has sent an ORCPT that says nothing.
        let recipient = |(n, a): (u32, &usize)| FinalRecipient::new(n, mailbox(&text(*a)), "rfc822;x@c.example");
        let recipients: Vec<_> = (0..).zip(&mailboxes).map(recipient).collect();
        let base = v1::DeliveryPlan { named: named.iter().map(|a| text(*a)).collect(), ..Default::default() };
        let sender = path("ann@law.example");
        let mut mail = Mail::new("app", &sender, recipients.clone());
        mail.stored = Some(&base);
        let owed: Vec<_> = mailboxes.iter().map(|m| before.owed(&named, *m)).collect();
        let case = format!("seed {seed}: {named:?} {before:?} {after:?}");
        assert_eq!(encryption(&policy, &mail), owed, "{case}");

        let record = stored(&policy, &mail);
        let later = after.policy();
        for ((recipient, address), owed) in recipients.into_iter().zip(mailboxes).zip(owed) {
            let mut leased = Mail::new("app", &sender, vec![recipient]);
            leased.stored = Some(&record);
            let expected = owed.max(after.owed(&named, address));
            assert_eq!(encryption(&later, &leased), [expected], "{case}: {address}");
        }
    }
}
