//! Generated mail passes acceptance and preparation, often with another policy for each. The model
//! judges the bytes that leave.
//!
//! `SEALANE_SEEDS` chooses the cases, as in `SEALANE_SEEDS=17..18`. `make promises` runs 200,000.
mod actions;
mod record;
mod settings;

use super::{
    model::{ADDRESSES, ANN, Address, Addresses, GROUPS, Letter, OWN, Rules, USERS, domain, text},
    *,
};
use rand::{Rng, SeedableRng, rngs::StdRng};
use sealane_content::{DecryptionKey, decrypt};
use sealane_dkim::{Algorithm, Key};
use sealane_policy::{Addressed, Explanation, Given, Question, explain_message};
use sealane_policy_check::PolicyKeys;
use sealane_wire::v1::document::Kind;
use std::{fmt::Debug, ops::Range};

const SEEDS: Range<u64> = 0..2000;
/// Rare cases. In the first, the document that preferred encryption for a null sender is removed. In the
/// others, the path of a copy tightens the plan of a mailbox that gets the message already.
const RARE_SEEDS: [u64; 6] = [2100, 60_318, 135_759, 154_433, 172_832, 180_560];
const TEXT: &str = "The offer is 9000.";

/// How a mailbox gets a message.
#[derive(Debug, Clone, PartialEq)]
struct Arrival {
    is_encrypted: bool,
    has_dkim: bool,
    has_smime_signature: bool,
    has_flow_route: bool,
    /// The host of the route, if any, and the limit of connections.
    way: (Option<String>, u32),
}

/// For each mailbox, its arrival or the reason why there is none.
type Fates = BTreeMap<Address, Result<Arrival, String>>;

fn list(addresses: impl IntoIterator<Item = Address>) -> String {
    format!("{:?}", Vec::from_iter(addresses.into_iter().map(text)))
}

fn mailbox(address: Address) -> Mailbox {
    Mailbox::parse(&text(address)).unwrap()
}

fn address(mailbox: &str) -> Address {
    (0..ADDRESSES).find(|a| text(*a) == mailbox).unwrap()
}

fn answer_of_directory(address: Address) -> DirectoryAnswer {
    let listing = match GROUPS.into_iter().find(|(group, _)| *group == address) {
        Some((_, members)) => Some((members.to_vec(), vec![mailbox(address)])),
        None => USERS.contains(&address).then(|| (vec![address], Vec::new())),
    };
    listing.map_or(DirectoryAnswer::Unknown, |(members, groups)| {
        DirectoryAnswer::Listed(Arc::new(Listing {
            mailboxes: members.into_iter().map(mailbox).collect(),
            groups,
            ..Listing::default()
        }))
    })
}

fn line(reply: &Reply) -> String {
    format!("{} {} {}", reply.code, reply.enhanced.unwrap(), reply.text)
}

/// A relay, and the keys of all addresses.
struct Site {
    relay: Relay,
    identities: Vec<(Identity, DecryptionKey)>,
    signer: Identity,
    dkim: v1::Document,
}

impl Site {
    async fn start() -> Self {
        let identity = |address| {
            let identity = Identity::new(&text(address));
            let key = DecryptionKey::from_pem(identity.certificate.as_bytes(), identity.key.as_bytes());
            (identity, key.unwrap())
        };
        let key = v1::DkimKey {
            selector: "s1".into(),
            private_key: Key::generate(Algorithm::Ed25519).unwrap().to_pem().unwrap(),
            ..Default::default()
        };
        let dkim =
            Kind::DkimKey(v1::DkimKeyDocument { name: "law.example".into(), keys: vec![key], ..Default::default() });
        Self {
            relay: Relay::start(|_| {}).await,
            identities: (0..ADDRESSES).map(identity).collect(),
            signer: Identity::new(ANN),
            dkim: v1::Document { kind: Some(dkim) },
        }
    }

