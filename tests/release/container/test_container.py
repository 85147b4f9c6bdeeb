"""The site in one container, and compose.yaml, as docs/container.md describes them."""

import json
import os
import shutil
import signal
import smtplib
import ssl
import subprocess
from pathlib import Path

import pytest
from conftest import BRIDGE, SMART_HOST, eventually, run

ROOT = Path(__file__).parents[3]
VARIABLES = {
    "HOSTNAME": "relay.example.org",
    "DOMAINS": "example.org",
    "PASSWORD": "first",
    "SMART_HOST": SMART_HOST,
    "SMART_HOST_USER": "shop",
    "SMART_HOST_PASSWORD": "provided",
}


@pytest.fixture
def config(smart_host, tmp_path):
    """The folder for /config, with which the relay trusts the smart host's certificate, and needs no name server."""
    folder = tmp_path / "config"
    folder.mkdir()
    shutil.copy(smart_host.certificate, folder / "ca.crt")
    (folder / "relay-node.yaml").write_text("trustedCas: /config/ca.crt\nresolver: { dnssec: ignore }\n")
    return folder


def state(field, container="relay"):
    return run("docker", "inspect", "--format", "{{." + field + "}}", container)


def create(image, config, **changes):
    subprocess.run(["docker", "rm", "--force", "relay"], check=False, capture_output=True)
    variables = [f"--env=SEALANE_{name}={value}" for name, value in (VARIABLES | changes).items()]
    places = ["--volume=sealane:/data", f"--volume={config}:/config:ro", f"--add-host={SMART_HOST}:{BRIDGE}"]
    options = ["--read-only", "--cap-drop=ALL", "--publish=127.0.0.1:1587:587", "--health-interval=1s"]
    run("docker", "run", "--detach", "--name=relay", *options, *places, *variables, image)


def start(image, config, **changes):
    create(image, config, **changes)
    eventually(lambda: state("State.Health.Status") != "starting")
    assert state("State.Health.Status") == "healthy"


def sealane(*arguments):
    return run("docker", "exec", "relay", "sealane", *arguments)


def send(*recipients, user="app", password="first"):
    with smtplib.SMTP("127.0.0.1", 1587, timeout=30) as client:
        client.starttls(context=ssl._create_unverified_context())
        if password:
            client.login(user, password)
        for recipient in recipients:
            client.sendmail("root@3f2a9c1b", recipient, "From: root@3f2a9c1b\r\nSubject: Hello\r\n\r\nHello\r\n")


def logs():
    done = subprocess.run(["docker", "logs", "relay"], check=True, capture_output=True, text=True)
    return done.stdout + done.stderr


def test_mail_survives_a_kill_and_an_upgrade(image, config, smart_host):
    start(image, config)
    send("first@home.example")
    eventually(lambda: smart_host.received)
    assert smart_host.received[0].mail_from == "root@example.org"
    assert b"d=example.org" in smart_host.received[0].content
    # Through Docker's proxy, the client has the address of the bridge.
    with pytest.raises(smtplib.SMTPSenderRefused):
        send("stranger@home.example", password=None)
    assert "Domain" not in sealane("policy", "get", "--output=table").replace("defaultDomain", "")
    assert "_domainkey" in sealane("dns", "records", "example.org")
    assert "not everything is renewed" not in logs()

    smart_host.is_closed = True
    queued = [f"queued-{number}@home.example" for number in range(20)]
    send(*queued[:10])
    run("docker", "kill", "relay")
    run("docker", "start", "relay")
    eventually(lambda: state("State.Health.Status") == "healthy")
    send(*queued[10:])
    run("docker", "stop", "--time=120", "relay")
    assert state("State.ExitCode") == "0"

    # The next release is the same programs in another image.
    run("docker", "tag", image, "sealane:next")
    smart_host.is_closed = False
    start("sealane:next", config)
    sealane("queue", "retry", "--destination", "home.example")
    # What the killed relay node was delivering waits until its leases have ended.
    eventually(lambda: smart_host.recipients() == sorted(["first@home.example", *queued]), 180)
    assert json.loads(sealane("pki", "renew"))["renewed"] == []
    # Its second notice goes directly to an MX host, which cannot be found here.
    subprocess.run(["docker", "exec", "relay", "sealane", "notices", "test"], check=False, capture_output=True)
    assert smart_host.recipients("example.org")


