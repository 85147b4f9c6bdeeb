//! Authentication-Results fields that bear our name are removed, however they are written.
use super::*;

const FORGED: &[&str] = &[
    "Authentication-Results: relay.example; dkim=pass\r\n",
    "Authentication-Results: (\\() relay.example; dkim=pass\r\n",
    "Authentication-Results: (\\) relay.example; dkim=pass\r\n",
    "Authentication-Results: (a (b\\)) \\\\) relay.example; dkim=pass\r\n",
    "Authentication-Results: relay.example(version)1; dkim=pass\r\n",
    "Authentication-Results: relay.example/4F2A; dkim=pass\r\n",
    "authentication-results :\r\n (c)\r\n \"Relay.Example.\" 1;\r\n\tdkim=pass\r\n",
];

const KEPT: &str = "From: alice@served.example\r\n\
    Authentication-Results: (relay.example \\() other.example; dkim=pass\r\n\
    Authentication-Results: relay.example.org;\r\n dkim=pass\r\n\
    Authentication-Results:\r\n\
    ARC-Authentication-Results: relay.example; dkim=pass\r\n";

const BODY: &str = "\r\nAuthentication-Results: relay.example; text\r\n";

#[tokio::test]
async fn forged_results_are_removed_from_streamed_and_from_staged_mail() {
    let padding = format!(" ({:x<70})\r\n", "").repeat(20);
    let padded = format!("Authentication-Results:{padding} relay.example; dkim=pass\r\n");
    let forged = FORGED.concat() + &padded;
    let content = format!("{forged}{KEPT}{forged}{BODY}");
    for documents in [Vec::new(), vec![tagging_rule()]] {
        let fixture = Fixture::start(documents).await;
        for client in [submitter(), mx_client()] {
            for chunk_length in [1, 7, content.len()] {
                let mut transaction = fixture.data(client.clone(), "bob@served.example").await;
                for chunk in content.as_bytes().chunks(chunk_length) {
                    write(&mut transaction, chunk.to_vec()).await;
                }
                assert_eq!(finish(transaction).await, 250);
                let stored = fixture.kept.lock().unwrap().pop().unwrap().1;
                let stored = String::from_utf8(stored).unwrap();
                let front = stored.strip_suffix(&format!("{KEPT}{BODY}"));
                assert!(front.is_some_and(|front| !front.contains("dkim=")), "{stored}");
            }
        }
    }
}
