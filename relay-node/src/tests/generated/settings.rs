//! Generated mail under policies with every setting, from which a document may be removed while it waits. Where the
//! model of the parent module follows addresses, this one follows keys, requests and contents.
mod policy;

use super::{TEXT, line, seeds};
use crate::{accept, tests::*};
use policy::{ANN, ANN_ELSEWHERE, BOB, Generator, Keys, PARTNERS, TEAM};
use rand::{
    Rng, SeedableRng,
    rngs::StdRng,
    seq::{IndexedRandom, IteratorRandom},
};
use sealane_content::{ContentFormat, DecryptionKey, OpenpgpKey, decrypt, is_signed};
use sealane_policy::{Given, Leaving as Predicted, Limits, Question, complete_address_secrets, explain_message};
use sealane_policy_check::PolicyKeys;
use serde_json::Value;

/// Stands for the reply address at which Ann answers the first partner.
const REPLY: &str = "reply";
const BLIND: &str = "blind@c.example";

#[derive(Debug, Clone, Copy, PartialEq)]
enum Form {
    Plain,
    Invitation,
    AutomaticReply,
    /// A line that is no field stands above Subject and Bcc.
    BrokenHeader,
    /// The author has encrypted another text.
    Encrypted,
    /// The text stands behind signed ciphertext.
    TextBehindCiphertext,
}

#[derive(Debug, Clone)]
struct Letter {
    sender: &'static str,
    recipients: Vec<&'static str>,
    subject: String,
    /// Whether the subject is an encoded-word without padding.
    is_encoded: bool,
    form: Form,
}

impl Letter {
    fn new(random: &mut StdRng) -> Self {
        use Form::{AutomaticReply, BrokenHeader, Encrypted, Invitation, Plain, TextBehindCiphertext};
        let count = random.random_range(1..=3);
        let tags = [("[secure]", 0.35), ("[try]", 0.2), ("[sign]", 0.15)].into_iter();
        let forms = [Invitation, AutomaticReply, BrokenHeader, Encrypted, TextBehindCiphertext];
        Self {
            sender: [ANN, ANN, ANN_ELSEWHERE, "kim@kanzlei.example"].choose(random).unwrap(),
            recipients: PARTNERS.into_iter().chain([BOB, TEAM, REPLY]).choose_multiple(random, count),
            subject: tags.filter(|(_, share)| random.random_bool(*share)).map(|(tag, _)| tag).collect(),
            is_encoded: random.random_bool(0.1),
            form: if random.random_bool(0.6) { Plain } else { *forms.choose(random).unwrap() },
        }
    }

    /// Returns the fields that say what kind of message it is.
    fn fields(&self) -> Vec<(&str, String)> {
        let encoded = format!("=?utf-8?B?{}?=", data_encoding::BASE64_NOPAD.encode(self.subject.as_bytes()));
        let subject = if self.is_encoded { encoded } else { self.subject.clone() };
        let kind = match self.form {
            Form::Invitation => Some(("Content-Type", "text/calendar; method=REQUEST")),
            Form::AutomaticReply => Some(("Auto-Submitted", "auto-replied")),
            _ => None,
        };
        [("Subject", subject)].into_iter().chain(kind.map(|(name, value)| (name, value.to_owned()))).collect()
    }
}

/// What becomes of a message for one mailbox.
#[derive(Debug, Clone, PartialEq)]
enum Fate {
    Sent(Sent),
    PickedUp,
    Stopped,
}

#[derive(Debug, Clone, PartialEq)]
struct Sent {
    is_readable: bool,
    is_encrypted_by_relay: bool,
    is_signed: bool,
    /// The first host or socket of the route, and the limits there.
    way: (Option<String>, Limits),
}

type Fates = BTreeMap<String, Fate>;

