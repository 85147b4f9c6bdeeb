//! The envelope of a transaction, and the records that the queue keeps of it.
use super::{
    Client, IdempotencyKey, Refused, RefusingRule, checks::admitting_rule, header::Summary,
};
use sealane_policy::{DirectoryPaths, FinalRecipient, Mail, PolicySnapshot, Postponed};
use sealane_smtp::{MailParameters, RcptParameters, xtext};
use sealane_types::{DomainName, MAX_RECIPIENTS, Mailbox, Returned, ReversePath};
use sealane_wire::v1;
use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    sync::Arc,
    time::SystemTime,
};

/// The maximum number of Access rules that the entry record of a message names.
const MAX_ACCESS_RULES: usize = 10;

/// A recipient while it is checked. The checks fill it in.
#[derive(Debug)]
pub(super) struct Recipient {
    /// The address that the client named.
    pub(super) named: Mailbox,
    /// The mailboxes that get the message for it: several, if it is an alias.
    pub(super) mailboxes: Vec<Mailbox>,
    /// The addresses that directories put behind it.
    pub(super) paths: DirectoryPaths,
    /// The Access rules that decide when the content has arrived.
    pub(super) postponed: Postponed,
    /// The name of the Access rule that accepted the recipient.
    pub(super) accepting_rule: Option<String>,
    pub(super) refusing_rule: Option<RefusingRule>,
}

impl Recipient {
    pub(super) fn new(named: Mailbox) -> Self {
        Self {
            named,
            mailboxes: Vec::new(),
            paths: DirectoryPaths::default(),
            postponed: Postponed::default(),
            accepting_rule: None,
            refusing_rule: None,
        }
    }
}

/// The client, the sender and the accepted recipients of a message.
#[derive(Debug)]
pub(super) struct Envelope {
    /// The policy that was in force at MAIL.
    pub(super) policy: Arc<PolicySnapshot>,
    pub(super) client: Arc<Client>,
    pub(super) reverse_path: ReversePath,
    pub(super) parameters: MailParameters,
    /// The mailboxes that get the message, with aliases expanded.
    pub(super) recipients: Vec<v1::Recipient>,
    /// The [`PolicySnapshot::identity`] of each mailbox in `recipients`, to detect duplicates.
    known: HashSet<String>,
    /// The indexes in `recipients` that get an SRS address as their sender, by its domain.
    srs: BTreeMap<DomainName, Vec<u32>>,
    /// The accepted recipients as the client gave them, before aliases are expanded.
    pub(super) original_recipients: Vec<String>,
    /// Those of them that led to other mailboxes, and that the ORCPT of some such mailbox does not name.
    named_aliases: BTreeSet<String>,
    /// The addresses that directories put behind the recipients.
    pub(super) paths: DirectoryPaths,
    /// The first accepted recipient, as the client named it.
    first: Option<Mailbox>,
    /// Whether the client named a recipient other than `first`.
    several: bool,
    /// The Access rules that decide when the content has arrived. They are the same for all
    /// recipients.
    pub(super) postponed: Postponed,
    /// The names of the Access rules that accepted recipients.
    access_rules: BTreeSet<String>,
    /// What a client of the HTTP API attached to the message.
    pub(super) labels: Option<Box<v1::MessageLabels>>,
    /// The idempotency key that such a client has chosen.
    pub(super) key: Option<Box<IdempotencyKey>>,
}

impl Envelope {
    pub(super) fn new(
        policy: Arc<PolicySnapshot>,
        client: Arc<Client>,
        reverse_path: ReversePath,
        parameters: MailParameters,
    ) -> Self {
        Self {
            policy,
            client,
            reverse_path,
            parameters,
            recipients: Vec::new(),
            known: HashSet::new(),
            srs: BTreeMap::new(),
            original_recipients: Vec::new(),
            named_aliases: BTreeSet::new(),
            paths: DirectoryPaths::default(),
            first: None,
            several: false,
            postponed: Postponed::default(),
            access_rules: BTreeSet::new(),
            labels: None,
            key: None,
        }
    }

