"""`python3 -m machine SITE postfix|sealane PROGRAMS` writes logs and outcomes.json into the working directory."""

import json
import pathlib
import shlex
import sys
import textwrap

from harness import wait
from harness.name_server import name_server

from . import client, content, keys, server
from .next_hops import NextHops
from .postfix import Postfix
from .sealane import Sealane
from .site import Site

# Dovecot keeps a Maildir for each user here.
MAILBOXES = pathlib.Path("/srv/mail")


def zone(site, next_hops, dkim_record):
    hosts = next_hops.hosts.items()
    addresses = "".join(f"{host}. {'AAAA' if ':' in address else 'A'} {address}\n" for address, host in hosts)
    strings = " ".join(f'"{part}"' for part in textwrap.wrap(dkim_record, 255))
    return addresses + site.records.replace("DKIM_RECORD", strings)


def settled_queue(mta):
    """Waits until every message is delivered, deferred or held, and returns the queue."""
    listings = [None]

    def is_settled():
        listings.append(mta.queue())
        # A listing can miss a message that moves between two queues meanwhile, so two in a row must agree.
        return listings[-1] == listings[-2] and "active" not in listings[-1].values()

    wait.until("the deliveries", is_settled)
    return listings[-1]


def main(name, product, programs):
    site = Site.load(name)
    server.boot()
    site.install(pathlib.Path("/etc"))
    keys.issue_certificates(site.hosts)
    dkim_record = keys.make_dkim_key()
    next_hops = NextHops(site.hosts)
    with name_server(pathlib.Path("nsd").absolute(), zone(site, next_hops, dkim_record), "0.0.0.0", 53):
        server.run("sh", "-ec", site.setup, cwd="/etc/postfix")
        for socket, command in site.daemons.items():
            server.start(shlex.split(command), socket)
        mta = Postfix() if product == "postfix" else Sealane(pathlib.Path(programs))
        sessions = [client.send(number, case) for number, case in enumerate(site.cases)]
        queue = settled_queue(mta)

    stored = [(f"mailbox {file.parts[-3]}", file.read_bytes()) for file in MAILBOXES.glob("*/new/*")]
    outcomes = []
    for number, (case, (lines, reply)) in enumerate(zip(site.cases, sessions, strict=True)):
        lines += sorted({state for queue_id, state in queue.items() if queue_id in reply})
        for envelope, message in sorted(next_hops.arrivals + stored):
            if client.message_id(number).encode() in message:
                lines += [envelope, *(f"  {line}" for line in content.describe(message, case.client, dkim_record))]
        outcomes.append(lines)
    pathlib.Path("outcomes.json").write_text(json.dumps(outcomes, indent=1))


main(*sys.argv[1:])
