"""The plugin for pytest that every test with a cluster needs."""

import pathlib
import signal

import pytest


def pytest_addoption(parser):
    parser.addoption("--programs", type=pathlib.Path, help="the folder with sealane-dev and the other programs")


def pytest_configure():
    # A cluster outlives the command that starts it, so these signals must run the fixtures' teardown too.
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)


@pytest.fixture(scope="session")
def programs(pytestconfig):
    return pytestconfig.getoption("programs")