struct Site {
    relay: Relay,
    keys: Keys,
    readers: BTreeMap<&'static str, (Option<DecryptionKey>, Option<OpenpgpKey>)>,
    reply_address: String,
    /// An entity that Ann has encrypted, and the same with her signature around it.
    ciphertexts: (String, String),
}

fn wire(all: &[Value]) -> Vec<v1::Document> {
    let mut all = documents(&Vec::from_iter(all.iter().map(Value::to_string)).join("\n---\n"));
    complete_address_secrets(&mut all, &[], || [7; 32]);
    all
}

fn strictest(all: &[Limits]) -> Limits {
    Limits {
        connections: all.iter().map(|limits| limits.connections).min().unwrap(),
        messages_per_connection: all.iter().map(|limits| limits.messages_per_connection).min().unwrap(),
        messages_per_minute: all.iter().filter_map(|limits| limits.messages_per_minute).min(),
        connections_per_minute: all.iter().filter_map(|limits| limits.connections_per_minute).min(),
    }
}

impl Site {
    async fn start() -> Self {
        let keys = Keys::new();
        let reader = |owner: &'static str| {
            let smime = keys
                .smime
                .get(owner)
                .map(|own| DecryptionKey::from_pem(own.certificate.as_bytes(), own.key.as_bytes()));
            let openpgp = keys.openpgp.get(owner).map(|(_, secret)| OpenpgpKey::read(secret.as_bytes()));
            (owner, (smime.map(Result::unwrap), openpgp.map(Result::unwrap)))
        };
        let mut answering = documents(
            "kind: Domain\nname: law.example\n---\nkind: Protection\nname: law.example\n\
             encrypt: { otherwise: pickup }\npickup: { answers: true, replyDomain: secure.law.example }",
        );
        complete_address_secrets(&mut answering, &[], || [7; 32]);
        let [ann, partner] = [ANN, PARTNERS[0]].map(|address| Mailbox::parse(address).unwrap());
        let reply = PolicySnapshot::new(0, answering).unwrap().reply_address(&ann, &partner).unwrap();
        let judges = judges::Judges::new();
        let encrypted = judges.encrypt("\r\nhidden\r\n", &[&keys.smime[PARTNERS[0]]]);
        Self {
            relay: Relay::start(|_| {}).await,
            readers: PARTNERS.into_iter().chain([BOB]).map(reader).collect(),
            reply_address: reply.reply_to.to_string(),
            ciphertexts: (encrypted.clone(), judges.sign(&encrypted, &keys.smime[ANN], "")),
            keys,
        }
    }

    fn address<'a>(&'a self, recipient: &'a str) -> &'a str {
        if recipient == REPLY { &self.reply_address } else { recipient }
    }

    async fn send(&self, letter: &Letter) -> Replies {
        let recipients: Vec<_> = letter.recipients.iter().map(|to| (self.address(to).to_owned(), "")).collect();
        // A mail program shows the reply address, and the relay puts the partner behind it.
        let shown = letter.recipients.iter().map(|to| if *to == REPLY { PARTNERS[0] } else { to });
        let mut content = format!("From: {}\r\nTo: {}\r\n", letter.sender, Vec::from_iter(shown).join(", "));
        if letter.form == Form::BrokenHeader {
            content += "Cc: x@c.example,\r\ny@c.example\r\n";
        }
        content.extend(letter.fields().into_iter().map(|(name, value)| [name, ": ", &value, "\r\n"].concat()));
        content += &match letter.form {
            Form::Encrypted => self.ciphertexts.0.clone(),
            Form::TextBehindCiphertext => format!("{}{TEXT}\r\n", self.ciphertexts.1),
            Form::BrokenHeader if letter.subject.is_empty() => format!("Bcc: {BLIND}\r\n\r\n{TEXT}\r\n"),
            _ => format!("\r\n{TEXT}\r\n"),
        };
        Box::pin(self.relay.send(accept::tests::submitter(), letter.sender, &recipients, &content)).await
    }

    /// Delivers a message, and compares what each mailbox can read with the record and with our own fields.
    async fn deliver(&self, queued: &Queued) -> Fates {
        let (leaving, others) = self.relay.deliver(queued).await;
        let mut fates = Fates::new();
        for Leaving { part, content, way, limits, handling } in leaving {
            assert!(!content.contains(BLIND) && !content.contains("the relay encrypts it"), "{content}");
            for (recipient, record) in part.envelope.recipients.iter().zip(handling) {
                let (smime, openpgp) = &self.readers[recipient.mailbox.as_given()];
                let opened =
                    record.encryption.as_ref().map(|_| decrypt(content.as_bytes(), smime.as_ref(), openpgp.as_ref()));
                let (format, read) = opened.map(|opened| opened.expect("its recipient can read it")).unzip();
                let read = read.map_or_else(|| content.clone(), |read| String::from_utf8(read).unwrap());
                let is_signed = is_signed(read.as_bytes());
                assert!(is_signed || (record.signature.is_none() && !content.contains("smime=pass")), "{content}");
                if let Some(format) = format.filter(|_| record.signature.is_some()) {
                    assert_eq!(read.contains("pgp-signature"), format == ContentFormat::Openpgp, "{read}");
                }
                let host = way.route.as_ref().map(|route| format!("{}{}", route.host, route.socket));
                let sent = Sent {
                    is_readable: content.contains(TEXT),
                    is_encrypted_by_relay: format.is_some(),
                    is_signed,
                    way: (host, strictest(&limits)),
                };
                fates.insert(recipient.mailbox.to_string(), Fate::Sent(sent));
            }
        }
        for (mailbox, outcome) in others {
            fates.insert(
                mailbox,
                if outcome.reply.text.starts_with("pick-up") { Fate::PickedUp } else { Fate::Stopped },
            );
        }
        fates
    }

    /// Sends and delivers under the present policy. Returns `None` if any part of the letter is refused.
    async fn fates(&self, letter: &Letter) -> Option<Fates> {
        let replies = self.send(letter).await;
        let queued = replies.queued.filter(|_| replies.recipients.iter().all(Option::is_none))?;
        Some(self.deliver(&queued).await)
    }

    /// Compares what `policy explain` says of the letter to its first recipient with what the relay does. Expectations
    /// and the dry run read the same explanation.
    async fn judge_prediction(&self, policy: &PolicySnapshot, letter: &Letter) {
        let letter = Letter { recipients: letter.recipients[..1].to_vec(), ..letter.clone() };
        let to = letter.recipients[0];
        // An explanation knows only the header, and cannot verify the code in a reply address.
        if !matches!(letter.form, Form::Plain | Form::Invitation | Form::AutomaticReply)
            || (to == REPLY && !letter.sender.starts_with("ann@"))
        {
            return;
        }
        let replies = self.send(&letter).await;
        let question = Question {
            from: ReversePath::parse(letter.sender).unwrap(),
            author: Mailbox::parse(letter.sender).ok(),
            to: Mailbox::parse(self.address(to)).unwrap(),
            client: Some([192, 0, 2, 1].into()),
            client_name: None,
            helo: "client.example".to_owned(),
            user: None,
            listener: None,
        };
        let explanation = {
            let keys = PolicyKeys::at(sealane_runtime::world::now_ms() / 1000);
            let mut given = Given {
                is_header_complete: true,
                has_published_key: Some(false),
                meets_content_rules: Some(false),
                keys: Some(&keys),
                ..Given::default()
            };
            letter
                .fields()
                .into_iter()
                .for_each(|(name, value)| given.message.add_encoded_field(name, value.as_bytes()));
            explain_message(policy, &question, &given)
        };
        let refusal = replies.recipients.iter().flatten().chain(&replies.end).next().map(line);
        // The relay's text for a Content rule also describes the content.
        let comparable = |text: &str| text.split(" with S/MIME").next().unwrap().to_owned();
        assert_eq!(explanation.refused, refusal.as_deref().map(comparable), "{explanation}");
        let Some(queued) = replies.queued else { return };
        assert_eq!(
            explanation.held.is_some(),
            queued.enqueue.entry.as_ref().is_some_and(|entry| !entry.hold.is_empty())
        );
        let fates = self.deliver(&queued).await;
        assert_eq!(fates.len(), explanation.deliveries.len(), "{explanation}");
        for delivery in &explanation.deliveries {
            let is_signed = delivery.protection.as_ref().is_some_and(|owed| owed.signature);
            let leaves = delivery.leaves.unwrap_or(Predicted::InClear);
            let limits = Limits {
                connections: delivery.connections,
                messages_per_connection: delivery.messages_per_connection,
                messages_per_minute: delivery.messages_per_minute,
                connections_per_minute: delivery.connections_per_minute,
            };
            let host =
                delivery.next_hop.as_ref().map(|hop| hop.trim_start_matches("unix:").split(':').take(1).collect());
            let predicted = match leaves {
                Predicted::Encrypted | Predicted::InClear => Fate::Sent(Sent {
                    is_readable: leaves == Predicted::InClear,
                    is_encrypted_by_relay: leaves == Predicted::Encrypted,
                    is_signed,
                    way: (host, limits),
                }),
                Predicted::PickedUp => Fate::PickedUp,
                Predicted::Never => Fate::Stopped,
                Predicted::Unknown => panic!("every key is known: {explanation}"),
            };
            assert_eq!(fates[&delivery.mailbox], predicted, "{explanation}");
        }
    }
}

