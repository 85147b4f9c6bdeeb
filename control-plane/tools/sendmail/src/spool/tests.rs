//! What the spool keeps, for whom, and for how long.
use super::*;
use crate::{
    compose::Call,
    envelope::{Refusal, Uncomposed, User},
};
use sealane_smtp::client::{Failure as SmtpFailure, RecipientOutcome};
use sealane_types::Reply;
use sealane_yaml::ByteSize;
use std::fs;
use tempfile::TempDir;

const ANN: Uid = Uid(1000);
const BOB: Uid = Uid(1001);

fn message(uid: Uid, recipients: &[&str]) -> Message {
    let envelope = Envelope {
        sender: "ann@a.example".into(),
        pending: recipients.iter().map(|r| (*r).to_owned()).collect(),
        ..Envelope::new(User { uid, name: "ann".into() }, 1)
    };
    let content = b"\r\nHello\r\n".to_vec();
    Message { envelope, content }
}

fn open(folder: &TempDir, now: Instant) -> Spool {
    Spool::open(folder.path(), Limits::default(), now).unwrap()
}

/// Returns a spool with a message for each owner. Their ids count from 0.
fn filled(owners: &[Uid]) -> (TempDir, Spool, Instant) {
    let folder = tempfile::tempdir().unwrap();
    let now = Instant::now();
    let mut spool = open(&folder, now);
    for (id, owner) in (0..).zip(owners) {
        spool.add(SpoolId(id), &message(*owner, &["a@x", "b@x", "c@x"]), now).unwrap();
    }
    (folder, spool, now)
}

#[test]
fn a_file_of_version_1_is_read_and_any_change_to_it_is_noticed() {
    let golden = include_bytes!("version-1");
    let mut expected = message(ANN, &["a@x"]);
    let recipient = "b@x".to_owned();
    let reply = "550 No".to_owned();
    expected.envelope.refused.push(Refusal { recipient, reply });
    assert_eq!(file::decode(golden).unwrap(), expected);
    assert_eq!(file::encode(&expected), golden);
    for at in 0..golden.len() {
        let mut damaged = golden.to_vec();
        damaged[at] ^= 1;
        assert!(file::decode(&damaged).is_err() && file::decode(&golden[..at]).is_err(), "{at}");
    }
}

#[test]
fn each_recipient_keeps_its_outcome_across_a_restart() {
    let (folder, mut spool, now) = filled(&[ANN]);
    let id = SpoolId(0);
    let accepted = || RecipientOutcome::Delivered(Reply::bare(250, "OK"));
    let refused = RecipientOutcome::Failed(SmtpFailure::permanent((5, 7, 1), "no"));
    let deferred = RecipientOutcome::Failed(SmtpFailure::temporary((4, 0, 0), "later", false));
    spool.change(id, |envelope| envelope.record(vec![accepted(), refused, deferred]));
    drop(spool);

    let mut spool = open(&folder, now);
    let pending = |spool: &Spool| spool.read(id).unwrap().unwrap().envelope.pending;
    assert_eq!(pending(&spool), ["c@x"]);
    spool.change(id, |envelope| envelope.record(vec![accepted()]));
    assert!(spool.due(Origin::Written, now).is_empty() && spool.next_due().is_none());
    assert!(!spool.retry(id, Origin::Written, now));
    assert_eq!(pending(&spool), ["b@x"]);
    spool.change(id, |envelope| envelope.record(vec![accepted()]));
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
}

#[test]
fn an_account_sees_and_changes_only_its_own_messages() {
    let (_folder, mut spool, now) = filled(&[ANN, BOB]);
    let counts = [ANN, Uid(7), Uid::ROOT].map(|caller| spool.list(caller).len());
    assert_eq!(counts, [1, 0, 2]);
    assert_eq!([ANN, Uid(7), Uid::ROOT].map(|caller| spool.others(caller).messages), [1, 2, 0]);
    let bobs = Selection::One(SpoolId(1));
    assert_eq!(spool.show(ANN, SpoolId(1)).unwrap_err().exit, Exit::NoInput);
    assert!(spool.select(ANN, bobs).is_err() && spool.delete(ANN, bobs).is_err());
    assert_eq!(spool.show(BOB, SpoolId(1)).unwrap(), b"\r\nHello\r\n");
    spool.delete(Uid::ROOT, Selection::Refused).unwrap();
    spool.delete(Uid::ROOT, bobs).unwrap();
    assert_eq!(spool.due(Origin::Written, now), [SpoolId(0)]);
}