    /// Adds a recipient that passed the checks. A mailbox that is named twice gets one copy. The
    /// transport limits how many recipients a client names; this limits their expansion.
    pub(super) fn add(
        &mut self,
        recipient: Recipient,
        asked: &RcptParameters,
    ) -> Result<(), Refused> {
        let Recipient {
            named,
            mailboxes,
            paths,
            postponed,
            accepting_rule,
            ..
        } = recipient;
        let (is_alias, count) = (mailboxes.iter().ne([&named]), mailboxes.len());
        let mailboxes = mailboxes.into_iter();
        let mut new: Vec<_> = mailboxes.map(|m| (self.policy.identity(&m), m)).collect();
        new.retain(|(identity, _)| !self.known.contains(identity));
        if self.recipients.len() + new.len() > MAX_RECIPIENTS || !self.paths.try_add(paths) {
            return Err(Refused::send_separately(
                "Too many recipients behind aliases, send to this one separately",
            ));
        }
        let has_other_orcpt = || {
            !asked.orcpt.is_empty()
                && xtext::original_address(&asked.orcpt).as_deref() != Some(named.as_given())
        };
        if is_alias && (new.len() < count || has_other_orcpt()) {
            self.named_aliases.insert(named.to_string());
        }
        self.postponed = postponed;
        if self.access_rules.len() < MAX_ACCESS_RULES {
            self.access_rules.extend(accepting_rule);
        }
        self.note_forwards(&named, new.iter().map(|(_, mailbox)| mailbox));
        // Only the first mailbox of an alias keeps NOTIFY=SUCCESS, so that the sender gets one
        // success DSN (RFC 3461 section 5.2.7.3).
        let mut notify = asked.notify;
        for (identity, mailbox) in new {
            self.known.insert(identity);
            self.recipients.push(v1::Recipient {
                // Record the alias in ORCPT, so that a DSN names the address that the sender used.
                orcpt: if asked.orcpt.is_empty() && mailbox != named {
                    xtext::original_recipient(&named.to_string())
                } else {
                    asked.orcpt.clone()
                },
                mailbox: mailbox.as_given().to_owned(),
                notify: notify.bits(),
            });
            notify = notify.without_success();
        }
        self.original_recipients.push(named.as_given().to_owned());
        let first = self.first.get_or_insert_with(|| named.clone());
        self.several |= self.policy.identity(first) != self.policy.identity(&named);
        Ok(())
    }

