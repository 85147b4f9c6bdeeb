"""docs/clinic.md from its first block to its last, with Postfix as Microsoft 365 and Pebble as Let's Encrypt."""

import contextlib
import email
import email.policy
import functools
import re
import shutil
import smtplib
import ssl

import dkim
import pytest
from harness import mail, pickup, smime, tenants, wait
from harness.browser import browser as start_browser
from harness.manual import Page
from harness.next_hop import next_hop, text_of
from internet import GATEWAY
from internet import internet as start_internet
from machine import machine as boot

SERVER, PRINTER, MICROSOFT, OUTSIDE = "203.0.113.25", "203.0.113.80", "203.0.113.50", "203.0.113.60"
ANN, SCAN, LEA, PAT = "ann@clinic.example", "scan@clinic.example", "lea@home.example", "pat@lab.example"
SECRET = "The biopsy is benign."
ENTITY = f"Content-Type: text/plain\r\n\r\n{SECRET}\r\n".encode()
# The records that others publish.
RECORDS = f"""
clinic-example.mail.protection.outlook.com. A {MICROSOFT}
spf.protection.outlook.com. TXT "v=spf1 ip4:{MICROSOFT} -all"
home.example. MX 10 mx.lab.example.
lab.example. MX 10 mx.lab.example.
mx.lab.example. A {OUTSIDE}
"""


class Clinic:
    """The page, the clinic's present server, and everybody with whom it exchanges mail."""

    def __init__(self, programs, new_folder, stack):
        self.page, self.programs, self.new_folder = Page("clinic.md"), programs, new_folder
        self.internet = stack.enter_context(start_internet(new_folder("internet")))
        for address in (PRINTER, MICROSOFT, OUTSIDE):
            self.internet.add_address(address)
        self.internet.publish(RECORDS)
        self.mailboxes = stack.enter_context(next_hop(new_folder("mailboxes")))
        self.outside = stack.enter_context(next_hop(new_folder("outside"), OUTSIDE, 25))
        self.microsoft = stack.enter_context(
            tenants.provider(f"{SERVER}:25", self.mailboxes, public_host=MICROSOFT, relay_ca=self.internet.acme_root)
        )
        self.ca = stack.enter_context(smime.authority(new_folder("ca"), OUTSIDE))
        self.browser = stack.enter_context(start_browser(new_folder("chromium"), None, [(tenants.RELAY, SERVER)]))
        self._power = stack.enter_context(contextlib.ExitStack())
        self.server = None

    def replace_server(self):
        """Switches the server off, and boots a bare one. Returns the replacements for the block with `apt-get`."""
        self._power.close()
        self.server = self._power.enter_context(boot(SERVER, GATEWAY))
        return self.server.provide(self.programs)

    def run(self, containing, replacing=None, typed=""):
        return self.page.run(functools.partial(self.server.shell, typed=typed), containing, replacing)

    def write(self, recipient, subject, arrives_at=None):
        """Sends Ann's mail from her tenant, and returns what arrives outside."""
        with self.microsoft.smtp("clinic") as client:
            content = mail.message(ANN, recipient, subject, SECRET).as_bytes()
            return next_mail(self.outside, arrives_at or recipient, lambda: mail.send(client, ANN, recipient, content))

    def send(self, source, port, sender, recipient, entity=ENTITY):
        """Sends to the server from the address `source`, and returns the code of the reply."""
        tls = ssl.create_default_context(cafile=self.internet.acme_root)
        tls.check_hostname = False
        with smtplib.SMTP(SERVER, port, "client.example", wait.TIMEOUT_SECONDS, (source, 0)) as client:
            client.starttls(context=tls)
            assert ("DNS", tenants.RELAY) in client.sock.getpeercert()["subjectAltName"]
            client.ehlo()
            header = f"From: {sender}\r\nTo: {recipient}\r\nSubject: Findings\r\n"
            return mail.send(client, sender, recipient, header.encode() + entity)

    def receive(self, entity):
        """Sends the partner's mail to Ann, and returns what arrives in her mailbox."""
        return next_mail(self.mailboxes, ANN, lambda: self.send(OUTSIDE, 25, PAT, ANN, entity))

    def open(self, recipient, notice):
        assert SECRET.encode() not in notice
        self.browser.open(pickup.link_in(parsed(notice)))
        self.browser.fill("code", pickup.ask_for_code(self.browser, self.outside, recipient))
        self.browser.press("Open the message")
        assert SECRET in self.browser.text()

    def is_signed(self, content):
        """Whether a message's DKIM signature holds with the key in DNS."""
        return dkim.verify(content, dnsfunc=lambda name, **_: self.internet.text_record(name.decode()).encode())


