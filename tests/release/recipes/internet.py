"""What a site needs of the Internet: addresses, DNS, and Pebble as the ACME CA."""

import contextlib
import json
import os
import re
import tempfile
from pathlib import Path

from harness import process, wait
from harness.name_server import name_server

GATEWAY = "203.0.113.1"
ACME_PORT, ACME_MANAGEMENT_PORT = 14000, 15000


class Internet:
    def __init__(self, folder, stack):
        self._folder = folder
        self._records = []
        self._name_server = stack.enter_context(contextlib.ExitStack())
        self.add_address(GATEWAY)
        self.publish("")
        self.acme_directory = f"https://{GATEWAY}:{ACME_PORT}/dir"
        self.acme_server_ca, self.acme_root = folder / "acme.crt", folder / "acme-root.crt"
        stack.enter_context(self._pebble())
        fetch = ("curl", "-fsS", "--noproxy", "*", "--cacert", self.acme_server_ca, "-o", self.acme_root)
        url = f"https://{GATEWAY}:{ACME_MANAGEMENT_PORT}/roots/0"
        wait.until("the root of Pebble", lambda: process.run(*fetch, url, check=False).returncode == 0)

    def add_address(self, address):
        """Gives the test an address on the machines' network, at which it can listen and from which it can connect."""
        process.run("ip", "address", "add", f"{address}/24", "dev", "site")

    def publish(self, records):
        """Adds lines of a zone file to DNS. They live for a second, so that no cache delays a test."""
        self._records += records.splitlines()
        self._name_server.close()
        folder = Path(tempfile.mkdtemp(dir=self._folder)) / "dns"
        self._name_server.enter_context(name_server(folder, "\n".join(["$TTL 1", *self._records, ""]), "0.0.0.0", 53))

    def withdraw(self, name: str, kind: str) -> None:
        """Removes the records of one type at a name, which ends with a dot."""
        self._records = [line for line in self._records if line.split()[:2] != [name, kind]]
        self.publish("")

    def text_record(self, name):
        """Returns the value of the TXT record that was published for a name, which ends with a dot."""
        (line,) = (line for line in self._records if line.split()[:2] == [name, "TXT"])
        return "".join(re.findall(r'"([^"]*)"', line))

    def _pebble(self):
        certificate, key = self.acme_server_ca, self._folder / "acme.key"
        process.run(
            *("openssl", "req", "-x509", "-newkey", "rsa:2048", "-noenc", "-subj", "/CN=Pebble", "-out", certificate),
            *("-keyout", key, "-addext", f"subjectAltName=IP:{GATEWAY}", "-addext", "basicConstraints=CA:false"),
        )
        settings = {
            "listenAddress": f":{ACME_PORT}",
            "managementListenAddress": f":{ACME_MANAGEMENT_PORT}",
            "certificate": str(certificate),
            "privateKey": str(key),
            "tlsPort": 443,
            "certificateValidityPeriod": 90 * 86400,
        }
        (config := self._folder / "pebble.json").write_text(json.dumps({"pebble": settings}))
        # By default it pauses and refuses nonces at random.
        command = ["env", "PEBBLE_VA_NOSLEEP=1", "PEBBLE_WFE_NONCEREJECT=0", "pebble", "-config", config]
        return process.server([*command, "-dnsserver", f"{GATEWAY}:53"], ACME_PORT, self._folder / "pebble.log")


@contextlib.contextmanager
def internet(folder):
    assert "cgroup" in os.environ, "tests/release/recipes/run makes the network for these tests"
    with contextlib.ExitStack() as stack:
        stack.callback(process.run, "ip", "address", "flush", "dev", "site")
        yield Internet(folder, stack)
