//! Shows hooks and rules a message that delivery has decrypted. At acceptance they saw only its
//! ciphertext, and the subject outside of it.
//!
//! The client has had its reply long ago, so whatever would have refused the message holds it.
use super::{
    budget::Budget,
    check::{Check, Context},
    content::inner_signatures,
    directory::DirectoryCheck,
    flow::{Earlier, FlowRules},
    hooks::Round,
    results,
};
use crate::{
    accept::{
        Acceptor, Client, Refused,
        envelope::{Envelope, Recipient},
    },
    config::Configured,
    queue::lease::Lease,
};
use bytes::Bytes;
use sealane_mail_checks::{Facts, Finding, Hook, MilterSession};
use sealane_message::Fields;
use sealane_policy::{DirectoryUser, PolicySnapshot};
use sealane_smtp::{MailParameters, RcptParameters, server::Listener};
use sealane_types::{Mailbox, Reply, ReversePath};
use sealane_wire::v1;
use std::{
    collections::HashSet,
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
};

/// The fields with which a decrypted message begins. No hook or rule may edit them.
const OWN_FIELDS: [&str; 3] = ["Decrypted-By", "Received", "Relay-Trace"];

/// What hooks and rules have made of a decrypted message.
#[derive(Debug, Default)]
pub(crate) struct Inspection {
    /// The message with their edits, and with the verdicts of hooks.
    pub(crate) message: Vec<u8>,
    /// The reasons not to deliver it.
    pub(crate) holds: Vec<String>,
    pub(crate) verdicts: Vec<v1::MailCheck>,
    /// The findings of the rules that ask for the inner signature.
    pub(crate) content: Vec<v1::ContentCheck>,
}

impl Acceptor {
    /// Returns the reasons not to deliver a message that stays encrypted for this `reason`.
    pub(crate) async fn inspect_undecrypted(
        &self,
        policy: &PolicySnapshot,
        lease: &Lease,
        reason: &str,
    ) -> Vec<String> {
        inner_signatures(self, policy, lease, Err(reason)).await.holds
    }

    /// Inspects the `decrypted` form of the leased message, which the queue has `encrypted`. The error
    /// is the reply of a check that cannot decide now.
    pub(crate) async fn inspect_decrypted(
        &self,
        policy: &Arc<PolicySnapshot>,
        lease: &Lease,
        encrypted: Vec<u8>,
        decrypted: Vec<u8>,
    ) -> Result<Inspection, Reply> {
        let arrival = lease.arrival.clone().unwrap_or_default();
        let client = Arc::new(client(lease, &arrival));
        let hooks = self.inspector.filters(&client);
        if hooks.is_empty() && !policy.has_flow_rules() && lease.inner_signature_rules().is_empty() {
            return Ok(Inspection { message: decrypted, ..Default::default() });
        }
        // The signature is checked before any edit.
        let mut content = Bytes::from(decrypted);
        let inner = inner_signatures(self, policy, lease, Ok(&content)).await;
        let mut flow = FlowRules::default();
        let mut holds = inner.holds;
        let envelope = self.envelope(policy, client, lease, &mut flow, &mut holds).await;
        let envelope = envelope.map_err(|refused| refused.reply)?;
        let cx = Context::new(self, &envelope);
        let checks = arrival.checks.iter();
        let facts = Facts::of_recorded(checks.map(|c| (c.method.as_str(), c.result.as_str())));

        let own = content.split_to(own_bytes(&content));
        let mut findings = Vec::new();
        let mut round = Round::new(cx, lease.key.id, facts, Some(content));
        let (late, early): (Vec<_>, Vec<_>) = hooks.into_iter().partition(|(_, config)| config.after_flow);
        holds.extend(ask_each(early, &mut round, &mut findings).await?);

        let content = round.mail.content.get_or_insert_default();
        let earlier = Earlier {
            message: &encrypted,
            rules: arrival.flow.as_ref().map_or(&[], |flow| &flow.rules),
            results: &facts.named(),
        };
        match flow.after_decryption(cx, &earlier, content).await {
            Ok(reasons) => holds.extend(reasons),
            Err(refused) => holds.push(hold_or_defer(refused)?),
        }
        drop(encrypted);
        holds.extend(ask_each(late, &mut round, &mut findings).await?);
        let content = round.mail.content.unwrap_or_default();

        let clauses: Vec<_> = findings.iter().map(ToString::to_string).chain(inner.results).collect();
        let verdicts = results::field(cx, &clauses).unwrap_or_default();
        let message = [&own[..], verdicts.as_bytes(), &content].concat();
        Ok(Inspection {
            message,
            holds,
            verdicts: findings.iter().map(results::to_record).collect(),
            content: inner.checks,
        })
    }

