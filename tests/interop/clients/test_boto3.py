"""boto3, with both versions of the API."""

import datetime
import email.message
import email.policy
import email.utils
from email.headerregistry import Address

import pytest
from application import content
from application.api import Key
from application.content import (
    FILE,
    FILE_NAME,
    HTML,
    NAME,
    SENDER,
    SUBJECT,
    TEXT,
    address,
    simple,
    simple_v1,
)
from application.lossy_proxy import assert_sent_once, lossy_proxy
from botocore.exceptions import ClientError
from harness import wait

both_versions = pytest.mark.parametrize("service", ["ses", "sesv2"])
SIMPLE = {"ses": simple_v1, "sesv2": simple}
AUTHOR = f'"{NAME}" <{SENDER}>'
TEXTS = {
    "Subject": {"Data": SUBJECT, "Charset": "UTF-8"},
    "Body": {"Text": {"Data": TEXT, "Charset": "UTF-8"}, "Html": {"Data": HTML}},
}


def raw_message(recipient):
    mail = email.message.EmailMessage(email.policy.SMTP)
    mail["From"], mail["To"] = Address(NAME, addr_spec=SENDER), recipient
    mail["Subject"], mail["Date"] = SUBJECT, email.utils.formatdate()
    mail["Message-ID"] = email.utils.make_msgid(domain="shop.example")
    mail.set_content(TEXT)
    mail.add_attachment(FILE, "application", "pdf", filename=FILE_NAME)
    return mail.as_bytes()


def send_raw(client, data):
    """Sends a message whose envelope the API has to take from its header."""
    if client.meta.service_model.service_name == "ses":
        return client.send_raw_email(RawMessage={"Data": data})
    return client.send_email(Content={"Raw": {"Data": data}})


def error_of(exception, call, **parameters):
    """Makes a call that must raise `exception`, and returns the error's status, code and text."""
    with pytest.raises(exception) as raised:
        call(**parameters)
    error, metadata = raised.value.response["Error"], raised.value.response["ResponseMetadata"]
    assert metadata["RequestId"]
    assert metadata["RetryAttempts"] == 0
    return metadata["HTTPStatusCode"], error["Code"], error["Message"]


@both_versions
@pytest.mark.parametrize("line_end", [b"\r\n", b"\n"], ids=["crlf", "lf"])
def test_raw_content_arrives_byte_for_byte_without_bcc(api, next_hop, service, line_end):
    to, bcc = address(), address("hidden")
    message = raw_message(to)
    send_raw(api.client(service), (f"Bcc: {bcc}\r\n".encode() + message).replace(b"\r\n", line_end))
    for recipient in (to, bcc):
        assert "Bcc" not in next_hop.wait_for(recipient)
        (delivered,) = next_hop.contents(recipient)
        assert delivered.endswith(message)


def test_simple_content_of_version_1_arrives_intact(api, next_hop):
    to, cc, bcc = address(), address("copy"), address("hidden")
    api.client("ses").send_email(
        Source=AUTHOR,
        Destination={"ToAddresses": [f"Ann Ærø <{to}>"], "CcAddresses": [cc], "BccAddresses": [bcc]},
        Message=TEXTS,
        ReplyToAddresses=[],
        Tags=[{"Name": "campaign", "Value": "spring"}],
    )
    for recipient in (to, cc, bcc):
        mail = next_hop.wait_for(recipient)
        content.assert_intact(mail, files=False)
        assert content.mailboxes(mail["To"]) + content.mailboxes(mail["Cc"]) == [("Ann Ærø", to), ("", cc)]


def test_simple_content_of_version_2_arrives_with_its_headers_and_attachments(api, next_hop):
    to, bcc, logo = address(), address("hidden"), b"\x89PNG\r\n\x1a\n\0"
    headers = [{"Name": "List-Unsubscribe", "Value": "<https://shop.example/unsubscribe?id=1042>"}]
    attachments = [
        {"FileName": FILE_NAME, "RawContent": FILE},
        {"FileName": "logo.png", "RawContent": logo, "ContentDisposition": "INLINE", "ContentId": "logo"},
    ]
    api.client("sesv2").send_email(
        FromEmailAddress=AUTHOR,
        Destination={"ToAddresses": [to], "BccAddresses": [bcc]},
        ReplyToAddresses=["Help <help@shop.example>"],
        Content={"Simple": {**TEXTS, "Headers": headers, "Attachments": attachments}},
    )
    for recipient in (to, bcc):
        mail = next_hop.wait_for(recipient)
        content.assert_intact(mail)
        assert content.mailboxes(mail["Reply-To"]) == [("Help", "help@shop.example")]
        assert mail["List-Unsubscribe"] == headers[0]["Value"]
        (image,) = mail.get_body(("related",)).iter_attachments()
        assert (image["Content-ID"], image.get_content_type(), image.get_content()) == ("<logo>", "image/png", logo)


@both_versions
def test_a_retry_after_a_lost_response_sends_once(cluster, api, service):
    to = address()
    with lossy_proxy(api) as proxy:
        response = api.through(proxy).client(service).send_email(**SIMPLE[service](to))
    assert response["ResponseMetadata"]["RetryAttempts"] == 1
    assert_sent_once(cluster, proxy, to, response["MessageId"])


def test_a_message_is_found_by_the_name_of_its_author(cluster, api):
    to, author = address(), "Brontë Books <books@shop.example>"
    api.client("ses").send_email(Source=author, Destination={"ToAddresses": [to]}, Message=TEXTS)
    (found,) = wait.until("the record", lambda: cluster.messages("--from", "bronte", f"--to=<{to}>"))
    assert found["author"] == author


