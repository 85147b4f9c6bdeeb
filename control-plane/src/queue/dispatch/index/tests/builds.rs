//! Tests of the index while a new leader still reads its shard's messages.
use super::*;

const GROUP: GroupId = GroupId(1);

fn building() -> (Index, Build) {
    let mut index = Index::default();
    let build = index.follow(GROUP, Some(1)).expect("a new shard");
    (index, build)
}

fn due() -> StoredMessage {
    stored(v1::RecipientRecord { state: State::Waiting.into(), ..Default::default() })
}

/// Returns the messages to reload.
fn apply(index: &mut Index, effect: Effect) -> Vec<MessageId> {
    let batch = EffectBatch { group: GROUP, applied: 1, effects: vec![effect] };
    index.effects(&batch, 0)
}

#[test]
fn new_mail_does_not_wait_for_the_build() {
    let (mut index, _) = building();
    assert_eq!(apply(&mut index, Effect::Message(id())), [id()]);
    index.replace(id(), Some(&due()), &at(0, 0));
    assert_eq!(leases_at(&mut index, 0), 1);
}

#[test]
fn a_delivery_during_the_build_frees_its_lease() {
    let (mut index, build) = building();
    index.page(GROUP, build, &[leased(50)], &at(0, 0));
    assert!(index.knows(id()));
    apply(&mut index, Effect::Gone(id()));
    assert!(!index.knows(id()));
    assert_eq!(over(&mut index, HOUR), []);
}

#[test]
fn an_outdated_page_does_not_bring_back_a_finished_message() {
    let (mut index, build) = building();
    apply(&mut index, Effect::Gone(id()));
    index.page(GROUP, build, &[due()], &at(0, 0));
    assert!(!index.knows(id()));
}

#[test]
fn an_outdated_page_does_not_replace_a_reloaded_message() {
    let (mut index, build) = building();
    index.replace(id(), Some(&leased(50)), &at(0, 0));
    index.page(GROUP, build, &[due()], &at(0, 0));
    assert_eq!(leases_at(&mut index, 0), 0);
    assert_eq!(over(&mut index, HOUR).len(), 1);
}

#[test]
fn a_build_that_was_overtaken_by_another_of_the_same_term_counts_for_nothing() {
    let (mut index, old) = building();
    index.forget(GROUP);
    let new = index.follow(GROUP, Some(1)).expect("a new shard again");
    assert!(!index.page(GROUP, old, &[], &at(0, 0)));
    index.built(GROUP, old);
    assert!(index.built_shards().is_empty());
    assert!(index.page(GROUP, new, &[], &at(0, 0)));
    index.built(GROUP, new);
    assert_eq!(index.built_shards(), [GROUP]);
}