    fn yaml(&self, rules: &Rules) -> String {
        let aliases = rules.aliases.iter().map(|(alias, to)| format!("u{alias}: {}", list(to.clone())));
        let certificates = rules.keys.iter().map(|a| &*self.identities[*a].0.certificate);
        let mut yaml = format!(
            "kind: Submitter\nname: alice\nnetworks: 192.0.2.1\nforwards: {}\n\
             senders: ['@law.example', '@kanzlei.example']\n---\n\
             kind: Directory\nname: corp\nurl: ldaps://127.0.0.1:1\nschema: openldap\nbase: dc=law\n---\n\
             kind: Domain\nname: kanzlei.example\naliasOf: law.example\n---\n\
             kind: Domain\nname: law.example\nrecipients: {}\naliases: {{ {} }}\n---\n\
             kind: Protection\nname: law.example\n\
             encrypt: {{ require: {}, prefer: {}, lookUp: false, certificates: {:?} }}\n",
            rules.forwards,
            if rules.has_directory { "{ directory: corp }" } else { "any" },
            aliases.collect::<Vec<_>>().join(", "),
            list(rules.require.clone()),
            // A document must ask for something.
            list(rules.prefer.iter().copied().chain([ADDRESSES])),
            certificates.chain([&*self.signer.certificate]).collect::<String>(),
        );
        if rules.signs {
            yaml += &self.signer.sign_field();
        }
        yaml += "---\nkind: Destination\nname: b.example\nroute: hub.example\nlimits: { connections: 3 }\n";
        let route = "route: new.example";
        for (kind, name, rule) in [
            ("Access", "no", rules.rejected.map(|a| format!("to: {}, then: reject", text(a)))),
            ("Flow", "archive", rules.archive.map(|a| format!("copyTo: {}", text(a)))),
            ("Flow", "moved", rules.moved.map(|a| format!("to: {}, {route}", text(a)))),
        ] {
            if let Some(rule) = rule {
                let rule = format!("{{ name: r, listener: [mx, submission], {rule} }}");
                yaml += &format!("---\nkind: {kind}\nname: {name}\nrules: [{rule}]\n");
            }
        }
        if let Some(to) = rules.only_encrypted.map(text) {
            yaml += &format!("---\nkind: Content\nname: sealed\nto: {to}\nencrypted: smime\n");
        }
        yaml
    }

    /// Builds the policy, and gives the relay the answers of its directory.
    fn policy(&self, rules: &Rules, revision: u64) -> Arc<PolicySnapshot> {
        self.policy_of(&self.yaml(rules), revision, 0..OWN)
    }

    /// Like [`Self::policy`], with a directory that answers only for these addresses.
    fn policy_of(&self, yaml: &str, revision: u64, answered: impl IntoIterator<Item = Address>) -> Arc<PolicySnapshot> {
        let documents = documents(yaml).into_iter().chain([self.dkim.clone()]);
        let policy = PolicySnapshot::new(revision, documents).unwrap();
        self.answer(&policy, answered);
        Arc::new(policy)
    }

    fn answer(&self, policy: &PolicySnapshot, addresses: impl IntoIterator<Item = Address>) {
        for address in addresses {
            let answer = answer_of_directory(address);
            let question = DirectoryQuestion { directory: "corp".into(), address: text(address) };
            self.relay.acceptor.directories.assume(policy, &question, &answer);
        }
    }

    async fn send(&self, letter: &Letter) -> Replies {
        let client = if letter.is_submission { accept::tests::submitter() } else { accept::tests::mx_client() };
        let recipients: Vec<_> = letter.recipients.iter().map(|(a, orcpt)| (text(*a), *orcpt)).collect();
        let shown: Vec<_> = letter.shown.iter().map(|a| text(*a)).collect();
        let author = letter.author;
        let shown = shown.join(", ");
        let content = format!("From: {author}\r\nTo: {shown}\r\nSubject: Offer\r\n\r\n{TEXT}\r\n");
        Box::pin(self.relay.send(client, letter.sender, &recipients, &content)).await
    }