def test_two_calls_with_the_same_parameters_send_twice(api, next_hop):
    ses, to = api.client("sesv2"), address()
    assert ses.send_email(**simple(to))["MessageId"] != ses.send_email(**simple(to))["MessageId"]
    wait.until("both messages", lambda: len(next_hop.contents(to)) == 2)


def test_an_account_without_a_quota_has_no_limit(api):
    account = api.client("sesv2").get_account()
    expected = {"Max24HourSend": -1, "MaxSendRate": 10_000, "SentLast24Hours": 0}
    assert account["SendQuota"] == expected
    assert account["SendingEnabled"] and account["ProductionAccessEnabled"]
    assert account["SuppressionAttributes"]["SuppressedReasons"] == ["BOUNCE", "COMPLAINT"]
    assert api.client("ses").get_send_quota().items() >= expected.items()


def test_a_reached_quota_is_shown_and_throttles(newsletter):
    v1, v2 = (newsletter.client(service, retries=False) for service in ("ses", "sesv2"))
    # This message waits. It has a domain of its own, so that it delays no other test.
    v2.send_email(**simple(address("full", "insurer.example")))
    wait.until("the message to count", lambda: v1.get_send_quota()["SentLast24Hours"] == 1)
    assert v2.get_account()["SendQuota"]["Max24HourSend"] == 1
    status, _, text = error_of(v2.exceptions.TooManyRequestsException, v2.send_email, **simple(address()))
    assert status == 429 and "Quota" in text
    assert error_of(ClientError, v1.send_email, **simple_v1(address()))[:2] == (429, "Throttling")


def test_a_suppressed_address_is_refused_until_it_is_deleted(api, next_hop):
    # The path has this address percent-encoded, and the signature has it encoded twice.
    ses, listed, other = api.client("sesv2"), address("o'neil=a/b"), address()
    ses.put_suppressed_destination(EmailAddress=listed, Reason="COMPLAINT")
    entry = ses.get_suppressed_destination(EmailAddress=listed)["SuppressedDestination"]
    assert (entry["EmailAddress"], entry["Reason"]) == (listed, "COMPLAINT")
    assert abs(datetime.datetime.now(datetime.UTC) - entry["LastUpdateTime"]) < datetime.timedelta(minutes=5)

    to_both = {**simple(other), "Destination": {"ToAddresses": [other, listed]}}
    _, _, text = error_of(ses.exceptions.MessageRejected, ses.send_email, **to_both)
    assert listed in text and "suppression list" in text

    ses.delete_suppressed_destination(EmailAddress=listed)
    for call in (ses.get_suppressed_destination, ses.delete_suppressed_destination):
        assert error_of(ses.exceptions.NotFoundException, call, EmailAddress=listed)[0] == 404
    ses.send_email(**to_both)
    next_hop.wait_for(listed)
    assert len(next_hop.contents(other)) == 1


def test_the_suppression_list_is_filtered_and_paged(api):
    ses, complaints = api.client("sesv2"), {address() for _ in range(3)}
    for listed in complaints:
        ses.put_suppressed_destination(EmailAddress=listed, Reason="COMPLAINT")
    ses.put_suppressed_destination(EmailAddress=address(), Reason="BOUNCE")
    now, hour = datetime.datetime.now(datetime.UTC), datetime.timedelta(hours=1)

    def pages(**filters):
        page = ses.list_suppressed_destinations(PageSize=2, **filters)
        yield [entry["EmailAddress"] for entry in page["SuppressedDestinationSummaries"]]
        if "NextToken" in page:
            yield from pages(**{**filters, "NextToken": page["NextToken"]})

    found = list(pages(Reasons=["COMPLAINT"], StartDate=now - hour, EndDate=now + hour))
    assert max(map(len, found)) <= 2
    assert sorted(listed for page in found for listed in page) == sorted(complaints)
    assert not any(pages(Reasons=["BOUNCE", "COMPLAINT"], StartDate=now + hour))


@both_versions
def test_a_forbidden_sender_raises_message_rejected(api, service):
    ses, parameters = api.client(service), SIMPLE[service](address(), sender="ceo@bank.example")
    status, _, text = error_of(ses.exceptions.MessageRejected, ses.send_email, **parameters)
    assert status == 400 and "ceo@bank.example" in text


@pytest.mark.parametrize(("service", "code"), [("ses", "InvalidParameterValue"), ("sesv2", "BadRequestException")])
def test_a_line_break_in_an_address_is_a_bad_request(api, service, code):
    parameters = SIMPLE[service](f"{address()}\r\nBcc: eve@partner.example")
    assert error_of(ClientError, api.client(service).send_email, **parameters)[:2] == (400, code)


def test_templates_are_refused_by_name(api):
    v1, v2, parameters = api.client("ses"), api.client("sesv2"), simple(address())
    parameters["Content"] = {"Template": {"TemplateName": "welcome", "TemplateData": "{}"}}
    assert "Template" in error_of(v2.exceptions.BadRequestException, v2.send_email, **parameters)[2]
    _, code, text = error_of(ClientError, v1.get_template, TemplateName="welcome")
    assert code == "InvalidAction" and "GetTemplate" in text


@pytest.mark.parametrize(
    ("service", "unknown_key", "wrong_secret"),
    [
        ("ses", "InvalidClientTokenId", "SignatureDoesNotMatch"),
        ("sesv2", "UnrecognizedClientException", "InvalidSignatureException"),
    ],
)
def test_wrong_credentials_have_the_codes_of_aws(api, newsletter, service, unknown_key, wrong_secret):
    # A fourth failure for one key would be delayed. The failures of all unknown keys count together.
    for key, code in [(Key("nobody"), unknown_key), (Key(newsletter.key.id), wrong_secret)]:
        ses = api.with_key(key).client(service)
        assert error_of(ClientError, ses.send_email, **SIMPLE[service](address()))[:2] == (403, code)
