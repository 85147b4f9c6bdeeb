//! Tests of the copy of a letter in its shard, and of the letters in a history.
use super::*;

/// Returns a shard whose message has two recipients, and the epoch under which the first is leased.
fn leased() -> (Log, u64) {
    let mut shard = Log::default();
    shard.commit(enqueue(1, 2, 5, 0), 5);
    shard.commit(lease(1, vec![0]), 0);
    let epoch = shard.index;
    (shard, epoch)
}

fn defer(shard: &mut Log, epoch: u64, letter: Letter) -> v1::RecipientRecord {
    let Op::Results(mut op) = results(1, epoch, &[(0, Outcome::Deferred)], None) else { panic!() };
    op.results[0].retry_at_ms = 2 * DEADLINE;
    v1::Reply::attach_letter(&mut op.results[0].reply, letter);
    shard.commit(Op::Results(op), 0);
    shard.message(1).unwrap().recipients.remove(0)
}

fn copy(shard: &mut Log, letter: Letter) -> v1::RecipientRecord {
    let op = v1::CopyLettersOp {
        message: raw(1),
        letters: vec![v1::RecipientLetter { recipient: 0, letter: Some(letter) }],
    };
    shard.commit(Op::CopyLetters(op), 0);
    shard.message(1).unwrap().recipients.remove(0)
}

#[test]
fn a_recipient_is_retried_at_its_deadline_or_as_soon_as_it_answers() {
    let mut link = Link::announced(PickupKind::Offer);
    let offered = link.letter();
    link.log.now += 1;
    link.reply_by_mail(true);
    let accepted = link.letter();

    let (mut shard, epoch) = leased();
    assert_eq!(defer(&mut shard, epoch, offered.clone()).due_ms, 73 * HOUR + 1);
    assert_eq!(copy(&mut shard, accepted.clone()).due_ms, shard.now);
    assert_eq!(copy(&mut shard, offered.clone()).letter(), Some(&accepted));

    // The answer comes while an attempt is running.
    let (mut shard, epoch) = leased();
    copy(&mut shard, accepted);
    let r = defer(&mut shard, epoch, offered);
    assert_eq!((r.due_ms, r.letter().unwrap().state()), (shard.now, Is::Accepted));
}

fn delete(shard: &mut Log, spared: u8) -> v1::MessageHistory {
    shard.now = HOUR;
    let op = v1::SteerOp {
        action: v1::steer_op::Action::Delete.into(),
        ids: vec![raw(1)],
        spared: vec![vec![spared].into()],
        ..Default::default()
    };
    shard.commit(Op::Steer(op), 0);
    crate::history::message(&shard.tables, id(1)).unwrap().unwrap()
}

#[test]
fn the_opening_of_a_deleted_message_outlives_its_link() {
    for spared in [0, 0b10] {
        let mut link = Link::announced(PickupKind::Message);
        link.with_code(Action::Open);
        let (mut shard, epoch) = leased();
        let due_ms = defer(&mut shard, epoch, link.letter()).due_ms;
        let withdrawn = link.tell(Kind::Withdrawn);
        assert_eq!(copy(&mut shard, withdrawn.clone()).due_ms, due_ms);
        let mut history = delete(&mut shard, spared);
        letters::add_to_history(&MemoryTables::default(), &mut history, DEADLINE).unwrap();
        assert_eq!((history.letter(0), history.letter(1)), (Some(&withdrawn), None));
    }
}

#[test]
fn a_message_that_an_older_version_deleted_counts_as_withdrawn() {
    let link = Link::with_period(PickupKind::Message, 0);
    let mut history = delete(&mut leased().0, 0);
    letters::add_to_history(&link.log.tables, &mut history, 2 * DEADLINE).unwrap();
    assert_eq!(history.letter(0).unwrap().state(), Is::Withdrawn);
}

#[test]
fn only_a_relay_s_own_reply_text_is_taken_for_a_letter() {
    for (code, expected) in [(0, Some(Is::Refused)), (550, None)] {
        let reply =
            v1::Reply { code, text: "bob@b.example refuses this certified message".into(), ..Default::default() };
        assert_eq!(reply.to_letter().map(|letter| letter.state()), expected);
    }
}
