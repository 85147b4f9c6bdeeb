use super::*;

fn part(n: u32, state: State, at_ms: u64) -> v1::MessageHistoryPart {
    v1::MessageHistoryPart {
        recipients: vec![n],
        state: state.into(),
        last_attempt_ms: at_ms,
        reply: Some(v1::Reply {
            code: if state == State::Delivered { 250 } else { 451 },
            remote: "mx.x.example".into(),
            ..Default::default()
        }),
        ..Default::default()
    }
}

fn step(at_ms: u64, relay: &str, part: v1::MessageHistoryPart) -> v1::MessageHistoryStep {
    v1::MessageHistoryStep { at_ms, relay: relay.into(), parts: vec![part], report: vec![2; 16].into() }
}

/// A queued message that was delivered to its first recipient, and deferred twice for its second.
fn queued() -> v1::MessageHistory {
    let recipients =
        ["a@x.example", "b@x.example"].map(|mailbox| v1::Recipient { mailbox: mailbox.into(), ..Default::default() });
    v1::MessageHistory {
        envelope: Some(v1::Envelope { recipients: recipients.into(), ..Default::default() }),
        entry: Some(v1::EntryRecord {
            peer: "192.0.2.1:4000".into(),
            rule: "Domain/x.example".into(),
            // The accepting relay's clock is ahead.
            accepted_at_ms: 11,
            ..Default::default()
        }),
        recipients: vec![part(0, State::Delivered, 20), part(1, State::Waiting, 30)],
        steps: [10, 30].map(|at_ms| step(at_ms, "r1", part(1, State::Waiting, at_ms))).into(),
        ..Default::default()
    }
}

fn lines(history: &v1::MessageHistory) -> Vec<String> {
    let line = |event: Event| match event.kind {
        EventKind::Received(entry) => format!("from {}", entry.peer),
        EventKind::Generated { purpose, .. } => purpose,
        EventKind::Checked(check) => format!("{} {check}", check.name()),
        EventKind::Attempted(a) => {
            let outcome = a.outcome.as_str();
            let to = a.recipients.join(" ");
            format!("{outcome} {to} at {}: {}", a.host, a.reply)
        }
        EventKind::Decided { decision, .. } => decision.text(),
        EventKind::Letter { step, .. } => step.title,
        EventKind::GivenUp { bounce_id, .. } => format!("bounced: {}", bounce_id.is_some()),
        EventKind::Deleted { recipients, .. } => format!("deleted {}", recipients.join(" ")),
    };
    let events = Timeline::new(history, None).events;
    events.into_iter().map(line).collect()
}

#[test]
fn the_arrival_comes_first_and_deliveries_are_ordered_among_the_other_attempts() {
    assert_eq!(
        lines(&queued()),
        [
            "from 192.0.2.1:4000",
            "allowed by Domain/x.example (policy revision 0)",
            "deferred b@x.example at mx.x.example: 451",
            "delivered a@x.example at mx.x.example: 250",
            "deferred b@x.example at mx.x.example: 451",
        ]
    );
}

#[test]
fn an_expiry_or_a_deletion_is_not_an_attempt() {
    let mut history = queued();
    history.ended_at_ms = 40;
    assert_eq!(lines(&history)[5..], ["deleted b@x.example"]);
    assert!(Timeline::new(&history, None).waiting.is_empty());
    history.recipients[1] = part(1, State::Expired, 30);
    let expiry = step(40, "", part(1, State::Expired, 30));
    history.steps.push(expiry);
    assert_eq!(lines(&history)[5..], ["bounced: true"]);
}

#[test]
fn a_recipient_waits_for_the_reason_of_the_leader_or_else_shows_its_state() {
    let in_queue = v1::QueuedMessage {
        recipients: vec![v1::QueuedRecipient {
            mailbox: "b@x.example".into(),
            reason: "x.example is paused".into(),
            reason_kind: Reason::Paused.into(),
            ..Default::default()
        }],
        ..Default::default()
    };
    for (answer, reason_kind, reason) in
        [(Some(&in_queue), Reason::Paused, "x.example is paused"), (None, Reason::Unspecified, "waiting")]
    {
        let expected = Waiting {
            recipients: vec!["b@x.example".to_owned()],
            reason_kind,
            reason: reason.to_owned(),
            owed: String::new(),
            plan: String::new(),
        };
        assert_eq!(Timeline::new(&queued(), answer).waiting, [expected]);
    }
}
