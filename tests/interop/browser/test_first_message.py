"""What a newcomer does after `make run`."""

import pytest
from harness import wait
from harness.cluster import cluster as start_cluster

RECIPIENT = "you@remote.example"


@pytest.mark.quick
def test_the_first_message_is_found_in_the_local_console(programs, tmp_path, browser):
    with start_cluster(programs, tmp_path) as cluster:
        cluster.dev("send")
        cluster.next_hop.wait_for(RECIPIENT)
        wait.until("its record", lambda: [one for one in cluster.messages() if one["state"] == "delivered"])

        browser.open(cluster.dev("console").stdout.strip())
        assert browser.text("h1") == "Overview"
        with browser.navigation():
            browser.click("nav a[href='/messages']")
        (row,) = browser.texts("tbody tr")
        assert RECIPIENT in row
        with browser.navigation():
            browser.click("tbody a")
        assert browser.text(".verdict h2") == "Delivered"
        assert "TLS" in browser.text(".timeline")
