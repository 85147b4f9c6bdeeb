"""An NSD that serves the root zone, so that no query leaves this machine."""

import contextlib

from . import process

APEX = ". 60 IN SOA ns. admin. 1 3600 600 86400 60\n. 60 IN NS ns.\nns. 60 IN A 127.0.0.1\n"


@contextlib.contextmanager
def name_server(folder, records, host="127.0.0.1", port=None):
    """Serves `records`, which are lines of a zone file, and yields the server's address."""
    folder.mkdir()
    port = port or process.free_port()
    (folder / "root.zone").write_text(APEX + records)
    (folder / "nsd.conf").write_text(f"""
server:
  ip-address: {host}
  port: {port}
  username: ""
  database: ""
  zonesdir: "{folder}"
  xfrdir: "{folder}"
  pidfile: "{folder}/pid"
  zonelistfile: "{folder}/list"
  xfrdfile: "{folder}/xfrd"
  server-count: 1
  rrl-ratelimit: 0
remote-control:
  control-enable: no
zone:
  name: "."
  zonefile: root.zone
""")
    with process.server(["nsd", "-d", "-c", folder / "nsd.conf"], port, folder / "log"):
        yield f"{host}:{port}"
