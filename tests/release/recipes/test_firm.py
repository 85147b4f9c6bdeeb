"""docs/firm.md from its first block to its last, with Debian's Postfix, Dovecot, rspamd and cron."""

import contextlib
import email
import email.policy
import functools
import gzip
import imaplib
import pathlib
import shutil
import smtplib
import socket
import ssl
import time

import dkim
import pytest
from harness import mail, wait
from harness.manual import Page
from harness.next_hop import next_hop
from internet import GATEWAY
from internet import internet as start_internet
from machine import machine as boot

MAIL, MX2, MX3, OUTSIDE = "203.0.113.25", "203.0.113.26", "203.0.113.27", "203.0.113.60"
NAMES = {MAIL: "mail.firm.example", MX2: "mx2.firm.example", MX3: "mx3.firm.example"}
ANN, BOB, INFO, PAT = "ann@firm.example", "bob@firm.example", "info@firm.example", "pat@lab.example"
SPAM = "XJS*C4JDBQADN1.NSBN3*2IDNEN*GTUBE-STANDARD-ANTI-UBE-TEST-EMAIL*C.34X"
DOVECOT_CERTIFICATE = "/etc/ssl/mail.crt"
DAY = 86_400
# The records that others publish.
RECORDS = f"""
home.example. MX 10 mx.lab.example.
lab.example. MX 10 mx.lab.example.
lab.example. TXT "v=spf1 mx -all"
_dmarc.lab.example. TXT "v=DMARC1; p=reject"
mx.lab.example. A {OUTSIDE}
60.113.0.203.in-addr.arpa. PTR mx.lab.example.
"""
# The firm's records from the time of Postfix.
OWN_RECORDS = f"""
mail.firm.example. A {MAIL}
25.113.0.203.in-addr.arpa. PTR mail.firm.example.
firm.example. MX 10 mail.firm.example.
firm.example. TXT "v=spf1 mx -all"
"""
RESTORE = "--restore"


class Firm:
    """The page, the firm's machines, and the mail server of a partner."""

    def __init__(self, programs, new_folder, stack):
        self.page, self.programs, self.new_folder, self._stack = Page("firm.md"), programs, new_folder, stack
        self.internet = stack.enter_context(start_internet(new_folder("internet")))
        self.internet.add_address(OUTSIDE)
        self.internet.publish(RECORDS + OWN_RECORDS)
        # The CAs that stand for public ones. Dovecot's certificate is added once it exists.
        self.cas = new_folder("cas") / "cas.crt"
        shutil.copy(self.internet.acme_root, self.cas)
        self.partner_is_up = stack.enter_context(contextlib.ExitStack())
        self.start_partner()
        self.server = self.package = None

    def start_partner(self):
        self.partner = self.partner_is_up.enter_context(next_hop(self.new_folder("partner"), OUTSIDE, 25))

    def boot(self, address):
        return self._stack.enter_context(boot(address, GATEWAY, "mailboxes"))

    def new_server(self):
        """Boots the first machine, and puts the two packages into root's home."""
        self.server = self.boot(MAIL)
        self.package = self.server.provide(self.programs)
        self.server.provide_sendmail(self.programs)

    def run(self, containing, replacing=None, **options):
        return self.page.run(functools.partial(self.server.shell, **options), containing, replacing)

    def tls(self):
        return ssl.create_default_context(cafile=self.cas)

    @contextlib.contextmanager
    def smtp(self, address, port):
        """Connects from outside, and requires a certificate for the machine's name."""
        with smtplib.SMTP(address, port, "mx.lab.example", wait.TIMEOUT_SECONDS, (OUTSIDE, 0)) as client:
            # smtplib verifies the certificate against this name, which the test itself cannot resolve.
            client._host = NAMES[address]
            client.starttls(context=self.tls())
            client.ehlo()
            yield client

    def send_in(self, recipient, subject, text="Hello.", to=MAIL):
        """Sends the partner's mail to a machine, and returns the code of the reply."""
        with self.smtp(to, 25) as client:
            return mail.send(client, PAT, recipient, mail.message(PAT, recipient, subject, text).as_bytes())

    def submit(self, subject, sender=ANN, password="password-of-ann"):
        """Sends to the partner as Ann's mail program does, and returns the code of the reply."""
        with self.smtp(MAIL, 587) as client:
            client.login(ANN, password)
            return mail.send(client, sender, PAT, mail.message(sender, PAT, subject).as_bytes())

    def inbox(self, user, containing):
        """Returns the mails that contain a text, as the user's mail program gets them by IMAP."""
        tls = self.tls()
        tls.check_hostname = False
        with imaplib.IMAP4_SSL(MAIL, ssl_context=tls, timeout=wait.TIMEOUT_SECONDS) as client:
            client.login(user, f"password-of-{user.partition('@')[0]}")
            client.select()
            numbers = client.search(None, "TEXT", f'"{containing}"')[1][0].split()
            return [client.fetch(number, "(RFC822)")[1][0][1] for number in numbers]

    def arrived(self, user, containing):
        (content,) = wait.until(f"{containing!r} in the mailbox of {user}", lambda: self.inbox(user, containing))
        return email.message_from_bytes(content, policy=email.policy.default)

    def assert_arrives_signed(self, subject):
        """Waits for a mail at the partner, whose only DKIM signature must hold with the key that rspamd has made."""
        self.partner.wait_for(PAT, subject)
        (content,) = (content for content in self.partner.contents(PAT) if subject.encode() in content)
        assert len(email.message_from_bytes(content).get_all("DKIM-Signature")) == 1
        assert dkim.verify(content, dnsfunc=lambda name, **_: self.internet.text_record(name.decode()).encode())

    def wait_for_mail_service(self, address=MAIL):
        """Waits until a machine has its certificate, and rspamd, which is slow to start, refuses spam there."""

        def refuses_spam():
            with contextlib.suppress(OSError):
                return self.send_in(ANN, "Spam", SPAM, to=address) in (550, 554)

        wait.until(f"{NAMES[address]} to refuse spam", refuses_spam)

    def assert_cron_mails(self, text):
        # Without its mark in /run, cron starts this job at once, and not at the next full minute.
        self.server.path("/etc/cron.d/test").write_text(f"@reboot root echo {text}\n")
        self.server.shell("rm -f /run/crond.reboot && systemctl restart cron")
        assert "Cron <root@" in self.arrived(BOB, text)["Subject"]
        self.server.path("/etc/cron.d/test").unlink()


