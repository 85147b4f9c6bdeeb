"""A helpdesk that is limited to shop.example sees nothing of clinic.example."""

import re

import pytest
from harness import process, traffic

OTHER_TEAM = "clinic.example"
OTHER_MESSAGES = ["delivered", "bounced", "deferred", "refused", "held"]
NOT_FOUND, PERMISSION_DENIED = 5, 7


@pytest.fixture
def helpdesk(console, browser):
    console.resume(browser, "hal")
    return browser


def test_searches_and_the_queue_have_only_its_own_mail(console, helpdesk):
    helpdesk.open(console.url)
    assert helpdesk.texts(".navigation a") == ["Messages", "Queue", "Cluster"]
    helpdesk.review("console-helpdesk")
    for path in ("/messages?state=refused", "/messages?state=held", "/queue", "/queue/messages"):
        helpdesk.open(console.url + path)
        assert "shop.example" in helpdesk.text("tbody") and OTHER_TEAM not in helpdesk.driver.page_source, path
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
    for path in ("/overview", "/tls", "/tls/reports", "/domains", "/cluster/audit", "/policy/history", "/policy"):
        helpdesk.open(console.url + path)
        assert helpdesk.status() == 403 and OTHER_TEAM not in helpdesk.driver.page_source, path
    helpdesk.review("console-forbidden")


def test_it_releases_its_own_mail_but_not_that_of_an_edited_form(cluster, console, helpdesk, ids):
    own = f"{console.url}/messages/{ids['held-for-shop']}"
    helpdesk.open(own)
    assert not helpdesk.control("Bounce")
    helpdesk.driver.execute_script("document.querySelector('[name=id]').value = arguments[0]", ids["held"])
    helpdesk.press("Release")
    assert cluster.messages(ids["held"])[0]["state"] == "held"

    helpdesk.open(own)
    helpdesk.press("Release")
    cluster.next_hop.wait_for("owner@shop.example")


def call(cluster, method, message_id=""):
    """Makes a gRPC call as the console would for the helpdesk. Returns the status code and the raw reply."""
    field = bytes([0x0A, len(message_id)]) + message_id.encode() if message_id else b""
    request, reply = cluster.folder / "grpc-request", cluster.folder / "grpc-reply"
    request.write_bytes(b"\0" + len(field).to_bytes(4, "big") + field)
    reply.write_bytes(b"")
    node = cluster.variables()["CONTROL_ADDRS"].split(",")[0]
    header = process.run(
        *("curl", "-sS", "--http2", "--noproxy", "*", "--connect-to", f"::{node}", "-D", "-", "-o", reply),
        *("--cacert", cluster.pki / "ca.crt", "--cert", cluster.pki / "web.crt", "--key", cluster.pki / "web.key"),
        *("-H", "content-type: application/grpc", "-H", "te: trailers", "--data-binary", f"@{request}"),
        *("-H", "sealane-person: helpdesk/hal%40shop.example/domain/shop.example"),
        f"https://control.sealane.internal/sealane.v1.{method}",
        # curl reports an error if the node replies before it has read the request.
        check=False,
    ).stdout
    return int(re.search(r"grpc-status: (\d+)", header)[1]), reply.read_bytes().decode("latin-1")


@pytest.mark.usefixtures("console")
def test_the_control_plane_enforces_the_limit_over_grpc(cluster, ids):
    for method, own_id in [("ListMessages", ""), ("ListQueue", ""), ("FindMessage", ids["held-for-shop"])]:
        status, reply = call(cluster, f"ClusterAdmin/{method}", own_id)
        assert status == 0 and "shop.example" in reply and OTHER_TEAM not in reply, method
    for name in OTHER_MESSAGES:
        for method in ("FindMessage", "ShowMessage"):
            status, reply = call(cluster, f"ClusterAdmin/{method}", ids[name])
            assert status in (0, NOT_FOUND) and ".example" not in reply, (method, name)
    for method in ("Policy/Get", "ClusterAdmin/ListAudit", "ClusterAdmin/ReadMessage"):
        assert call(cluster, method) == (PERMISSION_DENIED, ""), method
