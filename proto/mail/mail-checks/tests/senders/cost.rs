//! Hostile headers at two sizes, n and 10 n.
use super::{ELSEWHERE, MESSAGE, World, sealed, signed};

#[tokio::test]
async fn a_signature_that_names_too_many_fields_is_not_verified() {
    let world = World::new().await;
    let many = |n: usize| (0..n).map(|n| format!("x{n}:")).collect::<String>();
    let long = |n: usize| format!("{}:", "x".repeat(n));
    let dkim = signed(&world.bank, MESSAGE);
    let arc = sealed(&world.list, "list.example", MESSAGE);
    for (method, result, message) in [("dkim", "policy", &dkim), ("arc", "fail", &arc)] {
        // The tag `h=`, as opposed to the end of `bh=` or of a base64 value.
        let at = [" h=", "\th=", ";h="].into_iter().filter_map(|tag| message.find(tag)).min().unwrap();
        let (before, after) = message.split_at(at + 3);
        for names in [many(5000), many(50_000), long(10_000), long(100_000)] {
            let message = format!("{before}{names}{after}");
            let report = world.check(ELSEWHERE, "eve@other.example", &message).await;
            let finding = report.findings.iter().find(|f| f.method == method).unwrap();
            assert_eq!(finding.result, result, "{finding:?}");
            assert!(finding.reason.contains("256 fields"), "{finding:?}");
        }
    }
}

#[tokio::test]
async fn thousands_of_other_authors_do_not_hide_the_last_one() {
    let world = World::new().await;
    for n in [1000, 10_000] {
        let authors: Vec<String> = (0..n).map(|n| format!("a@d{n}.example")).collect();
        let message = format!("From: {}\r\n{MESSAGE}", authors.join(",\r\n "));
        let report = world.check(ELSEWHERE, "eve@other.example", &message).await;
        assert!(report.refusal().is_some(), "{n} authors");
    }
}
