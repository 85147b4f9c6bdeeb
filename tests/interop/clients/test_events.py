"""What handlers for SES read in an event."""

import datetime

from application.content import SENDER, address, simple
from harness import wait


def event_for(site, event_type, recipient):
    def matching():
        events = site.verified("ses")
        return [e for e in events if e["eventType"] == event_type and recipient in e["mail"]["destination"]]

    return wait.until(f"{event_type} for {recipient}", matching)[0]


def test_tags_by_smtp_reach_the_event_and_not_the_recipient(cluster, site, next_hop):
    to, bcc = address(), address("hidden")
    for_ses = "X-SES-MESSAGE-TAGS: order=1042\r\nX-SES-CONFIGURATION-SET: bills\r\nX-SES-SOURCE-ARN: arn\r\n"
    with cluster.smtp("SUBMISSION", login=("billing", "change-me")) as smtp:
        smtp.sendmail("bounces@shop.example", [bcc], f"{for_ses}From: Shop <{SENDER}>\r\nTo: {to}\r\n\r\nHello\r\n")
    assert not [name for name in next_hop.wait_for(bcc) if name.startswith("X-SES")]
    event = event_for(site, "Delivery", bcc)
    mail = event["mail"]
    assert (mail["tags"]["order"], mail["tags"]["ses:configuration-set"]) == (["1042"], ["bills"])
    assert (mail["commonHeaders"]["from"], mail["commonHeaders"]["to"]) == ([SENDER], [to])
    assert mail["sendingAccountId"] and event["delivery"]["reportingMTA"]


def test_a_delay_says_when_the_message_expires(site, api):
    to = address("full", "university.example")
    api.client("sesv2").send_email(**simple(to))
    event = event_for(site, "DeliveryDelay", to)
    time = datetime.datetime.fromisoformat
    lifetime = time(event["deliveryDelay"]["expirationTime"]) - time(event["mail"]["timestamp"])
    assert round(lifetime / datetime.timedelta(days=1)) == 5


def test_skipped_recipients_bounce_under_the_id_of_the_message(site, billing, next_hop):
    ses, to, listed, alone = billing.client("sesv2"), address(), [address(), address()], address()
    for entry in [*listed, alone]:
        ses.put_suppressed_destination(EmailAddress=entry, Reason="BOUNCE")
    with_cc = {**simple(to), "Destination": {"ToAddresses": [to], "CcAddresses": listed}}
    for request, skipped in [(with_cc, listed), (simple(alone), [alone])]:
        message_id = ses.send_email(**request)["MessageId"]
        event = event_for(site, "Bounce", skipped[0])
        assert (event["mail"]["messageId"], event["mail"]["destination"]) == (message_id, skipped)
        assert event["bounce"]["bounceSubType"] == "OnAccountSuppressionList"
    assert event_for(site, "Send", to)["mail"]["destination"] == [to]
    next_hop.wait_for(to)