    /// Delivers a message, and checks that each mailbox can read what it gets.
    async fn deliver(&self, queued: &Queued) -> (Fates, usize) {
        let (leaving, others) = self.relay.deliver(queued).await;
        let mut fates = Vec::new();
        for Leaving { part, content, way, handling, .. } in leaving {
            for (recipient, handling) in part.envelope.recipients.iter().zip(&handling) {
                let address = address(recipient.mailbox.as_given());
                let is_encrypted = !content.contains(TEXT);
                let mut read = content.clone();
                if is_encrypted {
                    let opened = decrypt(content.as_bytes(), Some(&self.identities[address].1), None);
                    read = String::from_utf8(opened.expect("its recipient can read it").1).unwrap();
                }
                assert!(read.contains(TEXT), "{read}");
                let statement = queued.statement(recipient.number, Some(handling));
                self.judge_record(address, (&content, &read), handling, &statement);
                let route = part.envelope.flow.as_ref().and_then(|f| f.route_of(recipient.number));
                let arrival = Arrival {
                    is_encrypted,
                    has_dkim: content.contains("DKIM-Signature:"),
                    has_smime_signature: read.contains("pkcs7-signature"),
                    has_flow_route: route.is_some(),
                    way: (way.route.as_ref().map(|route| route.host.clone()), way.limits.connections),
                };
                fates.push((recipient.number, address, Ok(arrival)));
            }
        }
        fates.extend(others.into_iter().map(|(to, o)| (o.number, address(&to), Err(o.reply.text))));
        let count = fates.len();
        // A mailbox that a copy reaches again is judged by its lowest number.
        fates.sort_by_key(|(number, ..)| std::cmp::Reverse(*number));
        (fates.into_iter().map(|(_, to, fate)| (to, fate)).collect(), count)
    }
}

/// One message, with the rules at its acceptance and at its delivery.
#[derive(Debug)]
struct Case {
    letter: Letter,
    before: Rules,
    after: Rules,
}

impl Case {
    fn new(seed: u64) -> Self {
        let random = &mut StdRng::seed_from_u64(seed);
        let has_directory = random.random();
        let before = Rules::new(random, has_directory);
        let after = if random.random() { before.clone() } else { Rules::new(random, has_directory) };
        let letter = Letter::new(random);
        Self { letter, before, after }
    }

    /// Checks all that `policy explain` says of the letter to its first recipient against what the relay does.
    async fn judge_explanation(&self, site: &Site, policy: &PolicySnapshot) {
        let to = self.letter.recipients[0].0;
        let letter = Letter { recipients: vec![(to, "")], shown: [to].into(), ..self.letter.clone() };
        let question = Question {
            from: ReversePath::parse(letter.sender).unwrap(),
            author: Mailbox::parse(letter.author).ok(),
            to: mailbox(to),
            client: letter.is_submission.then(|| [192, 0, 2, 1].into()),
            client_name: None,
            helo: String::new(),
            user: None,
            listener: None,
        };
        let explanation: Explanation = {
            let keys = PolicyKeys::at(sealane_runtime::world::now_ms() / 1000);
            let given = Given {
                recipients: (0..OWN).map(|address| (text(address), answer_of_directory(address))).collect(),
                meets_content_rules: Some(false),
                keys: Some(&keys),
                ..Given::default()
            };
            explain_message(policy, &question, &given)
        };
        assert_eq!(explanation.open_facts().next(), None);
        let replies = site.send(&letter).await;
        let early = replies.mail.iter().chain(replies.recipients.iter().flatten()).next();
        match (early, &replies.end) {
            (Some(reply), _) => return assert_eq!(explanation.refused, Some(line(reply))),
            // The relay's text also describes the content.
            (None, Some(reply)) => {
                return assert_eq!(
                    explanation.refused.as_ref().map(|own| &own[..9]),
                    Some(&line(reply)[..9]),
                    "{reply}\n{explanation}"
                );
            }
            (None, None) => assert_eq!(explanation.refused, None),
        }
        let queued = replies.queued.unwrap();
        let shown = explanation.deliveries.iter().filter(|d| d.copy.is_none());
        let envelope = queued.enqueue.envelope.as_ref().unwrap();
        let stored = (0..).zip(&envelope.recipients).filter(|(number, _)| !envelope.is_copy(*number));
        assert!(shown.clone().map(|d| &d.mailbox).eq(stored.map(|(_, r)| &r.mailbox)), "{explanation}");
        let (fates, _) = site.deliver(&queued).await;
        for delivery in shown {
            let address = address(&delivery.mailbox);
            let arrival = fates[&address].as_ref().unwrap();
            let owed = delivery.protection.as_ref();
            let host = delivery.next_hop.as_ref().map(|hop| hop.trim_end_matches(":25").to_owned());
            assert_eq!(arrival.way, (host, delivery.connections), "{explanation}");
            assert_eq!(arrival.has_smime_signature, owed.is_some_and(|owed| owed.signature), "{explanation}");
            // The mailboxes of one domain share their content, which is encrypted for all of them or for none.
            let is_alone = fates.keys().filter(|other| domain(**other) == domain(address)).count() == 1;
            let is_encrypted = match owed.map_or("never", |owed| owed.encryption) {
                "required" => true,
                _ if !is_alone => continue,
                encryption => encryption == "preferred" && self.before.keys.contains(&address),
            };
            assert_eq!(arrival.is_encrypted, is_encrypted, "u{address}: {explanation}");
        }
    }

