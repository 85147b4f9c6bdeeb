"""The pick-up pages, used by a recipient who has only a mailbox and a browser."""

import concurrent.futures
import re
import select
import signal
import socket
import ssl
import urllib.parse
import urllib.request

import pytest
from harness import hostile, letters, mail, pickup, process, wait
from harness.cluster import cluster as start_cluster
from harness.next_hop import text_of
from selenium.webdriver.common.keys import Keys

SUBJECT = "[certified] Notice of termination"
TEXT = "We terminate the lease."
POLICY = """
kind: Domain
name: law.example
recipients: any
letters: { organisation: Miller & Partners }
---
kind: Flow
name: certified
rules:
  - { name: by-subject, if: "subject.startsWith('[certified]')", certified: true }
---
kind: Protection
name: law.example
encrypt: { require: "@patient.example", lookUp: false, otherwise: pickup }
---
# An offer to this domain ends after nine seconds.
kind: Destination
name: silent.example
retry: { delays: [1s], lifetime: 12s, tlsLifetime: 12s }
"""


@pytest.fixture(scope="module")
def cluster(programs, tmp_path_factory):
    with start_cluster(programs, tmp_path_factory.mktemp("pickup")) as running:
        running.apply(POLICY)
        yield running


class Letter:
    """A message that has been submitted, and whose recipient has got a link. Each has its own sender."""

    def __init__(self, cluster, recipient, content=None):
        self.cluster, self.hop, self.recipient = cluster, cluster.next_hop, recipient
        self.sender = f"counsel.{recipient.split('@')[0]}@law.example"
        content = content or mail.message(self.sender, recipient, SUBJECT, TEXT).as_bytes()
        with cluster.smtp("SUBMISSION") as client:
            assert mail.send(client, self.sender, recipient, content) == 250
        self.notice = self.hop.wait_for(recipient, "/pickup/")
        self.link = pickup.link_in(self.notice)

    def ask_for_code(self, browser, button="Send me a code"):
        return pickup.ask_for_code(browser, self.hop, self.recipient, button)

    def record(self):
        (record,) = (one for one in self.cluster.json("certified", "list")["deliveries"] if one["to"] == self.recipient)
        return record

    def wait_until_finished(self):
        """Waits until the queue has nothing from or to the sender, so that no more mail can come."""
        wait.until("an empty queue", lambda: self.sender not in self.cluster.sealane("queue", "list").stdout)

    def copies(self):
        """Returns the mails in which the recipient can read the message."""
        return self.hop.mails(self.recipient, TEXT)


def answer(browser, code, button):
    browser.fill("code", code)
    browser.press(button)


@pytest.fixture(scope="module", autouse=True)
def unanswered(cluster):
    """An offer that is made first, so that its deadline passes while other tests run."""
    return Letter(cluster, "sam@silent.example")


def test_an_accepted_letter_arrives_and_its_sender_gets_a_receipt(cluster, browser, tmp_path):
    letter = Letter(cluster, "ann@tenant.example")
    browser.open(letter.link)
    assert "Miller & Partners" in browser.text("header")
    assert letter.sender in browser.text() and "Answer by" in browser.text()
    assert "termination" not in browser.driver.page_source
    browser.review("pickup-offer")

    code = letter.ask_for_code(browser)
    browser.review("pickup-offer-code")
    browser.fill("code", code + Keys.ENTER)
    assert letter.record()["state"] == "offered", "the Enter key must not choose an answer"
    assert not letter.copies()
    browser.press("Accept")
    assert browser.text("h1") == "The message is accepted"
    browser.review("pickup-accepted")

    assert letter.hop.wait_for(letter.recipient, TEXT)["Subject"] == SUBJECT
    receipt = letter.hop.wait_for(letter.sender, "Receipt: ")
    (attachment,) = (part for part in receipt.walk() if part.get_filename() == "receipt.json")
    file = tmp_path / "receipt.json"
    file.write_bytes(attachment.get_payload(decode=True))
    assert cluster.json("certified", "verify", file, "--assurance", "mailbox")["assurance"] == "mailbox"


