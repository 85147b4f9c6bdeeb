"""A clinic that uses Sealane as its encryption gateway, with openssl, NSS, gpg and Chromium as the other side."""

import http.client
import json
import random
import re
import ssl
import urllib.parse

import pytest
from harness import mail, smime, wait
from harness.clinic import ANN, ENTITY, GUS, SECRET, parsed
from harness.clinic import clinic as start_clinic
from harness.next_hop import text_of

POLICY = """
kind: Domain
name: clinic.example
recipients: any
aliases: {{ ward: [ann@clinic.example, locum@home.example] }}
---
kind: Flow
name: secure
rules:
  - {{ name: tag, if: "subject.contains('[secure]')", encrypt: required }}
  - {{ name: outside, listener: mx, addHeaders: {{ X-Origin: outside }} }}
---
kind: Protection
name: clinic.example
decrypt: true
encrypt:
  prefer: ["*"]
  except: ["@clinic.example"]
  lookUp: false
  otherwise: pickup
  openpgpKeys: {openpgp}
  learn: {{ rootsPem: {root}, refresh: 1s, privateHosts: [127.0.0.1] }}
pickup: {{ answers: true, lifetime: 30d, replyDomain: secure.clinic.example }}
"""


@pytest.fixture(scope="module")
def clinic(programs, tmp_path_factory):
    with start_clinic(programs, tmp_path_factory, POLICY) as running:
        yield running


def a_partner_writes_renews_and_is_revoked(clinic):
    ca, pat = clinic.ca, "pat@lab.example"
    ca.issue("pat-sign", pat, "digitalSignature")
    ca.issue("pat-1", pat, "keyEncipherment")
    assert ca.is_signed(clinic.write(pat), "ann")

    first = ca.sign_with_nss(ENTITY, "pat-sign", "pat-1")
    clinic.receive(pat, first)
    answer = clinic.write(pat)
    assert SECRET.encode() not in answer and SECRET.encode() in ca.read_with_nss(answer)

    ca.issue("pat-2", pat)
    assert SECRET.encode() in clinic.receive(pat, ca.encrypt(ca.sign(ENTITY, "pat-2"), "ann"))
    clinic.receive(pat, first)
    assert ca.is_signed(ca.decrypt(clinic.write(pat), "pat-2"), "ann"), "the replay brings the old certificate back"

    ca.revoke("pat-2")
    wait.until("the new CRL to count", lambda: not ca.decrypt(clinic.write(pat, "[secure]"), "pat-2"))
    assert clinic.states(pat) == ["revoked"]
    assert b"/pickup/" in text_of(parsed(clinic.write(pat, "[secure]"))).encode()


def a_partner_has_an_openpgp_key(clinic):
    (clinic.ca.folder / "in").write_text(parsed(clinic.write(GUS, "[secure] Referral")).get_payload(1).get_payload())
    assert SECRET in clinic.gpg("--decrypt in")


def a_patient_reads_answers_and_is_answered(clinic, browser):
    patient, report = "lea@home.example", clinic.ca.folder / "Befund März.pdf"
    report.write_bytes(bytes(range(256)) * 8000)
    clinic.open(browser, patient, clinic.write(patient, "[secure] Your results"))
    browser.review("pickup-answer-form")
    browser.fill("text", "Thank you. Grüße")
    browser.one("[name=files]").send_keys(str(report))
    answer = parsed(clinic.next_mail(ANN, lambda: browser.press("Send the answer")))
    assert browser.text("h1") == "Your answer has been sent"
    browser.review("pickup-answer-sent")

    (file,) = answer.iter_attachments()
    assert (file.get_filename(), file.get_content()) == (report.name, report.read_bytes())
    assert "Thank you. Grüße" in text_of(answer) and answer["In-Reply-To"].endswith("@client.example>")
    assert (answer["Subject"], answer["X-Origin"]) == ("Re: [secure] Your results", "outside")
    assert answer["From"].addresses[0].domain == "clinic.example"

    address = answer["Reply-To"].addresses[0].addr_spec
    assert clinic.submit("bob@clinic.example", address, "Mine now") == 550
    with clinic.cluster.smtp("MX") as client:
        assert mail.send(client, ANN, answer["From"].addresses[0].addr_spec, b"\r\n") == 550
    clinic.open(browser, patient, clinic.next_mail(patient, lambda: clinic.submit(ANN, address, "No tag")))


