//! The addresses at which an author answers somebody who has written on the pick-up page. Such an answer quotes
//! the conversation, so it must be encrypted whatever its subject says.
//!
//! ```text
//!  pat@home.example, for ann@clinic.example  ─▶  reply=hhhhhhhh=home.example=pat@clinic.example
//! ```
//!
//! `h` is 40 bits of HMAC-SHA-256 over both addresses, in base32. An address does not expire, because it gives its
//! author no right that a submitter lacks. It lives on in mailboxes whatever becomes of the policy, so it is known by
//! its form in any domain, and refused if it cannot be honoured.
use crate::{
    CanonicalAddress, PolicySnapshot, ProtectionRule,
    domain::srs::{joined, original_at_provider},
};
use aws_lc_rs::{constant_time, hmac};
use sealane_mutants::mutant;
use sealane_records::v1::PickupAnswers;
use sealane_types::{DomainName, Mailbox, Reply, ReversePath};

const PREFIX: &str = "reply=";
const HASH_BYTES: usize = 5;
const HASH_CHARACTERS: usize = HASH_BYTES * 8 / 5;
/// The longest address that fits a path of 256 bytes (RFC 5321 section 4.5.3.1.3).
const MAX_ADDRESS_BYTES: usize = 254;

/// The addresses that stand for a recipient towards one author.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplyAddress {
    /// The name of the author's Protection document.
    pub domain: DomainName,
    /// The address in that domain, which our DKIM signature vouches for.
    pub from: Mailbox,
    /// The address in `pickup.replyDomain`.
    pub reply_to: Mailbox,
}

/// The Protection document under which an author gets answers.
struct Answering<'a> {
    domain: &'a DomainName,
    answers: &'a PickupAnswers,
    /// The author's address in that domain, without an extension.
    author: String,
}

impl Answering<'_> {
    fn hash(&self, recipient: &Mailbox) -> String {
        let key = hmac::Key::new(hmac::HMAC_SHA256, self.answers.secret.as_bytes());
        let recipient = CanonicalAddress::without_extensions(recipient).text();
        let tag = hmac::sign(&key, format!("{}\n{recipient}", self.author).as_bytes());
        data_encoding::BASE32_NOPAD.encode(&tag.as_ref()[..HASH_BYTES]).to_ascii_lowercase()
    }
}

/// Returns what follows the prefix in the local part of `address`.
fn after_prefix(address: &Mailbox) -> Option<String> {
    let local = address.local_part_unquoted();
    let (start, rest) = local.split_at_checked(PREFIX.len())?;
    start.eq_ignore_ascii_case(PREFIX).then(|| rest.to_owned())
}

/// Returns the hash and the recipient in `address`, if that has the whole form of a reply address.
fn parse(address: &Mailbox) -> Option<(String, Mailbox)> {
    let fields = after_prefix(address)?;
    let (hash, rest) = fields.split_once('=')?;
    let (host, user) = rest.split_once('=')?;
    let hash = hash.to_ascii_lowercase();
    let is_hash = hash.len() == HASH_CHARACTERS && hash.bytes().all(|b| matches!(b, b'a'..=b'z' | b'2'..=b'7'));
    (is_hash && !user.is_empty()).then_some((hash, joined(user, host)?))
}

fn refusal() -> Reply {
    Reply::new(
        550,
        (5, 7, 1),
        "This reply address takes mail only from the address that got the answer, through its own mail server, \
         and only while its domain takes answers",
    )
}

impl PolicySnapshot {
    fn answering<'a>(&'a self, author: &'a Mailbox) -> Option<Answering<'a>> {
        let rule_of = |domain| self.protections().of(domain).map(ProtectionRule::document);
        let mut domains = self.domains().with_targets(author.domain()?);
        let (domain, answers) = domains.find_map(|domain| Some((domain, rule_of(domain)?.answers.as_deref()?)))?;
        let base = self.domains().canonical(author).base();
        let author = format!("{}@{domain}", base.rsplit_once('@')?.0);
        Some(Answering { domain, answers, author })
    }

