"""The SMTP and LMTP servers of all hosts that a site sends mail to."""

import asyncio
import functools
import ssl
import threading

from aiosmtpd.lmtp import LMTP
from aiosmtpd.smtp import SMTP, AuthResult

from . import keys


class IgnoresDsnParameters:
    """Lets aiosmtpd offer DSN. Without that extension, Sealane sends its copies from `<>`."""

    def _getparams(self, params):
        dsn = ("RET=", "ENVID=", "NOTIFY=", "ORCPT=", "AUTH=")
        return super()._getparams([param for param in params if not param.startswith(dsn)])


class Smtp(IgnoresDsnParameters, SMTP):
    pass


class Lmtp(IgnoresDsnParameters, LMTP):
    pass


def _accept_login(_server, _session, _envelope, _mechanism, data):
    return AuthResult(success=True, auth_data=b":".join(data).decode())


def _address(number, host):
    return "2001:db8::6" if "ipv6" in host else f"198.51.100.{number}"


class NextHops:
    """A handler for aiosmtpd. `arrivals` has the envelope, as a line of text, and the content for each recipient."""

    def __init__(self, hosts):
        self.hosts = {_address(number, host): host for number, host in enumerate(hosts, 1)}
        self.arrivals = []
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(keys.FOLDER / "next-hop.pem")
        loop = asyncio.new_event_loop()
        options = {"hostname": "next-hop.example", "authenticator": _accept_login, "auth_require_tls": False}
        for port, protocol in ((24, Lmtp), (25, Smtp), (465, Smtp), (587, Smtp)):
            for address, host in self.hosts.items():
                implicit = tls if port == 465 else None
                starttls = None if implicit or "plaintext" in host else tls
                session = functools.partial(protocol, self, tls_context=starttls, loop=loop, **options)
                loop.run_until_complete(loop.create_server(session, address, port, ssl=implicit))
        threading.Thread(target=loop.run_forever, daemon=True).start()

    async def handle_EHLO(self, _server, session, _envelope, hostname, responses):
        session.host_name = hostname
        return [responses[0], "250-DSN", *responses[1:]]

    async def handle_RCPT(self, _server, _session, envelope, address, _options):
        if address.startswith("unknown@"):
            return "550 5.1.1 No such mailbox"
        envelope.rcpt_tos.append(address)
        return "250 2.1.5 OK"

    async def handle_DATA(self, server, session, envelope):
        address, port, *_ = server.transport.get_extra_info("sockname")
        route = f"at {self.hosts[address]}:{port} by {session.host_name} [{session.peer[0]}]"
        login = f" as {session.auth_data}" if session.auth_data else ""
        for recipient in envelope.rcpt_tos:
            self.arrivals.append((f"{envelope.mail_from} to {recipient.lower()} {route}{login}", envelope.content))
        return "\r\n".join(["250 2.0.0 Stored"] * (len(envelope.rcpt_tos) if isinstance(server, LMTP) else 1))
