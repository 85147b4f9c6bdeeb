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

from harness import process, wait

BOOT = pathlib.Path(__file__).parents[1] / "debian/boot"
ACCOUNTS = pathlib.Path(__file__).parents[3] / "control-plane/tools/sealane/systemd/sysusers.conf"
PROGRAMS = ("sealane", "control-plane", "relay-node")
# `sealane` prints tables as it does on a terminal.
ENVIRONMENT = ("HOME=/root", "LANG=C.UTF-8", "PATH=/usr/local/bin:/usr/sbin:/usr/bin", "SEALANE_OUTPUT=table")
_numbers = itertools.count(1)


class Machine:
    def __init__(self, init):
        self._init = init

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


@contextlib.contextmanager
def machine(address, gateway):
    """Boots a bare machine, whose name server is the gateway. It loses its power at the end of the context."""
    number = next(_numbers)
    child = subprocess.Popen([BOOT, "machine", str(number), address], stdin=subprocess.DEVNULL)

    def find_init():
        assert child.poll() is None, "the machine has not booted"
        found = process.run("pgrep", "--parent", str(child.pid), "--exact", "systemd", check=False).stdout
        return found and int(found)

    init = wait.until("systemd to start", find_init)
    running = Machine(init)
    try:
        wait.until("systemd to listen", running.path("/run/systemd/private").exists)
        running.shell("systemctl is-system-running --wait", check=False)
        # Only other tests need the Postfix of this root.
        running.shell("systemctl stop postfix 'postfix@*' && systemctl --quiet mask postfix")
        # No mirror can be reached, and the root has the packages that the recipes install.
        running.path("/etc/apt/sources.list").write_text("")
        running.shell(f"ip route add default via {gateway} && echo nameserver {gateway} >/etc/resolv.conf")
        yield running
    finally:
        running.shell("journalctl --no-pager --lines 100 --unit 'sealane-*'", check=False)
        # The kernel frees a network namespace late, and until then the machine would answer for its address.
        process.run("ip", "link", "delete", f"machine{number}")
        os.kill(init, signal.SIGKILL)
        child.wait(wait.TIMEOUT_SECONDS)
        process.run("ip", "neighbour", "flush", "dev", "site")
