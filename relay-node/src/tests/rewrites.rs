//! The edits of Flow rules take no protection from a message.
use super::*;

#[tokio::test]
async fn rewriting_the_author_does_not_drop_the_encryption_that_their_domain_requires() {
    let (relay, bob) = (Relay::start(|_| {}).await, "bob@b.example");
    let yaml = format!(
        "kind: Submitter\nname: alice\nnetworks: 192.0.2.1\nsenders: '*'\n---\n\
         kind: Flow\nname: cron\nrules: [{{ name: r, listener: submission, rewriteFrom: it@host.example }}]\n---\n\
         kind: Protection\nname: law.example\nencrypt: {{ require: {bob}, certificates: {:?} }}\n",
        Identity::new(bob).certificate
    );
    relay.apply(&Arc::new(PolicySnapshot::new(1, documents(&yaml)).unwrap()));
    for (author, is_protected) in [("ann@law.example", true), ("root@host.example", false)] {
        let (client, to) = (accept::tests::submitter(), [(bob.to_owned(), "")]);
        let content = format!("From: {author}\r\n\r\nsecret\r\n");
        let replies = Box::pin(relay.send(client, "root@host.example", &to, &content)).await;
        let (leaving, _) = relay.deliver(&replies.queued.unwrap()).await;
        let content = &leaving[0].content;
        assert_eq!(content.contains("secret"), !is_protected, "{content}");
        assert_eq!(
            content.contains("From: it@host.example"),
            !is_protected,
            "{content}"
        );
    }
}
