//! Tests which offers and pick-up notices a restore has sent again.
use super::*;
use sealane_backup::{Catalog, Writer};
use sealane_types::ShardId;
use std::sync::Arc;

/// When the backup was begun.
const BEGUN_MS: u64 = 1000;

fn recipient_key() -> Vec<u8> {
    let id = MessageId::new(ShardId::new(1).unwrap(), 1, [0; 9]);
    [&id.as_bytes()[..], &[0, 0]].concat()
}

/// Backs up a `record` of group 0 and its `recipient`, and returns the record as it is restored.
fn restored<R: Message + Default>(
    (table, key): (Table, Vec<u8>),
    record: &R,
    recipient: Option<v1::RecipientRecord>,
) -> R {
    let file = tempfile::NamedTempFile::new().unwrap();
    let header = v1::BackupHeader { shards: 1, ..Default::default() };
    let mut writer = Writer::new(file.as_file(), &header).unwrap();
    let of_shard = recipient.map(|r| (Table::Recipient, recipient_key(), r.encode_to_vec()));
    for (group, row) in (0..).zip([Some((table, key, record.encode_to_vec())), of_shard]) {
        let position = v1::BackupGroup { group, ..Default::default() };
        writer.group(&position).unwrap();
        if let Some((table, key, value)) = row {
            writer.records([(table as u8, &key[..], &value[..])]).unwrap();
        }
        writer.end_local_group().unwrap();
    }
    writer.finish().unwrap();

    let mut input = InputFile::open(file.path(), None).unwrap();
    let catalog = Arc::new(Catalog::read(&mut input, |_| ()).unwrap());
    let archive = || Archive::new(input.clone(), catalog.clone());
    let mut batches = Batches {
        scans: vec![archive().scan(0, Some(table), b"").unwrap()],
        archive: archive(),
        shards: archive(),
        cipher: None,
        begun_ms: BEGUN_MS,
        count: 0,
        pending: None,
    };
    R::decode(batches.next_batch().unwrap().rows.remove(0).value).unwrap()
}

#[test]
fn only_an_open_offer_from_the_time_of_the_backup_is_sent_again() {
    for (state, changed_at_ms, expected) in [
        (State::Offered, BEGUN_MS - 1, State::Offered),
        (State::Offered, BEGUN_MS, State::Submitted),
        (State::Released, BEGUN_MS, State::Released),
    ] {
        let offer = v1::CertifiedRecord { state: state.into(), changed_at_ms, ..Default::default() };
        let offer = restored((Table::Certified, recipient_key()), &offer, None);
        assert_eq!(offer.state(), expected, "{state:?} at {changed_at_ms}");
    }
}

#[test]
fn only_an_unused_notice_from_the_time_of_the_backup_is_sent_again() {
    let attempted = |last_attempt_ms| v1::RecipientRecord {
        last_attempt_ms,
        last_reply: (last_attempt_ms > 0).then(Default::default),
        ..Default::default()
    };
    for (case, attempt_ms, opened_at_ms, closed, is_sent_again) in [
        ("no attempt has ended", Some(0), 0, false, true),
        ("sent during the backup", Some(BEGUN_MS), 0, false, true),
        ("sent before it", Some(BEGUN_MS - 1), 0, false, false),
        ("opened", Some(BEGUN_MS), BEGUN_MS, false, false),
        ("closed", Some(BEGUN_MS), 0, true, false),
        ("not queued", None, 0, false, false),
    ] {
        let link = v1::PickupRecord { notified: true, opened_at_ms, closed, ..Default::default() };
        let key = [vec![0], recipient_key()].concat();
        let link = restored((Table::Pickup, key), &link, attempt_ms.map(attempted));
        assert_eq!(link.notified, !is_sent_again, "{case}");
    }
}
