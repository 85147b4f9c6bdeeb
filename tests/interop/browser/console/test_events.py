"""Events, and what follows from them: webhooks and suppression lists."""

import urllib.parse

import pytest
from harness import hostile, mail, traffic, wait
from harness.endpoint import endpoint as start_endpoint

# Every secret in the policy contains this text.
MARK = "s3cretAA"
POLICY = """
kind: Submitter
name: newsletter
password: {mark}-for-smtp
apiKeys: [{{id: newsletter-key, secret: {secret}}}]
senders: ["@shop.example"]
suppress: true
---
kind: Submitter
name: reminders
password: {mark}-for-smtp
senders: ["@clinic.example"]
suppress: true
---
kind: Webhook
name: crm
url: http://crm:{mark}@127.0.0.1:{port}/mail-events
secret: whsec_{secret}
events: [bounced]
submitters: [newsletter]
"""
GONE = "unknown.reader@partner.example"


def send_newsletter(cluster, recipient):
    sender = "news@shop.example"
    with cluster.smtp("SUBMISSION", login=("newsletter", f"{MARK}-for-smtp")) as client:
        return mail.send(client, sender, recipient, mail.message(sender, recipient, "News").as_bytes())


@pytest.fixture(scope="module")
def endpoint(cluster, ids):
    """The endpoint of the webhook "crm". It has refused the bounce that put `GONE` on a suppression list."""
    revision = cluster.json("cluster", "status")["policyRevision"]
    with start_endpoint() as running:
        running.status = 503
        cluster.apply(POLICY.format(mark=MARK, secret=MARK * 4, port=running.server_port))
        try:
            assert send_newsletter(cluster, GONE) == 250
            wait.until("the suppression", lambda: GONE in cluster.sealane("suppression", "list").stdout)
            cluster.sealane("suppression", "add", "reminders", "patient@insurer.example")
            yield running
        finally:
            # A failing webhook would be a finding on the Overview page of later tests.
            cluster.sealane("policy", "rollback", "--yes", str(revision))


def test_events_are_paged_newest_first_and_lead_to_their_message(console, admin, ids):
    admin.open(f"{console.url}/events?type=delivered")
    listed = admin.links("tbody a")
    admin.press("Older")
    assert len({*listed, *admin.links("tbody a")}) == 100
    assert set(admin.texts("tbody .badge")) == {"Delivered"}

    admin.open(f"{console.url}/events")
    admin.fill("to", traffic.KNOWN["bounced"][2])
    admin.press("Search")
    assert admin.texts("tbody .badge") == ["Bounced", "Accepted"]
    with admin.navigation():
        admin.click("tbody a")
    assert admin.driver.current_url.endswith(ids["bounced"])


@pytest.mark.usefixtures("endpoint")
@pytest.mark.parametrize("font", ["Liberation Sans", "DejaVu Sans"])
def test_an_ordinary_address_of_an_event_stays_on_one_line(console, admin, font):
    admin.open(f"{console.url}/events?to={GONE}")
    admin.driver.execute_script("document.documentElement.style.setProperty('--font', arguments[0])", font)
    lines = """
    const range = document.createRange();
    range.selectNodeContents(document.querySelector("[data-label=To] .clip"));
    return range.getClientRects().length;
    """
    assert admin.driver.execute_script(lines) == 1


def test_a_failing_webhook_shows_its_error_and_can_be_tested(console, admin, endpoint):
    admin.open(f"{console.url}/webhooks")
    wait.until("the failure", lambda: "Failing" in admin.text("tbody"))
    assert "HTTP status 503" in admin.text("tbody") and admin.text("[data-label=Waiting]").split()[0] == "1"
    admin.press("Test crm")
    assert "HTTP status 503" in admin.text(".notice.tone-bad")
    admin.review("console-webhooks")

    endpoint.status = 204
    admin.press("Test crm")
    assert "control-plane-3" in admin.text(".notice.tone-good")


