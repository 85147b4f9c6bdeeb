"""Commands, and servers that run as child processes."""

import contextlib
import functools
import pathlib
import socket
import subprocess

from . import wait

COMMAND_TIMEOUT_SECONDS = 150


def run(*command, check=True, **options):
    """Runs a command, and returns its result with the output as text."""
    result = subprocess.run(
        command, capture_output=True, text=True, timeout=COMMAND_TIMEOUT_SECONDS, check=False, **options
    )
    assert not check or result.returncode == 0, f"{command}: {result.stdout}{result.stderr}"
    return result


@functools.cache
def node_modules():
    """Returns the folder with the packages of `package.json`. They are installed only once a test needs them."""
    tests = pathlib.Path(__file__).parents[1]
    return pathlib.Path(run(tests.parents[1] / "scripts/cached-packages", tests).stdout.strip()) / "node_modules"


def free_port():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return listener.getsockname()[1]


@contextlib.contextmanager
def server(command, port, log):
    """Runs a server for the duration of the context, which begins once it listens on `port`."""
    with log.open("w") as output:
        child = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output)

    def is_listening():
        assert child.poll() is None, f"{command} has ended: {log.read_text()}"
        with socket.socket() as client:
            return client.connect_ex(("127.0.0.1", port)) == 0

    try:
        wait.until(f"{command[0]} to listen", is_listening)
        yield
    finally:
        child.terminate()
        try:
            child.wait(wait.TIMEOUT_SECONDS)
        finally:
            child.kill()


def self_signed_certificate(stem, common_name):
    """Writes a certificate for 127.0.0.1 and its key, and returns the paths of both."""
    certificate, key = stem.with_suffix(".crt"), stem.with_suffix(".key")
    run(
        *("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-noenc"),
        *("-subj", f"/CN={common_name}", "-addext", "subjectAltName=IP:127.0.0.1"),
        *("-out", certificate, "-keyout", key),
    )
    return certificate, key
