"""The page of the DMARC reports shows a reporter's text as text, and a team only its own domains."""

import gzip
import time
from xml.sax.saxutils import escape

import pytest
from harness import hostile, mail, wait

DAY = 86_400
RELAY = "relay-node-2"


def _report(domain, days_ago, rows):
    begin = (int(time.time()) // DAY - days_ago) * DAY
    records = "".join(
        f"<record><row><source_ip>{address}</source_ip><count>{count}</count><policy_evaluated>"
        f"<disposition>none</disposition><dkim>fail</dkim><spf>{aligned}</spf></policy_evaluated></row>"
        f"<auth_results><spf><domain>{escape(sender)}</domain><result>pass</result></spf></auth_results></record>"
        for address, count, aligned, sender in rows
    )
    xml = (
        f"<feedback><report_metadata><org_name>x</org_name><report_id>{begin}</report_id><date_range>"
        f"<begin>{begin}</begin><end>{begin + DAY - 1}</end></date_range></report_metadata>"
        f"<policy_published><domain>{domain}</domain></policy_published>{records}</feedback>"
    )
    content = mail.message("dmarc@reporter.example", "dmarc@clinic.example", f"Report Domain: {domain}")
    content.add_attachment(gzip.compress(xml.encode()), "application", "gzip", filename="report.xml.gz")
    return content.as_bytes(policy=content.policy.clone(linesep="\r\n"))


def _restart(cluster, old, new):
    cluster.dev("stop", RELAY)
    config = cluster.folder / "run" / "config" / f"{RELAY}.yaml"
    config.write_text(config.read_text().replace(old, new))
    cluster.start_again(RELAY)


@pytest.fixture(scope="module")
def reports(cluster, ids):
    """A week of reports, which arrive at a relay that checks senders."""
    sent = [_report("shop.example", 1, [("198.51.100.7", 12, "fail", hostile.script("spf"))])]
    for days_ago in range(1, 8):
        own, provider = ("127.0.0.1", 300 + 40 * days_ago, "pass", "clinic.example"), "bounce.esp.example"
        sent.append(_report("clinic.example", days_ago, [own, ("192.0.2.9", 25, "fail", provider)]))
    _restart(cluster, "senders: false", "senders: true")
    with cluster.smtp("MX", relay=1) as client:
        for report in sent:
            assert mail.send(client, "dmarc@reporter.example", "dmarc@clinic.example", report) == 250
    wait.until("the reports", lambda: cluster.json("dmarc", "report", "--no-names", *_dns(cluster))["total"]["failing"] == 187)
    _restart(cluster, "senders: true", "senders: false")


def _dns(cluster):
    return "--name-server", cluster.name_server


def test_the_page_says_what_reject_would_have_stopped(console, admin, reports):
    admin.devtools("Page.setBypassCSP", enabled=True)
    admin.open(f"{console.url}/dmarc")
    assert "p=reject would have stopped 187 of 3,407 reported messages" in admin.text()
    assert "not aligned: bounce.esp.example" in admin.text() and "Our relay" in admin.text()
    assert hostile.trace("spf") in admin.text() and not admin.injected_markup()
    admin.review("console-dmarc")
    admin.open(f"{console.url}/dmarc?period=day&domain=Clinic.example")
    assert "stopped 25 of 365" in admin.text()


def test_a_team_sees_only_its_domain(console, browser, reports):
    console.resume(browser, "hal")
    browser.open(f"{console.url}/dmarc")
    assert "stopped 12 of 12" in browser.text() and "clinic.example" not in browser.driver.page_source
    browser.open(f"{console.url}/dmarc?domain=clinic.example")
    assert "No reports" in browser.text()
