//! Milters that replace the body.
use super::*;

const NEW_TYPE: &[u8] = b"m\0\0\0\x01Content-Type\0text/plain; name=report.txt\0";

async fn replacing(packets: &[&[u8]]) -> Value {
    with(milter(packets).await, "replaceBody", true.into())
}

#[tokio::test]
async fn the_body_is_replaced_with_its_mime_fields_or_not_at_all() {
    let hook = replacing(&[NEW_TYPE, b"bone\r", b"b\ntwo\nthree", b"a"]).await;
    let replaced = through(hook, MESSAGE).await;
    let end = "name=report.txt\r\n\r\none\r\ntwo\r\nthree\r\n";
    assert!(replaced.content.ends_with(end), "{}", replaced.content);
    assert_eq!(replaced.entry.hold, "");
    assert_eq!(replaced.entry.checks[0].reason, "body replaced");

    for packets in [
        vec![NEW_TYPE, b"a"],
        vec![NEW_TYPE, b"bnew", b"-<bob@served.example>\0", b"a"],
        vec![NEW_TYPE, b"bthe milter dies here"],
    ] {
        let hook = with(replacing(&packets).await, "onFailure", "accept".into());
        assert!(through(hook, MESSAGE).await.content.ends_with(MESSAGE));
    }
}

#[tokio::test]
async fn the_envelope_the_manifest_and_content_rules_see_the_new_body() {
    let body = format!("b{}\r\n", "\u{e4}".repeat(500));
    let hook = replacing(&[NEW_TYPE, body.as_bytes(), b"a"]).await;
    let hook = with(hook, "afterFlow", true.into());
    let domain = document("kind: Domain\nname: law.example\nproofManifest: true");
    let site = fixture(hook.clone(), vec![domain]).await;
    let mut transaction = site.data(mx_client(), "bob@law.example").await;
    write(&mut transaction, MESSAGE).await;
    assert_eq!(finish(transaction).await, 250);
    let (enqueue, _) = site.kept.lock().unwrap().pop().unwrap();
    let envelope = enqueue.envelope.unwrap();
    let entry = enqueue.entry.unwrap();
    assert!(envelope.long_lines);
    assert_eq!(envelope.body_type(), v1::BodyType::BodyType8bitmime);
    assert_eq!(entry.manifest.unwrap().attachments[0].size, 1002);

    let (demand, signed) = signed_over_header();
    let site = fixture(hook, vec![demand]).await;
    assert_eq!(finish(written(&site, mx_client(), &signed).await).await, 550);
}

#[tokio::test]
async fn a_new_body_that_does_not_fit_never_lets_the_old_one_pass() {
    for (body, taken, expected) in [
        (lines(3 << 19), 0, 250),
        (lines(3 << 19), 3 << 20, 452),
        (lines(3 << 20), 0, 552),
        ("xx\n".repeat(600 << 10), 0, 552),
    ] {
        let hook = replacing(&[format!("b{body}").as_bytes(), b"a"]).await;
        let fixture = fixture(with(hook, "onFailure", "accept".into()), Vec::new()).await;
        let _taken = fixture.acceptor.budget.reserve(taken).await.unwrap();
        let transaction = written(&fixture, mx_client(), MESSAGE).await;
        assert_eq!(finish(transaction).await, expected);
    }
}
