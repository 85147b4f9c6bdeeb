use super::*;
use crate::socketmap::read_reply;
use sealane_test_kit::socketmap::Socketmap;
use std::{fs::File, process::Command, time::SystemTime};

const REPLIES: &[(&str, &str)] = &[
    ("alias team@clinic.example", "OK ann@clinic.example,<x@b.example> \"y, z\"@b.example"),
    ("mailbox team@clinic.example", "OK team/"),
    ("alias moved@clinic.example", "OK @b.example"),
    ("alias \"a\t,\n1:b\"@clinic.example", "OK text@b.example"),
    ("alias zoë@clinic.example", "OK zoë@b.example"),
    ("alias bare@clinic.example", "OK ann@clinic.example, root"),
    ("alias temp@clinic.example", "TEMP down"),
    ("mailbox temp@clinic.example", "OK temp/"),
    ("alias perm@clinic.example", "PERM no such map"),
    ("mailbox slow@clinic.example", "TIMEOUT "),
    ("mailbox empty@clinic.example", "OK "),
    ("shared ann@clinic.example", "OK ann/"),
];

#[test]
fn postfix_understands_the_test_server() {
    let server = Socketmap::start(REPLIES);
    let config = tempfile::tempdir().unwrap();
    // Postfix waits while main.cf is new.
    let main = File::create(config.path().join("main.cf")).unwrap();
    main.set_modified(SystemTime::UNIX_EPOCH).unwrap();
    for (key, value, error) in [
        ("Moved@clinic.example", "@b.example\n", false),
        ("\"a\t,\n1:b\"@clinic.example", "text@b.example\n", false),
        ("nobody@clinic.example", "", false),
        ("temp@clinic.example", "", true),
        ("perm@clinic.example", "", true),
    ] {
        let table = format!("socketmap:unix:{}:alias", server.socket());
        let mut postmap = Command::new("/usr/sbin/postmap");
        postmap.arg("-c").arg(config.path()).args(["-q", key, &table]);
        let output = postmap.output().unwrap();
        let log = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.stdout, value.as_bytes(), "{key}: {log}");
        assert_eq!(log.contains("query error"), error, "{key}: {log}");
    }
}

#[tokio::test]
async fn aliases_come_before_recipients_and_an_error_is_no_answer() {
    let server = Socketmap::start(REPLIES);
    let [untrusted, trusted] = behind_tls(&server.document(), server.socket()).await;
    assert_eq!(Fixture::new(&untrusted).behind("ann").await, "Unavailable");
    for yaml in [server.document(), trusted] {
        let fixture = Fixture::new(&yaml);
        for (address, expected) in [
            ("team", "\"y, z\"@b.example ann x@b.example"),
            ("moved", "moved@b.example"),
            ("a\t,\n1:b", "text@b.example"),
            ("zoë", "zoë@b.example"),
            ("bare", "Unavailable"),
            ("temp", "Unavailable"),
            ("perm", "Unavailable"),
            ("slow", "Unavailable"),
            ("empty", "Unavailable"),
            ("ann", "Exists"),
            ("nobody", "Unknown"),
        ] {
            assert_eq!(fixture.behind(address).await, expected, "{address}");
        }
        assert_eq!(fixture.failures("request"), 5);
        assert_eq!(fixture.log_in("ann", "x").await, "Unavailable");
    }
}

#[tokio::test]
async fn a_reply_is_one_netstring_within_the_limit() {
    let largest = format!("100000:OK {},", "a".repeat(99_997));
    assert!(read_reply(&mut largest.as_bytes(), "m").await.is_ok());
    for (reply, cause) in [
        ("100001:", "protocol"),
        ("0000000000", "protocol"),
        (":,", "protocol"),
        ("0:,", "protocol"),
        ("4:OK a;", "protocol"),
        ("4:OKAY,", "protocol"),
        ("220 ready\r\n", "protocol"),
        ("9:NOTFOUND", "connection"),
    ] {
        let failure = read_reply(&mut reply.as_bytes(), "m").await.unwrap_err();
        assert_eq!(failure.cause(), cause, "{reply:?}");
    }
}

#[tokio::test]
async fn a_server_may_hang_up_after_each_reply() {
    let replies = [("shared ann@clinic.example", "OK 1")];
    let servers = [Socketmap::start(&replies), Socketmap::hanging_up_after(1, &replies)];
    let [steady, closing] = servers.each_ref().map(|server| Fixture::new(&server.document()));
    for name in ["ann", "bob"] {
        assert_eq!(closing.behind(name).await, steady.behind(name).await);
    }
    assert_eq!(closing.failures("connection"), 0);
}
