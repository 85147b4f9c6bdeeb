"""A proxy in front of the API that loses the first response, as a failing network would."""

import contextlib
import dataclasses
import http.client
import http.server
import ssl
import urllib.parse

from harness import wait

from .http_server import serving


@dataclasses.dataclass
class Proxy:
    url: str
    # The status and the body of every response of the API, including the lost one.
    responses: list


@contextlib.contextmanager
def lossy_proxy(api):
    responses = []
    relay, tls = urllib.parse.urlsplit(api.url).netloc, ssl.create_default_context(cafile=api.ca)

    class Handler(http.server.BaseHTTPRequestHandler):
        timeout = wait.TIMEOUT_SECONDS

        def do_POST(self):
            request = self.rfile.read(int(self.headers["Content-Length"]))
            with contextlib.closing(http.client.HTTPSConnection(relay, timeout=self.timeout, context=tls)) as upstream:
                # The signature covers Host, so that is passed on too.
                upstream.request("POST", self.path, request, dict(self.headers))
                response = upstream.getresponse()
                body = response.read()
            responses.append((response.status, body.decode()))
            if len(responses) > 1:
                self.send_response_only(response.status)
                for name, value in response.getheaders():
                    self.send_header(name, value)
                self.end_headers()
                self.wfile.write(body)

    with serving(http.server.HTTPServer(("127.0.0.1", 0), Handler)) as url:
        yield Proxy(url, responses)


def assert_sent_once(cluster, proxy, recipient, message_id):
    """Checks that both attempts were answered with `message_id`, and that no other message exists."""
    assert [(status, message_id in body) for status, body in proxy.responses] == [(200, True), (200, True)]
    cluster.next_hop.wait_for(recipient)
    listed = wait.until("the record of the message", lambda: cluster.messages(f"--to=<{recipient}>"))
    assert [message["id"] for message in listed] == [message_id]
    assert len(cluster.next_hop.contents(recipient)) == 1
