"""Waiting for a condition."""

import time

TIMEOUT_SECONDS = 60
POLL_SECONDS = 0.05


def until(what, probe):
    """Calls `probe` until its result is true, and returns that result."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not (result := probe()):
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(POLL_SECONDS)
    return result