def test_a_refused_letter_is_bounced_and_stays_refused(cluster, browser):
    letter = Letter(cluster, "rita@tenant.example")
    browser.open(letter.link)
    answer(browser, letter.ask_for_code(browser), "Refuse")
    assert browser.text("h1") == "The message is refused"
    browser.review("pickup-refused")

    assert "refused" in letter.hop.wait_for(letter.sender)["Subject"]
    browser.open(letter.link)
    assert browser.text("h1") == "The message is refused" and not browser.all("form")
    letter.wait_until_finished()
    assert not letter.copies()


def test_ten_wrong_codes_answer_nothing_and_use_up_the_right_one(cluster, browser):
    letter = Letter(cluster, "will@tenant.example")
    browser.open(letter.link)
    for round_number in range(2):
        code = letter.ask_for_code(browser)
        wrong = f"{(int(code) + 1) % 10**8:08}"
        for tries_left in (4, 3, 2, 1):
            answer(browser, wrong, "Accept")
            assert browser.text("[role=alert]") == f"The code is wrong. Tries left: {tries_left}."
        if round_number == 0:
            browser.review("pickup-wrong-code")
        answer(browser, wrong, "Accept")
        assert "that was the last try" in browser.text("[role=alert]") and not browser.all("[name=code]")
    browser.review("pickup-last-try")

    new_code = letter.ask_for_code(browser)
    answer(browser, code, "Accept")
    assert "The code is wrong" in browser.text("[role=alert]")
    assert letter.record()["state"] == "offered" and not letter.copies()
    answer(browser, new_code, "Accept")
    letter.hop.wait_for(letter.recipient, TEXT)


def test_a_scanner_that_follows_the_link_changes_nothing(cluster, browser):
    letter = Letter(cluster, "sue@tenant.example")
    tls = ssl.create_default_context(cafile=cluster.pki / "ca.crt")
    scanner = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=tls))

    def scan(query):
        for method in ("HEAD", "GET"):
            request = urllib.request.Request(letter.link + query, method=method)
            with scanner.open(request, timeout=wait.TIMEOUT_SECONDS) as response:
                assert response.status == 200
        # Some scanners load the page in a real browser.
        browser.open(letter.link + query)

    scan("")
    scan("?action=code")
    assert browser.control("Send me a code")
    code = letter.ask_for_code(browser)
    scan(f"?action=accept&code={code}")
    scan(f"?action=refuse&code={code}")
    assert letter.record()["state"] == "offered"

    answer(browser, code, "Accept")
    letter.hop.wait_for(letter.recipient, TEXT)
    assert pickup.codes(letter.hop, letter.recipient) == [code]


def test_a_protected_message_is_read_with_its_attachment(cluster, browser):
    recipient, report = "pat@patient.example", bytes(range(256)) * 100
    text = f"Dear Pat,\n\n{letters.PLAIN_TABLE}\n\n{TEXT}\n"
    content = mail.message("Dr. Miller <counsel.pat@law.example>", recipient, "Your results", text)
    content.add_attachment(report, "application", "pdf", filename="Befund März.pdf")
    letter = Letter(cluster, recipient, content.as_bytes())
    browser.open(letter.link)
    assert "Your results" not in browser.driver.page_source
    browser.review("pickup-protected")
    code = letter.ask_for_code(browser)
    browser.review("pickup-protected-code")
    answer(browser, code, "Open the message")
    assert browser.text("h1") == "Your results" and TEXT in browser.text()
    assert f"{content['Date'].datetime:%-d %B %Y, %H:%M} UTC" in browser.text("dl") and browser.text("pre").strip() == letters.PLAIN_TABLE
    assert browser.styles("pre", "white-space") == ["pre"] and "monospace" in browser.styles("pre", "font-family")[0]
    browser.review("pickup-message")

    file = browser.download("Befund")
    assert file.name == "Befund März.pdf" and file.read_bytes() == report
    assert TEXT.encode() in browser.download("Download the whole message").read_bytes()
    assert not letter.copies()

    # Somebody else who gets hold of the addresses sees nothing.
    urls = [browser.driver.current_url, browser.control("Befund").get_attribute("href")]
    browser.reset()
    for url in urls:
        browser.open(url)
        assert browser.text("h1") == "A protected message for you"


