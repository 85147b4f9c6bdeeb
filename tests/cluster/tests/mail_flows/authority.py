"""A time-stamping authority (RFC 3161) on loopback, whose replies `openssl ts` makes.

Usage: authority.py PORT FOLDER

It writes its CA certificate to FOLDER/authority.pem. While the file FOLDER/down exists, it answers
every request with 503. While FOLDER/impostor exists, it signs with a certificate of another issuer.
"""

import os
import subprocess
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

CONFIG = """
[req]
distinguished_name = none
[none]
[root]
basicConstraints = critical, CA:TRUE
[signer]
extendedKeyUsage = critical, timeStamping
[tsa]
default_tsa = settings
[settings]
serial = serial
signer_digest = sha256
default_policy = 1.2.3.4
digests = sha256
"""


def openssl(arguments):
    command = ["openssl", *arguments.split(), "-config", "authority.cnf"]
    return subprocess.run(command, check=True, capture_output=True).stdout


class Authority(BaseHTTPRequestHandler):
    def do_POST(self):
        query = self.rfile.read(int(self.headers["Content-Length"]))
        if Path("down").exists():
            self.send_error(503)
        elif self.headers["Content-Type"] != "application/timestamp-query":
            self.send_error(415)
        else:
            Path("query").write_bytes(query)
            name = "impostor" if Path("impostor").exists() else "signer"
            reply = openssl(f"ts -reply -queryfile query -signer {name}.pem -inkey {name}.key")
            self.send_response(200)
            self.send_header("Content-Type", "application/timestamp-reply")
            self.send_header("Content-Length", str(len(reply)))
            self.end_headers()
            self.wfile.write(reply)


os.chdir(sys.argv[2])
Path("authority.cnf").write_text(CONFIG)
NEW = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc"
openssl(f"{NEW} -extensions root -subj /CN=root -keyout root.key -out authority.pem")
openssl(
    f"{NEW} -extensions signer -subj /CN=tsa.example -keyout signer.key -out signer.pem"
    " -CA authority.pem -CAkey root.key"
)
openssl(f"{NEW} -extensions signer -subj /CN=tsa.example -keyout impostor.key -out impostor.pem")
HTTPServer(("127.0.0.1", int(sys.argv[1])), Authority).serve_forever()