    /// Whether a rule for the addresses `named` covers the submission on any of its `paths` to `mailbox`.
    fn is_named_by(&self, named: &Addresses, paths: &[Vec<Address>], mailbox: Address) -> bool {
        let paths = paths.iter().filter(|path| path.last() == Some(&mailbox));
        self.letter.is_submission && paths.flatten().any(|address| named.contains(address))
    }

    fn judge_fates(&self, replies: &Replies, fates: &Fates, count: usize) {
        let Self { letter, before, after } = self;
        let accepted = letter.recipients.iter().zip(&replies.recipients).filter(|(_, refusal)| refusal.is_none());
        let paths: Vec<_> = accepted.flat_map(|((to, _), _)| before.paths(*to, true)).collect();
        let ends = |paths: &[Vec<Address>]| Addresses::from_iter(paths.iter().flat_map(|p| p.last().copied()));
        let requested = ends(&paths);
        let copies = before.archive.iter().flat_map(|a| before.paths(*a, true));
        let all: Vec<_> = paths.iter().cloned().chain(copies).collect();
        let expected = ends(&all);
        assert_eq!(Addresses::from_iter(fates.keys().copied()), expected, "the mailboxes");
        let has_group = all[paths.len()..].iter().flatten().any(|a| before.members(*a).is_some());
        assert!(count == expected.len() || has_group, "a duplicate");

        let is_unchanged = before == after;
        for (&mailbox, fate) in fates {
            let is_copy = !requested.contains(&mailbox);
            let arrival = match fate {
                Ok(arrival) => arrival,
                Err(why) => {
                    assert!(is_copy || !is_unchanged, "u{mailbox} was promised: {why}");
                    continue;
                }
            };
            let is_required = self.is_named_by(&(&before.require | &after.require), &all, mailbox)
                || self.is_named_by(&Addresses::from_iter(before.only_encrypted), &paths, mailbox);
            assert!(arrival.is_encrypted || !is_required, "u{mailbox} is in clear");
            let is_alone = expected.iter().filter(|a| domain(**a) == domain(mailbox)).count() == 1;
            if is_alone && letter.is_from_our_domain() && after.keys.contains(&mailbox) {
                let is_preferred = self.is_named_by(&before.prefer, &all, mailbox);
                assert!(arrival.is_encrypted || !is_preferred, "u{mailbox} has a key");
            }
            assert!(letter.is_submission || !arrival.is_encrypted);

            let is_entitled = letter.may_be_signed(before) && letter.may_be_signed(after);
            assert_eq!(arrival.has_dkim, is_entitled, "DKIM for u{mailbox}");
            assert!(is_entitled || !arrival.has_smime_signature, "u{mailbox} gets a signature");
            if is_entitled && before.signs && letter.sender == ANN && !is_copy {
                assert!(arrival.has_smime_signature, "u{mailbox} lacks its signature");
            }
            let is_moved = before.moved == Some(mailbox);
            assert_eq!(arrival.has_flow_route, is_moved, "the route of u{mailbox}");
        }
    }