def test_script_in_a_protected_message_never_runs(cluster, browser):
    recipient = "vic@patient.example"
    author = f'"{hostile.script("name")[1:]}" <counsel.vic@law.example>'
    content = mail.message(author, recipient, hostile.long_script("subject"), hostile.long_script("text"))
    content.add_alternative(hostile.long_script("html"), subtype="html")
    content.add_attachment(hostile.long_script("file"), subtype="html", filename="<img src=x onerror=alert(1)>.html")
    letter = Letter(cluster, recipient, content.as_bytes())
    # The escaping has to hold without the help of the Content Security Policy.
    browser.devtools("Page.setBypassCSP", enabled=True)
    browser.open(letter.link)
    answer(browser, letter.ask_for_code(browser), "Open the message")
    browser.click("summary")
    for field in ("name", "subject", "text"):
        assert hostile.trace(field) in browser.text()
    browser.review("pickup-hostile-message")
    assert hostile.trace("file") in browser.download(browser.text("li a")).read_text()
    assert not browser.injected_markup()


def read_html(cluster, browser, name, html, complete):
    """Sends a letter whose plain part is a placeholder, and opens it. `complete` adds further parts."""
    recipient = f"{name}@patient.example"
    content = mail.message(f"counsel.{name}@law.example", recipient, "Your medication", "Please use HTML.")
    content.add_alternative(html, subtype="html")
    complete(content)
    letter = Letter(cluster, recipient, content.as_bytes())
    browser.open(letter.link)
    answer(browser, letter.ask_for_code(browser), "Open the message")
    return letter


def test_a_letter_in_html_reads_as_it_was_written(cluster, browser):
    def add_chart(content):
        content.get_body().add_related(letters.chart(), "image", "png", cid="<chart@law.example>", filename="chart.png")

    letter = read_html(cluster, browser, "mia", letters.MEDICATION, add_chart)
    assert not browser.all("[role=alert]")
    browser.review("pickup-html")
    for width in ("wide", "narrow"):
        browser.use_width(width)
        with browser.frame():
            x = {cell: browser.one(f"#{cell}").rect["x"] for cell in ("morning", "night", "ramipril", "zopiclone")}
            assert x["ramipril"] == x["morning"] < x["zopiclone"] == x["night"]
            assert browser.styles(".old", "text-decoration-line") == ["line-through"] * 3
            assert browser.styles("li", "list-style-type") == ["decimal"] * 3 + ["disc"]
            assert browser.styles("sup", "vertical-align") == ["super"]
            assert "50 µg" in browser.text("body") and "draft" not in browser.text("body")
            assert browser.one("img").get_property("naturalWidth") == 600
            assert browser.driver.execute_script("return document.body.scrollWidth <= innerWidth")

    browser.press("Open in a full window")
    assert browser.text("h1") == "Your medication" and "Zopiclone" in browser.text("body")
    browser.reset()
    browser.open(f"{letter.link}/body")
    assert browser.text("h1") == "A protected message for you"


