"""Each site runs in Debian's Postfix and, imported, in Sealane. Both must treat its cases alike."""

import difflib
import json
import subprocess
import sys

import pytest
from machine.site import NAMES, Site

UNSHARE = ("unshare", "--net", "--mount", "--uts", "--pid", "--fork", "--kill-child", "--mount-proc")
RUN_TIMEOUT_SECONDS = 600


def outcomes(site, product, programs, parent):
    """Runs a site with new daemons, and returns the lines of each case's outcome."""
    folder = parent / product
    folder.mkdir()
    command = [*UNSHARE, sys.executable, "-B", "-m", "machine", site.name, product, programs]
    with (folder / "replies.log").open("w") as replies:
        subprocess.run(command, cwd=folder, stdout=replies, timeout=RUN_TIMEOUT_SECONDS, check=True)
    return json.loads((folder / "outcomes.json").read_text())


@pytest.mark.parametrize("name", NAMES)
def test_an_imported_site_treats_mail_as_before(name, programs, tmp_path):
    site = Site.load(name)
    before, after = (outcomes(site, product, programs, tmp_path) for product in ("postfix", "sealane"))
    failures = []
    for number, (case, theirs, ours) in enumerate(zip(site.cases, before, after, strict=True)):
        text = "\n".join(theirs)
        faults = [f"Postfix does not show {part!r}" for part in case.shows if part not in text]
        faults += [f"Postfix shows {part!r}" for part in case.lacks if part in text]
        if faults or theirs != ours:
            failures += [f"\ncase {number}: {case.client} on port {case.port}, <{case.sender}> to {case.to}", *faults]
            failures += [line for line in difflib.ndiff(theirs, ours) if not line.startswith("?")]
    if failures:
        pytest.fail("\n".join([f"- is Postfix, + is Sealane. The logs are in {tmp_path}", *failures]), pytrace=False)
