use super::*;
use prost::Message as _;
use sealane_types::MessageId;

/// Returns the view of an administrator who is limited to `a.example`.
pub(crate) fn team_a() -> CallerView {
    let scope = AccessScope::new(["a.example"], [""; 0]).unwrap();
    CallerView::new(Role::Admin, scope)
}

/// Builds a held message for Bob of team B and Ann of team A, with a copy for team A's archive.
pub(crate) fn message(submitter: &str, sender: &str) -> StoredMessage {
    let recipient = |mailbox: &str| v1::Recipient {
        mailbox: mailbox.into(),
        orcpt: "rfc822;all@b.example".into(),
        ..Default::default()
    };
    let held = v1::RecipientRecord {
        state: State::Held.into(),
        last_reply: Some(v1::Reply { text: "mailbox of <Bob@B.example> is full".into(), ..Default::default() }),
        ..Default::default()
    };
    let to = ["bob@b.example", "ann@A.example", "archive@a.example"];
    StoredMessage {
        id: MessageId::from_slice(&[1; 16]).unwrap(),
        record: v1::MessageRecord {
            envelope: Some(v1::Envelope {
                reverse_path: sender.into(),
                recipients: to.map(recipient).into(),
                flow: Some(Box::new(v1::FlowDelivery { copies: vec![2], ..Default::default() })),
                ..Default::default()
            }),
            entry: Some(v1::EntryRecord {
                submitter: submitter.into(),
                rule: "Domain/b.example".into(),
                access_rules: vec!["b.example/partners".into()],
                relay_trace: Some(v1::RelayTrace::default()),
                flow: Some(Box::new(v1::FlowRecord { rules: vec!["legal/archive".into()], ..Default::default() })),
                ..Default::default()
            }),
            sha256: Bytes::from_static(b"hash"),
            hold: "look first".into(),
            ..Default::default()
        },
        recipients: vec![held; 3],
    }
}

fn mailboxes(envelope: Option<&v1::Envelope>) -> Vec<&str> {
    envelope.unwrap().recipients.iter().map(|r| r.mailbox.as_str()).collect()
}

#[test]
fn of_received_mail_nothing_names_another_team_or_a_copy() {
    // The sender is forged, so it does not make this the mail of team A.
    let stored = message("", "boss@a.example");
    assert!(team_a().may_show(&stored.record.encode_to_vec()));
    let shown = team_a().queued(stored).unwrap();
    assert_eq!(mailboxes(shown.record.envelope.as_ref()), ["ann@A.example"]);
    assert_eq!(shown.recipients.len(), 1);
    assert_eq!(shown.record.hold, "look first");
    let text = format!("{shown:?}").to_lowercase();
    assert!(!text.contains("b.example"), "{text}");
    assert!(!text.contains("archive"), "{text}");
}

#[test]
fn a_reply_that_names_a_hidden_recipient_is_withheld_whatever_the_punctuation() {
    for (hidden, text, is_withheld) in [
        ("O'Brien@b.example", "<o'brien@b.example> is full", true),
        ("\"a b\"@b.example", "\"a b\"@b.example is full", true),
        ("bob@b.example", "rcpt=bob@b.example/INBOX is full", true),
        ("bob@b.example", "no room for 'bob@b.example'.", true),
        ("bob@b.example", "<ann@a.example> is full", false),
    ] {
        let mut stored = message("", "eve@far.example");
        stored.record.envelope.as_mut().unwrap().recipients[0].mailbox = hidden.into();
        stored.recipients[1].last_reply.as_mut().unwrap().text = text.into();
        let shown = team_a().queued(stored).unwrap();
        let reply = shown.recipients[0].last_reply.as_ref().unwrap();
        assert_eq!(reply.text == WITHHELD, is_withheld, "{text}");
    }
}

#[test]
fn of_sent_mail_all_recipients_are_visible_but_the_copies() {
    let shown = team_a().queued(message("app", "boss@a.example")).unwrap();
    assert_eq!(mailboxes(shown.record.envelope.as_ref()), ["bob@b.example", "ann@A.example"]);
    assert!(!format!("{shown:?}").contains("archive"));
}

#[test]
fn a_rewritten_sender_belongs_to_the_team_that_gave_the_original() {
    for (given, rewritten, visible) in
        [("app@a.example", "noreply@b.example", 2), ("app@b.example", "noreply@a.example", 1)]
    {
        let mut stored = message("app", rewritten);
        let entry = stored.record.entry.as_mut().unwrap();
        entry.flow.as_mut().unwrap().original_sender = given.into();
        let shown = team_a().queued(stored).unwrap();
        assert_eq!(shown.recipients.len(), visible, "{given}");
        assert!(!format!("{shown:?}").contains("app@b.example"));
    }
}

#[test]
fn a_message_that_waits_only_for_others_is_not_in_the_queue() {
    let mut stored = message("", "eve@far.example");
    stored.recipients[1].set_state(State::Delivered);
    assert_eq!(team_a().queued(stored), None);
    let scope = AccessScope::new(["c.example"], ["billing"]).unwrap();
    let team_c = CallerView::new(Role::Admin, scope);
    let stored = message("app", "eve@far.example");
    assert!(!team_c.may_show(&stored.record.encode_to_vec()));
    assert_eq!(team_c.queued(stored), None);
}