#[test]
fn a_full_share_stops_only_its_owner() {
    let size = file::encode(&message(ANN, &["a@x"])).len() as u64;
    let by_count = Limits { messages_per_user: 2, ..Limits::default() };
    let by_size = Limits { size_per_user: ByteSize(3 * size - 1), ..Limits::default() };
    for limits in [by_count, by_size] {
        let folder = tempfile::tempdir().unwrap();
        let now = Instant::now();
        let exits = (0..).zip([ANN, ANN, ANN, BOB]).map(|(id, owner)| {
            // The share is counted anew after each restart.
            let mut spool = Spool::open(folder.path(), limits, now).unwrap();
            spool.add(SpoolId(id), &message(owner, &["a@x"]), now).err().map(|f| f.exit)
        });
        assert_eq!(Vec::from_iter(exits), [None, None, Some(Exit::TempFail), None]);
    }
}

#[test]
fn refused_mail_has_a_share_of_its_own_and_only_its_excess_stops_other_mail() {
    let folder = tempfile::tempdir().unwrap();
    let now = Instant::now();
    let limits = Limits { messages_per_user: 2, refused_per_user: 1, ..Limits::default() };
    let mut spool = Spool::open(folder.path(), limits, now).unwrap();
    let waiting = message(ANN, &["a@x"]);
    let call = Uncomposed { call: Call::default(), is_postponed: false };
    let kept = Message::uncomposed(waiting.envelope.owner.clone(), 1, call, b"raw\n".to_vec(), "no");
    let added =
        (0..).zip([&kept, &kept, &waiting, &waiting, &waiting]).map(|(id, m)| spool.add(SpoolId(id), m, now).is_ok());
    assert_eq!(Vec::from_iter(added), [true, false, true, true, false]);
    // An older release would not know that nothing in this message has been checked.
    assert!(file::encode(&kept).starts_with(b"sealane-spool 2 "));
    assert_eq!(spool.read(SpoolId(0)).unwrap(), Some(kept));

    let refused = RecipientOutcome::Failed(SmtpFailure::permanent((5, 7, 1), "no"));
    spool.change(SpoolId(2), |envelope| envelope.record(vec![refused]));
    assert!(spool.add(SpoolId(5), &waiting, now).is_err() && spool.add(SpoolId(6), &waiting, now).is_err());
    assert!(spool.add(SpoolId(0), &waiting, now).is_ok() && !spool.is_uncomposed(SpoolId(0)));
}

#[test]
fn a_message_whose_sync_fails_is_not_acknowledged() {
    let (folder, mut spool, now) = filled(&[]);
    // This device takes every write, and refuses fsync(2).
    std::os::unix::fs::symlink("/dev/null", folder.path().join("unfinished")).unwrap();
    assert_eq!(spool.add(SpoolId(0), &message(ANN, &["a@x"]), now).unwrap_err().exit, Exit::TempFail);
    assert!(spool.list(ANN).is_empty());
}

#[test]
fn a_retry_never_sends_to_an_entry_that_is_no_address() {
    let (_folder, mut spool, now) = filled(&[ANN]);
    spool.change(SpoolId(0), |envelope| envelope.refused.push(Refusal::of_text("a@x>\r\nRCPT TO:<b@x", "no")));
    assert!(spool.retry(SpoolId(0), Origin::Written, now));
    assert_eq!(spool.read(SpoolId(0)).unwrap().unwrap().envelope.pending.len(), 3);
}

#[test]
fn accounts_take_turns_and_a_deferred_message_waits_longer_each_time() {
    let (_folder, mut spool, now) = filled(&[ANN, ANN, ANN, BOB]);
    assert_eq!(spool.due(Origin::Written, now), [0, 3, 1, 2].map(SpoolId));
    let waits = [(); 8].map(|()| {
        spool.defer(SpoolId(0), "later", now);
        (spool.entries[&SpoolId(0)].due - now).as_secs()
    });
    assert_eq!(waits, [1, 2, 4, 8, 16, 32, 60, 60]);
    spool.flush(BOB, now);
    assert_eq!(spool.due(Origin::Written, now), [1, 3, 2].map(SpoolId));
    spool.flush(ANN, now);
    assert_eq!(spool.due(Origin::Written, now).len(), 4);
}

#[test]
fn a_damaged_file_is_kept_for_root_and_blocks_no_other() {
    let (folder, spool, now) = filled(&[ANN, ANN]);
    assert!(Spool::open(folder.path(), Limits::default(), now).is_err());
    drop(spool);
    fs::write(folder.path().join(SpoolId(0).to_string()), "sealane-spool 1 ").unwrap();
    fs::write(folder.path().join("unfinished"), "half").unwrap();

    let mut spool = open(&folder, now);
    assert_eq!(spool.due(Origin::Written, now), [SpoolId(1)]);
    assert_eq!(spool.list(Uid::ROOT)[0].reason.as_deref(), Some("the file is damaged"));
    spool.delete(Uid::ROOT, Selection::One(SpoolId(0))).unwrap();
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
}
