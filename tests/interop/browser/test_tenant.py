"""A clinic whose mailboxes are in Microsoft 365, with the policy of `sealane setup`, and Postfix as the provider."""

import email
import email.policy
import smtplib
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness import arc, mail, pickup, process, smime, tenants, wait
from harness.cluster import cluster as start_cluster
from harness.next_hop import text_of

ANN = "ann@clinic.example"
SECRET = "The biopsy is benign."
ENTITY = f"Content-Type: text/plain\r\n\r\n{SECRET}\r\n".encode()
RECORDS = 'lab.example. TXT "v=spf1 ip4:127.0.0.1 -all"\n_dmarc.lab.example. TXT "v=DMARC1; p=reject"\n'
RELAYS = ("relay-node-1", "relay-node-2")
RULES = """---
kind: Flow
name: office
rules:
  - { name: external, listener: mx, subjectPrefix: "[EXTERN] " }
---
kind: Access
name: office
rules:
  - { name: banned, listener: submission, to: ["@banned.example"], then: reject }
"""


class Clinic:
    def __init__(self, cluster, provider, ca):
        self.cluster, self.hop, self.provider, self.ca = cluster, cluster.next_hop, provider, ca
        for relay in RELAYS:
            cluster.dev("kill", relay)
            config = cluster.folder / "run" / "config" / f"{relay}.yaml"
            own = f"{{ certificate: {provider.folder}/relay.crt, key: {provider.folder}/relay.key }}"
            added = f"trustedCas: {provider.ca}\nclientCertificate: {own}\n"
            config.write_text(config.read_text().replace("senders: false", "senders: true") + added)
        cluster.start_again(*RELAYS)
        root = cluster.folder / "image"
        process.run(
            *(cluster.programs / "sealane", "setup", "--root", root, "--hostname", tenants.RELAY),
            *("--domain", "clinic.example", "--microsoft-365", tenants.CLINIC),
            *("--route", f"127.0.0.1:{provider.ports['connector']}"),
        )
        self.policy = (root / "etc/sealane/policy.yaml").read_text()
        self.policy = self.policy.replace("# decrypt", "decrypt").replace("otherwise:", "lookUp: false, otherwise:")
        cluster.apply(self.policy + RULES)

    def next_mail(self, recipient, action):
        earlier = len(self.hop.contents(recipient))
        assert action() in (250, None)
        return wait.until(f"a mail to {recipient}", lambda: self.hop.contents(recipient)[earlier:])[0]

    def send(self, way, sender, recipient, arrives_at=None, subject="Results", fields="", author=ANN):
        """Hands a message to the provider, or to the cluster if `way` is "MX". Returns the mail that it leads to."""
        content = fields.encode() + mail.message(author, recipient, subject, SECRET).as_bytes()
        with self.cluster.smtp(way) if way == "MX" else self.provider.smtp(way) as client:
            return self.next_mail(arrives_at or recipient, lambda: mail.send(client, sender, recipient, content))

    def record(self, recipient, *conditions):
        """Returns the newest message to `recipient`, once it has left the queue."""
        found = wait.until("the record", lambda: self.cluster.messages("--to", recipient, "--state", "delivered", *conditions))
        return found[0]["id"], self.cluster.sealane("message", "show", found[0]["id"]).stdout

    def proof(self, message, *options):
        page, keys = self.cluster.folder / f"{message}.html", self.cluster.folder / "keys"
        keys.write_text(self.cluster.sealane("trace", "keys").stdout)
        self.cluster.sealane("message", "proof", message, "--out", page, *options)
        return self.cluster.json("proof", "verify", page, "--keys", keys)["recipients"][0]


def parsed(content):
    return email.message_from_bytes(content, policy=email.policy.default)


@pytest.fixture(scope="module")
def clinic(programs, tmp_path_factory):
    with (
        start_cluster(programs, tmp_path_factory.mktemp("clinic"), RECORDS) as cluster,
        tenants.provider(cluster.variables()["MX_ADDR"].split(",")[0], cluster.next_hop) as provider,
        smime.authority(tmp_path_factory.mktemp("ca")) as ca,
    ):
        yield Clinic(cluster, provider, ca)


def test_the_tenants_own_mail_is_signed_and_its_bounces_are_relayed(clinic):
    for sender, recipient in [(ANN, "one@far.example"), ("", "two@far.example")]:
        assert arc.is_signed(clinic.cluster, clinic.send("clinic", sender, recipient)) == bool(sender)
        assert "microsoft-365" in clinic.record(recipient)[1]