@pytest.mark.usefixtures("endpoint")
def test_no_page_shows_the_secret_of_a_webhook_or_of_an_api_key(cluster, console, admin):
    revision = cluster.json("cluster", "status")["policyRevision"]
    for path, text in [
        ("/webhooks", "/mail-events"),
        ("/policy/document?key=Webhook/crm", "***@127.0.0.1"),
        (f"/policy/revision?revision={revision}", "newsletter-key"),
        (f"/policy/rollback?revision={revision - 1}", "Webhook/crm"),
        ("/cluster/audit", "policy"),
    ]:
        admin.open(console.url + path)
        assert text in admin.text() and MARK not in admin.driver.page_source, path
    for key in ("Webhook/crm", "Submitter/newsletter"):
        admin.open(f"{console.url}/policy/edit?key={key}")
        assert MARK not in admin.driver.page_source, key
        admin.press("Dry run")
        assert admin.status() == 200 and not admin.control("Apply"), f"{key} must keep its hidden secrets"


@pytest.mark.usefixtures("endpoint")
def test_an_address_is_suppressed_and_removed_again(cluster, console, admin):
    address = "opted.out@partner.example"
    admin.devtools("Page.setBypassCSP", enabled=True)
    admin.open(f"{console.url}/suppressions?submitter=newsletter")
    assert "No such mailbox here" in admin.text("tbody") and admin.control("See the message")
    admin.press("Add addresses")
    admin.fill("addresses", f"{address.upper()}\n{hostile.script('line')}")
    admin.fill("note", hostile.long_script("note"))
    admin.press("Add")
    assert "is not a whole address" in admin.text(".notice") and hostile.trace("line") in admin.text(".notice")
    admin.review("console-suppressions-add")

    quoted = hostile.address("listed", "evil.example")
    admin.fill("addresses", f"{address.upper()}\n{quoted}")
    admin.press("Add")
    assert "2 addresses added" in admin.text(".notice")
    assert hostile.trace("note") in admin.text("tbody") and hostile.trace("listed") in admin.text("tbody")
    admin.review("console-suppressions")
    wait.until("the relay to refuse the address", lambda: send_newsletter(cluster, address) == 550)

    admin.open(f"{console.url}/suppressions?address={urllib.parse.quote(quoted)}")
    assert len(admin.all("tbody tr")) == 1
    admin.open(f"{console.url}/suppressions?submitter=newsletter&reason=manual")
    admin.click("[data-select-all]")
    admin.press("Remove")
    assert admin.text("h1") == "Remove 2 addresses?" and hostile.trace("listed") in admin.text("ul")
    admin.review("console-suppressions-confirmation")
    admin.press("Remove 2 addresses")
    assert "2 addresses removed" in admin.text(".notice") and not admin.all("tbody tr")
    wait.until("the relay to accept the address", lambda: send_newsletter(cluster, address) == 250)


@pytest.mark.usefixtures("endpoint")
def test_the_helpdesk_of_a_submitter_reads_its_list_and_changes_nothing(cluster, console, browser):
    console.resume(browser, "nina")
    for path in ("/events", "/suppressions"):
        browser.open(console.url + path)
        assert GONE in browser.text("tbody") and "reminders" not in browser.driver.page_source, path
        assert all("newsletter" in row for row in browser.texts("tbody tr")), path
    assert not browser.control("Add") and not browser.control("Remove")

    # The form that signs out has the CSRF token, so it can stand in for the forms that the page lacks.
    post = """
    const [action, name, value] = arguments, form = document.querySelector("form.account");
    form.append(Object.assign(document.createElement("input"), { name, value }));
    form.action = action;
    form.submit();
    """
    for action, name, value in [
        ("/suppressions/remove", "entry", f'["newsletter","{GONE}"]'),
        ("/webhooks/test", "name", "crm"),
    ]:
        with browser.navigation():
            browser.driver.execute_script(post, action, name, value)
        assert (browser.status(), browser.text("h1")) == (403, "Your role does not allow this"), action
    assert GONE in cluster.sealane("suppression", "list").stdout
