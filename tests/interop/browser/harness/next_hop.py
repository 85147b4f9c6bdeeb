"""The SMTP server to which a cluster delivers all mail."""

import collections
import contextlib
import email
import email.policy
import ssl

from aiosmtpd.controller import Controller

from . import hostile, process, wait

# The replies to recipients whose address contains one of these words.
REJECTIONS = {
    "unknown": "550 5.1.1 No such mailbox here",
    "full": "452 4.2.2 The mailbox is full",
    "hostile-bounce": f"550 5.1.1 {hostile.long_script('bounce')}",
    "hostile-deferral": f"452 4.2.2 {hostile.long_script('deferral')}",
}


class NextHop:
    """A handler for aiosmtpd that keeps the mail of each recipient in memory."""

    def __init__(self, port):
        self.port = port
        self._mailboxes = collections.defaultdict(list)

    async def handle_RCPT(self, _server, _session, envelope, address, _options):
        for word, reply in REJECTIONS.items():
            if word in address:
                return reply
        envelope.rcpt_tos.append(address)
        return "250 2.1.5 OK"

    async def handle_DATA(self, _server, _session, envelope):
        for recipient in envelope.rcpt_tos:
            self._mailboxes[recipient].append(envelope.content)
        if any("hostile" in recipient for recipient in envelope.rcpt_tos):
            return f"250 2.0.0 {hostile.long_script('delivery')}"
        return "250 2.0.0 Stored"

    def contents(self, recipient):
        """Returns the bytes of the mails to `recipient`, oldest first."""
        return list(self._mailboxes[recipient])

    def mails(self, recipient, containing=""):
        """Returns the mails to `recipient` whose subject or plain text contains a text, oldest first."""
        parsed = [email.message_from_bytes(raw, policy=email.policy.default) for raw in self._mailboxes[recipient]]
        return [mail for mail in parsed if containing in f"{mail['Subject']} {text_of(mail)}"]

    def wait_for(self, recipient, containing=""):
        """Waits until `mails` has a result, and returns the first."""
        what = f"a mail to {recipient} with {containing!r}"
        return wait.until(what, lambda: self.mails(recipient, containing))[0]


def text_of(mail):
    """Returns the plain text of a mail as one line."""
    body = mail.get_body(("plain",))
    return " ".join(body.get_content().split()) if body else ""


@contextlib.contextmanager
def next_hop(folder, host="127.0.0.1", port=None):
    handler = NextHop(port or process.free_port())
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(*process.self_signed_certificate(folder / "next-hop", "<img src=x onerror=alert(1)>"))
    controller = Controller(
        handler,
        hostname=host,
        port=handler.port,
        ready_timeout=wait.TIMEOUT_SECONDS,
        server_hostname="mx.partner.example",
        ident=hostile.script("greeting"),
        tls_context=tls,
        require_starttls=True,
    )
    controller.start()
    try:
        yield handler
    finally:
        controller.stop()
