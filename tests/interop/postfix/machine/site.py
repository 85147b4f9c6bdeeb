"""The files and cases of a site. README.md describes the fields."""

import dataclasses
import json
import pathlib
import shutil
from collections.abc import Sequence

import yaml
from harness import process

SITES = pathlib.Path(__file__).parent.parent / "sites"
NAMES = sorted(file.parent.name for file in SITES.glob("*/site.yaml"))


@dataclasses.dataclass
class Case:
    to: str
    shows: Sequence[str]
    lacks: Sequence[str] = ()
    covers: Sequence[str] = ()
    client: str = "203.0.113.1"
    server: str = "192.0.2.25"
    port: int = 25
    helo: str = "client.remote.example"
    login: str = ""
    sender: str = "eve@remote.example"
    options: Sequence[str] = ()
    header: str = ""
    body: str = "Hello"
    signed_by: str = ""
    retries: bool = False
    count: int = 1

    @property
    def recipients(self):
        return [address.format(number + 1) for address in self.to.split() for number in range(self.count)]


@dataclasses.dataclass
class Site:
    name: str
    cases: Sequence[Case]
    hosts: Sequence[str] = ()
    records: str = ""
    setup: str = ""
    daemons: dict[str, str] = dataclasses.field(default_factory=dict)

    @classmethod
    def load(cls, name):
        fields = yaml.safe_load((SITES / name / "site.yaml").read_text())
        fields.pop("clients", None)
        return cls(name, [Case(**case) for case in fields.pop("cases")], **fields)

    def install(self, etc):
        """Writes the site's files into `etc`. Its master.cf follows the services that all sites have."""
        shutil.copytree(SITES / self.name, etc, dirs_exist_ok=True)
        master = etc / "postfix/master.cf"
        master.write_text((SITES / "master.cf").read_text() + master.read_text())


def imported(programs, root):
    """Returns the policy, relay configuration and report for the site that is installed below `root`."""
    options = ("--root", root, "--with-passwords", "-o", "json")
    return json.loads(process.run(programs / "sealane", "import", "postfix", root / "etc/postfix", *options).stdout)
