"""A certified letter, as the help desk of its sender sees it."""

import re

from harness import mail, wait
from harness.next_hop import text_of

SENDER, RECIPIENT = "legal@shop.example", "tenant@partner.example"
POLICY = """
kind: Flow
name: certified
rules:
  - { name: legal, from: legal@shop.example, certified: true }
"""


def test_a_help_desk_follows_a_letter_to_its_mails_but_gets_no_link_and_no_code(cluster, console, browser):
    cluster.apply(POLICY)
    with cluster.smtp("SUBMISSION") as client:
        assert mail.send(client, SENDER, RECIPIENT, mail.message(SENDER, RECIPIENT, "Your lease").as_bytes()) == 250
    link = re.search(r"https://\S+/pickup/(\S+)", text_of(cluster.next_hop.wait_for(RECIPIENT, "/pickup/")))
    browser.open(link[0])
    browser.press("Send me a code")
    code = wait.until("the code", lambda: re.search(r" (\d{8}) ", text_of(cluster.next_hop.mails(RECIPIENT)[-1])))

    cluster.issue("shop-desk", "--role", "helpdesk", "--domain", "shop.example")
    rows = cluster.messages("--to", RECIPIENT, identity="shop-desk")
    ids = {row["letterMail"]["kind"] if row["letterMail"] else "letter": row["id"] for row in rows}
    assert set(ids) == {"letter", "offer", "code"}

    console.resume(browser, "hal")
    browser.open(f"{console.url}/messages/{ids['letter']}")
    wait.until("both deliveries", lambda: all(f"{one} delivered" in browser.text() for one in ["Offer", "Code mail"]))
    assert browser.text(".verdict h2") == "Awaits answer" and not browser.control("Retry")
    assert "failed" not in browser.text() and "Deferred" not in browser.text()
    browser.review("console-letter")
    for noun in ["offer", "code mail"]:
        browser.press(f"See the {noun}")
        assert browser.text("h1") == f"{noun.capitalize()} for a letter"
        assert link[1] not in browser.driver.page_source and code[1] not in browser.driver.page_source
        browser.press("See the letter")

    browser.open(f"{console.url}/messages?to={RECIPIENT}")
    wait.until("the state in the list", lambda: "Awaits answer" in browser.text("tbody"))
    browser.review("console-messages-letter")

    (shown,) = cluster.json("message", "show", ids["letter"], identity="shop-desk")["messages"]
    letter = shown["recipients"][0]["letter"]
    delivered = {step["mail"]: step["id"] for step in letter["steps"] if step["kind"] == "mail-delivered"}
    assert letter["state"] == "offer-delivered" and delivered == {"offer": ids["offer"], "code": ids["code"]}
    assert ids["letter"] in cluster.sealane("events", "--id", ids["offer"], identity="shop-desk").stdout


def test_a_help_desk_resends_a_notice_and_withdraws_a_link(cluster, console, browser):
    sender, right, wrong = "lab@shop.example", "tom@home.example", "tim@home.example"
    cluster.apply("kind: Protection\nname: shop.example\nencrypt: { require: ['@home.example'], lookUp: false, otherwise: pickup }")
    with cluster.smtp("SUBMISSION") as client:
        client.send_message(mail.message(sender, f"{right}, {wrong}", "Results"))
    (row,) = (row for row in wait.until("the message", lambda: cluster.messages("--to", wrong)) if not row["letterMail"])

    console.resume(browser, "hal")
    browser.open(f"{console.url}/messages/{row['id']}")
    wait.until("both links", lambda: browser.control(f"Resend the notice to {right}") and browser.control(f"Withdraw the link of {wrong}"))
    browser.review("console-links")
    browser.press(f"Resend the notice to {right}")
    wait.until("the second notice", lambda: len(cluster.next_hop.mails(right)) == 2)
    browser.press(f"Withdraw the link of {wrong}")
    browser.review("console-withdraw")
    browser.press("Withdraw the link")
    assert "had not been opened" in browser.text("body") and not browser.control(f"Withdraw the link of {wrong}")
    assert wrong in text_of(cluster.next_hop.wait_for(sender, "withdrawn"))

    browser.open(f"{console.url}/messages?encryption=pickup")
    assert browser.texts("td[data-label=Encryption]") == ["Pick-up"]