def a_user_joins_and_one_leaves(clinic):
    ca, bob, kim = clinic.ca, "bob@clinic.example", "kim@clinic.example"
    clinic.add_user("bob")
    clinic.add_user("kim")
    assert SECRET.encode() in clinic.write(bob, "[secure] Rounds")
    clinic.change_keys("remove", kim)
    for name, address, has_key in [("ann", ANN, True), ("bob", bob, True), ("kim", kim, False)]:
        assert clinic.states(address) == ["valid"] * has_key
        assert ca.is_signed(clinic.write("max@far.example", sender=address), name) == has_key
        assert (SECRET.encode() in clinic.receive("max@far.example", ca.encrypt(ENTITY, name), address)) == has_key


def test_a_week_of_a_clinic(clinic, browser):
    a_partner_writes_renews_and_is_revoked(clinic)
    a_partner_has_an_openpgp_key(clinic)
    a_patient_reads_answers_and_is_answered(clinic, browser)
    a_user_joins_and_one_leaves(clinic)
    kinds = {key["kind"] for key in clinic.cluster.json("keys", "list")["keys"]}
    assert kinds >= {"user", "partner", "trace", "node"}


def test_a_learnt_certificate_is_blocked_and_forgotten_and_never_that_of_a_colleague(clinic):
    ca, joe, eve = clinic.ca, "joe@lab.example", "eve@clinic.example"
    for name, address in [("joe", joe), ("eve", eve)]:
        ca.issue(name, address)
        clinic.receive(address, ca.sign(ENTITY, name))
    assert (clinic.states(joe), clinic.states(eve)) == (["valid"], [])
    clinic.cluster.sealane("keys", "remove", joe)
    clinic.receive(joe, ca.sign(ENTITY, "joe"))
    assert clinic.states(joe) == ["blocked"] and not ca.decrypt(clinic.write(joe), "joe")
    forget = ["message", "forget", "--address", joe]
    warnings = [clinic.cluster.sealane(*forget, *options).stderr for options in (["--dry-run"], [], [])]
    assert ["unencrypted" in warning for warning in warnings] == [True, True, False]
    assert clinic.states(joe) == []


def test_predictions_and_records_know_the_learnt_certificates(clinic, tmp_path):
    ca, cluster, sue = clinic.ca, clinic.cluster, "sue@lab.example"
    user = cluster.variables()["SUBMITTER"]

    def predicted():
        explanation = cluster.json("policy", "explain", "--user", user, "--from", ANN, "--to", sue)
        return explanation["deliveries"][0]["leaves"]

    ca.issue("sue", sue)
    assert predicted() == "in-clear"
    clinic.receive(sue, ca.sign(ENTITY, "sue"))
    assert predicted() == "encrypted" and ca.decrypt(clinic.write(sue), "sue")

    (file := tmp_path / "policy.yaml").write_text(re.sub(r"  learn: .*\n", "", clinic.policy))
    groups = cluster.json("policy", "apply", "--dry-run", "-f", file)["replay"]["groups"]
    assert ("encrypted", "in clear") in [(group["before"], group["after"]) for group in groups]
    cluster.apply(file.read_text())
    assert (clinic.states(sue), predicted()) == (["not trusted"], "in-clear")
    cluster.apply(clinic.policy)

    ca.revoke("sue")
    wait.until("the new CRL to count", lambda: not ca.decrypt(clinic.write(sue), "sue"))
    assert clinic.states(sue) == ["revoked"]
    clinic.write(sue)
    latest = cluster.messages("--to", sue)[0]["id"]
    shown = wait.until("the record", lambda: re.findall("not encrypted.*", cluster.sealane("message", "show", latest).stdout))
    assert "revoked" in shown[0]


def test_a_bounce_says_that_encryption_has_made_a_scan_too_large(clinic):
    scan = mail.message(ANN, GUS, "Scan")
    # aiosmtpd takes 32 MiB.
    scan.add_attachment(random.randbytes(19_000_000), "application", "pdf", filename="scan.pdf")
    with clinic.cluster.smtp("SUBMISSION") as client:
        client.send_message(scan)
    clinic.hop.wait_for(ANN, "was encrypted, which has made it more than a third larger")


