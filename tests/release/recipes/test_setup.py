"""What `sealane setup` makes of a route, with Debian's Postfix as the mailbox server."""

import contextlib
import re

import pytest
from harness import wait
from internet import GATEWAY
from internet import internet as start_internet
from machine import machine as boot

SERVER = "203.0.113.25"
SETUP = "sealane setup --hostname mx.example.org --domain example.org --route imap.example.org:2525"
MAILBOX_SERVER = """
openssl req -x509 -newkey rsa:2048 -noenc -subj /CN=imap -addext subjectAltName=DNS:imap.example.org \\
    -addext basicConstraints=CA:false -out /etc/ssl/imap.crt -keyout /etc/ssl/private/imap.key 2>/dev/null
useradd --create-home ann
postconf -MX smtp/inet
postconf -Me '2525/inet=2525 inet n - n - - smtpd'
postconf -e mydestination=example.org inet_protocols=ipv4 inet_interfaces=all \\
    smtpd_tls_cert_file=/etc/ssl/imap.crt smtpd_tls_key_file=/etc/ssl/private/imap.key
systemctl restart postfix
echo 'trustedCas: /etc/ssl/imap.crt' >trust.yaml
"""


@pytest.fixture(scope="module")
def machine(programs, tmp_path_factory):
    with contextlib.ExitStack() as stack:
        internet = stack.enter_context(start_internet(tmp_path_factory.mktemp("internet")))
        internet.publish(f"mx.example.org. A {SERVER}\nimap.example.org. A {SERVER}")
        machine = stack.enter_context(boot(SERVER, GATEWAY, "mailboxes"))
        package = machine.provide(programs).get("./sealane_*.deb", "./sealane_*.deb")
        machine.shell(f"apt-get install -y {package}\n{MAILBOX_SERVER}")
        yield machine


@pytest.fixture
def server(machine):
    yield machine
    machine.shell("systemctl stop 'sealane-*' && rm -rf /etc/sealane /var/lib/sealane /var/mail/ann /etc/systemd/system/sealane-*")


def send(server, recipient):
    return server.shell(f"swaks --server {SERVER} --tls --from postmaster@example.org --to {recipient}", check=False)


def assert_relays(server):
    assert "<~  250 2.0.0" in send(server, "ann@example.org")
    wait.until("the message", lambda: server.shell("sealane queue retry --all") and server.path("/var/mail/ann").exists())


def test_a_route_that_allows_it_gets_the_safe_values(server):
    printed = server.shell(f"{SETUP} --relay-settings trust.yaml --rspamd --dry-run && {SETUP} --relay-settings trust.yaml -o table")
    assert "warning:" not in printed and "sealane1._domainkey.example.org." in printed
    assert "550 5.1.1" in send(server, "nemo@example.org")
    assert "level: secure" in server.shell("sealane policy get Destination/example.org -o table")
    assert_relays(server)


def test_a_certificate_that_does_not_verify_is_a_warning_until_it_is_pinned(server):
    (line,) = re.findall(r"tls: \{ level: fingerprint.*", server.shell(SETUP))
    assert "any certificate" in server.shell("sealane doctor --no-dns", check=False)
    server.shell("sealane policy apply --wait -", typed=f"kind: Destination\nname: example.org\n{line}\n")
    assert "any certificate" not in server.shell("sealane doctor --no-dns", check=False)
    assert_relays(server)


def test_a_route_that_is_down_gets_its_mail_later(server):
    server.shell("systemctl stop postfix postfix@-")
    assert server.shell(SETUP).count("Its route did not answer") >= 2
    policy = server.path("/etc/sealane/policy.yaml").read_text()
    server.shell(f"systemctl start postfix && {SETUP}")
    assert server.path("/etc/sealane/policy.yaml").read_text() == policy
    assert "accepts mail for any address" in server.shell("sealane doctor --no-dns", check=False)
    assert_relays(server)
