"""Finding mail, and acting on it."""

import csv
import datetime
import urllib.parse
import zoneinfo

import pytest
from harness import mail, traffic, wait
from harness.browser import TIME_ZONE
from selenium.webdriver.common.keys import Keys


def search(console, browser, words):
    """Uses the search box by keyboard alone, and returns the text of each result."""
    browser.open(f"{console.url}/messages")
    with browser.navigation():
        browser.type("/" + words + Keys.ENTER)
    return browser.texts("tbody tr")


def open_first_result(browser):
    with browser.navigation():
        browser.click("tbody a")


@pytest.mark.parametrize(
    ("state", "timeline"),
    [
        ("delivered", ["demo", "TLS", "127.0.0.1", "Stored"]),
        ("bounced", ["550", "No such mailbox here", "See the bounce to the sender"]),
        ("refused", ["550", "known-spammers", "We take no mail from this domain"]),
    ],
    ids=["delivered", "bounced", "refused"],
)
def test_a_message_is_found_by_its_address(console, admin, ids, state, timeline):
    _, sender, recipient, _ = traffic.KNOWN[state]
    (row,) = search(console, admin, recipient)
    assert sender in row and state.title() in row
    open_first_result(admin)
    assert admin.driver.current_url.endswith(ids[state])
    assert admin.text(".verdict h2") == state.title()
    for text in timeline:
        assert text in admin.text(".timeline")
    admin.review(f"console-message-{state}")


def test_bulk_mail_is_found_as_its_reader_describes_it(cluster, console, admin):
    recipient = "reader@clinic.example"
    content = mail.message("Eva Müller <news@brand.example>", recipient, "Spring sale").as_bytes()
    with cluster.smtp("MX") as client:
        assert mail.send(client, "b-77@bulk.example", recipient, content) == 250
    for words in ["mueller", '"Müller, Eva" <news@brand.example>', "*@brand.example „spring sale“"]:
        (row,) = search(console, admin, words)
        assert "Eva Müller" in row and "b-77@bulk.example" in row
    admin.review("console-messages-author")

    rows = search(console, admin, "mueller today")
    (sent,) = urllib.parse.parse_qs(urllib.parse.urlsplit(admin.driver.current_url).query)["today"]
    midnight = datetime.datetime.fromisoformat(sent).astimezone(zoneinfo.ZoneInfo(TIME_ZONE))
    arrived = datetime.datetime.fromisoformat(cluster.messages("--to", recipient)[0]["time"])
    assert midnight.time() == datetime.time() and len(rows) == (arrived >= midnight)


def test_pages_and_the_export_cover_all_mail(console, admin):
    admin.open(f"{console.url}/messages?state=refused")
    listed = admin.links("tbody a")
    while admin.control("Older"):
        admin.press("Older")
        listed += admin.links("tbody a")

    admin.open(f"{console.url}/messages")
    with admin.download("Export CSV").open(encoding="utf-8-sig", newline="") as file:
        rows = list(csv.DictReader(file))
    assert len({row["id"] for row in rows}) == len(rows) >= traffic.MESSAGES
    refused = [f"{console.url}/messages/{row['id']}" for row in rows if row["state"] == "refused"]
    assert listed == refused and len(refused) >= traffic.MESSAGES * 4 // 100


def test_results_update_live_and_show_local_times(cluster, console, admin):
    sender, recipient = "late@partner.example", "latecomer@clinic.example"
    assert search(console, admin, recipient) == []
    admin.review("console-messages-empty")
    with cluster.smtp("MX") as client:
        assert mail.send(client, sender, recipient, mail.message(sender, recipient, "Just in").as_bytes()) == 250
    wait.until("the new row", lambda: "Delivered" in admin.text("tbody"))

    arrived = datetime.datetime.fromisoformat(cluster.messages("--to", recipient)[0]["time"])
    local = arrived.astimezone(zoneinfo.ZoneInfo(TIME_ZONE))
    assert f"{local:%-I:%M}" in admin.text("tbody time")


def test_a_held_message_is_released_and_the_audit_names_the_person(cluster, console, admin, ids):
    _, _, recipient, subject = traffic.KNOWN["to-release"]
    search(console, admin, recipient)
    open_first_result(admin)
    assert admin.text(".verdict h2") == "Held" and "Check for fraud first" in admin.text(".timeline")
    assert not cluster.next_hop.mails(recipient)
    admin.review("console-message-held")

    admin.press("Release")
    assert "1 message released" in admin.text("[role=status]")
    cluster.next_hop.wait_for(recipient, subject)
    wait.until("the page to show the delivery", lambda: admin.text(".verdict h2") == "Delivered")
    admin.open(f"{console.url}/cluster/audit?q={ids['to-release']}")
    assert "admin/ada@clinic.example via console/web" in admin.text("tbody")


def test_an_action_on_a_selection_states_its_count_first(cluster, console, admin):
    sender, recipient = "ops@clinic.example", "full@outage.example"
    with cluster.smtp("SUBMISSION") as client:
        for _ in range(3):
            assert mail.send(client, sender, recipient, mail.message(sender, recipient, "Alert").as_bytes()) == 250
    wait.until("three deferrals", lambda: len(cluster.messages("--to", recipient, "--state=deferred")) == 3)

    def held():
        return [one["id"] for one in cluster.json("queue", "list", "--to", recipient, "--reason=held")["messages"]]

    def press_for_the_destination(label):
        admin.open(f"{console.url}/queue")
        admin.click("[name=destination][value='outage.example']")
        admin.press(label)

    press_for_the_destination("Hold")
    assert admin.text("h1") == "Hold 3 messages?"
    admin.review("console-queue-confirmation")
    assert not held()
    admin.fill("reason", "Their server is down")
    admin.press("Hold 3 messages")
    wait.until("three held messages", lambda: len(held()) == 3)

    # Releasing the destination ends its own hold, and not that of a message.
    kept = held()[0]
    cluster.sealane("queue", "hold", kept, "--reason", "Suspect")
    press_for_the_destination("Release")
    admin.press("Release 2 messages")
    assert "2 messages released" in admin.text("[role=status]")
    wait.until("one held message", lambda: held() == [kept])