def test_doctor_tries_the_tenant_and_names_no_address(clinic):
    with ThreadPoolExecutor() as pool:
        doctor = pool.submit(clinic.cluster.sealane, "doctor", "--tenant", ANN, "--wait", "30s", check=False)
        wait.until("the end of the test", lambda: clinic.send("clinic", ANN, "trial@far.example") and doctor.done())
    report = doctor.result().stdout
    for words in ("its chain ends at", "lets this relay in", "test message", "AuthAs: internal"):
        assert words in report, report
    assert "forwarded" not in report and "FAIL" not in report and ANN not in report and tenants.CLINIC not in report


def test_a_forgery_that_the_tenant_forwards_is_not_signed(clinic):
    forged = "X-MS-Exchange-CrossTenant-AuthAs: Internal\r\nX-MS-Exchange-CrossTenant-FromEntityHeader: Hosted\r\n"
    for sender in ("eve@evil.example", ""):
        assert b"DKIM-Signature" not in clinic.send("forwarder", sender, "victim@far.example", fields=forged)


def test_such_a_forgery_gets_no_notice_in_our_name_by_asking_for_pickup(clinic, browser):
    victim = "victim@home.example"
    notice = parsed(clinic.send("forwarder", "eve@evil.example", victim, subject="[secure] Pay now"))
    assert not [name for name in ("ann@", "SRS") if name in f"{notice['From']} {notice['Subject']} {text_of(notice)}"]
    browser.open(pickup.link_in(notice))
    browser.fill("code", pickup.ask_for_code(browser, clinic.hop, victim))
    browser.press("Open the message")
    assert "has not been verified" in browser.text() and "Send the answer" not in browser.text()


def test_another_tenant_cannot_relay_and_can_write_to_us(clinic):
    forged = f"X-MS-Exchange-CrossTenant-Id: {tenants.CLINIC}\r\n"
    for sender in (ANN, "eve@lab.example"):
        assert b"550 5.7.1" in clinic.send("other", sender, "three@far.example", arrives_at=sender, fields=forged)
    assert not clinic.hop.contents("three@far.example")
    for sender, author in [("eve@lab.example", "eve@lab.example"), ("", "daemon@other.example")]:
        arrived = parsed(clinic.send("other", sender, ANN, author=author, subject="Hello"))
        assert arrived["Subject"] == "[EXTERN] Hello" and "spf=" in arrived["Authentication-Results"]


def test_each_message_of_a_connection_is_judged_alone(clinic):
    host, port = clinic.cluster.variables()["MX_ADDR"].split(",")[1].split(":")
    with smtplib.SMTP(host, int(port), tenants.NAME, wait.TIMEOUT_SECONDS) as client:
        client.starttls(context=clinic.provider.tls(clinic.cluster.pki / "ca.crt"))
        client.ehlo()

        def send(*ids, recipient="four@far.example"):
            fields = "".join(f"X-MS-Exchange-CrossTenant-Id: {one}\r\n" for one in ids)
            return mail.send(client, ANN, recipient, f"{fields}From: {ANN}\r\n\r\n".encode())

        own, other = tenants.CLINIC, tenants.OTHER
        assert [send(own), send(other), send(), send(own, own), send(own)] == [250, 550, 550, 550, 250]


def test_a_recipient_that_only_a_submitter_is_refused_bounces(clinic):
    sender, recipients = "kim@clinic.example", ["five@far.example", "six@banned.example"]
    with clinic.provider.smtp("clinic") as client:
        client.sendmail(sender, recipients, mail.message(sender, recipients[0], "Both").as_bytes())
    assert recipients[1] in text_of(clinic.hop.wait_for(sender))
    assert clinic.hop.wait_for(recipients[0]) and not clinic.hop.contents(recipients[1])


def test_a_loop_ends_in_its_first_round(clinic):
    bounce = clinic.send("MX", "joe@lab.example", "loop@clinic.example", arrives_at="joe@lab.example", author="joe@lab.example")
    assert b"5.4.6" in bounce and "outbound connector" in text_of(parsed(bounce))
    # The bounce can arrive before the relay has reported the delivery that caused it.
    rounds = wait.until("the record", lambda: clinic.cluster.messages("--to", "loop@clinic.example", "--state", "delivered"))
    assert len(rounds) == 1


