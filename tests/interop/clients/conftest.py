"""One cluster, and the application that all tests share."""

import os
import urllib.parse

import pytest
from application.api import Api, Key
from application.site import site as start_site
from harness.cluster import cluster as start_cluster

pytest_plugins = ["harness.plugin"]
pytest.register_assert_rewrite("application.content", "application.lossy_proxy")

SHOP_KEY, NEWSLETTER_KEY = Key("shop-1"), Key("newsletter-1")
BILLING_KEY = Key("billing-1")
POLICY = f"""
kind: Submitter
name: shop
senders: ["@shop.example"]
apiKeys: [{SHOP_KEY.yaml()}]
suppress: true
---
kind: Submitter
name: newsletter
senders: ["@shop.example"]
apiKeys: [{NEWSLETTER_KEY.yaml()}]
quota: {{ messages: 1 }}
---
kind: Submitter
name: billing
password: change-me
senders: ["@shop.example"]
apiKeys: [{BILLING_KEY.yaml()}]
suppress: true
skipSuppressed: true
deduplicate: true
"""


@pytest.fixture(scope="session", autouse=True)
def environment():
    """Keeps the SDKs from this machine's AWS settings, from its proxies and from the instance metadata service."""
    with pytest.MonkeyPatch.context() as patch:
        for name in list(os.environ):
            if name.startswith("AWS_") or name.lower().endswith("_proxy"):
                patch.delenv(name)
        patch.setenv("AWS_EC2_METADATA_DISABLED", "true")
        patch.setenv("AWS_CONFIG_FILE", os.devnull)
        patch.setenv("AWS_SHARED_CREDENTIALS_FILE", os.devnull)
        yield patch


@pytest.fixture(scope="session")
def cluster(programs, tmp_path_factory):
    with start_cluster(programs, tmp_path_factory.mktemp("clients")) as running:
        running.apply(POLICY)
        yield running


@pytest.fixture(scope="session")
def next_hop(cluster):
    return cluster.next_hop


@pytest.fixture(scope="session")
def api(cluster, environment):
    """The API, with the key of the submitter `shop`."""
    url, ca = (cluster.variables()[name] for name in ("API_URL", "CA_CERT"))
    assert urllib.parse.urlsplit(url).hostname in ("127.0.0.1", "localhost")
    # django-ses and the SDK for Node.js have no setting of their own for a private CA.
    environment.setenv("AWS_CA_BUNDLE", ca)
    environment.setenv("NODE_EXTRA_CA_CERTS", ca)
    return Api(url, ca, SHOP_KEY)


@pytest.fixture(scope="session")
def newsletter(api):
    """The API, with the key of a submitter that may have one message waiting."""
    return api.with_key(NEWSLETTER_KEY)


@pytest.fixture(scope="session")
def billing(api):
    """The API, with the key of a submitter that has `skipSuppressed` and `deduplicate`."""
    return api.with_key(BILLING_KEY)


@pytest.fixture(scope="session")
def site(cluster, api):
    """The Django site, which receives the events of `shop` and `billing`."""
    with start_site(api) as running:
        cluster.apply(running.policy("shop", "billing"))
        yield running