def assert_healthy(report):
    # The test's root zone is unsigned.
    assert re.findall(r"^ *(?:warn|FAIL) +(\S+)", report, re.MULTILINE) == ["DNSSEC"], report


def parsed(content):
    return email.message_from_bytes(content, policy=email.policy.default)


def next_mail(hop, recipient, action):
    earlier = len(hop.contents(recipient))
    assert action() in (250, None)
    return wait.until(f"a mail to {recipient}", lambda: hop.contents(recipient)[earlier:])[0]


@pytest.fixture
def clinic(programs, tmp_path_factory):
    with contextlib.ExitStack() as stack:
        yield Clinic(programs, tmp_path_factory.mktemp, stack)


def install(clinic):
    package = clinic.replace_server()
    server, internet = clinic.server, clinic.internet
    internet.publish(clinic.page.block("in-addr.arpa"))
    server.path("partner-cas.pem").write_text(clinic.ca.root)
    shutil.copy(internet.acme_server_ca, server.path("pebble.crt"))
    pebble = {"--acme": f"--acme --acme-directory {internet.acme_directory} --acme-ca pebble.crt"}
    printed = clinic.run("apt-get install", package | pebble)
    steps = [printed.index(command) for command in ("New-InboundConnector", "New-OutboundConnector", "Set-InboundConnector")]
    assert steps == sorted(steps)
    records = re.findall(r"^\S+\. .*\b(?:TXT|MX)\b.*", printed, re.MULTILINE)
    internet.publish("\n".join(record for record in records if " MX " not in record))

    wait.until("the certificate", lambda: "valid until" in server.shell("sealane certificate show", check=False))
    # The only change to the page's configuration: the real provider has its certificate from a public CA.
    shutil.copy(clinic.microsoft.ca, server.path("/etc/sealane/microsoft.crt"))
    server.shell("echo trustedCas: /etc/sealane/microsoft.crt >>/etc/sealane/relay-node.yaml")
    server.shell("systemctl restart sealane-relay-node")
    server.wait_until_ready()
    return next(record for record in records if " MX " in record)


def send_a_first_message_and_switch_over(clinic, mx_record):
    assert "Expectation/tenant" in clinic.server.shell("! sealane policy apply --remove Flow/secure")
    first = next_mail(clinic.mailboxes, ANN, lambda: clinic.run("swaks --server") or None)
    assert "spf=pass" in parsed(first)["ARC-Authentication-Results"]
    clinic.internet.publish(mx_record + '\n_dmarc.clinic.example. TXT "v=DMARC1; p=reject"')
    assert_healthy(clinic.run("sealane doctor"))
    clinic.ca.issue("ann", ANN)
    assert SECRET.encode() not in clinic.receive(clinic.ca.encrypt(ENTITY, "ann")), "it arrives before Ann has a key"
    shutil.copy(clinic.ca.folder / "ann.p12", clinic.server.path("ann.p12"))
    clinic.run("keys add", typed=smime.PASSWORD)
    clinic.run("kind: Access")


