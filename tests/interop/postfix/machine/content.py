"""What is compared of a delivered message."""

import email
import re

import dkim

# The fields that name the server's software, a queue id or the time. Dovecot writes Delivered-To only if a
# transaction has one recipient.
TRACE_FIELDS = {"delivered-to", "received", "received-spf", "authentication-results", "dkim-signature", "relay-trace"}
# The authserv-ids of the sites' milters. Sealane adds results of its own, which Postfix lacks.
MILTERS = ("opendkim;", "opendmarc;")


def describe(content, client, dkim_record):
    """Returns lines for the fields, signatures and body of a message that came from the address `client`."""
    text = content.decode().replace("\r\n", "\n")
    header, _, body = text.partition("\n\n")
    message = email.message_from_string(text)
    if message.get_content_type() == "multipart/report":
        return [f"DSN: {action}" for action in re.findall(r"^Action: (\w+)", body, re.MULTILINE)]
    if message.is_multipart():
        message.set_boundary("random")
    fields = [(name, " ".join(value.split())) for name, value in message.items()]
    lines = [f"{name}: {value}" for name, value in fields if name.lower() not in TRACE_FIELDS]
    for results in message.get_all("Authentication-Results", []):
        if results.startswith(MILTERS):
            lines.append(" ".join(results.split()[:2]))
    for index in range(len(message.get_all("DKIM-Signature", []))):
        verifier = dkim.DKIM(content)
        try:
            is_valid = verifier.verify(index, dnsfunc=lambda *_, **__: dkim_record.encode())
        except dkim.ValidationError:
            is_valid = False
        lines.append(f"{'good' if is_valid else 'broken'} signature of {verifier.domain.decode()}")
    if re.search(rf"\b{re.escape(client)}\b", header):
        lines.append("client address")
    return sorted(lines) + [f"body: {part.get_payload().strip()}" for part in message.walk() if not part.is_multipart()]
