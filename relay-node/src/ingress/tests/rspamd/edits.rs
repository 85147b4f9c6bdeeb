//! Compares a hook that has `edit: true` with rspamd's own milter, the proxy worker.
use super::{
    super::milters::{daemon::listens, receive, relay_with},
    *,
};
use serde_json::json;
use std::path::Path;

/// Returns the proxy worker's configuration, which is Debian's apart from the addresses.
pub(super) fn proxy_config(socket: &Path) -> String {
    let upstream = "upstream \"local\" { default = yes; self_scan = yes; }";
    format!("bind_socket = \"{}\"; {upstream}", socket.display())
}

/// Returns the fields below those of the relay, and whether the message is held; or else the code of
/// the refusal.
async fn outcome(relay: &Relay, message: &str) -> String {
    match receive(relay, message).await {
        Ok(queued) => {
            let header = sealane_message::Header::parse(queued.content.as_bytes());
            let fields = header.fields().skip(2).map(|field| field.raw());
            let fields = String::from_utf8(fields.collect::<Vec<_>>().concat()).unwrap();
            format!("{fields}held: {}", !queued.hold.is_empty())
        }
        Err(reply) => reply[..9].to_owned(),
    }
}

pub(super) async fn edits_are_those_of_its_milter(rspamd: &Rspamd, proxy: &Path, dns: SocketAddr) {
    assert!(listens(proxy).await);
    let relay = async |protocol: &str, url: String| {
        let hook = json!({
            "name": "rspamd", "protocol": protocol, "url": url, "edit": true,
            "timeout": "60s", "onFailure": "tempfail",
        });
        relay_with(json!([hook]), dns).await
    };
    let http = relay("rspamd", format!("http://{}/checkv2", rspamd.address)).await;
    let milter = relay("milter", format!("unix:{}", proxy.display())).await;
    let to = "bob@served.example";
    let lists = r#"{"remove_headers": {"X-Old": 0, "X-Two": -1}, "add_headers": {
        "X-End": [{"value": "1", "order": -1}, {"value": "2\n\tfolded"}],
        "X-Top": {"value": "3", "order": 1}}}"#;
    let lists = format!("X-Old: 1\r\nX-Two: 1\r\nX-Old: 2\r\nX-Two: 2\r\nX-Milter: {lists}");
    for (fields, expected) in [
        ("X-Points: 0", "text/plain\r\nheld: false"),
        ("X-Spam: No\r\nX-Points: 8", "plain\r\nX-Spam: Yes\r\nheld"),
        ("X-Action: rewrite subject", "Subject: *** SPAM *** Lunch\r\n"),
        ("X-Action: quarantine", "held: true"),
        ("X-Action: soft reject", "451 4.7.1"),
        ("X-Action: discard", "550 5.7.1"),
        (&lists.replace("\n  ", ""), "X-End: 1\r\nX-End: 2\r\n\tfolded"),
        ("X-Points: 8\r\nX-Milter: {\"spam_header\": {\"X-Junk\": \"yes\"}}", "plain\r\nX-Junk: yes\r\nheld"),
        ("X-Points: 20\r\nX-Milter: {\"no_action\": true}", "X-Rspamd-Action: reject\r\n"),
        ("X-Milter: {\"change_from\": \"x@client.example\"}", "held: true"),
    ] {
        let message = message(fields, to);
        let ours = outcome(&http, &message).await;
        assert!(ours.contains(expected), "{fields}: {ours}");
        assert_eq!(ours, outcome(&milter, &message).await, "{fields}");
    }
    let forged = message("X-Spam: No", to);
    assert!(!outcome(&http, &forged).await.contains("X-Spam"));
    let echo = receive(&milter, &message("X-Echo: 1", to)).await.err();
    let expected = format!("554 5.7.1 client.example relay.example {to} id:1\r\n");
    assert_eq!(echo, Some(expected));
}
