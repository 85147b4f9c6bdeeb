"""One cluster with 2,000 messages, which all tests of the console share."""

import pytest
from harness import traffic
from harness.cluster import cluster as start_cluster
from harness.team_console import team_console


@pytest.fixture(scope="package")
def cluster(programs, tmp_path_factory):
    with start_cluster(programs, tmp_path_factory.mktemp("console"), traffic.DNS_RECORDS) as running:
        yield running


@pytest.fixture(scope="package")
def ids(cluster):
    """The ids of the messages in `traffic.KNOWN`."""
    return traffic.fill(cluster)


@pytest.fixture(scope="package")
def console(cluster, ids):
    with team_console(cluster) as running:
        yield running


@pytest.fixture
def admin(console, browser):
    """A browser in which an administrator has signed in."""
    console.resume(browser, "ada")
    return browser
