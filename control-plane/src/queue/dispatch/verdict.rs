//! Reads from a classified delivery report what it shows about other mail for the same next hop.
use super::{Dispatch, failing_routes::last_error};
use rand::Rng;
use sealane_policy::PolicySnapshot;
use sealane_scheduler::{Attempt, PauseScope, Verdict};
use sealane_types::MessageId;
use sealane_wire::v1::{
    self, Outcome,
    reply::{Origin, Scope},
};

/// Returns the mail that would be deferred like this recipient, with the reply that says so.
fn refusal(recipient: &v1::RecipientReport) -> Option<(PauseScope, &v1::Reply)> {
    let reply = recipient.reply.as_ref()?;
    let scope = match (reply.scope(), reply.effective_origin()) {
        _ if recipient.outcome() != Outcome::Deferred => return None,
        (Scope::Unspecified | Scope::Recipient | Scope::Message, _) => return None,
        (Scope::Sender, _) => PauseScope::Sender,
        (_, Origin::Tls) => PauseScope::TlsDemand,
        (Scope::Domain, _) => PauseScope::Destination,
        // A connection may fail for one source alone, for instance at its proxy or at a firewall.
        (Scope::SourceAddress, _) | (Scope::Host, Origin::Unreachable | Origin::Broken) => PauseScope::Source,
        (Scope::Host, _) => PauseScope::Hop,
    };
    Some((scope, reply))
}

/// Returns the replies in a report that the next hop itself has sent.
fn host_replies(report: &v1::Report) -> impl Iterator<Item = &v1::Reply> {
    let replies = report.recipients.iter().filter_map(|r| r.reply.as_ref());
    replies.filter(|reply| reply.effective_origin() == Origin::Host)
}

/// Returns `None` if the report shows nothing about the next hop, as when the message waits for a key.
fn verdict(policy: &PolicySnapshot, report: &v1::Report, now_ms: u64) -> Option<Verdict> {
    let all = &report.recipients;
    if all.iter().any(|r| r.outcome() == Outcome::Delivered) {
        return Some(Verdict::Delivered);
    }
    let refusals: Option<Vec<_>> = all.iter().map(refusal).collect();
    let narrowest = refusals.into_iter().flatten().min_by_key(|(scope, _)| *scope);
    let Some((scope, reply)) = narrowest else {
        return host_replies(report).next().map(|_| Verdict::Answered);
    };
    let scope = match scope {
        PauseScope::Source if !policy.has_several_sources() => PauseScope::Hop,
        scope => scope,
    };
    Some(Verdict::Refused(scope, last_error(reply, now_ms)))
}

/// Returns the provider whose host has replied to an attempt.
fn provider<'a>(policy: &'a PolicySnapshot, report: &v1::Report) -> Option<&'a str> {
    // Most policies have no provider.
    policy.destinations().providers().next()?;
    let (host, _address) = host_replies(report).next()?.remote.split_once(' ')?;
    policy.destinations().provider_of_hosts([host])
}

impl Dispatch {
    /// Tells the scheduler how an attempt went, so that it can start or end a pause. The report's replies
    /// must be classified.
    pub(crate) fn report(&self, id: MessageId, report: &v1::Report) {
        let rules = self.rules();
        let now = self.now();
        let Some(verdict) = verdict(&rules.policy, report, now.wall_ms) else {
            return;
        };
        let attempt = Attempt { id, epoch: report.epoch, verdict, provider: provider(&rules.policy, report) };
        let jitter = rand::rng().random_range(0..1000);
        self.index().scheduler.report(attempt, now.steady_ms, jitter, &rules);
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    const EGRESS: &str = "kind: Destination\nname: b.example\negress: { address: 192.0.2.5 }\n";

    fn policy(yaml: &str) -> PolicySnapshot {
        let documents = sealane_policy::parse_with_passwords(yaml, "t").unwrap().0;
        PolicySnapshot::new(1, documents).unwrap()
    }

    fn deferred(replies: &[(Origin, Scope)]) -> v1::Report {
        let recipient = |(origin, scope): &(Origin, Scope)| v1::RecipientReport {
            outcome: Outcome::Deferred.into(),
            reply: Some(v1::Reply { origin: (*origin).into(), scope: (*scope).into(), ..Default::default() }),
            ..Default::default()
        };
        v1::Report { recipients: replies.iter().map(recipient).collect(), ..Default::default() }
    }

    fn paused(policy: &PolicySnapshot, replies: &[(Origin, Scope)]) -> Option<PauseScope> {
        match verdict(policy, &deferred(replies), 0)? {
            Verdict::Refused(scope, _) => Some(scope),
            Verdict::Delivered | Verdict::Answered => None,
        }
    }

    #[test]
    fn a_deferral_pauses_the_mail_of_its_scope() {
        use PauseScope::{Destination, Hop, Sender, Source, TlsDemand};
        let one_source = PolicySnapshot::default();
        let several = policy(EGRESS);
        for (origin, scope, expected) in [
            (Origin::Host, Scope::Recipient, [None; 2]),
            (Origin::Broken, Scope::Message, [None; 2]),
            (Origin::Host, Scope::Sender, [Some(Sender); 2]),
            (Origin::Tls, Scope::Domain, [Some(TlsDemand); 2]),
            (Origin::Host, Scope::Domain, [Some(Destination); 2]),
            (Origin::Host, Scope::SourceAddress, [Some(Hop), Some(Source)]),
            (Origin::Unreachable, Scope::Host, [Some(Hop), Some(Source)]),
            (Origin::Host, Scope::Host, [Some(Hop); 2]),
        ] {
            let found = [&one_source, &several].map(|policy| paused(policy, &[(origin, scope)]));
            assert_eq!(found, expected, "{origin:?} {scope:?}");
        }
    }

    #[test]
    fn of_several_recipients_the_narrowest_scope_counts() {
        let policy = PolicySnapshot::default();
        let [host, sender, recipient] =
            [Scope::Host, Scope::Sender, Scope::Recipient].map(|scope| (Origin::Host, scope));
        assert_eq!(paused(&policy, &[host, sender]), Some(PauseScope::Sender));
        assert_eq!(paused(&policy, &[host, recipient]), None);
    }

    #[test]
    fn only_a_reply_of_the_next_hop_ends_a_pause() {
        let of = |origin| verdict(&PolicySnapshot::default(), &deferred(&[(origin, Scope::Message)]), 0);
        assert_eq!(of(Origin::Host), Some(Verdict::Answered));
        assert_eq!(of(Origin::Relay), None);
    }

    #[test]
    fn only_the_replies_of_its_hosts_concern_a_provider() {
        let policy = policy("kind: Destination\nname: big\nmx: .big.example\n");
        let own = "a.big.example [192.0.2.1]:25";
        for (origin, remote, expected) in [
            (Origin::Host, own, Some("big")),
            (Origin::Unreachable, own, None),
            (Origin::Broken, own, None),
            (Origin::Tls, own, None),
            (Origin::Host, "", None),
            (Origin::Host, "mx.example [192.0.2.9]:25", None),
        ] {
            let mut report = deferred(&[(origin, Scope::Host)]);
            report.recipients[0].reply.get_or_insert_default().remote = remote.into();
            assert_eq!(provider(&policy, &report), expected, "{origin:?} {remote}");
        }
    }
}