/// One message, the policy at its acceptance, and what happens while it waits.
#[derive(Debug)]
struct Case {
    letter: Letter,
    documents: Vec<Value>,
    removed: Option<usize>,
    is_unprotected: bool,
}

impl Case {
    fn document(&self, kind: &str, name: &str) -> Option<(usize, &Value)> {
        self.documents.iter().enumerate().find(|(_, document)| document["kind"] == kind && document["name"] == name)
    }

    /// Whether the manual promises that `mailbox` cannot read the text without a key. `named` are the accepted recipients,
    /// for all of whom the mailbox stands if the message `is_redirected`.
    fn has_to_be_encrypted(&self, named: &[&str], mailbox: &str, is_redirected: bool) -> bool {
        let (index, protection) = self.document("Protection", "law.example").unwrap_or((usize::MAX, &Value::Null));
        let lists = |field: &str, address: &str| {
            protection["encrypt"][field].as_array().is_some_and(|all| all.contains(&address.into()))
        };
        let is_in_team = named.contains(&TEAM) && PARTNERS[..3].contains(&mailbox);
        let is_asked = self.letter.subject.contains("[secure]") || named.contains(&REPLY);
        let is_inherited = is_redirected && named.iter().any(|to| lists("require", to));
        let is_listed = (lists("require", mailbox) || (is_in_team && lists("require", TEAM)) || is_inherited)
            && !lists("except", mailbox);
        let is_lifted = self.is_unprotected
            && self.removed.is_some_and(|removed| removed == index || self.documents[removed]["kind"] == "Domain");
        let is_sealed = mailbox == PARTNERS[0]
            && (is_in_team || named.contains(&mailbox))
            && self.document("Content", "sealed").is_some()
            && !self.is_unprotected;
        if mailbox == BOB && (lists("except", BOB) || protection["decrypt"] == true) {
            return false;
        }
        is_asked || (is_listed && !is_lifted) || is_sealed
    }

