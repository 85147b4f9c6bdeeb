"""The options and fixtures that all browser tests share."""

import pathlib
import signal

import pytest
from harness.browser import browser as start_browser


def pytest_addoption(parser):
    parser.addoption("--programs", type=pathlib.Path, help="the folder with sealane-dev and the other programs")
    parser.addoption("--screenshots", type=pathlib.Path, help="save a screenshot of every page into this folder")


def pytest_configure():
    # A cluster outlives the command that starts it, so these signals must run the fixtures' teardown too.
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)


@pytest.fixture(scope="session")
def programs(pytestconfig):
    return pytestconfig.getoption("programs")


@pytest.fixture(scope="session")
def chromium(pytestconfig, tmp_path_factory):
    screenshots = pytestconfig.getoption("screenshots")
    if screenshots:
        screenshots.mkdir(parents=True, exist_ok=True)
    with start_browser(tmp_path_factory.mktemp("chromium"), screenshots) as running:
        yield running


@pytest.fixture
def browser(chromium):
    """The browser, without the cookies and settings of earlier tests."""
    chromium.reset()
    return chromium
