"""A certificate authority with its CRL server, and the S/MIME programs of its customers: openssl and NSS."""

import base64
import contextlib
import datetime
import email
import http.server
import re
import threading

from . import process

PASSWORD = "secret"
CONFIG = """
[ca]
default_ca = ca
database = index
new_certs_dir = .
certificate = root.pem
private_key = root.key
rand_serial = yes
unique_subject = no
default_md = sha256
default_days = 365
default_crl_days = 7
policy = names
copy_extensions = copy
crl_extensions = list
[names]
commonName = supplied
[list]
authorityKeyIdentifier = keyid
"""


class _Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        if self.path == "/ca.crl":
            self.send_response(302)
            self.send_header("Location", "lists/current.crl")
            self.send_header("Content-Length", "0")
            self.end_headers()
            return
        self.send_response(200 if self.server.crl else 503)
        self.send_header("Content-Length", str(len(self.server.crl)))
        self.end_headers()
        with contextlib.suppress(ConnectionError):
            self.wfile.write(self.server.crl)


class Authority(http.server.ThreadingHTTPServer):
    """Issues certificates, and serves the bytes in `crl`. Each certificate is newer than the one before."""

    def __init__(self, folder, host):
        super().__init__((host, 0), _Handler)
        self.folder = folder
        self._issued_at = datetime.datetime.now(datetime.UTC) - datetime.timedelta(days=1)
        (folder / "config").write_text(CONFIG)
        (folder / "index").touch()
        self.openssl("req -x509 -newkey rsa:2048 -noenc -days 3650 -subj /CN=CA -keyout root.key -out root.pem")
        self.root = (folder / "root.pem").read_text()
        self.publish()
        (folder / "nss").mkdir()
        self.run("certutil -N -d nss --empty-password")
        self.run("certutil -A -d nss -n root -t ,C, -i root.pem")

    def run(self, command, check=True):
        return process.run(*command.split(), cwd=self.folder, check=check)

    def openssl(self, arguments, check=True):
        return self.run(f"openssl {arguments}", check)

    def publish(self):
        self.openssl("ca -config config -gencrl -out crl.pem")
        self.openssl("crl -in crl.pem -outform DER -out crl.der")
        self.crl = (self.folder / "crl.der").read_bytes()

    def issue(self, name, address, usage="digitalSignature,keyEncipherment"):
        """Writes NAME.pem, NAME.key and NAME.p12, and gives NSS the key. Returns the path of the last file."""
        self._issued_at += datetime.timedelta(minutes=1)
        self.openssl(
            f"req -new -newkey rsa:2048 -noenc -subj /CN={name} -keyout {name}.key -out request"
            f" -addext subjectAltName=email:{address} -addext keyUsage={usage} -addext extendedKeyUsage=emailProtection"
            f" -addext crlDistributionPoints=URI:http://{self.server_address[0]}:{self.server_port}/ca.crl"
        )
        self.openssl(f"ca -config config -batch -in request -startdate {self._issued_at:%Y%m%d%H%M%SZ} -out {name}.pem")
        self.openssl(f"pkcs12 -export -in {name}.pem -inkey {name}.key -name {name} -passout pass:{PASSWORD} -out {name}.p12")
        self.run(f"pk12util -i {name}.p12 -d nss -W {PASSWORD}")
        return self.folder / f"{name}.p12"

    def revoke(self, name):
        self.openssl(f"ca -config config -revoke {name}.pem")
        self.publish()

    @contextlib.contextmanager
    def hold(self, name):
        before = (self.folder / "index").read_text()
        self.openssl(f"ca -config config -revoke {name}.pem -crl_reason certificateHold")
        self.publish()
        yield
        (self.folder / "index").write_text(before)
        self.publish()

    def _cms(self, arguments, content):
        (self.folder / "in").write_bytes(content)
        is_done = self.openssl(f"cms -in in -out out {arguments}", check=False).returncode == 0
        return re.sub(rb"\r?\n", b"\r\n", (self.folder / "out").read_bytes()) if is_done else None

    def sign(self, entity, name):
        return self._cms(f"-sign -signer {name}.pem -inkey {name}.key", entity)

    def encrypt(self, entity, name):
        return self._cms(f"-encrypt -aes256 {name}.pem", entity)

    def decrypt(self, message, name):
        """Returns the entity in a message, or None unless it is encrypted for this certificate."""
        return self._cms(f"-decrypt -recip {name}.pem -inkey {name}.key", message)

    def is_signed(self, message, name):
        return self._cms(f"-verify -CAfile root.pem -nointern -certfile {name}.pem", message) is not None

    def sign_with_nss(self, entity, name, for_encryption):
        """Signs as Thunderbird does, which names the certificate for answers."""
        (self.folder / "in").write_bytes(entity)
        self.run(f"cmsutil -S -d nss -H SHA256 -G -P -N {name} -Y {for_encryption} -i in -o out")
        head = b"Content-Type: application/pkcs7-mime; smime-type=signed-data\r\nContent-Transfer-Encoding: base64\r\n\r\n"
        return head + base64.encodebytes((self.folder / "out").read_bytes()).replace(b"\n", b"\r\n")

    def read_with_nss(self, message):
        """Decrypts a message, verifies the signature in it, and returns the signed entity."""
        (self.folder / "in").write_bytes(email.message_from_bytes(message).get_payload(decode=True))
        self.run("cmsutil -D -d nss -i in -o out")
        inner = (self.folder / "out").read_bytes()
        signed = email.message_from_bytes(inner)
        content = inner.split(f"\r\n--{signed.get_boundary()}\r\n".encode())[1]
        (self.folder / "content").write_bytes(content)
        (self.folder / "in").write_bytes(signed.get_payload(1).get_payload(decode=True))
        assert "status=GoodSignature" in self.run("cmsutil -D -d nss -h 0 -n -c content -i in").stdout
        return content


@contextlib.contextmanager
def authority(folder, host="127.0.0.1"):
    with Authority(folder, host) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()