    /// Returns the addresses that stand for `recipient` in an answer to `author`. Returns `None` if there can be no
    /// answer: the author's domain takes none, or the author has no mailbox in a served domain.
    pub fn reply_address(&self, author: &Mailbox, recipient: &Mailbox) -> Option<ReplyAddress> {
        let answering =
            self.answering(author).filter(|of| !of.answers.secret.is_empty() && !is_reply_address(author))?;
        let domains = self.domains();
        domains.accepts(author).ok()?;
        domains.mailboxes(author).ok()?.iter().find(|mailbox| domains.is_local(mailbox))?;
        let hash = answering.hash(recipient);
        let user = recipient.local_part_unquoted();
        let host = recipient.domain()?;
        let at = |domain: &str| {
            joined(&format!("{PREFIX}{hash}={host}={user}"), domain)
                .filter(|address| address.as_given().len() <= MAX_ADDRESS_BYTES)
        };
        let own = answering.domain.as_str();
        Some(ReplyAddress {
            domain: answering.domain.clone(),
            from: at(own)?,
            reply_to: at(Some(answering.answers.domain.as_str()).filter(|other| !other.is_empty()).unwrap_or(own))?,
        })
    }

    /// Refuses a recipient that has the form of a reply address. One is replaced before it is admitted.
    pub(crate) fn refuse_reply_address(&self, address: &Mailbox) -> Result<(), Reply> {
        let is_ours = address.domain().is_some_and(|domain| self.protections().has_reply_addresses(domain));
        let has_form = || parse(address).is_some() && !mutant!(ForgetsReplyAddresses);
        // A `replyDomain` has no other addresses, and a mistyped one must not leave in clear.
        let is_only_for_replies = |domain| {
            !self.domains().serves(domain) && self.protections().of(domain).is_none_or(ProtectionRule::is_implicit)
        };
        let is_mistyped = || after_prefix(address).is_some() || address.domain().is_some_and(is_only_for_replies);
        if has_form() || (is_ours && is_mistyped()) { Err(refusal()) } else { Ok(()) }
    }

    /// Returns the recipient for whom `address` may stand in a submission from `sender`, without verifying it. Only
    /// relays have the secret for that.
    pub(crate) fn behind_unverified_reply_address(&self, sender: &ReversePath, address: &Mailbox) -> Option<Mailbox> {
        self.answering(sender.mailbox()?)?;
        Some(parse(address)?.1)
    }

    /// Returns the recipient for whom `address` stands in a submission from `sender`, if it is a valid reply address.
    pub fn behind_reply_address(&self, sender: &ReversePath, address: &Mailbox) -> Option<Mailbox> {
        let (hash, recipient) = parse(address)?;
        // Anybody could compute the hashes of an empty secret.
        let answering = self.answering(sender.mailbox()?).filter(|of| !of.answers.secret.is_empty())?;
        let verified = constant_time::verify_slices_are_equal(answering.hash(&recipient).as_bytes(), hash.as_bytes());
        (verified.is_ok() || mutant!(AcceptsAnyReplyCode)).then_some(recipient)
    }
}

/// Whether `address` has the whole form of a reply address.
pub fn is_reply_address(address: &Mailbox) -> bool {
    parse(address).is_some()
}

