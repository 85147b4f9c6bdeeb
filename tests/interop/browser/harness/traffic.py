"""The mail that the console shows: that of a clinic and of a shop, and that of a hostile stranger."""

import concurrent.futures
import contextlib
import datetime
import json
from email.header import Header

from . import hostile, mail, wait

MESSAGES = 2000
# A relay closes a session that has had many refusals, so each client sends only a part.
CLIENTS = 20

POLICY = """
kind: Domain
name: clinic.example
recipients: any
tlsReports: tls-reports
dmarcReports: dmarc
proofManifest: true
---
kind: Domain
name: shop.example
recipients: any
---
kind: Domain
name: annex.example
recipients: any
---
kind: Access
name: strangers
rules:
  - { name: known-spammers, from: "@spam.example", then: reject, text: We take no mail from this domain }
---
kind: Flow
name: office
rules:
  - { name: payments, if: "subject.contains('wire transfer')", hold: Check for fraud first }
"""
DNS_RECORDS = f"""
clinic.example. 60 IN MX 10 relay-node-1.demo.example.
clinic.example. 60 IN TXT "v=spf1 mx -all"
relay-node-1.demo.example. 60 IN A 127.0.0.1
relay-node-2.demo.example. 60 IN A 127.0.0.1
reporter.example. 60 IN TXT "v=spf1 ip4:127.0.0.0/8 -all"
_dmarc.reporter.example. 60 IN TXT "v=DMARC1; p=reject"
_dmarc.clinic.example. 60 IN TXT {json.dumps("v=DMARC1; p=none; " + hostile.long_script("dns"))}
_smtp._tls.clinic.example. 60 IN TXT {json.dumps("v=TLSRPTv1; rua=" + hostile.long_script("dns"))}
"""

# The messages that tests look for: listener, sender, recipient and subject. They are sent first, so
# that no first page has them. The next hop's replies depend on the words in `next_hop.REJECTIONS`.
KNOWN = {
    "delivered": ("SUBMISSION", "dr.okafor@clinic.example", "maria@partner.example", "Your appointment on Friday"),
    "bounced": ("SUBMISSION", "billing@clinic.example", "unknown.jo@partner.example", "Invoice 2291"),
    "deferred": ("SUBMISSION", "lab@clinic.example", "full.max@insurer.example", "Laboratory results"),
    "refused": ("MX", "prince@spam.example", "reception@clinic.example", "An inheritance"),
    "held": ("MX", "cfo@bank.example", "finance@clinic.example", "Urgent wire transfer"),
    "held-for-shop": ("MX", "cfo@bank.example", "owner@shop.example", "Your wire transfer"),
    "to-release": ("MX", "treasury@bank.example", "accounts@clinic.example", "Confirmation of a wire transfer"),
}
PEOPLE = ["anna", "ben", "chloe", "david", "elif", "farid", "greta"]
PARTNERS = ["partner.example", "insurer.example", "university.example"]
SUBJECTS = ["Order {} has shipped", "Re: Question {}", "Invoice {}", "Terminbestätigung {}", "Minutes of meeting {}"]


def _ordinary(number):
    """Returns one of the other messages, as in `KNOWN`. Nine in ten are delivered."""
    ours = f"{PEOPLE[number % 7]}@{('clinic', 'shop')[number // 100 % 2]}.example"
    theirs = f"{PEOPLE[number // 7 % 7]}@{PARTNERS[number % 3]}"
    subject = SUBJECTS[number % 5].format(number)
    match number % 100:
        case 10 | 35 | 60 | 95:
            return "MX", f"offer{number}@spam.example", ours, subject
        case 20 | 50 | 97:
            return "SUBMISSION", ours, f"unknown.{theirs}", subject
        case 40 | 91:
            return "SUBMISSION", ours, f"full.{theirs}", subject
        case 93:
            return "MX", theirs, ours, f"About wire transfer {number}"
        case _ if number % 2:
            return "MX", theirs, ours, subject
        case _:
            return "SUBMISSION", ours, theirs, subject