def is_open(address, port):
    with socket.socket() as client:
        client.bind((OUTSIDE, 0))
        return client.connect_ex((address, port)) == 0


@pytest.fixture
def firm(programs, tmp_path_factory):
    with contextlib.ExitStack() as stack:
        yield Firm(programs, tmp_path_factory.mktemp, stack)


def begin_with_postfix(firm):
    firm.new_server()
    server = firm.server
    server.shell(pathlib.Path(__file__).with_name("firm-with-postfix").read_text())
    server.shell("mkdir -p .ssh && ssh-keygen -q -N '' -f .ssh/id_rsa && echo StrictHostKeyChecking accept-new >.ssh/config")
    firm.cas.write_text(firm.cas.read_text() + server.path(DOVECOT_CERTIFICATE).read_text())
    firm.internet.publish(server.path("dkim.zone").read_text())
    firm.wait_for_mail_service()
    assert firm.send_in(INFO, "Through Postfix") == firm.submit("Signed by rspamd") == 250
    firm.arrived(ANN, "Through Postfix")
    firm.assert_arrives_signed("Signed by rspamd")


def a_switch_that_fails_leaves_postfix_running(firm):
    server = firm.server
    server.shell("\n".join(firm.page.block("--from-postfix", firm.package).splitlines()[:2]))
    for obstacle, remedy, expected in [
        ("postconf -e content_filter=smtp:[127.0.0.1]:10024", "postconf -X content_filter", "cannot switch"),
        (
            "postconf -e relayhost=[smart.example] smtp_sasl_auth_enable=yes smtp_sasl_password_maps=hash:/etc/postfix/gone",
            "postconf -X relayhost smtp_sasl_auth_enable smtp_sasl_password_maps",
            "/etc/postfix/gone",
        ),
        ("echo | sendmail full@lab.example", "postsuper -d ALL", "queue is not empty"),
        ("systemctl stop dovecot", "systemctl start dovecot", "cannot open /run/dovecot/"),
    ]:
        server.shell(obstacle)
        assert expected in server.shell("! sealane setup --from-postfix")
        server.shell(f"{remedy} && postfix status && test ! -e /etc/sealane/policy.yaml")
    # This attempt fails after its policy is in force, and the next one must not inherit `mynetworks` from it.
    server.shell("install -D -m 600 /dev/stdin /etc/sealane/sendmail-forwarder.yaml", typed='password: "x"\n')
    server.shell("echo /etc/sealane/sendmail-forwarder.yaml >>/etc/sealane/written-by-setup")
    assert "Postfix runs again" in server.shell("! sealane setup --from-postfix --mynetworks")
    server.shell("rm /etc/sealane/sendmail-forwarder.yaml")
    assert firm.send_in(ANN, "Still Postfix") == 250
    firm.arrived(ANN, "Still Postfix")