/// Returns the address that a reply address or an SRS address stands for, without verifying it.
pub fn address_inside(address: &Mailbox) -> Option<Mailbox> {
    let inside = |outer: &Mailbox| parse(outer).map(|(_, inner)| inner).or_else(|| original_at_provider(outer));
    // A forwarder may have rewritten a reply address, or another forwarder's. Each step shortens the address.
    std::iter::successors(inside(address), inside).last()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::{ListenerRole, complete_address_secrets, parse_with_passwords};

    fn policy(pickup: &str) -> PolicySnapshot {
        let yaml = format!(
            "kind: Domain\nname: clinic.example\nrecipientDelimiter: +\n\
             aliases: {{ away: x@far.example, patient: reply=k3xq7w2m=home.example=pat@old.example }}\n---\n\
             kind: Domain\nname: klinik.example\naliasOf: clinic.example\n---\n\
             kind: Protection\nname: clinic.example\nencrypt: {{ otherwise: pickup }}\npickup: {pickup}\n"
        );
        let (mut documents, _) = parse_with_passwords(yaml.as_str(), "t").unwrap();
        complete_address_secrets(&mut documents, &[], || [7; 32]);
        PolicySnapshot::new(1, documents).unwrap()
    }

    fn mailbox(text: &str) -> Mailbox {
        Mailbox::parse(text).unwrap()
    }

    #[test]
    fn an_address_stands_for_one_recipient_towards_one_author() {
        let policy = policy("{ answers: true, replyDomain: secure.clinic.example }");
        let pat = mailbox("pat=x@home.example");
        let made = policy.reply_address(&mailbox("Ann+lab@klinik.example"), &pat).unwrap();
        assert!(made.reply_to.as_given().ends_with("=home.example=pat=x@secure.clinic.example"));
        let behind = |sender, address: &str| {
            policy.behind_reply_address(&ReversePath::parse(sender).unwrap(), &mailbox(address))
        };
        for address in [made.from.as_given(), made.reply_to.as_given()] {
            assert_eq!(behind("ann@clinic.example", address), Some(pat.clone()));
            assert!(behind("ann@clinic.example", &address.to_uppercase()).is_some());
            assert_eq!(behind("bob@clinic.example", address), None);
            assert_eq!(behind("", address), None);
            assert_eq!(behind("ann@clinic.example", &address.replace("home.", "evil.")), None);
            for role in [ListenerRole::Mx, ListenerRole::Submission] {
                assert_eq!(policy.admit_recipient(role, &mailbox(address), 0), Err(refusal()));
            }
        }
    }

    #[test]
    fn an_address_is_known_by_its_form_whatever_the_policy_has_become() {
        let ann = ReversePath::parse("ann@clinic.example").unwrap();
        let pat = mailbox("pat@home.example");
        let before = policy("{ answers: true, replyDomain: secure.clinic.example }");
        let old = before.reply_address(&mailbox("ann@clinic.example"), &pat).unwrap().reply_to;
        let moved = policy("{ answers: true, replyDomain: answers.example }");
        assert_eq!(moved.behind_reply_address(&ann, &old), Some(pat));
        for after in [policy("{}"), PolicySnapshot::new(1, []).unwrap()] {
            let admit = |address: &str| after.admit_recipient(ListenerRole::Submission, &mailbox(address), 0).err();
            assert_eq!(after.behind_reply_address(&ann, &old), None);
            assert_eq!(admit(old.as_given()), Some(refusal()));
            assert_eq!(admit("\"REPLY=K3XQ7W2M=home.example=a b\"@clinic.example"), Some(refusal()));
            for other in
                ["reply=ticket", "reply=12345678=a.example=b", "reply=k3xq7w2m=a=b", "reply=k3xq7w2m=a.example="]
            {
                assert_eq!(admit(&format!("{other}@far.example")), None, "{other}");
            }
        }
    }

    #[test]
    fn an_alias_does_not_lead_to_a_reply_address() {
        let admitted = policy("{}").admit_recipient(ListenerRole::Submission, &mailbox("patient@clinic.example"), 0);
        assert_eq!(admitted, Err(refusal()));
    }

    #[test]
    fn only_an_author_with_a_mailbox_here_gets_answers() {
        let pat = mailbox("pat@home.example");
        for author in ["away@clinic.example", "ann@far.example"] {
            assert_eq!(policy("{ answers: true }").reply_address(&mailbox(author), &pat), None);
        }
        assert_eq!(policy("{}").reply_address(&mailbox("ann@clinic.example"), &pat), None);
    }
}
