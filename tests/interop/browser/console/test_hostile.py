"""Script in the fields that a stranger controls stays text.

Each test also checks that the page shows the field, so that it cannot pass on an empty page.
"""

import csv
import urllib.parse

import pytest
from harness import hostile, wait
from selenium.common.exceptions import UnexpectedAlertPresentException

ADD_TO_PAGE = "document.querySelector('main').innerHTML += arguments[0]"
# A second alert could interrupt the next test.
ALERT_ONCE = "const show = window.alert; window.alert = (text) => { window.alert = () => {}; show(text); };"


@pytest.fixture
def unprotected(admin):
    """A browser that ignores the Content Security Policy, so that the escaping is tested alone."""
    admin.devtools("Page.setBypassCSP", enabled=True)
    return admin


def assert_is_text(browser, *fields):
    assert not browser.injected_markup(), browser.driver.current_url
    for field in fields:
        assert hostile.trace(field) in browser.text("body"), browser.driver.current_url


def test_these_tests_would_notice_a_script(console, unprotected):
    unprotected.open(f"{console.url}/domains")
    alerts = []

    def unless_alert(command, *arguments):
        try:
            return command(*arguments)
        except UnexpectedAlertPresentException as error:
            alerts.append(error.alert_text)
            return None

    # The alert may interrupt any command, and more than one.
    unless_alert(unprotected.driver.execute_script, ALERT_ONCE + ADD_TO_PAGE, hostile.script("control"))
    wait.until("the alert and its markup", lambda: unless_alert(unprotected.injected_markup) and alerts)
    assert alerts[0] == "/control/"


def test_the_content_security_policy_blocks_a_script_that_is_not_escaped(console, admin):
    admin.open(f"{console.url}/domains")
    admin.driver.execute_script(ADD_TO_PAGE, hostile.script("control"))
    wait.until("the browser to block the script", admin.policy_violations)


@pytest.mark.parametrize(
    ("state", "fields"),
    [
        ("delivered", ["hostile", "subject", "id", "delivery"]),
        ("bounced", ["subject", "bounce"]),
        ("deferred", ["subject", "deferral"]),
        ("held", ["subject"]),
        ("refused", ["hostile"]),
    ],
    ids=lambda value: value if isinstance(value, str) else "page",
)
def test_script_in_mail_and_replies(console, unprotected, state, fields):
    unprotected.open(f"{console.url}/messages?to=hostile&state={state}")
    assert_is_text(unprotected, "from")
    unprotected.open(unprotected.links("tbody a")[0])
    assert_is_text(unprotected, "from", *fields)
    assert hostile.trace("body") not in unprotected.driver.page_source


def test_script_in_a_live_update(console, unprotected):
    unprotected.open(f"{console.url}/messages?from=evil.example")
    unprotected.driver.execute_script("document.querySelector('[data-live]').replaceChildren()")
    # The first event of a new stream has the whole region.
    unprotected.control("Pause").click()
    unprotected.control("Resume").click()
    wait.until("the update", lambda: unprotected.all("tbody tr"))
    assert_is_text(unprotected, "from", "hostile", "subject", "bounce", "deferral")
    unprotected.review("console-hostile-messages")


@pytest.mark.parametrize(
    ("path", "fields"),
    [
        ("/queue/messages?to=hostile", ["from", "deferral"]),
        ("/queue", ["deferral"]),
        ("/events?to=hostile", ["from", "hostile", "delivery", "bounce", "deferral"]),
        ("/tls/refusals", ["helo", "plain"]),
        ("/tls/reports", ["reporter", "host", "result"]),
        ("/domains/records?name=clinic.example", ["dns"]),
        ("/tls", []),
        ("/overview", []),
    ],
    ids=lambda value: value if isinstance(value, str) else "page",
)
def test_script_in_lists_reports_and_dns(console, unprotected, path, fields):
    unprotected.open(console.url + path)
    assert unprotected.status() == 200
    assert_is_text(unprotected, *fields)


def test_script_in_a_link(console, unprotected):
    script = urllib.parse.quote(hostile.long_script("link"), safe="")
    for path in [
        "/messages?q={0}&from={0}&to={0}&subject={0}&submitter={0}",
        "/messages?client={0}&state={0}&since={0}&until={0}&page={0}",
        "/messages/{0}",
        "/queue/messages?destination={0}&from={0}&to={0}",
        "/events?to={0}&from={0}&submitter={0}&id={0}&type={0}&since={0}&page={0}",
        "/suppressions?address={0}&submitter={0}&reason={0}&page={0}",
        "/suppressions/add?submitter={0}",
        "/tls?q={0}",
        "/policy?q={0}&kind={0}",
        "/policy/edit?key={0}",
        "/policy/explain?from={0}&to={0}&user={0}",
        "/domains/records?name={0}",
        "/cluster/audit?q={0}",
        "/login/callback?state={0}&error={0}",
    ]:
        unprotected.open(console.url + path.format(script))
        assert unprotected.status() < 500 and unprotected.text("h1"), path
        assert_is_text(unprotected)


def test_script_in_the_name_of_a_person(console, browser):
    browser.devtools("Page.setBypassCSP", enabled=True)
    console.sign_in(browser, "mallory", "/domains")
    assert_is_text(browser, "person")


def test_script_in_a_downloaded_proof(cluster, console, unprotected):
    (message,) = cluster.messages("--to=hostile", "--state=delivered")
    unprotected.open(f"{console.url}/messages/{message['id']}")
    unprotected.open(unprotected.download("Download the proof").as_uri())
    assert_is_text(unprotected, "from", "subject", "delivery")


def test_the_export_has_no_formula(console, admin):
    admin.open(f"{console.url}/messages?to=hostile&state=held")
    with admin.download("Export CSV").open(encoding="utf-8-sig", newline="") as file:
        (row,) = csv.DictReader(file)
    assert row["subject"].startswith("'=1+1")