    fn judge(&self, replies: &Replies, fates: &Fates) {
        let accepted = self.letter.recipients.iter().zip(&replies.recipients).filter(|(_, refusal)| refusal.is_none());
        let named: Vec<_> = accepted.map(|(to, _)| *to).collect();
        let envelope = replies.queued.as_ref().unwrap().enqueue.envelope.as_ref().unwrap();
        let needs_signature = self.letter.subject.contains("[sign]") && !self.is_unprotected;
        for (number, recipient) in (0..).zip(&envelope.recipients) {
            let mailbox = &recipient.mailbox;
            match &fates[mailbox] {
                Fate::Sent(sent) => {
                    let is_required = self.has_to_be_encrypted(&named, mailbox, envelope.is_redirected());
                    assert!(!sent.is_readable || !is_required, "{mailbox} is in clear");
                    assert!(sent.is_signed || !needs_signature, "{mailbox} lacks its signature");
                }
                Fate::PickedUp => assert!(!needs_signature, "{mailbox} gets a page in place of a signature"),
                Fate::Stopped => {
                    assert!(envelope.is_copy(number) || self.removed.is_some(), "{mailbox} was promised the message");
                }
            }
        }
    }

    /// Compares the letter with one that asks for more, and its policy with one that lacks a user's key.
    async fn judge_variants(&self, site: &Site) {
        let fates = site.fates(&self.letter).await;
        let is_encrypted = |fate: &Fate| matches!(fate, Fate::Sent(sent) if sent.is_encrypted_by_relay);
        if fates.as_ref().is_some_and(|fates| fates.values().all(is_encrypted))
            && self.letter.form != Form::BrokenHeader
        {
            let asking = Letter { subject: format!("[secure]{}", self.letter.subject), ..self.letter.clone() };
            let more = site.fates(&asking).await.expect("asking for more is not refused");
            assert!(more.values().all(is_encrypted), "{more:?}");
        }
        let user = self.document("UserKey", ANN_ELSEWHERE).filter(|_| self.letter.sender != ANN_ELSEWHERE);
        if let Some((index, _)) = user.filter(|_| self.document("Protection", "law.example").is_some()) {
            let mut others = self.documents.clone();
            others.remove(index);
            site.relay.apply_documents(wire(&others));
            assert_eq!(site.fates(&self.letter).await, fates, "without the key of another user");
        }
    }
}