def _send(cluster, messages, relay=0):
    with contextlib.ExitStack() as stack:
        clients = {name: stack.enter_context(cluster.smtp(name, relay=relay)) for name in ("MX", "SUBMISSION")}
        for listener, sender, recipient, subject in messages:
            # `mail.message` would take longer than the cluster does.
            content = f"From: {sender}\r\nTo: {recipient}\r\nSubject: {Header(subject).encode()}\r\n\r\nHello.\r\n"
            code = mail.send(clients[listener], sender, recipient, content)
            assert code == (550 if sender.endswith("@spam.example") else 250), f"{sender} to {recipient}"


def _tls_report(organisation, host, result):
    today = datetime.datetime.now(datetime.UTC).date()
    failure = {"result-type": result, "receiving-mx-hostname": host, "failed-session-count": 2}
    report = {
        "organization-name": organisation,
        "date-range": {"start-datetime": f"{today}T00:00:00Z", "end-datetime": f"{today}T23:59:59Z"},
        "contact-info": organisation,
        "report-id": organisation,
        "policies": [
            {
                "policy": {"policy-type": "sts", "policy-domain": "clinic.example"},
                "summary": {"total-successful-session-count": 310, "total-failure-session-count": 2},
                "failure-details": [failure],
            }
        ],
    }
    content = mail.message("reports@partner.example", "tls-reports@clinic.example", "Report Domain: clinic.example")
    content.add_attachment(json.dumps(report).encode(), "application", "tlsrpt+json", filename="report.json")
    return content.as_bytes()


def _send_hostile(cluster):
    """Puts script into every field that a stranger controls. Each message has "hostile" in its recipient."""
    header = (
        f"From: {hostile.address('author', 'evil.example')}\r\n"
        f"Message-ID: <\"'<img/src=x/{hostile.trace('id')}@evil.example>\r\n"
        f"Subject: =1+1 {hostile.long_script('subject')}"
    )
    sender, helo = hostile.address("from", "evil.example"), hostile.script("helo")
    with cluster.smtp("MX", helo=helo) as client:
        for recipient, subject_end, code in [
            (hostile.address("hostile", "clinic.example"), "", 250),
            (hostile.address("hostile", "elsewhere.example"), "", 550),
            ("hostile-held@clinic.example", " wire transfer", 250),
            ("hostile-bounce@clinic.example", "", 250),
            ("hostile-deferral@annex.example", "", 250),
        ]:
            content = f"{header}{subject_end}\r\n\r\n{hostile.long_script('body')}\r\n"
            assert mail.send(client, sender, recipient, content) == code, recipient
        for report in [
            _tls_report("Partner Inc.", "relay-node-1.demo.example", "certificate-expired"),
            _tls_report(hostile.script("reporter"), hostile.script("host"), hostile.script("result")),
        ]:
            assert mail.send(client, "reports@partner.example", "tls-reports@clinic.example", report) == 250


def _try_without_tls(cluster):
    with cluster.smtp("MX", tls=False) as client:
        client.helo(hostile.script("helo"))
        assert mail.send(client, hostile.address("plain", "evil.example"), "ann@clinic.example", "") == 530
    # A relay reports such clients once a minute, and when it stops.
    cluster.dev("stop", "relay-node-1")
    cluster.start_again("relay-node-1")


def fill(cluster):
    """Sends all mail, and waits for its results. Returns the ids of the messages in `KNOWN`."""
    _try_without_tls(cluster)
    cluster.apply(POLICY)
    _send(cluster, KNOWN.values())
    _send_hostile(cluster)
    others, share = [_ordinary(number) for number in range(len(KNOWN), MESSAGES)], MESSAGES // CLIENTS
    with concurrent.futures.ThreadPoolExecutor(CLIENTS) as threads:
        list(threads.map(lambda n: _send(cluster, others[n * share :][:share], relay=n % 2), range(CLIENTS)))
    wait.until("a result for every message", lambda: not cluster.messages("--state=queued"))

    def find(sender, recipient):
        conditions = (f"--from=<{sender}>", f"--to=<{recipient}>")
        return wait.until(f"the record of mail to {recipient}", lambda: cluster.messages(*conditions))[0]["id"]

    return {name: find(sender, recipient) for name, (_, sender, recipient, _) in KNOWN.items()}