    /// Checks that a bounce to the first recipient would reach its mailboxes, each by its route.
    async fn judge_bounce(&self, site: &Site, policy: &PolicySnapshot, queued: &Queued) {
        let (to, _) = self.letter.recipients[0];
        let mut envelope = v1::Envelope::default();
        envelope.recipients.push(v1::Recipient { mailbox: text(to), ..Default::default() });
        policy.plan_own_mail(&mut envelope, Addressed::Named);
        let mut bounce = queued.clone();
        bounce.enqueue.envelope = Some(envelope);
        bounce.enqueue.entry = Some(v1::EntryRecord::default());
        let (fates, _) = site.deliver(&bounce).await;
        let routed = |(to, fate): (_, Result<Arrival, _>)| (to, fate.unwrap().has_flow_route);
        let found: BTreeMap<_, _> = fates.into_iter().map(routed).collect();
        let mailboxes = self.after.paths(to, true).into_iter().flat_map(|mut path| path.pop());
        let expected = mailboxes.map(|to| (to, self.after.moved == Some(to)));
        assert_eq!(found, expected.collect(), "the bounce");
    }
}

/// Prints the case if a test panics while this lives.
struct Report<'a, C: Debug>(u64, &'a C);

impl<C: Debug> Drop for Report<'_, C> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let Self(seed, case) = *self;
            eprintln!("{case:?}\nreplay with SEALANE_SEEDS={seed}..{}", seed + 1);
        }
    }
}

fn seeds() -> Range<u64> {
    let Ok(range) = std::env::var("SEALANE_SEEDS") else {
        return SEEDS;
    };
    let (first, end) = range.split_once("..").expect("SEALANE_SEEDS is FIRST..END");
    first.parse().unwrap()..end.parse().unwrap()
}

#[tokio::test]
async fn generated_mail_leaves_as_the_policy_of_its_acceptance_promised() {
    let site = Site::start().await;
    let mut accepted = 0;
    let mut encrypted = 0;
    let mut waiting = 0;
    let mut compared = 0;
    for seed in seeds().chain(RARE_SEEDS.into_iter().filter(|_| seeds() == SEEDS)) {
        let case = Case::new(seed);
        let _report = Report(seed, &case);
        let before = site.policy(&case.before, 3 * seed + 1);
        let mut reversed = case.letter.clone();
        reversed.recipients.reverse();
        site.relay.apply(&before);
        let replies = site.send(&case.letter).await;
        let mut other = site.send(&reversed).await;
        case.judge_explanation(&site, &before).await;
        other.recipients.reverse();
        assert_eq!(replies.recipients, other.recipients);
        assert_eq!(replies.queued.is_some(), other.queued.is_some(), "the order decides");
        let Some((queued, other)) = replies.queued.as_ref().zip(other.queued) else {
            continue;
        };

        let after = if case.before == case.after { before } else { site.policy(&case.after, 3 * seed + 2) };
        site.relay.apply(&after);
        let (fates, count) = site.deliver(queued).await;
        case.judge_fates(&replies, &fates, count);
        let without_reasons = |fates: &Fates| Vec::from_iter(fates.iter().map(|(to, fate)| (*to, fate.clone().ok())));
        let (other, _) = site.deliver(&other).await;
        assert_eq!(without_reasons(&fates), without_reasons(&other), "the order decides");
        case.judge_bounce(&site, &after, queued).await;
        compared += usize::from(case.judge_action(&site, seed, &replies, &fates, &after).await);
        accepted += 1;
        encrypted += usize::from(fates.values().flatten().any(|a| a.is_encrypted));
        waiting += usize::from(fates.values().any(Result::is_err));
    }
    println!("{accepted} accepted, {encrypted} encrypted, {waiting} not sent to all, {compared} with a further action");
    if seeds() == SEEDS {
        assert!(accepted > 1000 && encrypted > 300 && waiting > 50 && compared > 300);
    }
}