    /// Returns the envelope as the client gave it, for the recipients of the lease. `flow` makes its
    /// look-ups for them. If rules cannot be applied to all its addresses, that is added to `holds`.
    async fn envelope(
        &self,
        policy: &Arc<PolicySnapshot>,
        client: Arc<Client>,
        lease: &Lease,
        flow: &mut FlowRules,
        holds: &mut Vec<String>,
    ) -> Result<Envelope, Refused> {
        let original = lease.arrival.as_ref().and_then(|a| a.original_sender());
        let original = original.and_then(|sender| ReversePath::parse(sender).ok());
        let sender = original.unwrap_or_else(|| lease.envelope.reverse_path.clone());
        let mut envelope = Envelope::new(policy.clone(), client, sender, MailParameters::default());
        let asked = RcptParameters::default();
        for to in &lease.envelope.recipients {
            let mut recipient = Recipient::new(to.mailbox.clone());
            recipient.mailboxes.push(to.mailbox.clone());
            flow.rcpt(Context::new(self, &envelope), &mut recipient).await?;
            envelope.add(recipient, &asked)?;
        }
        let mut budget = Budget::default();
        for named in other_addresses(lease) {
            let cx = Context::new(self, &envelope);
            let mut recipient = Recipient::new(named);
            if policy.has_flow_rules() {
                // Rules also cover the groups behind an address. One that the directory refuses has none.
                recipient.mailboxes = policy.domains().mailboxes(&recipient.named).unwrap_or_default();
                match DirectoryCheck.rcpt(cx, &mut recipient).await {
                    Err(refused) if refused.reply.code < 500 => return Err(refused),
                    _ => recipient.mailboxes.clear(),
                }
            }
            flow.rcpt(cx, &mut recipient).await?;
            let charged = budget.rcpt(cx, &mut recipient).await;
            if charged.and_then(|()| envelope.add(recipient, &asked)).is_err() {
                holds.push("too many addresses to apply the rules to".to_owned());
                break;
            }
        }
        Ok(envelope)
    }
}

/// Returns the reasons of `hooks` to hold the message. A release overrules all hooks, so the operator
/// must see the verdict of each.
async fn ask_each(
    hooks: Vec<&Configured<Hook>>,
    round: &mut Round<'_>,
    findings: &mut Vec<Finding>,
) -> Result<Vec<String>, Reply> {
    let mut holds = Vec::new();
    for (hook, config) in hooks {
        match round.ask(hook, MilterSession::default(), findings).await {
            Ok(hold) => holds.extend(hold),
            Err(refusal) => {
                let reason = hold_or_defer(refusal.refused)?;
                findings.push(hook.finding("fail", &reason));
                holds.push(format!("hook {}: {reason}", config.name));
            }
        }
    }
    Ok(holds)
}

/// Returns the distinct addresses that may have led to the leased recipients. A client chooses its ORCPT,
/// so they may only add to the rules for the recipients themselves.
fn other_addresses(lease: &Lease) -> Vec<Mailbox> {
    let mut known: HashSet<_> = lease.envelope.recipients.iter().map(|to| to.mailbox.to_string()).collect();
    let originals = lease.mail().recipients.into_iter().filter_map(|to| to.original);
    let aliases = lease.plan.iter().flat_map(|plan| &plan.named);
    let all = originals.chain(aliases.flat_map(|text| Mailbox::parse(text)));
    all.filter(|address| known.insert(address.to_string())).collect()
}

/// Describes the client from the entry record, which does not have its certificate.
fn client(lease: &Lease, arrival: &v1::EntryRecord) -> Client {
    let address = arrival.peer.parse::<SocketAddr>().ok();
    let user = || Arc::new(DirectoryUser::new(arrival.user.clone(), &[]));
    Client {
        address: address.unwrap_or((Ipv4Addr::UNSPECIFIED, 0).into()),
        is_hidden: address.is_none(),
        listener: Listener::from_name(&arrival.listener).unwrap_or(Listener::Mx),
        helo: arrival.helo.clone(),
        tls: arrival.tls.clone().unwrap_or_default().into(),
        certificate: None,
        public_certificate: Default::default(),
        submitter: Some(lease.envelope.submitter.clone()).filter(|name| !name.is_empty()),
        user: (!arrival.user.is_empty()).then(user),
        workload: None,
        by_network: arrival.is_by_network(),
        pickup: None,
    }
}

/// Returns the length of the [`OWN_FIELDS`] of a message.
fn own_bytes(message: &[u8]) -> usize {
    let fields = Fields::new(message).zip(OWN_FIELDS);
    let own = fields.take_while(|(field, name)| field.is(name));
    own.map(|(field, _)| field.raw().len()).sum()
}

/// Returns the reason to hold a message for a permanent refusal. A temporary one is the error.
fn hold_or_defer(Refused { reply, .. }: Refused) -> Result<String, Reply> {
    if reply.code < 500 {
        return Err(reply);
    }
    Ok(reply.text)
}
