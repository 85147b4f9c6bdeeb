"""The mail backends and webhook views of django-anymail and django-ses."""

import email.utils

import pytest
from anymail.exceptions import AnymailAPIError
from application import content
from application.content import (
    FILE,
    FILE_NAME,
    HTML,
    NAME,
    SENDER,
    SUBJECT,
    TEXT,
    address,
)
from application.site import ANYMAIL_BACKEND, DJANGO_SES_BACKEND
from django.core.mail import EmailMultiAlternatives, get_connection
from harness import wait

pytestmark = pytest.mark.usefixtures("site")

TAGS = ["receipt", "Frühling 2026"]
# Django folds the header field that carries this.
METADATA = {"order": 1042, "customer": NAME, "note": "several words, and more; " * 8, "token": "x" * 120}


def message(backend, to, bcc=(), **backend_options):
    mail = EmailMultiAlternatives(SUBJECT, TEXT, f'"{NAME}" <{SENDER}>', to, bcc)
    mail.connection = get_connection(backend, **backend_options)
    # Django would otherwise ask the name server for the name of this machine.
    mail.extra_headers["Message-ID"] = email.utils.make_msgid(domain="shop.example")
    mail.attach_alternative(HTML, "text/html")
    mail.attach(FILE_NAME, FILE, "application/pdf")
    return mail


def anymail_event(site, event_type, recipient):
    def find():
        return [e for e in site.anymail_events if (e.event_type, e.recipient) == (event_type, recipient)]

    return wait.until(f"Anymail's event '{event_type}' for {recipient}", find)[0]


@pytest.mark.parametrize(
    ("backend", "options"),
    [(ANYMAIL_BACKEND, {}), (DJANGO_SES_BACKEND, {}), (DJANGO_SES_BACKEND, {"use_ses_v2": True})],
    ids=["anymail", "django-ses-v1", "django-ses-v2"],
)
def test_mail_arrives_intact(next_hop, monkeypatch, backend, options):
    # django-ses then asks for MaxSendRate before it sends, with each version of the API.
    monkeypatch.setattr("django_ses.cached_rate_limits", {})
    to, bcc = address(), address("hidden")
    assert message(backend, [f'"Ærø, Ann" <{to}>'], [bcc], **options).send() == 1
    for recipient in (to, bcc):
        mail = next_hop.wait_for(recipient)
        content.assert_intact(mail)
        assert content.mailboxes(mail["To"]) == [("Ærø, Ann", to)]


def test_anymail_reports_the_reason_for_a_refusal():
    mail = message(ANYMAIL_BACKEND, [address()])
    mail.from_email = "ceo@bank.example"
    with pytest.raises(AnymailAPIError, match=r"MessageRejected.*ceo@bank\.example"):
        mail.send()


def test_anymail_parses_the_events_with_their_tags_and_metadata(site):
    known, unknown = address(), address("unknown")
    mail = message(ANYMAIL_BACKEND, [known, unknown])
    mail.tags, mail.metadata = TAGS, METADATA
    mail.send()
    expected = [("sent", known), ("sent", unknown), ("delivered", known), ("bounced", unknown)]
    sent, _, delivered, bounced = events = [anymail_event(site, *pair) for pair in expected]
    for event in events:
        assert (event.message_id, event.tags, event.metadata) == (mail.anymail_status.message_id, TAGS, METADATA)
    assert len({sent.event_id, delivered.event_id, bounced.event_id}) == 3
    assert sent.timestamp.tzinfo
    assert delivered.mta_response == "250 2.0.0 Stored"
    assert bounced.description == "Permanent: NoEmail"
    assert bounced.mta_response == "smtp; 550 5.1.1 No such mailbox here"


def test_anymail_learns_of_a_suppressed_recipient_as_a_bounce(site, api):
    to = address()
    api.client("sesv2").put_suppressed_destination(EmailAddress=to, Reason="BOUNCE")
    with pytest.raises(AnymailAPIError, match="suppression list"):
        message(ANYMAIL_BACKEND, [to]).send()
    assert anymail_event(site, "bounced", to).description == "Permanent: OnAccountSuppressionList"


def test_django_ses_parses_a_bounce(site, next_hop):
    # This module reads the settings when it is imported.
    from django_ses import utils

    known, unknown = address(), address("unknown")
    mail = message(DJANGO_SES_BACKEND, [known, unknown])
    mail.extra_headers["X-SES-CONFIGURATION-SET"] = "receipts"
    mail.send()

    def find():
        return [pair for pair in site.django_ses_bounces if pair[0]["messageId"] == mail.extra_headers["message_id"]]

    about, bounce = wait.until("the bounce", find)[0]
    assert utils.get_permanent_bounced_emails_from_bounce_obj(bounce) == [unknown]
    assert about["tags"]["ses:configuration-set"] == ["receipts"]
    assert "X-SES-CONFIGURATION-SET" not in next_hop.wait_for(known)