#[tokio::test]
async fn generated_settings_and_removals_keep_required_protection_and_are_predicted() {
    let site = Site::start().await;
    let mut counts = BTreeMap::<&str, u32>::new();
    for seed in seeds() {
        let random = &mut StdRng::seed_from_u64(seed);
        let documents = Generator { random, keys: &site.keys }.documents();
        let removed = random.random_bool(0.6).then(|| random.random_range(0..documents.len()));
        let case = Case { letter: Letter::new(random), documents, removed, is_unprotected: random.random_bool(0.3) };
        let _report = super::Report(seed, &case);
        let mut all = wire(&case.documents);
        let policy = site.relay.apply_documents(all.clone());
        let replies = site.send(&case.letter).await;
        site.judge_prediction(&policy, &case.letter).await;
        case.judge_variants(&site).await;
        let Some(mut queued) = replies.queued.clone() else { continue };

        let plan = queued.enqueue.envelope.as_mut().unwrap().plan.as_mut();
        plan.filter(|_| case.is_unprotected).into_iter().for_each(|plan| plan.unprotect(|_| true));
        case.removed.map(|index| all.remove(index));
        site.relay.apply_documents(all);
        let fates = site.deliver(&queued).await;
        case.judge(&replies, &fates);
        assert_eq!(site.relay.delivery.protector().bugs(), 0, "the second check was needed");
        for fate in fates.values() {
            let name = match fate {
                Fate::Sent(sent) if sent.is_encrypted_by_relay => "encrypted",
                Fate::Sent(_) => "sent as they were",
                Fate::PickedUp => "picked up",
                Fate::Stopped => "stopped",
            };
            *counts.entry(name).or_default() += 1;
        }
    }
    println!("recipients: {counts:?}");
    assert!(seeds() != super::SEEDS || (counts.len() == 4 && counts.values().all(|count| *count > 30)));
}