def switch(firm):
    server, internet = firm.server, firm.internet
    shutil.copy(internet.acme_server_ca, server.path("pebble.crt"))
    # The only changes to the page's configuration: the real certificates come from public CAs.
    shutil.copy(firm.cas, server.path("/etc/ssl"))
    server.shell("postconf -e smtp_tls_CAfile=/etc/ssl/cas.crt")
    printed = firm.run("--from-postfix", firm.package | {"--acme": f"--acme --acme-directory {internet.acme_directory} --acme-ca pebble.crt"})
    assert all(f"  {line}\n" in printed for line in firm.page.block("install -y postfix").splitlines())
    assert not server.path("/usr/sbin/postfix").exists()
    # A restart in the middle of the order must not delay the certificate.
    server.shell("systemctl restart sealane-relay-node")
    wait.until("the certificate", lambda: "valid until" in server.shell("sealane certificate show", check=False))
    wait.until("the relay to present it", lambda: has_certificate(firm))
    policy = server.shell("sealane policy get")
    assert "name: app\n" not in policy and "mynetworks" not in policy
    server.shell("cat /etc/sealane/policy.yaml")


def has_certificate(firm):
    with contextlib.suppress(OSError), firm.smtp(MAIL, 25):
        return True


def send_the_first_message(firm):
    # A person needs longer to type the second command than the relay needs to deliver.
    wait_for_it = "until sealane message list --state delivered --from ann@ | grep -q Saved; do sleep 0.2; done; sealane message"
    firm.run("--auth-user", {"sealane message": wait_for_it}, typed="password-of-ann\n")


def users_keep_their_mail(firm):
    assert firm.send_in(INFO, "To the alias") == firm.send_in("ann+shop@firm.example", "With an extension") == 250
    for user, subject in [(ANN, "To the alias"), (BOB, "To the alias"), (ANN, "With an extension")]:
        assert "X-Spam" not in firm.arrived(user, subject)
    assert firm.send_in("nobody@firm.example", "Unknown") == firm.send_in("kim@lab.example", "Relayed") == 550
    assert firm.submit("From Ann") == firm.submit("From the alias", INFO) == 250
    firm.assert_arrives_signed("From Ann")
    firm.assert_arrives_signed("From the alias")
    assert firm.submit("As a stranger", "ceo@bank.example") == 550
    with pytest.raises(smtplib.SMTPAuthenticationError, match="535"):
        firm.submit("Wrong password", password="wrong")
    firm.assert_cron_mails("The job has run")
    firm.server.shell("echo 'kim@firm.example:{PLAIN}password-of-kim::::::' >>/etc/dovecot/users")
    wait.until("Dovecot to know the new mailbox", lambda: firm.server.shell("doveadm user kim@firm.example", check=False).count("vmail"))
    assert firm.send_in("kim@firm.example", "Welcome") == 250
    firm.arrived("kim@firm.example", "Welcome")


def spam_is_stopped(firm):
    assert firm.send_in(ANN, "Offer", SPAM) == 550
    # A bad greeting, a failed SPF check and missing header fields add up to rspamd's action `add header`.
    with firm.smtp(MAIL, 25) as client:
        client.ehlo("pc")
        assert mail.send(client, "x@firm.example", ANN, b"From: x@firm.example\r\nSubject: Doubtful\r\n\r\nHello.\r\n") == 250
    assert firm.arrived(ANN, "Doubtful")["X-Spam"] == "Yes"
    firm.server.shell("systemctl stop rspamd")
    assert firm.send_in(ANN, "Unchecked") == 451
    firm.server.shell("systemctl start rspamd")
    firm.wait_for_mail_service()


