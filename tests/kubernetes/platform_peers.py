"""The smart host and the webhook's endpoint of docs/platform.md.

Each appends a line to a journal for what it receives:

    mail SENDER RECIPIENT     a message came after a login over TLS, with a valid DKIM signature
    event TYPE RECIPIENT      an event came with a valid signature
    invalid WHAT              either of them came with a signature that is not valid

The smart host refuses the mailbox `nobody`.
"""

import argparse
import base64
import hmac
import http.server
import json
import ssl
from pathlib import Path

import dkim
from aiosmtpd.controller import Controller
from aiosmtpd.smtp import AuthResult


def note(journal, *words):
    with journal.open("a", encoding="ascii") as file:
        file.write(" ".join(words) + "\n")


class SmartHost:
    def __init__(self, arguments):
        self.journal = arguments.journal
        self.login = tuple(part.encode() for part in arguments.login)

    def authenticate(self, _server, _session, _envelope, _mechanism, login):
        return AuthResult(success=tuple(login) == self.login, handled=False)

    async def handle_RCPT(self, _server, _session, envelope, address, _options):
        if address.startswith("nobody@"):
            return "550 5.1.1 User unknown"
        envelope.rcpt_tos.append(address)
        return "250 2.1.5 OK"

    async def handle_DATA(self, _server, _session, envelope):
        verdict = "mail" if dkim.verify(envelope.content) else "invalid"
        for recipient in envelope.rcpt_tos:
            note(self.journal, verdict, envelope.mail_from, recipient)
        return "250 2.0.0 OK"


class Endpoint(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        if self.is_signed(body):
            event = json.loads(body)
            note(self.server.journal, "event", event["eventType"], *event["mail"]["destination"])
        else:
            note(self.server.journal, "invalid", "event")
        self.send_response(204)
        self.end_headers()

    def is_signed(self, body):
        """Verifies the signature as Standard Webhooks specifies."""
        signed = f"{self.headers['webhook-id']}.{self.headers['webhook-timestamp']}.".encode() + body
        signature = base64.b64encode(hmac.digest(self.server.key, signed, "sha256")).decode()
        return f"v1,{signature}" in self.headers["webhook-signature"].split()


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("journal", type=Path)
    parser.add_argument("--address", required=True)
    parser.add_argument("--certificate", nargs=2, required=True, metavar=("CHAIN", "KEY"))
    parser.add_argument("--login", nargs=2, required=True, metavar=("USER", "PASSWORD"))
    parser.add_argument("--webhook-secret", required=True)
    arguments = parser.parse_args()

    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(*arguments.certificate)
    smart_host = SmartHost(arguments)
    Controller(
        smart_host,
        hostname=arguments.address,
        port=587,
        ready_timeout=60,
        tls_context=tls,
        require_starttls=True,
        auth_required=True,
        authenticator=smart_host.authenticate,
    ).start()

    endpoint = http.server.ThreadingHTTPServer((arguments.address, 443), Endpoint)
    endpoint.socket = tls.wrap_socket(endpoint.socket, server_side=True)
    endpoint.journal = arguments.journal
    endpoint.key = base64.b64decode(arguments.webhook_secret.removeprefix("whsec_"))
    endpoint.serve_forever()


if __name__ == "__main__":
    main()