#[test]
fn a_history_has_only_the_attempts_of_visible_recipients_and_ends_with_them() {
    let part = |recipients: &[u32], state: State| v1::MessageHistoryPart {
        recipients: recipients.to_vec(),
        state: state.into(),
        last_attempt_ms: 7,
        ..Default::default()
    };
    let step = |recipients: &[u32]| v1::MessageHistoryStep {
        parts: vec![part(recipients, State::Waiting)],
        ..Default::default()
    };
    let record = message("", "eve@far.example").record;
    let history = v1::MessageHistory {
        envelope: record.envelope,
        entry: record.entry,
        hold: record.hold,
        recipients: vec![part(&[0], State::Held), part(&[1, 2], State::Delivered)],
        steps: vec![step(&[0, 1]), step(&[0, 2])],
        ..Default::default()
    };
    let shown = team_a().history(history).unwrap();
    assert_eq!(mailboxes(shown.envelope.as_ref()), ["ann@A.example"]);
    assert_eq!(shown.recipients, [part(&[0], State::Delivered)]);
    assert_eq!(shown.steps, [step(&[0])]);
    assert_eq!((shown.ended_at_ms, shown.hold.as_str()), (7, ""));
}

#[test]
fn a_viewer_sees_the_stored_record_and_a_helpdesk_all_but_its_hashes() {
    let mut stored = message("", "eve@far.example");
    let view = |role| CallerView::new(role, AccessScope::UNLIMITED);
    let shown = view(Role::Viewer).queued(stored.clone());
    assert_eq!(shown.as_ref(), Some(&stored));
    let shown = view(Role::Helpdesk).queued(stored.clone());
    stored.record.sha256 = Bytes::new();
    stored.record.entry.as_mut().unwrap().relay_trace = None;
    assert_eq!(shown, Some(stored));
}

#[test]
fn a_refusal_shows_only_the_own_recipients_and_a_refused_sender_counts_for_nothing() {
    let seen = |submitter: &str, to: &[&str]| {
        let recipient = |mailbox: &&str| v1::Recipient { mailbox: (*mailbox).to_owned(), ..Default::default() };
        let refusal = v1::RefusalRecord {
            envelope: Some(v1::Envelope {
                reverse_path: "boss@a.example".into(),
                recipients: to.iter().map(recipient).collect(),
                ..Default::default()
            }),
            entry: Some(v1::EntryRecord { submitter: submitter.into(), ..Default::default() }),
            ..Default::default()
        };
        let scope = AccessScope::new(["a.example"], ["billing"]).unwrap();
        let view = CallerView::new(Role::Helpdesk, scope);
        let visible = sealane_search::View::refusal(&view, refusal)?;
        Some(visible.envelope?.recipients.len())
    };
    assert_eq!(seen("", &["ann@a.example", "bob@b.example"]), Some(1));
    assert_eq!(seen("", &["bob@b.example"]), None);
    assert_eq!(seen("app", &["bob@b.example"]), Some(1));
    assert_eq!(seen("app", &[]), None);
    assert_eq!(seen("billing", &[]), Some(0));
}

pub(super) fn letter_mail(submitter: &str, sender: &str) -> Box<v1::LetterMail> {
    Box::new(v1::LetterMail { submitter: submitter.into(), sender: sender.into(), ..Default::default() })
}

#[test]
fn a_team_sees_the_offer_for_its_letter_but_cannot_read_it() {
    let offer = |submitter, sender| {
        let mut m = message("", "");
        let envelope = m.record.envelope.as_mut().unwrap();
        envelope.recipients.truncate(1);
        envelope.letter = Some(letter_mail(submitter, sender));
        team_a().queued(m)?.record.envelope
    };
    assert!(!team_a().may_read(&offer("app", "app@a.example").unwrap()));
    assert_eq!(offer("app", "app@b.example"), None);
    assert_eq!(offer("", "forged@a.example"), None);
}

#[test]
fn a_from_field_shows_a_team_nothing_more() {
    let mut m = message("app", "app@b.example");
    let entry = m.record.entry.as_mut().unwrap();
    entry.author = "Boss <boss@a.example>".into();
    entry.flow.as_mut().unwrap().original_sender = "root@b.example".into();
    let seen = team_a().queued(m).unwrap().record;
    assert_eq!(mailboxes(seen.envelope.as_ref()), ["ann@A.example"]);
    assert_eq!(seen.entry.unwrap().author, "", "it was rewritten");
}

#[test]
fn only_the_team_that_sent_a_message_sees_the_addresses_in_its_header() {
    for (sender, is_shown) in [("app@a.example", true), ("app@b.example", false)] {
        let mut m = message("app", sender);
        let labels = m.record.entry.as_mut().unwrap().labels.insert(Box::default());
        labels.to.push("bob@b.example".into());
        let seen = team_a().queued(m).unwrap().record.entry.unwrap();
        assert_eq!(seen.labels.is_some(), is_shown);
    }
}

#[test]
fn a_team_sees_only_the_letters_of_its_recipients() {
    let m = message("app", "app@b.example");
    let step = |mail: v1::LetterMailKind| v1::LetterStep {
        mail: mail.into(),
        reply: m.recipients[0].last_reply.clone(),
        ..Default::default()
    };
    let steps = [v1::LetterMailKind::Offer, v1::LetterMailKind::Receipt].map(step);
    let letters = (0..3).map(|recipient| v1::RecipientLetter {
        recipient,
        letter: Some(v1::Letter { changed_at_ms: recipient.into(), steps: steps.to_vec(), ..Default::default() }),
    });
    let history = v1::MessageHistory {
        envelope: m.record.envelope,
        entry: m.record.entry,
        letters: letters.collect(),
        ..Default::default()
    };
    let seen = team_a().history(history).unwrap();
    let letter = seen.letter(0).unwrap();
    assert_eq!((seen.letters.len(), letter.changed_at_ms, letter.steps.len()), (1, 1, 1));
    assert_eq!(letter.steps[0].reply.as_ref().unwrap().text, WITHHELD);
}
