"""Every page that the other tests do not review is accessible, and fits a narrow screen."""

import pytest
from harness import wait

# The name of each page's screenshots, its path, and a text that it must have.
PAGES = [
    ("overview", "/overview", "Encrypted only"),
    ("messages", "/messages", "Delivered"),
    ("messages-invalid", "/messages?client=nonsense", "The search is not valid"),
    ("message-deferred", "/messages/{deferred}", "; bounces to "),
    ("queue", "/queue", "insurer.example"),
    ("queue-messages", "/queue/messages?destination=insurer.example", "The mailbox is full"),
    ("events", "/events?type=bounced", "No such mailbox here"),
    ("tls", "/tls", "partner.example"),
    ("tls-refusals", "/tls/refusals", "127.0.0.1"),
    ("tls-reports", "/tls/reports", "Partner Inc."),
    ("policy", "/policy", "strangers"),
    ("policy-document", "/policy/document?key=Flow/office", "wire transfer"),
    ("policy-edit", "/policy/edit?key=Flow/office", "Dry run"),
    ("policy-explain", "/policy/explain?from=eve@spam.example&to=ann@clinic.example", "known-spammers"),
    ("policy-history", "/policy/history", "in force"),
    ("policy-revision", "/policy/revision?revision=2", "Flow/office"),
    ("domains", "/domains", "shop.example"),
    ("domain-records", "/domains/records?name=clinic.example", "v=spf1 mx -all"),
    ("cluster", "/cluster", "relay-node-2"),
    ("cluster-audit", "/cluster/audit", "admin"),
    ("not-found", "/no-such-page", "Not found"),
]


@pytest.mark.parametrize(("name", "path", "text"), PAGES, ids=[page[0] for page in PAGES])
def test_page(console, admin, ids, name, path, text):
    admin.open(console.url + path.format(**ids))
    assert text in admin.text()
    admin.review(f"console-{name}")


def test_the_overview_says_how_far_back_records_go_and_how_long_space_would_last(console, admin):
    admin.open(f"{console.url}/overview")
    facts = admin.text(".facts")
    assert "records go back" in facts and "history.keep is 7d" in facts
    assert "control-plane-3: " in facts and "without deliveries" in facts


def test_without_a_quorum_the_console_says_what_is_wrong(cluster, console, admin):
    down = ["control-plane-2", "control-plane-3"]
    for node in down:
        cluster.dev("kill", node)
    try:
        admin.open(f"{console.url}/cluster")
        wait.until("the page to notice", lambda: "No quorum" in admin.text(".notice"))
        assert all(node in admin.text(".notice") for node in down)
        admin.review("console-cluster-no-quorum")
        admin.open(f"{console.url}/overview")
        assert admin.all(".notice.tone-bad") and "All is well" not in admin.text()
        admin.review("console-overview-no-quorum")
    finally:
        cluster.start_again(*down)
