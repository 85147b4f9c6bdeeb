"""The package of Standard Webhooks, with both formats of a Webhook."""

import json

import pytest
import standardwebhooks
from application.content import SENDER, address, simple
from harness import wait


@pytest.mark.parametrize("body_format", ["ses", "sns"])
def test_the_package_verifies_every_event(site, api, body_format):
    to, tags = address(), [{"Name": "campaign", "Value": "Frühling"}]
    message_id = api.client("sesv2").send_email(**simple(to), EmailTags=tags)["MessageId"]

    def events():
        bodies = site.verified(body_format)
        unwrapped = [json.loads(body["Message"]) if body_format == "sns" else body for body in bodies]
        return {event["eventType"]: event for event in unwrapped if event["mail"]["messageId"] == message_id}

    wait.until("both events", lambda: events().keys() == {"Send", "Delivery"})
    for event in events().values():
        assert (event["mail"]["source"], event["mail"]["destination"]) == (SENDER, [to])
        assert event["mail"]["tags"] == {"campaign": ["Frühling"], "ses:caller-identity": ["shop"]}

    headers, body = site.requests[body_format][-1]
    with pytest.raises(standardwebhooks.WebhookVerificationError, match="No matching signature"):
        standardwebhooks.Webhook(site.secret).verify(body + b" ", headers)
