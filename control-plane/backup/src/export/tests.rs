//! Tests of what a backup reveals with and without its passphrase.
use super::*;
use crate::{Catalog, Row, SALT_LEN, Writer, group_at};
use sealane_evidence::{Keys, SigningKey, note};
use sealane_state_machine::{MemoryTables, WriteTables, evidence::signer};

/// Every secret in these tests. It is as long as a seed.
const SECRET: &str = "secret-secret-secret-secret-1234";

fn cipher() -> BackupCipher {
    BackupCipher::from_bytes(&[7; SALT_LEN + 64]).unwrap()
}

fn has_secret(value: &[u8]) -> bool {
    value.windows(SECRET.len()).any(|part| part == SECRET.as_bytes())
}

fn trace_key() -> v1::TraceKeyRecord {
    v1::TraceKeyRecord { name: "mail/trace".into(), seed: SECRET.into(), ..Default::default() }
}

/// Returns a record as a backup of all records has it, and as it is restored with its passphrase.
fn backed_up<R: Message + Default>(table: Table, key: &[u8], record: &R) -> (R, R) {
    let cipher = cipher();
    let mut meta = MemoryTables::default();
    meta.put(Table::TraceKey, &[1], &trace_key().encode_to_vec());
    let exporter = Exporter::new(Scope::AllRecords(&cipher), &meta).unwrap();
    let row = Row {
        table: Some(table),
        key: key.to_vec().into(),
        value: exporter.convert(Some(table), key, record.encode_to_vec().into(), &|_| None),
    };
    assert!(!has_secret(&row.value), "{table:?}");
    let [public, whole] = [None, Some(&cipher)].map(|cipher| BackupCipher::unseal(cipher, &row).unwrap());
    assert_eq!(crate::keys(&public), crate::PrivateKeys::Complete);
    (R::decode(public).unwrap(), R::decode(whole).unwrap())
}

#[test]
fn the_private_trace_key_is_in_no_backup_but_its_signature_of_a_checkpoint_is() {
    let key = SigningKey::new("mail/trace", SECRET.as_bytes()).unwrap();
    let (_, restored) = backed_up(Table::TraceKey, &[1], &trace_key());
    assert!(restored.seed.is_empty());
    assert_eq!(evidence::public_key(&restored).as_ref(), Some(key.public()));

    let head = v1::CheckpointRecord { text: "mail/trace\n1\nroot\n".into(), ..Default::default() };
    let (_, head) = backed_up(Table::Checkpoint, &[0; 9], &head);
    let signed = signer::published(&MemoryTables::default(), &head).unwrap();
    assert!(note::open(&signed, &Keys::from(key.public().clone())).is_some());
}

#[test]
fn the_key_of_a_letter_and_the_secrets_of_the_policy_history_need_the_passphrase() {
    let letter = v1::CertifiedRecord { key: SECRET.into(), state: State::Offered.into(), ..Default::default() };
    let (public, whole) = backed_up(Table::Certified, &[1], &letter);
    assert_eq!((public.state(), whole), (State::Offered, letter));

    let destination = v1::DestinationDocument {
        route: Some(v1::Route {
            login: Some(v1::RouteLogin { password: SECRET.into(), ..Default::default() }),
            ..Default::default()
        }),
        ..Default::default()
    };
    let document = v1::Document { kind: Some(v1::document::Kind::Destination(destination)) };
    let (public, whole) = backed_up(Table::PolicyHistory, &[1; 10], &document);
    assert!(public.kind.is_some() && whole == document);
}

#[test]
fn even_the_passphrase_gives_no_code_and_no_session_of_a_link() {
    let kept = v1::PickupRecord {
        registration: Some(v1::PickupRegistration { secret: SECRET.into(), ..Default::default() }),
        codes_sent: 3,
        ..Default::default()
    };
    let link = v1::PickupRecord {
        code: "12345678".into(),
        session: "session".into(),
        session_until_ms: 5,
        last_request: 6,
        ..kept.clone()
    };
    assert_eq!(backed_up(Table::Pickup, &[0; 20], &link).1, kept);
}

#[test]
fn no_kind_of_backup_has_the_content_of_a_mail_with_a_code() {
    let cipher = cipher();
    let meta = MemoryTables::default();
    for scope in [Scope::Queue(None), Scope::AllRecords(&cipher)] {
        let exporter = Exporter::new(scope, &meta).unwrap();
        for (log_index, rule, has_content) in [(1, "pick-up code x-1", false), (2, "pick-up x-1", true)] {
            let mail = v1::MessageRecord {
                entry: Some(v1::EntryRecord { rule: rule.into(), ..Default::default() }),
                body: vec![v1::BodyPart { log_index, length: 32 }],
                ..Default::default()
            };
            let record = exporter.convert(Some(Table::Message), &[1; 16], mail.encode_to_vec().into(), &|_| None);
            assert_eq!(v1::MessageRecord::decode(record).unwrap() == mail, has_content);
            let body = exporter.convert(None, &log_index.to_be_bytes(), SECRET.into(), &|_| None);
            assert_eq!(has_secret(&body), has_content);
        }
    }
}

#[test]
fn a_message_gets_the_sha_256_of_its_body_unless_that_is_damaged() {
    let meta = MemoryTables::default();
    let both = sealane_records::BodyCheck::of(b"mail");
    let exporter = Exporter::new(Scope::Queue(None), &meta).unwrap();
    let part = |log_index| v1::BodyPart { log_index, length: 2 };
    let mail = v1::MessageRecord { body: vec![part(0), part(1)], crc32c: both.crc32c, ..Default::default() };
    let exported = |pieces: [&'static str; 2]| {
        let read_body = |index| Some(pieces[usize::from(index == 1)].into());
        let record = mail.encode_to_vec().into();
        let record = exporter.convert(Some(Table::Message), &[1; 16], record, &read_body);
        v1::MessageRecord::decode(record).unwrap().body_check()
    };
    assert_eq!(exported(["ma", "il"]), both);
    assert_eq!(exported(["ma", "ll"]), both.fastest());
}

#[test]
fn a_backup_of_all_records_ends_with_group_0_and_has_a_version_that_older_programs_refuse() {
    let cipher = BackupCipher::new(b"horse", [7; SALT_LEN]).unwrap();
    let header = Scope::AllRecords(&cipher).describe(v1::BackupHeader { shards: 2, ..Default::default() });
    let mut writer = Writer::new(Vec::new(), &header).unwrap();
    assert!(writer.group(&v1::BackupGroup::default()).is_err());
    for (position, group) in (0..).zip([1, 2, 0]) {
        assert_eq!(group_at(&header, position), group);
        writer.group(&v1::BackupGroup { group, ..Default::default() }).unwrap();
        writer.end_local_group().unwrap();
    }
    let (file, _) = writer.finish().unwrap();
    assert_eq!(file[8..12], 14_u32.to_be_bytes());
    let catalog = Catalog::read(&mut file.as_slice(), |_| ()).unwrap();
    assert!(catalog.groups.iter().map(|g| g.position.group).eq(0..3));
    assert!(BackupCipher::of_backup(&catalog.header, b"horse").is_some());
    assert!(BackupCipher::of_backup(&catalog.header, b"house").is_none());
}
