"""A cluster of one node, with the policy and the relay configuration that the import prints."""

import json
import pathlib

import yaml
from harness import wait

from . import server, site

CONTROL = "127.0.0.1:7000"
CONTROL_METRICS = "127.0.0.1:7001"
RELAY_METRICS = "127.0.0.1:7002"

CONTROL_PLANE = {
    "listen": CONTROL,
    "dataDir": "/srv/queue",
    "hostname": "server.example",
    "cluster": {"bootstrap": True, "shards": 1, "replicas": 1},
}
# The next hops have addresses that are reserved for documentation.
RELAY_NODE = {"controlPlane": [CONTROL], "allowPrivateDestinations": True}


class Sealane:
    def __init__(self, programs):
        self._programs = programs
        imported = site.imported(programs, pathlib.Path("/"))
        pathlib.Path("report.json").write_text(json.dumps(imported["report"], indent=1))
        pathlib.Path("policy.yaml").write_text(imported["policy"])
        self._cli("pki", "init", "--dir=pki", "--cluster=test")
        for role in ("admin", "control", "relay"):
            self._cli("pki", "issue", "--dir=pki", "--role", role, "--name", role)
        self._cli("policy", "lint", "policy.yaml")
        self._start("control-plane", "control", CONTROL_METRICS, CONTROL_PLANE)
        self._cli("policy", "apply", "-f", "policy.yaml")
        self._start("relay-node", "relay", RELAY_METRICS, RELAY_NODE | yaml.safe_load(imported["relayConfiguration"]))

    def _cli(self, *arguments):
        identity = ("--cert=pki/admin.crt", "--key=pki/admin.key", "--ca=pki/ca.crt")
        return server.run(self._programs / "sealane", *arguments, "--control", CONTROL, *identity)

    def _start(self, program, role, metrics, fields):
        identity = {"certificate": f"pki/{role}.crt", "key": f"pki/{role}.key", "ca": "pki/ca.crt"}
        config = pathlib.Path(f"{program}.yaml")
        config.write_text(yaml.safe_dump(fields | {"name": role, "identity": identity, "metricsListen": metrics}))
        server.start([self._programs / program, "--config", config], metrics)
        probe = ("curl", "--noproxy", "*", "--write-out", "%{http_code}", f"http://{metrics}/readyz")
        wait.until(f"{program} to be ready", lambda: server.run(*probe).endswith("200"))

    def queue(self):
        """Returns the state of each queued message by its id."""
        listing = wait.until("a complete listing of the queue", self._complete_listing)
        return {message["id"]: _state(message) for message in listing["messages"]}

    def _complete_listing(self):
        listing = json.loads(self._cli("queue", "list", "--limit=1000", "-o", "json"))
        return None if listing["shardsMissing"] else listing


def _state(message):
    states = {"held": "held", "deferred": "queued"}
    # Of the recipients' states, "active" sorts first.
    return min((states.get(recipient["state"], "active") for recipient in message["recipients"]), default="active")
