"""nodemailer's SES transport, with the AWS SDK for JavaScript."""

import base64
import json
import pathlib

from application import content
from application.api import REGION, Key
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
from application.lossy_proxy import assert_sent_once, lossy_proxy
from harness import process

SCRIPT = pathlib.Path(__file__).parent / "application" / "nodemailer.js"


def nodemailer(api, message=None):
    credentials = {"accessKeyId": api.key.id, "secretAccessKey": api.key.secret}
    call = {"endpoint": api.url, "region": REGION, "credentials": credentials, "message": message}
    return json.loads(process.run("node", SCRIPT, input=json.dumps(call)).stdout)


def test_verify_succeeds_only_with_the_right_secret(api):
    assert nodemailer(api) == {"verified": True}
    assert nodemailer(api.with_key(Key(api.key.id)))["error"] == "InvalidSignatureException"


def test_mail_arrives_intact(api, next_hop):
    to, bcc = address(), address("hidden")
    message = {
        "from": {"name": NAME, "address": SENDER},
        "to": {"name": "Ærø, Ann", "address": to},
        "bcc": bcc,
        "subject": SUBJECT,
        "text": TEXT,
        "html": HTML,
        "attachments": [{"filename": FILE_NAME, "content": base64.b64encode(FILE).decode(), "encoding": "base64"}],
        "ses": {"ConfigurationSetName": "receipts", "EmailTags": [{"Name": "campaign", "Value": "spring"}]},
    }
    assert list(nodemailer(api, message)) == ["id"]
    for recipient in (to, bcc):
        mail = next_hop.wait_for(recipient)
        content.assert_intact(mail)
        assert content.mailboxes(mail["To"]) == [("Ærø, Ann", to)]


def test_a_refusal_has_its_name_and_its_reason(api):
    result = nodemailer(api, {"from": "ceo@bank.example", "to": address(), "text": "Hello."})
    assert result["error"] == "MessageRejected" and "ceo@bank.example" in result["text"]


def test_a_retry_after_a_lost_response_sends_once(cluster, api):
    to = address()
    with lossy_proxy(api) as proxy:
        result = nodemailer(api.through(proxy), {"from": SENDER, "to": to, "text": "Hello."})
    assert_sent_once(cluster, proxy, to, result["id"])