def test_a_start_follows_the_variables_and_the_mounted_policy_but_keeps_the_dkim_keys(image, config, smart_host):
    policy = config / "policy.yaml"
    policy.write_text("kind: Submitter\nname: cron\npassword: mounted\nsenders: '*'\ndefaultDomain: example.org\n")
    start(image, config)
    send("ann@home.example", user="cron", password="mounted")
    sealane("dkim", "rotate", "example.org", "--no-wait")
    keys = sealane("policy", "get", "DkimKey/example.org").partition("\n")[2]

    policy.unlink()
    start(image, config, PASSWORD="second", HOSTNAME="mx.example.org")
    send("bob@home.example", password="second")
    for user, password in [("app", "first"), ("cron", "mounted")]:
        with pytest.raises((smtplib.SMTPAuthenticationError, smtplib.SMTPServerDisconnected)):
            send("eve@home.example", user=user, password=password)
    assert sealane("policy", "get", "DkimKey/example.org").partition("\n")[2] == keys
    eventually(lambda: smart_host.recipients() == ["ann@home.example", "bob@home.example"])

    revision = json.loads(sealane("policy", "get", "--output=json"))["revision"]
    start(image, config, PASSWORD="second", HOSTNAME="mx.example.org")
    assert json.loads(sealane("policy", "get", "--output=json"))["revision"] == revision


def test_it_exits_if_a_node_keeps_failing_or_a_setting_is_wrong(image, config):
    assert "Usage: sealane" in run("docker", "run", "--rm", image)
    for changes, expected in [({"SMARTHOST": "a.example"}, "write SEALANE_SMART_HOST"), ({"PASSWORD": ""}, "is missing")]:
        create(image, config, **changes)
        assert run("docker", "wait", "relay") == "2"
        assert expected in logs()

    start(image, config)
    children = Path("/proc", state("State.Pid"), "task", state("State.Pid"), "children")

    def has_exited():
        try:
            for child in children.read_text().split():
                if Path("/proc", child, "comm").read_text() == "relay-node\n":
                    os.kill(int(child), signal.SIGKILL)
        except OSError:
            pass  # It has just ended.
        return state("State.Running") == "false"

    eventually(has_exited)
    assert state("State.ExitCode") == "1"
    assert "relay-node keeps failing" in logs()


def test_the_application_of_the_compose_file_sends_to_localhost(image, config, smart_host, tmp_path):
    shutil.copy(ROOT / "compose.yaml", tmp_path)
    (tmp_path / "secrets").mkdir()
    (tmp_path / "secrets/mail-password").write_text("first\n")
    (tmp_path / "secrets/smart-host-password").write_text("provided\n")
    # No registry can be reached. Any program that keeps running can stand in for the application.
    idle = ["sealane", "sidecar", "--listen=127.0.0.1:9", "--relay=a.invalid", "--token-file=/etc/group"]
    override = {
        "app": {"image": image, "command": idle},
        "relay": {"volumes": [f"{config}:/config:ro"], "extra_hosts": [f"{SMART_HOST}:{BRIDGE}"]},
    }
    (tmp_path / "compose.override.yaml").write_text(json.dumps({"services": override}))

    def compose(*arguments):
        return run("docker-compose", "--project-name=shop", *arguments, cwd=tmp_path)

    def curl(recipient):
        namespace = ["nsenter", "--net", "--target", state("State.Pid", "shop-app-1")]
        envelope = ["--mail-from", "grafana@example.org", "--mail-rcpt", recipient]
        command = [*namespace, "curl", "-sS", "smtp://localhost:25", *envelope, "--crlf", "--upload-file", "-"]
        message = "From: grafana@example.org\nSubject: Alert\n\nIt burns.\n"
        return subprocess.run(command, input=message, check=False, capture_output=True, text=True)

    compose("up", "--detach", "--wait")
    assert curl("ann@home.example").returncode == 0
    eventually(lambda: smart_host.recipients() == ["ann@home.example"])
    compose("stop", "relay")
    assert curl("bob@home.example").returncode != 0
    compose("up", "--detach", "--wait")
    assert curl("cid@home.example").returncode == 0
    eventually(lambda: smart_host.recipients() == ["ann@home.example", "cid@home.example"])
