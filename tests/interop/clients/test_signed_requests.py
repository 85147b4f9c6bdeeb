"""Clients that sign their requests without an SDK, and so send no invocation id. botocore's signers stand in."""

import base64
import re
import urllib.parse

import pytest
import urllib3
from application.api import REGION
from application.content import SENDER, address
from botocore.auth import SigV4Auth, SigV4QueryAuth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from harness import wait


def signed(api, method, header, signer=SigV4Auth, service="ses", headers=None, **options):
    """Returns a SendRawEmail request for a message that has the fields in `header`."""
    message = f"From: {SENDER}\n{header}\n\nHello\n"
    form = {"Action": "SendRawEmail", "RawMessage.Data": base64.b64encode(message.encode()).decode()}
    request = AWSRequest(method, f"{api.url}/", headers, **{"params" if method == "GET" else "data": form})
    signer(Credentials(api.key.id, api.key.secret), service, REGION, **options).add_auth(request)
    return request.prepare()


def send(api, request):
    """Returns the id of the message, or else the status."""
    with urllib3.PoolManager(ca_certs=api.ca, timeout=wait.TIMEOUT_SECONDS, retries=False) as pool:
        response = pool.request(request.method, request.url, body=request.body, headers=dict(request.headers))
    found = re.search("<MessageId>(.*)</MessageId>", response.data.decode())
    return found[1] if found else response.status


@pytest.mark.parametrize(("method", "service"), [("POST", "email"), ("GET", "ses")])
def test_the_same_signed_request_sends_once(api, billing, next_hop, method, service):
    for client in (api, billing):
        to = address()
        request = signed(client, method, f"To: {to}", service=service)
        assert send(client, request) == send(client, request)
        next_hop.wait_for(to)


def test_a_new_signature_sends_again_unless_the_submitter_deduplicates(api, billing):
    header = f"To: {address()}\nMessage-ID: <{address()}>"
    for client, messages in [(api, 2), (billing, 1)]:
        ids = {send(client, signed(client, "POST", header, headers={"X-Attempt": n})) for n in "12"}
        assert [type(found) for found in ids] == [str] * messages


def test_a_key_with_another_query_is_a_conflict(api):
    key = {"Idempotency-Key": address()}
    first, second = (send(api, signed(api, "GET", f"To: {address()}", headers=key)) for _ in range(2))
    assert (type(first), second) == (str, 409)


def test_a_presigned_url_sends_once_and_is_not_logged(cluster, api, next_hop):
    to = address()
    request = signed(api, "GET", f"To: {to}", SigV4QueryAuth)
    message_id = send(api, request)
    next_hop.wait_for(to)
    request.headers["Idempotency-Key"] = "again"
    assert send(api, request) == message_id
    request.url = request.url.replace("Action=SendRawEmail&", "") + "&Action=SendRawEmail"
    assert send(api, request) == 409
    request.url += "&Destinations.member.1=eve%40partner.example"
    assert send(api, request) == 403
    assert send(api, signed(api, "GET", f"To: {to}", SigV4QueryAuth, expires=-1)) == 403

    def logs():
        return "".join(log.read_text() for log in (cluster.folder / "run" / "log").glob("relay-*"))

    wait.until("the log of the last request", lambda: "presigned URL has expired" in logs())
    (signature,) = urllib.parse.parse_qs(request.url)["X-Amz-Signature"]
    assert signature not in logs() and "RawMessage.Data=" not in logs()
