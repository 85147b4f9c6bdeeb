"""The examples of the manual, run in a shell as a reader would after `make run`."""

import json
import shlex
import sys

import pytest
from harness import process
from harness.manual import Page

RECIPIENT = "ann@example.com"
SOURCE = ". .run/cluster.env\n"


def example(page, containing):
    return Page(page).block(containing)


@pytest.fixture
def shell(cluster, tmp_path, monkeypatch):
    """Runs a script beside the cluster's `.run`. Only the example itself can make it trust the cluster's CA."""
    monkeypatch.delenv("AWS_CA_BUNDLE", raising=False)
    (tmp_path / ".run").symlink_to(cluster.folder / "run")
    return lambda script: process.run("bash", "-euc", script, cwd=tmp_path).stdout


def test_the_example_with_curl_sends(shell, next_hop):
    assert json.loads(shell(example("api.md", "curl "))).keys() == {"MessageId"}
    assert next_hop.wait_for(RECIPIENT, "Your order")["From"] == "Shop <demo@served.example>"


def test_the_example_with_boto3_sends(shell, next_hop):
    shell(SOURCE + shlex.join([sys.executable, "-c", example("api.md", "import boto3")]))
    assert next_hop.wait_for(RECIPIENT, "Hello")["From"] == "demo@served.example"


def test_the_example_with_an_idempotency_key_sends_once(shell, next_hop):
    first, second = (json.loads(shell(example("idempotency.md", "Idempotency-Key"))) for _ in range(2))
    assert first["MessageId"] == second["MessageId"]
    next_hop.wait_for(RECIPIENT, "Your receipt")
    assert len(next_hop.mails(RECIPIENT, "Your receipt")) == 1
