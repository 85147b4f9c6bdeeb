"""A Docker engine with the image, and a smart host on the engine's bridge."""

import os
import ssl
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from aiosmtpd.controller import Controller
from aiosmtpd.smtp import AuthResult

BRIDGE = "172.17.0.1"
SMART_HOST = "smtp.provider.example"


def run(*command: Any, **options: Any) -> str:
    done = subprocess.run(command, check=False, capture_output=True, text=True, timeout=180, **options)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout.strip()


def eventually(condition: Callable[[], Any], seconds: int = 90) -> None:
    deadline = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < deadline, "not in time"
        time.sleep(0.2)


def pytest_addoption(parser: Any) -> None:
    parser.addoption("--image", required=True)


@pytest.fixture(scope="session")
def image(request: Any, tmp_path_factory: Any) -> Iterator[str]:
    """Starts the engine, and returns the name of the image."""
    home = tmp_path_factory.mktemp("engine")
    run("ip", "link", "set", "lo", "up")
    run("mount", "-t", "tmpfs", "tmpfs", "/run")
    # The engine writes to /etc/docker.
    for folder in ("upper", "work"):
        (home / folder).mkdir()
    run("mount", "-t", "overlay", "overlay", "-o", f"lowerdir=/etc,upperdir={home}/upper,workdir={home}/work", "/etc")
    os.environ.update(DOCKER_HOST="unix:///run/docker.sock", DOCKER_CONFIG=str(home / "client"))
    with (home / "dockerd.log").open("w") as log:
        options = ["--data-root", home / "data", "--iptables=false", f"--bip={BRIDGE}/16", "--dns", BRIDGE]
        engine = subprocess.Popen(["dockerd", *options], stdout=log, stderr=log)
    eventually(lambda: subprocess.run(["docker", "info"], check=False, capture_output=True).returncode == 0, 30)
    yield run("docker", "load", "--quiet", "--input", request.config.getoption("image")).split()[-1]
    engine.terminate()
    engine.wait()


class SmartHost:
    """Takes mail from the login `shop`, over TLS. While it is closed, it defers all mail."""

    def __init__(self, certificate: Path) -> None:
        self.certificate = certificate
        self.is_closed = False
        self.received: list[Any] = []

    async def handle_DATA(self, _server: Any, _session: Any, envelope: Any) -> str:
        if self.is_closed:
            return "451 4.3.0 Not now"
        self.received.append(envelope)
        return "250 2.0.0 OK"

    def recipients(self, domain: str = "home.example") -> list[str]:
        return sorted(to for envelope in self.received for to in envelope.rcpt_tos if to.endswith(domain))


@pytest.fixture
def smart_host(image: str, tmp_path: Path) -> Iterator[SmartHost]:
    host, key = SmartHost(tmp_path / "provider.crt"), tmp_path / "provider.key"
    names = ["-subj", "/CN=provider", "-addext", f"subjectAltName=DNS:{SMART_HOST}"]
    names += ["-addext", "basicConstraints=CA:FALSE"]
    run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-keyout", key, "-out", host.certificate, *names)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(host.certificate, key)
    controller = Controller(
        host,
        hostname=BRIDGE,
        port=587,
        tls_context=tls,
        require_starttls=True,
        auth_required=True,
        authenticator=lambda *given: AuthResult(success=tuple(given[-1]) == (b"shop", b"provided"), handled=False),
    )
    controller.start()
    yield host
    controller.stop()
    for container in run("docker", "ps", "--all", "--quiet").split():
        print(subprocess.run(["docker", "logs", "--tail=40", container], check=False, capture_output=True, text=True).stderr)
        run("docker", "rm", "--force", container)
    run("docker", "volume", "prune", "--force")