    /// Records which of the `mailboxes` behind `named`, which are about to be added, get a rewritten
    /// sender.
    fn note_forwards<'a>(&mut self, named: &Mailbox, mailboxes: impl Iterator<Item = &'a Mailbox>) {
        let next = u32::try_from(self.recipients.len()).unwrap_or(u32::MAX);
        let outside = mailboxes
            .zip(next..)
            .filter(|(m, _)| !self.policy.is_local(m));
        let mut numbers = outside.map(|(_, number)| number).peekable();
        let submitter = self.client.submitter.as_deref();
        if numbers.peek().is_some()
            && let Some(domain) = self.policy.srs_domain(submitter, &self.reverse_path, named)
        {
            self.srs.entry(domain).or_default().extend(numbers);
        }
    }

    /// Returns the domains in which recipients get an SRS address as their sender.
    pub(super) fn srs_domains(&self) -> impl Iterator<Item = &DomainName> {
        self.srs.keys()
    }

    /// Whether the message may be an outsider's that a submitter passes on.
    fn may_be_forwarded(&self) -> bool {
        let submitter = self.client.submitter.as_deref();
        submitter.is_some_and(|name| self.policy.may_be_forwarded(name, &self.reverse_path))
    }

    /// Whether the header's requests for a priority and for weaker TLS are a submitter's own. In mail
    /// that it forwards, they come from an outsider.
    fn trusts_header(&self) -> bool {
        self.client.submitter.is_some() && !self.may_be_forwarded()
    }

    /// Returns the part of the message's plan that the envelope decides, or `None` if it is empty.
    fn plan(&self) -> Option<Box<v1::DeliveryPlan>> {
        let forwarded = self.may_be_forwarded();
        (forwarded || !self.named_aliases.is_empty()).then(|| {
            Box::new(v1::DeliveryPlan {
                forwarded,
                named: self.named_aliases.iter().cloned().collect(),
                ..Default::default()
            })
        })
    }

    /// Whether the relay signs or encrypts the message, if its From field has these domains.
    pub(super) fn is_protected(&self, authors: &[DomainName]) -> bool {
        let submitter = self.client.submitter.as_deref();
        let Some(submitter) = submitter.filter(|_| self.policy.has_protections()) else {
            return false;
        };
        let (plan, recipients) = (self.plan(), FinalRecipient::all(&self.recipients));
        let mail = Mail {
            authors,
            paths: &self.paths,
            stored: plan.as_deref(),
            ..Mail::new(submitter, &self.reverse_path, recipients)
        };
        self.policy.plan_protection(&mail).is_some()
    }

    /// The recipient that the client named, if it named only one.
    pub(super) fn only_recipient(&self) -> Option<&Mailbox> {
        self.first.as_ref().filter(|_| !self.several)
    }

    /// Returns the first accepted recipient, as the client named it.
    pub(super) fn first_recipient(&self) -> Option<&Mailbox> {
        self.first.as_ref()
    }

    /// Returns the sender's address, which is empty for the null reverse-path.
    pub(super) fn sender_address(&self) -> String {
        let mailbox = self.reverse_path.mailbox();
        mailbox.map(ToString::to_string).unwrap_or_default()
    }

    /// Lists at most `max` recipients, for the log.
    pub(super) fn named_recipients(&self, max: usize) -> String {
        let named = self.recipients.iter().take(max);
        let mut text = named
            .map(|r| r.mailbox.as_str())
            .collect::<Vec<_>>()
            .join(", ");
        if let Some(others @ 1..) = self.recipients.len().checked_sub(max) {
            text.push_str(&format!(" and {others} more"));
        }
        text
    }

    /// Returns the envelope to queue for a message with this `content`, before checks add to it.
    pub(super) fn to_record(&self, content: &Summary) -> v1::Envelope {
        let body_type = if content.is_eight_bit {
            v1::BodyType::BodyType8bitmime
        } else {
            v1::BodyType::BodyType7bit
        };
        let asked = &self.parameters;
        let marks = &content.fields;
        // The MT-Priority header field is trusted only in submissions (RFC 6710 section 11, RFC
        // 6758).
        let in_header = marks.priority().filter(|_| self.trusts_header());
        let priority = asked.priority.or(in_header).unwrap_or(0);
        let forward = |(domain, numbers): (&DomainName, &Vec<u32>)| v1::SrsForward {
            domain: domain.to_string(),
            recipients: numbers.clone(),
        };
        v1::Envelope {
            reverse_path: self.reverse_path.to_string(),
            srs: self.srs.iter().map(forward).collect(),
            plan: self.plan(),
            recipients: self.recipients.clone(),
            body_type: body_type.into(),
            envid: asked.envid.clone(),
            // Binary content has no line length limit. It is relayed as it is, or re-encoded
            // anyway.
            long_lines: content.long_lines.found() && !asked.binary,
            binary: asked.binary,
            priority: priority.into(),
            priority_in_header: in_header.is_some(),
            require_tls: asked.require_tls,
            // `TLS-Required: No` counts only in submissions, and REQUIRETLS overrides it (RFC 8689
            // section 4.1).
            tls_optional: marks.is_tls_optional() && !asked.require_tls && self.trusts_header(),
            smtputf8: asked.smtputf8 && marks.is_eight_bit(),
            certified: marks.certified().into(),
            dsn_return: match asked.returned {
                Some(Returned::Full) => v1::DsnReturn::Full,
                Some(Returned::Headers) => v1::DsnReturn::Headers,
                None => v1::DsnReturn::Unspecified,
            }
            .into(),
            ..Default::default()
        }
    }

    /// Returns the entry record: who sent the message, and which policy document admitted it
    /// (INV-2).
    pub(super) fn entry(&self, relay: &str) -> v1::EntryRecord {
        let client = &self.client;
        let rule = self
            .first
            .as_ref()
            .map(|first| admitting_rule(&self.policy, client, first));
        v1::EntryRecord {
            listener: client.listener.as_str().to_owned(),
            peer: client.address.to_string(),
            helo: client.helo.clone(),
            tls: Some(client.tls.clone().into()),
            submitter: client.submitter.clone().unwrap_or_default(),
            user: client.user_name().to_owned(),
            rule: rule.unwrap_or_default(),
            policy_revision: self.policy.revision(),
            relay: relay.to_owned(),
            accepted_at_ms: now_ms(),
            access_rules: self.access_rules.iter().cloned().collect(),
            labels: self.labels.clone(),
            ..Default::default()
        }
    }
}