def a_patient_reads_and_answers(clinic):
    """Returns the notice of a second message, which stays unopened."""
    plain = clinic.write("max@home.example", "Opening hours")
    assert SECRET.encode() in plain and clinic.is_signed(plain) and clinic.ca.is_signed(plain, "ann")
    clinic.open(LEA, clinic.write(LEA, "[secure] Your results"))
    assert "Riverside Clinic" in clinic.browser.text("body")
    clinic.browser.fill("text", "Thank you.")
    answer = parsed(next_mail(clinic.mailboxes, ANN, lambda: clinic.browser.press("Send the answer")))
    assert "Thank you." in text_of(answer)
    return clinic.write(answer["Reply-To"].addresses[0].addr_spec, "No tag", arrives_at=LEA)


def a_partner_is_learnt(clinic):
    clinic.ca.issue("pat", PAT)
    assert SECRET.encode() in clinic.receive(clinic.ca.encrypt(clinic.ca.sign(ENTITY, "pat"), "ann"))
    wait.until("the certificate", lambda: clinic.server.json("keys list --kind partner")["keys"])
    with clinic.microsoft.smtp("clinic") as client:
        client.send_message(mail.message(ANN, f"{PAT}, kim@lab.example", "Referral", SECRET))
    (referral,) = wait.until("the referral", lambda: clinic.outside.contents(PAT))
    assert SECRET.encode() not in referral
    assert clinic.ca.is_signed(clinic.ca.decrypt(referral, "pat"), "ann")
    assert clinic.outside.wait_for("kim@lab.example", SECRET)


def a_printer_reaches_only_the_clinic(clinic):
    assert clinic.is_signed(next_mail(clinic.mailboxes, ANN, lambda: clinic.send(PRINTER, 587, SCAN, ANN)))
    assert clinic.send(PRINTER, 587, SCAN, LEA) == 550
    assert clinic.send(PRINTER, 587, ANN, ANN) == 550
    assert clinic.send(OUTSIDE, 587, SCAN, ANN) == 530


def prove_the_opening(clinic):
    lines = clinic.server.shell(f"sealane message list --to {LEA}").splitlines()
    oldest = [line for line in lines if not re.search(r"\((notice|code mail)\)", line)][-1]
    assert "[secure] Your results" in clinic.run("message proof", {"ID": oldest.split()[0]})


def back_up_and_restore(clinic):
    clinic.server.shell("systemctl start sealane-backup")
    copy = clinic.new_folder("copy")
    shutil.copytree(clinic.server.path("/backups"), copy / "backups")
    passphrase = clinic.server.path("/etc/sealane/backup.passphrase").read_text()

    package = clinic.replace_server()
    clinic.server.shell("\n".join(clinic.page.block("apt-get install", package).splitlines()[:2]))
    shutil.copytree(copy / "backups", clinic.server.path("/backups"))
    clinic.server.path("passphrase").write_text(passphrase)
    output = clinic.run("--restore")
    assert "held by an operator" in output and "self-signed." not in output
    clinic.server.shell("sealane queue release --recovered")
    clinic.server.shell("systemctl is-active sealane-{backup,renew}.timer && systemctl start sealane-backup sealane-renew")
    clinic.server.wait_until_ready()


def test_the_clinic_recipe_works_as_written(clinic):
    send_a_first_message_and_switch_over(clinic, install(clinic))
    unopened = a_patient_reads_and_answers(clinic)
    a_partner_is_learnt(clinic)
    a_printer_reaches_only_the_clinic(clinic)
    prove_the_opening(clinic)

    back_up_and_restore(clinic)
    clinic.open(LEA, unopened)
    referral = clinic.write(PAT, "After the restore")
    assert clinic.is_signed(referral) and clinic.ca.is_signed(clinic.ca.decrypt(referral, "pat"), "ann")
    assert SECRET.encode() in clinic.receive(clinic.ca.encrypt(ENTITY, "ann"))
    prove_the_opening(clinic)

    assert "max@home.example" in clinic.run("queue summary") and clinic.outside.contents("admin@home.example")
    clinic.server.shell("systemctl restart sealane-control-plane sealane-relay-node")
    clinic.server.wait_until_healthy()
    report = clinic.run("sealane doctor")
    assert_healthy(report)
    assert "history.keep is 400d" in report
    assert not clinic.page.unused()
