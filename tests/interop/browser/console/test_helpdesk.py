"""A helpdesk that is limited to shop.example sees nothing of clinic.example."""

import pytest
from harness import traffic, wait

OTHER_TEAM = "clinic.example"
OTHER_MESSAGES = ["delivered", "bounced", "deferred", "refused", "held"]
FORBIDDEN = [
    "/overview",
    "/webhooks",
    "/suppressions",
    "/tls",
    "/tls/reports",
    "/domains",
    "/cluster/audit",
    "/policy/history",
    "/policy",
]


@pytest.fixture
def helpdesk(console, browser):
    console.resume(browser, "hal")
    return browser


def test_searches_and_the_queue_have_only_its_own_mail(console, helpdesk):
    helpdesk.open(console.url)
    assert helpdesk.texts(".navigation a") == ["Messages", "Queue", "Events", "DMARC", "Cluster"]
    for path in ("/messages?state=refused", "/messages?state=held", "/queue", "/queue/messages", "/events"):
        helpdesk.open(console.url + path)
        assert "shop.example" in helpdesk.text("tbody") and OTHER_TEAM not in helpdesk.driver.page_source, path
    helpdesk.open(f"{console.url}/queue")
    helpdesk.review("console-helpdesk")
    for path in (f"/messages?q={OTHER_TEAM}", "/messages?subject=appointment", f"/queue/messages?from={OTHER_TEAM}"):
        helpdesk.open(console.url + path)
        assert helpdesk.status() == 200 and not helpdesk.all("tbody tr"), path
    helpdesk.open(f"{console.url}/messages")
    export = helpdesk.download("Export CSV").read_text()
    assert export.count("shop.example") > traffic.MESSAGES // 3 and OTHER_TEAM not in export


def test_no_url_shows_other_mail_or_the_policy(console, helpdesk, ids):
    for name in OTHER_MESSAGES:
        for path in (f"/messages/{ids[name]}", f"/messages/{ids[name]}/proof"):
            helpdesk.open(console.url + path)
            assert helpdesk.status() == 404 and OTHER_TEAM not in helpdesk.driver.page_source, path
    for path in FORBIDDEN:
        helpdesk.open(console.url + path)
        assert helpdesk.status() == 403 and OTHER_TEAM not in helpdesk.driver.page_source, path
    helpdesk.review("console-forbidden")


def test_it_releases_its_own_mail_but_not_that_of_an_edited_form(cluster, console, helpdesk, ids):
    own = f"{console.url}/messages/{ids['held-for-shop']}"
    helpdesk.open(own)
    assert not helpdesk.control("Bounce")
    # A live update would replace the edited form with the original one.
    helpdesk.control("Pause").click()
    helpdesk.driver.execute_script("document.querySelector('[name=id]').value = arguments[0]", ids["held"])
    helpdesk.press("Release")
    assert "1 message not changed" in helpdesk.text("body")
    assert cluster.messages(ids["held"])[0]["state"] == "held"

    helpdesk.open(own)
    helpdesk.press("Release")
    cluster.next_hop.wait_for("owner@shop.example")


def call(cluster, method, message_id=""):
    """Makes a gRPC call as the console would for the helpdesk. Returns the status code's name and the raw replies."""
    # The quick tier collects this module, and does not install gRPC.
    import grpc

    # Every request that names a message has its id as field 1.
    request = bytes([0x0A, len(message_id)]) + message_id.encode() if message_id else b""
    person = ("sealane-person", "helpdesk/hal%40shop.example/domain/shop.example")
    files = [(cluster.pki / name).read_bytes() for name in ("ca.crt", "web.key", "web.crt")]
    options = [("grpc.ssl_target_name_override", "control.sealane.internal"), ("grpc.enable_http_proxy", 0)]
    node = cluster.variables()["CONTROL_ADDRS"].split(",")[0]
    with grpc.secure_channel(f"ipv4:{node}", grpc.ssl_channel_credentials(*files), options) as channel:
        replies = channel.unary_stream(f"/sealane.v1.{method}")(request, wait.TIMEOUT_SECONDS, [person])
        try:
            return "OK", b"".join(replies).decode("latin-1")
        except grpc.RpcError as error:
            return error.code().name, error.details()


@pytest.mark.usefixtures("console")
def test_the_control_plane_enforces_the_limit_over_grpc(cluster, ids):
    for method, own_id in [("ListMessages", ""), ("ListQueue", ""), ("FindMessage", ids["held-for-shop"])]:
        status, reply = call(cluster, f"ClusterAdmin/{method}", own_id)
        assert status == "OK" and "shop.example" in reply and OTHER_TEAM not in reply, method
    for name in OTHER_MESSAGES:
        for method in ("FindMessage", "ShowMessage"):
            status, reply = call(cluster, f"ClusterAdmin/{method}", ids[name])
            assert status in ("OK", "NOT_FOUND") and ".example" not in reply, (method, name)
    for method in ("Policy/Get", "ClusterAdmin/ListAudit", "ClusterAdmin/ReadMessage"):
        assert call(cluster, method)[0] == "PERMISSION_DENIED", method
