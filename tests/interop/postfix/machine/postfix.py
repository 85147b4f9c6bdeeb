"""Debian's Postfix, on the site's files."""

import json
import pathlib

from . import server


class Postfix:
    def __init__(self):
        log = pathlib.Path("postfix.log").absolute()
        server.run("postconf", f"maillog_file={log}", f"maillog_file_prefixes={log.parent}")
        server.run("postalias", "/etc/aliases")
        # Postfix waits before it reads a file that is less than two seconds old.
        server.run("sh", "-c", "touch -d '1 minute ago' /etc/postfix/*.cf")
        # This returns once the master listens.
        server.run("postfix", "start")

    def queue(self):
        """Returns the state of each queued message by its id."""
        states = {"hold": "held", "deferred": "queued"}
        messages = map(json.loads, server.run("postqueue", "-j").splitlines())
        return {message["queue_id"]: states.get(message["queue_name"], "active") for message in messages}
