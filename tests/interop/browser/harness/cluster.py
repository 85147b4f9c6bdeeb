"""The cluster of `make run`, with a name server and a next hop of its own."""

import contextlib
import functools
import json
import os
import random
import shlex
import smtplib
import ssl

from . import process, wait
from .name_server import name_server
from .next_hop import next_hop

# With these offsets, the cluster's ports are below those that Linux assigns to outgoing connections.
PORT_OFFSETS = range(10_000, 25_000, 10)
START_ATTEMPTS = 5
NODES = ["relay-node-1", "relay-node-2", "control-plane-1", "control-plane-2", "control-plane-3"]


class Cluster:
    def __init__(self, programs, folder, dns_address, hop):
        self.programs = programs
        self.folder = folder
        self.name_server = dns_address
        self.next_hop = hop
        self.pki = folder / "run" / "pki"

    def dev(self, *arguments, check=True):
        """Runs `sealane-dev`."""
        return process.run(self.programs / "sealane-dev", "--dir", self.folder / "run", *arguments, check=check)

    def start(self):
        for offset in random.sample(PORT_OFFSETS, START_ATTEMPTS):
            result = self.dev(
                *("run", "--detach", f"--port-offset={offset}", f"--name-server={self.name_server}"),
                f"--destination=127.0.0.1:{self.next_hop.port}",
                check=False,
            )
            if "cannot listen" not in result.stderr:
                break
        assert result.returncode == 0, result.stderr

    def start_again(self, *names):
        """Starts nodes that were stopped or killed, and waits until they are ready."""
        for name in names:
            self.dev("start", name)
        for name in names:
            wait.until(f"{name} to be ready", functools.partial(self._is_ready, name))

    def _is_ready(self, name):
        url = f"http://{self._node_variable('METRICS', name)}/readyz"
        return process.run("curl", "--fail", "--noproxy", "*", url, check=False).returncode == 0

    def _node_variable(self, prefix, name):
        return self.variables()[f"{prefix}_{name.upper().replace('-', '_')}"]

    def variables(self):
        """Returns the variables of `cluster.env`, which has the current process ids."""
        lines = (self.folder / "run" / "cluster.env").read_text().splitlines()
        pairs = (line.partition("=") for line in lines)
        return {name: "".join(shlex.split(value)) for name, _, value in pairs if name.isupper() and " " not in name}

    def sealane(self, *arguments, identity="admin", check=True):
        """Runs `sealane` with an identity of the folder `pki`."""
        environment = {
            "HOME": self.folder,
            "SEALANE_CONTROL": self.variables()["CONTROL_ADDRS"],
            "SEALANE_CERT": self.pki / f"{identity}.crt",
            "SEALANE_KEY": self.pki / f"{identity}.key",
            "SEALANE_CA": self.pki / "ca.crt",
        }
        return process.run(self.programs / "sealane", *arguments, check=check, env=environment)

    def json(self, *arguments, identity="admin"):
        return json.loads(self.sealane(*arguments, "-o", "json", identity=identity).stdout)

    def issue(self, name, *options):
        """Issues a certificate, and returns its files as a configuration names them."""
        self.sealane("pki", "issue", "--dir", self.pki, "--name", name, *options)
        return {"certificate": str(self.pki / f"{name}.crt"), "key": str(self.pki / f"{name}.key")}

    def apply(self, policy):
        """Applies policy documents, and waits until the relays have them."""
        file = self.folder / "policy.yaml"
        file.write_text(policy)
        self.sealane("policy", "apply", "--wait", "-f", file)

    def messages(self, *conditions, identity="admin"):
        """Returns the first page of `sealane message list`."""
        return self.json("message", "list", *conditions, identity=identity)["messages"]

    def smtp(self, listener, helo="client.example", relay=0, tls=True, login=None):
        """Opens a session with the listener "MX" or "SUBMISSION", and logs in at the latter.

        `login` is a name and a password. The default is the submitter of `make run`.
        """
        variables = self.variables()
        host, port = variables[f"{listener}_ADDR"].split(",")[relay].split(":")
        client = smtplib.SMTP(host, int(port), local_hostname=helo, timeout=wait.TIMEOUT_SECONDS)
        if tls:
            client.starttls(context=ssl.create_default_context(cafile=self.pki / "ca.crt"))
        client.ehlo()
        if listener == "SUBMISSION":
            client.login(*(login or (variables["SUBMITTER"], variables["PASSWORD"])))
        return client

    def leader_and_followers(self):
        """Returns the names of the nodes of group 0, which has the policy and the certified mail."""
        (group,) = (group for group in self.json("cluster", "status")["groups"] if group["group"] == 0)
        nodes = self.json("node", "list")["nodes"]
        names = {node["id"]: node["name"] for node in nodes if node["kind"] == "control-plane"}
        return names.pop(group["leader"]), list(names.values())

    def signal(self, name, number):
        os.kill(int(self._node_variable("PID", name)), number)


@contextlib.contextmanager
def cluster(programs, folder, dns_records=""):
    with name_server(folder / "dns", dns_records) as dns_address, next_hop(folder) as hop:
        running = Cluster(programs, folder, dns_address, hop)
        try:
            running.start()
            yield running
        finally:
            # A graceful shutdown of these would take seconds, and their data is not needed again.
            for node in NODES:
                running.dev("kill", node, check=False)
            running.dev("stop", check=False)
