"""A Debian server with systemd, which tests/release/debian/boot starts."""

import contextlib
import itertools
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterator

from harness import process, wait

BOOT = pathlib.Path(__file__).parents[1] / "debian/boot"
REPOSITORY = pathlib.Path(__file__).parents[3]
ACCOUNTS = REPOSITORY / "control-plane/tools/sealane/systemd/sysusers.conf"
PROGRAMS = ("sealane", "control-plane", "relay-node")
# `sealane` prints tables as it does on a terminal.
ENVIRONMENT = ("HOME=/root", "LANG=C.UTF-8", "PATH=/usr/local/bin:/usr/sbin:/usr/bin", "SEALANE_OUTPUT=table")
STAND_IN = "Package: sealane\nVersion: 999\nArchitecture: all\nMaintainer: nobody\nDescription: a link to a dev build\n"
_numbers = itertools.count(1)


class Machine:
    def __init__(self, address: str, gateway: str, root: str | None) -> None:
        self.address = address
        self._number = next(_numbers)
        self._command = [BOOT, "machine", str(self._number), address, gateway]
        self._environment = os.environ | ({"debian": str(_root(root))} if root else {})
        self._child = self._init = None

    def switch_on(self) -> None:
        """Boots the machine, with the disk that it had when it was switched off."""
        self._child = subprocess.Popen(self._command, stdin=subprocess.DEVNULL, env=self._environment)

        def find_init() -> int | None:
            assert self._child.poll() is None, "the machine has not booted"
            found = process.run("pgrep", "--parent", str(self._child.pid), "--exact", "systemd", check=False).stdout
            return int(found) if found else None

        self._init = wait.until("systemd to start", find_init)
        wait.until("systemd to listen", self.path("/run/systemd/private").exists)
        self.shell("systemctl is-system-running --wait", check=False)

    def switch_off(self) -> None:
        """Cuts the power, unless the machine is off already."""
        if not self._init:
            return
        self.shell("journalctl --no-pager --lines 100 --unit 'sealane-*'", check=False)
        # The kernel frees a network namespace late, and until then the machine would answer for its address.
        process.run("ip", "link", "delete", f"machine{self._number}")
        os.kill(self._init, signal.SIGKILL)
        self._init = None
        self._child.wait(wait.TIMEOUT_SECONDS)
        process.run("ip", "neighbour", "flush", "dev", "site")

    def disable(self, *units: str) -> None:
        """Stops services for good that the root has only for other machines."""
        self.shell(f"systemctl --quiet mask --now {' '.join(units)}")

    def path(self, name):
        """Returns the path by which the test reaches a file of the machine. Relative names begin in root's home."""
        return pathlib.Path(f"/proc/{self._init}/root{pathlib.PurePath('/root', name)}")

    def shell(self, script, check=True, typed=""):
        """Runs a script as root, until a command fails. `typed` is its input. Returns all its output."""
        enter = ("nsenter", "--all", f"--target={self._init}", "env", "--ignore-environment", "--chdir=/root", *ENVIRONMENT)
        result = process.run(*enter, "bash", "-euo", "pipefail", "-c", f"exec 2>&1\n{script}", check=False, input=typed)
        print(f"$ {script}\n{result.stdout}")
        assert not check or result.returncode == 0, f"{script}\n{result.stdout}{result.stderr}"
        return result.stdout

    def json(self, arguments):
        return json.loads(self.shell(f"sealane {arguments} -o json 2>/dev/null"))

    def wait_until_ready(self):
        """Waits until `doctor` finds no fault in the processes, as after a restart."""
        wait.until("Sealane to be ready", lambda: not self.shell("sealane doctor --no-dns &>/dev/null || echo not yet"))

    def wait_until_healthy(self):
        """Waits until `doctor`, which learns of a repair a little later, warns only of the test's unsigned root zone."""

        def problems():
            return re.findall(r"^ *(?:warn|FAIL) +(\S+)", self.shell("sealane doctor", check=False), re.MULTILINE)

        wait.until("doctor to find no fault", lambda: problems() == ["DNSSEC"])

    def provide(self, programs):
        """Puts a package into root's home. Returns what to replace in the `apt-get` command that installs it.

        The programs of a folder are installed at once, with the package's accounts and the libraries of a dev build.
        """
        if programs.is_file():
            shutil.copy(programs, self.path("."))
            return {}
        for name in PROGRAMS:
            shutil.copy(programs / name, self.path("/usr/local/bin"))
        for library in re.findall(r"=> (/(?!lib|usr/lib)\S+)", process.run("ldd", programs / "control-plane").stdout):
            shutil.copy(library, self.path("/usr/local/lib"))
        self.shell("ldconfig && systemd-sysusers -", typed=ACCOUNTS.read_text())
        return {"./sealane_*.deb": ""}

    def provide_sendmail(self, programs: pathlib.Path) -> None:
        """Puts the package sealane-sendmail into root's home, after `provide`. It lies beside the package sealane.

        For the programs of a folder it is built, and a stand-in for the package sealane satisfies its dependency.
        """
        if programs.is_file():
            version = programs.name.split("_")[1]
            shutil.copy(programs.with_name(f"sealane-sendmail_{version}_all.deb"), self.path("."))
            return
        with tempfile.TemporaryDirectory() as folder:
            shutil.copy(process.run(REPOSITORY / ".ci/deb-sendmail", folder).stdout.strip(), self.path("."))
        self.shell(
            """cd "$(mktemp -d)"
            install -D -m 644 /dev/stdin root/DEBIAN/control
            mkdir -p root/usr/bin && ln -s /usr/local/bin/sealane root/usr/bin
            dpkg-deb --build root && dpkg --install root.deb""",
            typed=STAND_IN,
        )


def _root(name: str) -> pathlib.Path:
    """Returns a root that tests/release/recipes/run has installed beside that of the bare server."""
    return pathlib.Path(os.environ["debian"]).parents[1] / name / "root"


@contextlib.contextmanager
def machine(address: str, gateway: str, root: str | None = None) -> Iterator[Machine]:
    """Boots a machine, whose name server is the gateway. It loses its power at the end of the context.

    It is a bare server, unless `root` names another root of tests/release/debian/root.
    """
    running = Machine(address, gateway, root)
    try:
        running.switch_on()
        if not root:
            running.disable("postfix", "postfix@-")
        # No mirror can be reached, and the root has the packages that the recipes install.
        running.path("/etc/apt/sources.list").write_text("")
        yield running
    finally:
        running.switch_off()