def test_hostile_html_runs_and_loads_nothing(cluster, browser):
    def add_footer(content):
        content.add_attachment("The footer", disposition="inline")

    def check_document():
        assert "Still readable" in browser.text("body") and "The footer" in browser.text("body")
        assert not browser.injected_markup() and not browser.all("form, input, iframe, object, svg, link, base")
        assert browser.driver.execute_script("return origin") == "null"
        # The cleaner has left nothing for the policy to block.
        assert not browser.policy_violations()

    with socket.create_server(("127.0.0.1", 0)) as server:
        url = f"https://127.0.0.1:{server.getsockname()[1]}/"
        letter = read_html(cluster, browser, "hal", letters.hostile(url), add_footer)
        assert "cannot show all" in browser.text("[role=alert]") and "images are not shown" in browser.text(".note")
        for warning in ("were removed", "formatting is missing"):
            assert warning in browser.text("#omissions")
        browser.review("pickup-hostile-html")
        with browser.frame():
            check_document()
        browser.open(f"{letter.link}/body")
        check_document()

        # The policy holds without the help of the cleaner.
        insert = "document.body.append(document.createRange().createContextualFragment(arguments[0]))"
        browser.driver.execute_script(insert, f"<script>document.title = 'ran'</script><img src={url}>")
        wait.until("the image to be blocked", browser.policy_violations)
        assert browser.driver.title == "Your medication"
        assert not select.select([server], [], [], 0)[0], "the browser has connected"

        browser.click("#link")
        assert select.select([server], [], [], wait.TIMEOUT_SECONDS)[0], "a link can be followed"
    (window,) = set(browser.driver.window_handles) - {browser.driver.current_window_handle}
    browser.devtools("Target.closeTarget", targetId=window)


def test_the_page_is_in_the_language_of_the_browser(cluster, browser):
    letter = Letter(cluster, "gerd@tenant.example")
    browser.prefer_language("de")
    browser.open(letter.link)
    code = letter.ask_for_code(browser, "Code senden")
    browser.review("pickup-german")
    answer(browser, code, "Annehmen")
    assert browser.text("h1") == "Die Nachricht ist angenommen"


def test_a_link_that_was_cut_short_says_so(unanswered, browser):
    browser.open(unanswered.link[:-4])
    assert (browser.status(), browser.text("h1")) == (404, "This link is not valid")
    browser.review("pickup-invalid-link")


def test_silence_bounces_the_letter_and_closes_the_page(unanswered, browser):
    bounce = unanswered.hop.wait_for(unanswered.sender)
    assert bounce["Subject"].startswith("Certified message") and unanswered.recipient in text_of(bounce)
    assert unanswered.record()["state"] == "not answered"
    browser.open(unanswered.link)
    assert browser.text("h1") == "The message is no longer available" and not browser.all("form")
    browser.review("pickup-expired")
    assert not unanswered.copies()


def bytes_read_by_server(url):
    """Returns how many bytes the server of `url` has read from each client that is connected to it."""
    port = urllib.parse.urlsplit(url).port
    sockets = process.run("ss", "-HOtni", "state", "established", f"sport = :{port}").stdout
    found = re.findall(r"^(\d+) +\d+ +\S+ +(\S+) .*bytes_received:(\d+)", sockets, re.MULTILINE)
    return {client: int(received) - int(unread) for unread, client, received in found}


def test_the_leader_dies_between_the_press_and_the_answer(cluster, browser):
    letter = Letter(cluster, "lea@tenant.example")
    browser.open(letter.link)
    browser.fill("code", letter.ask_for_code(browser))
    leader, followers = cluster.leader_and_followers()
    before = bytes_read_by_server(letter.link)

    # While its followers are suspended, the leader can take the answer but cannot commit it.
    with concurrent.futures.ThreadPoolExecutor() as threads:
        try:
            for follower in followers:
                cluster.signal(follower, signal.SIGSTOP)
            press = threads.submit(browser.press, "Accept")
            wait.until("the relay to read the press", lambda: bytes_read_by_server(letter.link).items() - before.items())
            cluster.dev("kill", leader)
            assert not press.done()
        finally:
            for follower in followers:
                cluster.signal(follower, signal.SIGCONT)
        press.result()
    assert browser.text("h1") == "The message is accepted"

    cluster.start_again(leader)
    letter.hop.wait_for(letter.recipient, TEXT)
    letter.hop.wait_for(letter.sender, "Receipt: ")
    letter.wait_until_finished()
    # The restarted node may answer before it has caught up.
    wait.until("the record of the acceptance", lambda: letter.record()["state"] == "accepted")
    assert len(letter.hop.mails(letter.sender)) == 1, "the sender gets one receipt, and no bounce"
