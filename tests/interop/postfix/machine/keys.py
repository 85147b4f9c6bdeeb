"""The certificates and the DKIM key in /etc/tls, which are new in each run."""

import pathlib

from harness import process

FOLDER = pathlib.Path("/etc/tls")
DKIM_KEY = FOLDER / "dkim.key"


def _certificate(folder, name, *options):
    """Writes NAME.crt and NAME.key, and both of them into NAME.pem."""
    key, certificate, both = (folder / f"{name}.{suffix}" for suffix in ("key", "crt", "pem"))
    process.run(
        *("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-noenc"),
        *("-subj", f"/CN={name}", "-out", certificate, "-keyout", key, *options),
    )
    both.write_text(key.read_text() + certificate.read_text())


def issue_certificates(hosts, folder=FOLDER):
    """Makes a CA, and certificates for the server and the next hops. Impostors are not named in theirs."""
    folder.mkdir()
    _certificate(folder, "ca")
    genuine = [host for host in hosts if "impostor" not in host]
    for name, names in (("server", []), ("next-hop", genuine)):
        _certificate(
            *(folder, name, "-CA", folder / "ca.crt", "-CAkey", folder / "ca.key"),
            *("-addext", "basicConstraints=CA:false"),
            *("-addext", "subjectAltName=IP:127.0.0.1" + "".join(f",DNS:{host}" for host in names)),
        )


def make_dkim_key():
    """Makes the key with which every domain signs, and returns its TXT record."""
    process.run("openssl", "genrsa", "-traditional", "-out", DKIM_KEY, "2048")
    public = process.run("openssl", "rsa", "-pubout", "-in", DKIM_KEY).stdout
    return "v=DKIM1; p=" + "".join(public.splitlines()[1:-1])
