use super::{Listing, report};
use crate::ui::Tone;
use sealane_cluster_admin::Answers;
use sealane_wire::v1;

const HOUR_MS: u64 = 3_600_000;
const NOW_MS: u64 = 1000 * HOUR_MS;

/// Returns one webhook, whose backlog is three hours old if it has one.
fn overview(backlog: u64, totals: v1::WebhookTotals) -> v1::WebhookOverview {
    let status = v1::WebhookStatus {
        webhook: Some(v1::WebhookDocument {
            name: "shop".into(),
            url: "https://shop.example/events".into(),
            ..Default::default()
        }),
        state: Some(v1::WebhookState {
            name: "shop".into(),
            backlog,
            oldest_age_ms: if backlog > 0 { 3 * HOUR_MS } else { 0 },
            totals: Some(totals),
        }),
    };
    v1::WebhookOverview { webhooks: vec![status], gaps: None }
}

fn healthy() -> v1::WebhookTotals {
    v1::WebhookTotals { delivered: 1, last_delivery_ms: NOW_MS - HOUR_MS, ..Default::default() }
}

fn html(overview: &v1::WebhookOverview) -> String {
    Listing::new(overview, NOW_MS, None).to_string()
}

#[test]
fn a_failing_webhook_shows_its_backlog_its_losses_and_its_error_as_text() {
    let totals = v1::WebhookTotals {
        given_up: 2,
        last_loss_ms: NOW_MS,
        last_failure_ms: NOW_MS,
        last_failure: "<i>HTTP status 500".into(),
        ..healthy()
    };
    let page = html(&overview(1200, totals));
    for text in ["Failing", "1,200", "3 h", "2 given up", "HTTP status 500"] {
        assert!(page.contains(text), "no {text:?} in {page}");
    }
    assert!(!page.contains("<i>"), "{page}");
}

#[test]
fn a_webhook_is_called_working_only_if_it_has_delivered_and_every_shard_answers() {
    assert!(html(&overview(0, healthy())).contains("Working"));
    assert!(html(&overview(7, healthy())).contains("Behind"));
    let unused = overview(0, v1::WebhookTotals::default());
    assert!(html(&unused).contains("Nothing delivered yet"));
    let mut incomplete = overview(0, healthy());
    incomplete.gaps = Some(v1::Gaps { missing_shards: vec![2], unreached: Vec::new() });
    assert!(html(&incomplete).contains("Unknown"));
    assert!(html(&v1::WebhookOverview::default()).contains("No webhooks"));
}

#[test]
fn only_a_person_who_may_test_gets_the_button_and_the_token() {
    let listed = overview(0, healthy());
    let page = Listing::new(&listed, NOW_MS, Some("TOKEN")).to_string();
    assert!(page.contains("<button") && page.contains("value=\"TOKEN\""));
    assert!(!html(&listed).contains("<button") && !html(&listed).contains("csrf"));
}

#[test]
fn the_report_of_a_test_accounts_for_every_node() {
    let reply = |node: &str, failure: &str| v1::TestWebhookReply { node: node.to_owned(), failure: failure.to_owned() };
    let mut answers = Answers { replies: vec![reply("a", ""), reply("b", "")], unreached: Vec::new() };
    let delivered = "The test event for shop was delivered from a, b.";
    assert_eq!(report("shop", &answers), (Tone::Good, delivered.to_owned()));
    answers.unreached.push(v1::UnreachedNode { address: "d:1".into(), cause: "refused".into() });
    assert_eq!(report("shop", &answers).0, Tone::Warning);
    answers.replies.push(reply("c", "HTTP status 500"));
    let failed = "The test event for shop failed from c: HTTP status 500.";
    let text = format!("{delivered} {failed} No result from d:1: refused.");
    assert_eq!(report("shop", &answers), (Tone::Bad, text));
}

#[test]
fn the_number_of_lost_events_is_shown_even_if_it_is_zero() {
    assert!(html(&overview(0, healthy())).contains("\"Lost\">0<"));
    let totals = v1::WebhookTotals { given_up: 2, overtaken: 5, ..healthy() };
    assert!(html(&overview(0, totals)).contains("\"Lost\">7<"));
}