fn now_ms() -> u64 {
    let now = SystemTime::now()
        .duration_since(SystemTime::UNIX_EPOCH)
        .unwrap_or_default();
    u64::try_from(now.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::accept::tests::mx_client;
    use sealane_types::Notify;
    use sealane_wire::v1::document::Kind;

    /// Returns an empty envelope whose policy serves served.example, with the aliases `a0` to `a10`
    /// of 1,000 mailboxes each.
    fn envelope() -> Envelope {
        let thousand = |alias: u32| v1::Alias {
            local_part: format!("a{alias}"),
            mailboxes: (0..1000)
                .map(|n| format!("u{n}@c{alias}.example"))
                .collect(),
        };
        let domain = v1::DomainDocument {
            name: "served.example".into(),
            aliases: (0..=10).map(thousand).collect(),
            ..Default::default()
        };
        let set = v1::PolicySet {
            revision: 1,
            documents: vec![v1::Document {
                kind: Some(Kind::Domain(domain)),
            }],
        };
        let policy = Arc::new(PolicySnapshot::from_wire(&set).unwrap());
        let sender = ReversePath::parse("").unwrap();
        Envelope::new(policy, mx_client(), sender, MailParameters::default())
    }

    fn add(t: &mut Envelope, named: &str) -> Result<(), Refused> {
        let named = Mailbox::parse(named).unwrap();
        let mailboxes = t.policy.mailboxes(&named).unwrap();
        t.add(
            Recipient {
                mailboxes,
                ..Recipient::new(named)
            },
            &RcptParameters::default(),
        )
    }

    #[test]
    fn a_recipient_is_one_however_it_is_written_where_case_does_not_matter() {
        let mut t = envelope();
        for named in [
            "Bob@served.example",
            "bob@served.example",
            "\"bob\"@served.example",
        ] {
            add(&mut t, named).unwrap();
        }
        assert_eq!(t.recipients.len(), 1);
        assert_eq!(
            t.only_recipient().unwrap().to_string(),
            "Bob@served.example"
        );
        add(&mut t, "bob@elsewhere.example").unwrap();
        add(&mut t, "Bob@elsewhere.example").unwrap();
        assert_eq!(t.recipients.len(), 3);
        assert!(t.only_recipient().is_none());
        assert_eq!(
            t.named_recipients(1),
            "Bob@served.example and 2 more",
            "{:?}",
            t.recipients
        );
    }

    #[test]
    fn alias_expansion_counts_against_the_recipient_limit() {
        let mut t = envelope();
        for n in 0..10 {
            add(&mut t, &format!("a{n}@served.example")).unwrap();
        }
        assert_eq!(t.recipients.len(), MAX_RECIPIENTS);
        for known in ["a3+x@served.example", "a3@served.example", "u7@c7.example"] {
            let taken = add(&mut t, known).is_ok();
            assert_eq!(taken, !known.contains('+'), "{known}");
        }
        let refused = add(&mut t, "a10@served.example").unwrap_err();
        assert_eq!(refused.reply.code, 452);
        assert_eq!(
            t.recipients.len(),
            MAX_RECIPIENTS,
            "nothing of it was added"
        );
        let envelope = v1::Envelope {
            recipients: t.recipients,
            ..Default::default()
        };
        envelope.validate().unwrap();
    }

    #[test]
    fn only_one_mailbox_of_an_alias_gets_a_success_dsn() {
        let mut t = envelope();
        let named = Mailbox::parse("a1@served.example").unwrap();
        let mailboxes = t.policy.mailboxes(&named).unwrap();
        let asked = RcptParameters {
            notify: Notify::parse("SUCCESS,DELAY").unwrap(),
            ..Default::default()
        };
        t.add(
            Recipient {
                mailboxes,
                ..Recipient::new(named)
            },
            &asked,
        )
        .unwrap();
        let notify = |r: &v1::Recipient| Notify::from_bits(r.notify).to_string();
        let all: Vec<String> = t.recipients.iter().map(notify).collect();
        assert_eq!(all[..2], ["SUCCESS,DELAY", "DELAY"]);
        assert!(all[2..].iter().all(|n| n == "DELAY"));
        let alias = |r: &v1::Recipient| r.orcpt == "rfc822;a1@served.example";
        assert!(t.recipients.iter().all(alias));
    }
}
