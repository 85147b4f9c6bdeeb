//! A check that panics defers its message, and no other.
use super::*;

const TO: &str = "bob@served.example";
const CONTENT: &str = "From: alice@served.example\r\n\r\nHello\r\n";

/// Returns a client for which the `faulty` check panics at `step`.
fn panicking_at(step: &str) -> Arc<Client> {
    Arc::new(Client { helo: format!("{step}.panic.example"), ..Arc::into_inner(mx_client()).unwrap() })
}

async fn send(fixture: &Fixture, client: Arc<Client>) -> u16 {
    let mut transaction = fixture.data(client, TO).await;
    write(&mut transaction, CONTENT).await;
    write(&mut transaction, lines(100 << 10)).await;
    finish(transaction).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_panic_on_content_is_451_frees_the_memory_and_the_next_message_is_accepted() {
    let fixture = Fixture::start(vec![tagging_rule()]).await;
    for step in ["stream", "header", "finish", "blocking"] {
        assert_eq!(send(&fixture, panicking_at(step)).await, 451, "{step}");
        assert_eq!(fixture.acceptor.metrics.body_bytes().get(), 0, "{step}");
    }
    assert_eq!(send(&fixture, mx_client()).await, 250);
    assert_eq!(fixture.kept.lock().unwrap().len(), 1);
}

#[tokio::test]
async fn a_panic_on_the_envelope_defers_the_whole_transaction() {
    let fixture = Fixture::start(Vec::new()).await;
    let acceptor = fixture.acceptor.clone();
    let client = panicking_at("mail");
    let from = ReversePath::parse("alice@served.example").unwrap();
    let begun = Transaction::mail(acceptor, client, from, MailParameters::default()).await;
    assert_eq!(begun.unwrap_err().reply.code, 451);

    for (step, second) in [("rcpt", Err(451)), ("data", Ok(()))] {
        let mut transaction = fixture.mail(panicking_at(step)).await;
        assert_eq!(rcpt(&mut transaction, TO).await, Ok(()));
        assert_eq!(rcpt(&mut transaction, "al@served.example").await, second);
        // The state of the checks is gone, so a retry must not pass unchecked.
        for _ in 0..2 {
            let refused = transaction.data("ESMTPS").await.unwrap_err();
            assert_eq!(refused.reply.code, 451, "{step}");
        }
    }
    assert_eq!(send(&fixture, mx_client()).await, 250);
}