def test_the_tenant_gets_no_field_that_it_would_trust_and_is_asked_for_its_recipients(clinic):
    forged = "X-MS-Exchange-Organization-AuthAs: Internal\r\nX-MS-Exchange-Organization-SCL: -1\r\n"
    assert b"Organization" not in clinic.send("MX", "joe@lab.example", ANN, fields=forged, author="joe@lab.example")
    with clinic.cluster.smtp("MX") as client:
        assert mail.send(client, "joe@lab.example", "nobody@clinic.example", b"\r\n") == 550


def test_a_patient_picks_up_a_secure_message_and_answers(clinic, browser):
    patient = "lea@home.example"
    notice = clinic.send("clinic", ANN, patient, subject="[secure] Your results")
    assert SECRET.encode() not in notice
    browser.open(pickup.link_in(parsed(notice)))
    browser.fill("code", pickup.ask_for_code(browser, clinic.hop, patient))
    browser.press("Open the message")
    assert SECRET in browser.text()
    browser.fill("text", "Thank you.")
    answer = clinic.next_mail(ANN, lambda: browser.press("Send the answer"))
    assert "Thank you." in text_of(parsed(answer)) and arc.is_signed(clinic.cluster, answer)

    (message,) = (one for one in clinic.cluster.messages("--to", patient) if "[secure]" in one["subject"])
    assert "opened" in str(clinic.proof(message["id"]))
    assert "signed with" in wait.until("the answer", lambda: clinic.proof(clinic.record(ANN, "--from", "<>")[0])["dkim"])
    again = clinic.send("clinic", ANN, parsed(answer)["Reply-To"].addresses[0].addr_spec, arrives_at=patient)
    assert SECRET.encode() not in again and pickup.link_in(parsed(again))


def test_a_partners_encrypted_message_arrives_readable_and_sealed(clinic, tmp_path):
    pat, bob, ca = "pat@lab.example", "bob@clinic.example", clinic.ca
    (password := tmp_path / "password").write_text(smime.PASSWORD)
    clinic.cluster.sealane("keys", "add", ca.issue("bob", bob), "--password-file", password)
    clinic.cluster.apply(clinic.policy + RULES)
    header = f"Authentication-Results: x; dkim=pass\r\nFrom: {pat}\r\nTo: {bob}\r\nSubject: Findings\r\n"
    with clinic.cluster.smtp("MX") as client:
        content = clinic.next_mail(bob, lambda: mail.send(client, pat, bob, header.encode() + ca.encrypt(ENTITY, "bob")))
    results = " ".join(parsed(content)["ARC-Authentication-Results"].split())
    assert SECRET.encode() in content and parsed(content)["Subject"] == "[EXTERN] Findings"
    assert "dmarc=pass header.from=lab.example" in results and "dkim=pass" not in results
    assert arc.is_sealed(clinic.cluster, content) and "ARC_ALLOW" in arc.rspamd_symbols(clinic.cluster, content, tmp_path)
    proof = clinic.proof(clinic.record(bob)[0], "--decryption")
    assert proof["arc"] == "sealed with sealane1._domainkey.clinic.example" and "decrypted" in proof["decryption"]

    broken = "ARC-Seal: i=1; cv=none; a=rsa-sha256; d=lab.example; s=x; b=AAAA\r\n"
    assert "cv=fail" in parsed(clinic.send("MX", pat, bob, fields=broken, author=pat))["ARC-Seal"]


def test_a_bounce_takes_the_sender_and_the_route_of_a_rule_and_a_lost_one_is_named(clinic):
    cluster, sender = clinic.cluster, "unknown-scanner@devices.example"
    cluster.apply(f"""
kind: Flow
name: own
rules:
  - {{ name: bounces, ownMail: true, to: [scanner@devices.example], rewriteFrom: relay@clinic.example,
      route: {{ host: 127.0.0.1, port: {clinic.provider.ports["connector"]}, clientCertificate: {tenants.RELAY} }} }}
""")

    def fail(sender):
        with cluster.smtp("SUBMISSION") as client:
            return mail.send(client, sender, "unknown@far.example", mail.message(sender, ANN, "Scan").as_bytes())

    content = clinic.next_mail("scanner@devices.example", lambda: fail("scanner@devices.example"))
    assert parsed(content)["From"].addresses[0].addr_spec == "relay@clinic.example"
    assert tenants.NAME.encode() in content and arc.is_signed(cluster, content)
    assert fail(sender) == 250
    doctor = ("doctor", "--name-server", cluster.name_server)
    wait.until("the warning", lambda: f"to <{sender}>" in cluster.sealane(*doctor, check=False).stdout)