def test_a_lifted_hold_ends_and_the_record_says_what_a_message_has_taught(clinic):
    cluster, ca, joe = clinic.cluster, clinic.ca, "joe@lab.example"
    ca.issue("joe", joe)
    for signer, expected in [("joe", "learnt"), ("joe", "known already"), ("ann", "not learnt: the signer is not joe")]:
        clinic.receive(joe, ca.sign(ENTITY, signer))
        message = cluster.messages("--from", joe)[0]["id"]
        fact = f'"learning":"{expected}'
        wait.until(expected, lambda m=message, f=fact: f in cluster.sealane("message", "show", m).stdout)
    with ca.hold("joe"):
        wait.until("the hold", lambda: not ca.decrypt(clinic.write(joe), "joe"))
    wait.until("the end of the hold", lambda: ca.decrypt(clinic.write(joe), "joe"))


def test_mail_waits_while_the_crl_is_huge_and_says_why(clinic, tmp_path):
    tom = "tom@lab.example"
    with smime.authority(tmp_path) as ca:
        ca.crl = bytes(17 << 20)
        openpgp = json.dumps(clinic.gpg("--export --armor"))
        clinic.cluster.apply(POLICY.format(root=json.dumps(clinic.ca.root + ca.root), openpgp=openpgp))
        ca.issue("tom", tom)
        clinic.receive(tom, ca.sign(ENTITY, "tom"))
        assert clinic.submit(ANN, tom, "Results") == 250
        wait.until("the deferral", lambda: "larger than 16 MiB" in json.dumps(clinic.cluster.json("queue", "list")))
        assert not clinic.hop.contents(tom)
        ca.publish()
        wait.until("the delivery", lambda: clinic.cluster.sealane("queue", "retry", "--all") and clinic.hop.contents(tom))
        assert SECRET.encode() in ca.decrypt(clinic.hop.contents(tom)[0], "tom")


def post(clinic, url, fields, file_name="a.pdf"):
    """Sends a form with one file, and returns the status."""
    target = urllib.parse.urlsplit(url)
    tls = ssl.create_default_context(cafile=clinic.cluster.pki / "ca.crt")
    connection = http.client.HTTPSConnection(target.netloc, context=tls, timeout=wait.TIMEOUT_SECONDS)
    body = f'--b\r\nContent-Disposition: form-data; name="files"; filename="{file_name}"\r\n\r\n{SECRET}\r\n--b--\r\n'
    connection.request("POST", target.path, body.encode(), {"Content-Type": "multipart/form-data; boundary=b", **fields})
    return connection.getresponse().status


def test_the_form_takes_only_its_own_requests_and_a_limited_number(clinic, browser):
    patient, author = "sam@home.example", "zoe@clinic.example"
    clinic.open(browser, patient, clinic.write(patient, "[secure]", author))
    url = browser.one("form.answer").get_attribute("action")
    cookie = {"Cookie": "; ".join(f"{one['name']}={one['value']}" for one in browser.driver.get_cookies())}
    assert post(clinic, url, {}) == 403
    assert post(clinic, url[:-4], cookie) == 403
    assert post(clinic, url, {**cookie, "Sec-Fetch-Site": "cross-site"}) == 403
    with browser.navigation():
        browser.open(f"data:text/html,<form method=post enctype=multipart/form-data action={url}><input name=text value=x>")
    with browser.navigation():
        browser.one("input").submit()
    assert browser.status() == 403

    hostile = "a%0D%0ABcc: eve@far.example%0D%0A.pdf"
    assert [post(clinic, url, cookie, hostile) for _ in range(21)] == [303] * 20 + [429]
    answer = clinic.hop.wait_for(author)
    assert [part["Bcc"] for part in answer.walk()] == [None] * 3
    wait.until("an empty queue", lambda: author not in clinic.cluster.sealane("queue", "list", "--destination", "clinic.example").stdout)
    assert len(clinic.hop.contents(author)) == 1, "a form that is sent again gives no second mail"


def test_an_alias_takes_no_answer_out_in_clear(clinic, browser):
    patient, locum = "ida@home.example", "locum@home.example"
    clinic.open(browser, patient, clinic.write(patient, "[secure]", "ward@clinic.example"))
    browser.fill("text", SECRET)
    assert SECRET.encode() in clinic.next_mail(ANN, lambda: browser.press("Send the answer"))
    clinic.hop.wait_for(locum)
    clinic.open(browser, locum, clinic.hop.contents(locum)[0])
