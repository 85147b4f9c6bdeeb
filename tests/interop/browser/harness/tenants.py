"""Debian's Postfix as Microsoft 365, with two tenants behind one certificate and one address.

It removes the stamps that a message arrives with, and adds its own. Each of its ports is one way into the provider.
"""

import contextlib
import pathlib
import shutil
import smtplib
import ssl
import tempfile

from . import process, wait

CLINIC = "3f2c1b7e-0a4d-4c58-9e61-7b2d8f0c5a13"
OTHER = "9a1e5c20-77b3-4f0e-8d42-1c6b3e9f7d08"
NAME = "mail.protection.outlook.com"
# The name in the certificate that the connector expects.
RELAY = "mx.clinic.example"
# The stamps of each way: the tenant, AuthAs and FromEntityHeader.
WAYS = {
    "clinic": (CLINIC, "Internal", "Hosted"),
    "other": (OTHER, "Internal", "Hosted"),
    # Mail from the Internet to a mailbox of the clinic that forwards it.
    "forwarder": (CLINIC, "Anonymous", "Internet"),
    # The partner connector, which needs the relays' certificate.
    "connector": (CLINIC, "Anonymous", "Internet"),
}
DAEMONS = """
postlog unix-dgram n - n - 1 postlogd
cleanup unix n - n - 0 cleanup
srs unix n - n - 0 cleanup -o sender_canonical_classes=envelope_sender -o sender_canonical_maps=$srs
qmgr unix n - n 300 1 qmgr
tlsmgr unix - - n 1000? 1 tlsmgr
rewrite unix - - n - - trivial-rewrite
bounce unix - - n - 0 bounce
defer unix - - n - 0 bounce
proxymap unix - - n - - proxymap
smtp unix - - n - - smtp
retry unix - - n - - error
scache unix - - n - 1 scache
"""


class Provider:
    """Sends its tenants' outgoing mail to `mx`, a relay's HOST:PORT. The next hop `mailboxes` stands for its mailboxes.

    With `public_host`, the connector listens on port 25 of that address. It trusts the CA in the file `relay_ca` too.
    """

    def __init__(self, folder, mx, mailboxes, public_host=None, relay_ca=None):
        self.folder = folder
        self.hosts = dict.fromkeys(WAYS, "127.0.0.1")
        self.ports = {way: process.free_port() for way in WAYS}
        if public_host:
            self.hosts["connector"], self.ports["connector"] = public_host, 25
        self.ca, self.certificate = folder / "ca.crt", folder / "tls.pem"
        new = ("openssl", "req", "-x509", "-newkey", "rsa:2048", "-noenc")
        process.run(*new, "-subj", "/CN=CA", "-keyout", "ca.key", "-out", self.ca, cwd=folder)
        for stem, name in [("tls", NAME), ("relay", RELAY)]:
            process.run(
                *(*new, "-subj", f"/CN={name}", "-keyout", f"{stem}.key", "-out", f"{stem}.crt"),
                *("-CA", self.ca, "-CAkey", "ca.key", "-addext", "basicConstraints=CA:false"),
                *("-addext", f"subjectAltName=DNS:{name},DNS:*.{name},IP:127.0.0.1"),
                cwd=folder,
            )
        self.certificate.write_text((folder / "tls.key").read_text() + (folder / "tls.crt").read_text())
        (folder / "clients.crt").write_text(self.ca.read_text() + (relay_ca.read_text() if relay_ca else ""))
        relay = "smtp:[{}]:{}".format(*mx.split(":"))
        (folder / "main.cf").write_text(self._settings(mailboxes, relay))
        (folder / "master.cf").write_text(self._services(relay))
        for name in ("queue", "data"):
            (folder / name).mkdir()
        shutil.chown(folder / "data", "postfix")
        # Postfix waits before it reads a file that is less than two seconds old.
        process.run("touch", "-d", "1 minute ago", "main.cf", "master.cf", cwd=folder)

    def _settings(self, mailboxes, relay):
        def stamps(values):
            fields = zip(("Id", "AuthAs", "FromEntityHeader"), values, strict=True)
            return " ".join(f"check_client_access static:{{PREPEND Stamp-{name}: {value}}}" for name, value in fields)

        return f"""
compatibility_level = 3.6
queue_directory = {self.folder}/queue
data_directory = {self.folder}/data
maillog_file = {self.folder}/log
maillog_file_prefixes = {self.folder}
myhostname = {NAME}
mydestination =
relay_domains = clinic.example
relay_transport = smtp
smtpd_client_event_limit_exceptions = static:all
alias_maps =
inet_interfaces = 127.0.0.1
inet_protocols = ipv4
mynetworks = 127.0.0.0/8
relayhost = [127.0.0.1]:{mailboxes.port}
smtp_dns_support_level = disabled
smtp_host_lookup = native
smtp_tls_security_level = encrypt
smtp_tls_chain_files = {self.certificate}
smtpd_peername_lookup = no
smtpd_tls_chain_files = {self.certificate}
smtpd_tls_CAfile = {self.folder}/clients.crt
local_header_rewrite_clients =
header_checks = regexp:{{ {{/^X-MS-Exchange-CrossTenant-/ IGNORE}}, {{/^Stamp-(.*)/ REPLACE X-MS-Exchange-CrossTenant-$$1}} }}
srs = regexp:{{ {{/^([^=]*)@(.*)/ bounces+SRS=44ldt=IX=$$2=$$1@clinic.example}} }}
mailboxes = check_recipient_access inline:{{ {{nobody@clinic.example = 550 5.4.1 Access denied}},
    {{loop@clinic.example = FILTER {relay}}} }}
""" + "".join(f"{way}_stamps = {stamps(values)}\n" for way, values in WAYS.items())

    def _services(self, relay):
        options = {way: [f"smtpd_data_restrictions=${way}_stamps", f"content_filter={relay}"] for way in WAYS}
        options["forwarder"] += ["cleanup_service_name=srs"]
        options["connector"][1:] = [
            *("smtpd_tls_security_level=encrypt", "smtpd_tls_req_ccert=yes", "smtpd_recipient_restrictions=$mailboxes")
        ]
        lines = (f"{self.hosts[way]}:{self.ports[way]} inet n - n - - smtpd -o {' -o '.join(options[way])}\n" for way in WAYS)
        return "".join(lines) + DAEMONS

    def smtp(self, way):
        return smtplib.SMTP(self.hosts[way], self.ports[way], "client.example", wait.TIMEOUT_SECONDS)

    def tls(self, ca):
        """Returns a context with the provider's certificate, for a session that Postfix cannot be made to hold."""
        context = ssl.create_default_context(cafile=ca)
        context.load_cert_chain(self.certificate)
        return context


@contextlib.contextmanager
def provider(mx, mailboxes, **options):
    """Needs root. Postfix's own account cannot enter the folders of pytest."""
    with tempfile.TemporaryDirectory() as name:
        folder = pathlib.Path(name)
        folder.chmod(0o755)
        running = Provider(folder, mx, mailboxes, **options)
        process.run("postfix", "-c", folder, "start")
        try:
            yield running
        finally:
            print((folder / "log").read_text())
            process.run("postfix", "-c", folder, "stop", check=False)