def dmarc_report():
    begin = (int(time.time()) // DAY - 1) * DAY
    records = "".join(
        f"<record><row><source_ip>{address}</source_ip><count>{count}</count><policy_evaluated>"
        f"<disposition>none</disposition><dkim>{result}</dkim><spf>{result}</spf></policy_evaluated></row>"
        "<identifiers><header_from>firm.example</header_from></identifiers>"
        f"<auth_results><spf><domain>firm.example</domain><result>{result}</result></spf></auth_results></record>"
        for address, count, result in [(MAIL, 40, "pass"), ("192.0.2.9", 3, "fail")]
    )
    xml = (
        "<feedback><report_metadata><org_name>Lab</org_name><report_id>1</report_id><date_range>"
        f"<begin>{begin}</begin><end>{begin + DAY - 1}</end></date_range></report_metadata>"
        f"<policy_published><domain>firm.example</domain><p>none</p></policy_published>{records}</feedback>"
    )
    report = mail.message(PAT, "dmarc-reports@firm.example", "Report Domain: firm.example")
    report.add_attachment(gzip.compress(xml.encode()), "application", "gzip", filename="report.xml.gz")
    return report


def read_a_dmarc_report(firm):
    firm.internet.publish(firm.page.block("v=DMARC1"))
    firm.server.wait_until_healthy()
    with firm.smtp(MAIL, 25) as client:
        client.send_message(dmarc_report())
    assert_has_the_report(firm)


def assert_has_the_report(firm):
    wait.until("the report", lambda: "3 of 43 reported" in firm.server.shell("sealane dmarc report firm.example --period week"))


def go_back_to_postfix(firm):
    # No mirror can be reached.
    firm.run("install -y postfix", {"-y postfix": "-y /var/cache/apt/archives/postfix_*.deb"})
    assert firm.send_in(ANN, "Postfix again") == 250
    assert "(Postfix)" in str(firm.arrived(ANN, "Postfix again").get_all("Received"))


def replace_the_server(firm):
    """Replaces the first machine with one that has the backups, no Postfix, and no running Dovecot."""
    folder = firm.new_folder("copy")
    firm.server.shell("cp /etc/sealane/backup.passphrase passphrase")
    firm.server.shell("tar -cf copy.tar -C / backups root/{passphrase,.ssh} etc/ssl/cas.crt")
    firm.server.shell("tar -cf own.tar -C / etc/{dovecot,ssl/mail.crt,ssl/private/mail.key} var/vmail")
    files = [shutil.copy(firm.server.path(name), folder) for name in ("copy.tar", "own.tar")]
    firm.server.switch_off()

    firm.new_server()
    for file in files:
        shutil.copy(file, firm.server.path("."))
    firm.server.shell("systemctl stop postfix@- dovecot && dpkg --purge --force-depends postfix && tar -xf copy.tar -C /")
    package = firm.package.get("./sealane_*.deb", "./sealane_*.deb")
    firm.server.shell(f"apt-get install -y {package} ./sealane-sendmail_*.deb")


def restore_dovecot(firm):
    firm.server.shell(r"""useradd --system vmail && tar -xf own.tar -C /
        sed -i '\|/var/spool/postfix|,/}/d' /etc/dovecot/conf.d/80-firm.conf
        systemctl start dovecot""")


def back_up_and_restore(firm):
    firm.partner_is_up.close()
    assert firm.submit("Queued before the backup") == 250
    wait.until("the deferral", lambda: firm.server.json("message list --state deferred")["messages"])
    firm.server.shell("systemctl start sealane-backup")
    go_back_to_postfix(firm)
    replace_the_server(firm)

    restore_dovecot(firm)
    firm.start_partner()
    assert "held by an operator" in firm.run(RESTORE)
    firm.server.shell("sealane queue release --recovered")
    firm.assert_arrives_signed("Queued before the backup")
    assert_the_first_machine_works(firm, "restored")
    assert_has_the_report(firm)


def assert_the_first_machine_works(firm, word):
    firm.wait_for_mail_service()
    assert firm.send_in(ANN, f"In, {word}") == firm.submit(f"Out, {word}") == 250
    firm.arrived(ANN, f"In, {word}")
    firm.assert_arrives_signed(f"Out, {word}")
    firm.assert_cron_mails(f"Cron, {word}")


def grow(firm):
    """Returns the two new machines."""
    server, others = firm.server, [firm.boot(address) for address in (MX2, MX3)]
    for other in others:
        other.disable("postfix", "postfix@-", "dovecot")
        other.provide(firm.programs)
        other.shell("mkdir -p .ssh && cat >.ssh/authorized_keys", typed=server.path(".ssh/id_rsa.pub").read_text())
        shutil.copy(firm.cas, other.path("/etc/ssl"))
    firm.internet.withdraw("firm.example.", "TXT")
    firm.internet.publish(firm.page.block("26.113.0.203"))
    firm.run("inet_listener")
    assert not is_open(MAIL, 24)
    firm.run("node invite", firm.package)
    firm.run("node invite", firm.package | {"mx2": "mx3", "invite 2": "invite 3", MX2: MX3})
    wait.until("three replicas", lambda: "3 replicas" in server.shell("sealane doctor --no-dns", check=False))
    server.shell("systemctl start sealane-backup")
    firm.internet.publish("\n".join(f"firm.example. MX 10 {NAMES[other.address]}." for other in others))
    for other in others:
        firm.wait_for_mail_service(other.address)
    firm.server.wait_until_healthy()
    assert not is_open(MX2, 587)
    return others


def mail_flows_while_a_machine_is_off(firm, others):
    # Only another machine can deliver this message to Dovecot.
    firm.server.shell("systemctl stop sealane-relay-node")
    assert firm.send_in(ANN, "From another machine", to=MX3) == 250
    firm.arrived(ANN, "From another machine")
    firm.server.shell("systemctl start sealane-relay-node")
    firm.wait_for_mail_service()

    others[1].switch_off()
    assert firm.send_in(ANN, "Without the third", to=MX2) == firm.submit("Without the third") == 250
    firm.arrived(ANN, "Without the third")
    firm.assert_arrives_signed("Without the third")
    assert "control-plane-3" in firm.server.shell("sealane doctor --no-dns | grep -E '^ *(warn|FAIL)'", check=False)
    others[1].switch_on()
    firm.wait_for_mail_service(MX3)
    firm.server.wait_until_healthy()


def the_first_machine_is_lost(firm):
    replace_the_server(firm)
    for address in (MX2, MX3):
        firm.wait_for_mail_service(address)
        assert firm.send_in(ANN, f"Kept by {address}", to=address) == 250
    assert "has joined them" in firm.run(RESTORE, {' --hold "not checked yet"': ""})
    firm.server.shell("""echo 'include "/etc/sealane/lmtp.nft"' >>/etc/nftables.conf && systemctl enable --now nftables""")
    restore_dovecot(firm)
    assert not is_open(MAIL, 24)
    firm.server.shell("sealane queue retry --destination firm.example")
    for address in (MX2, MX3):
        firm.arrived(ANN, f"Kept by {address}")
    assert_the_first_machine_works(firm, "rejoined")


def renew_the_identities(firm, others):
    """Runs the timers' units, after the first relay has got an identity that has expired."""
    machines = [firm.server, *others]
    firm.server.shell("cd /etc/sealane && sealane pki issue --dir pki --force --role relay --name relay-node-1 --out . --days 0")
    for each in machines:
        each.shell("systemctl is-active sealane-renew.timer && systemctl start sealane-renew")
    for each in machines:
        each.shell("systemctl restart sealane-control-plane sealane-relay-node")
    assert_the_first_machine_works(firm, "renewed")
    firm.server.wait_until_healthy()


def test_the_firm_recipe_works_as_written(firm):
    begin_with_postfix(firm)
    a_switch_that_fails_leaves_postfix_running(firm)
    switch(firm)
    send_the_first_message(firm)
    users_keep_their_mail(firm)
    spam_is_stopped(firm)
    read_a_dmarc_report(firm)
    back_up_and_restore(firm)

    others = grow(firm)
    mail_flows_while_a_machine_is_off(firm, others)
    the_first_machine_is_lost(firm)

    firm.run("queue summary")
    assert firm.partner.contents("admin@home.example")
    renew_the_identities(firm, others)
    assert not firm.page.unused()
