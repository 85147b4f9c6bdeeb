"""The options and fixtures that all browser tests share."""

import pathlib

import pytest
from harness.browser import browser as start_browser

pytest_plugins = ["harness.plugin"]


def pytest_addoption(parser):
    parser.addoption("--screenshots", type=pathlib.Path, help="save a screenshot of every page into this folder")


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
