"""The content that all clients send, and the check that it has arrived intact."""

import random
import uuid

SENDER = "orders@shop.example"
# The comma needs quotes, and the letters need an encoding.
NAME = "Müller, Zoë"
SUBJECT = "Bestellung 1042 für Zoë: 3 × Tee & Gebäck, 100 % Bio + ein Gruß aus 東京 ✓"
TEXT = "Grüße,\n.\n.a line that begins with a dot\n1 + 1 = 2 & 50% <more>\n" + "a long line " * 100 + "ends.\n"
HTML = '<p>Grüße <img src="cid:logo"></p>\n'
FILE_NAME = "Rechnung für März.pdf"
# The request is then too large for the relay to decode it on the connection's thread.
FILE = random.Random(0).randbytes(200_000)


def address(word="ann", domain="partner.example"):
    """Returns an address that no other test uses. The words of `next_hop.REJECTIONS` choose its fate."""
    return f"{word}+{uuid.uuid4().hex[:12]}@{domain}"


def simple(recipient, sender=SENDER):
    """Returns the parameters of a short message for SendEmail of version 2."""
    return {
        "FromEmailAddress": sender,
        "Destination": {"ToAddresses": [recipient]},
        "Content": {"Simple": {"Subject": {"Data": "Hello"}, "Body": {"Text": {"Data": "Hello."}}}},
    }


def simple_v1(recipient, sender=SENDER):
    """Like `simple`, for version 1."""
    v2 = simple(recipient)
    return {"Source": sender, "Destination": v2["Destination"], "Message": v2["Content"]["Simple"]}


def mailboxes(field):
    """Returns the display names and addresses of a parsed header field."""
    return [(mailbox.display_name, mailbox.addr_spec) for mailbox in field.addresses]


def assert_intact(mail, files=True):
    """Checks that a delivered mail has this module's sender, subject, texts and, if `files`, attachment."""
    assert mailboxes(mail["From"]) == [(NAME, SENDER)]
    # Django folds the field right after its name, and Python's parser keeps that space.
    assert mail["Subject"].lstrip() == SUBJECT
    assert "Bcc" not in mail
    assert mail["Date"] and mail["Message-ID"]
    for subtype, text in [("plain", TEXT), ("html", HTML)]:
        assert mail.get_body((subtype,)).get_content().splitlines() == text.splitlines()
    attached = [(p.get_filename(), p.get_content_type(), p.get_content()) for p in mail.iter_attachments()]
    assert attached == ([(FILE_NAME, "application/pdf", FILE)] if files else [])
    assert not any(part.defects for part in mail.walk())
