//! What a transaction records for the search.
use super::*;
use crate::accept::{header::Summary, transaction::subject};

const MESSAGE: &[u8] = b"Subject: =?iso-8859-1?Q?f=FCr?=\r\n\t=?utf-8?B?IEFubg==?= \x1b!\r\n\
    Subject: second\r\nMessage-ID: <1@client.example>\r\n\r\nText\r\n";

#[tokio::test]
async fn a_refused_recipient_and_a_refused_message_are_recorded_with_the_rule() {
    let Kind::Content(mut rule) = tagging_rule() else {
        unreachable!("it is a Content rule");
    };
    rule.set_otherwise(Otherwise::Reject);
    let fixture = Fixture::start(vec![Kind::Content(rule)]).await;
    let mut transaction = fixture.mail(mx_client()).await;
    let code = rcpt(&mut transaction, "jürgen@far.example").await.unwrap_err();
    assert_eq!(rcpt(&mut transaction, "bob@served.example").await, Ok(()));
    transaction.data("ESMTPS").await.unwrap();
    write(&mut transaction, MESSAGE).await;
    assert_eq!(finish(transaction).await, 550);

    let Acceptor { refusals, queue, .. } = &*fixture.acceptor;
    let batch = refusals.take(&queue.client).unwrap();
    let lines = batch.refusals.iter().map(|refusal| {
        let to = &refusal.envelope.as_ref().unwrap().recipients[0].mailbox;
        let entry = refusal.entry.as_ref().unwrap();
        let texts = [to, &entry.rule, &entry.message_id, &entry.subject];
        texts.map(String::as_str).join("|")
    });
    assert_eq!(
        lines.collect::<Vec<_>>(),
        ["jürgen@far.example|||", "bob@served.example|Content/signed|1@client.example|"],
        "no node has asked for subjects"
    );
    assert_eq!(batch.refusals[0].reply.as_ref().unwrap().code, u32::from(code));
    assert!(refusals.take(&queue.client).is_none());
}

#[test]
fn the_first_subject_is_decoded_however_the_message_is_cut() {
    for cut in 0..MESSAGE.len() {
        let mut summary = Summary::new(&mx_client(), None);
        summary.fields.keep_subject();
        for part in [&MESSAGE[..cut], &MESSAGE[cut..]] {
            summary.scan(Bytes::from_static(part));
        }
        assert_eq!(subject(&summary), "für Ann !", "cut at {cut}");
    }
}
