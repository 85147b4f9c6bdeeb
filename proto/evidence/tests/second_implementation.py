"""Checks the Relay-Trace fields of a message as docs/evidence.md describes them: MESSAGE KEYS. Exit status as of sealane."""
import base64, hashlib, re, subprocess, sys, tempfile

WAY = ["received", "relay-trace"]
CONTENT = ("from sender reply-to to cc subject date message-id in-reply-to references mime-version content-type "
           "content-transfer-encoding").split()
FRAME = bytes.fromhex("302a300506032b6570032100")  # of an Ed25519 public key, RFC 8410


def sha(octets):
    return hashlib.sha256(octets).hexdigest()


def signed_by(key, text, signature):
    with tempfile.TemporaryDirectory() as folder:
        for name, octets in (("key", FRAME + key), ("text", text), ("signature", signature)):
            with open(f"{folder}/{name}", "wb") as file:
                file.write(octets)
        return subprocess.run(
            "openssl pkeyutl -verify -pubin -keyform DER -inkey key -rawin -in text -sigfile signature".split(),
            cwd=folder, capture_output=True).returncode == 0


def holds(value, below, key):
    text, mark, written = value.rpartition(b";s=")
    try:
        signature = base64.b64decode(written)
    except ValueError:
        return False
    if base64.b64encode(signature) != written or not signed_by(key, b"relay-trace:" + text + mark, signature):
        return False
    tags = dict(tag.split("=", 1) for tag in text.decode().split(";"))
    header, _, body = (b"\r\n" + below).partition(b"\r\n\r\n")
    if tags["c"] == "none":
        header = body = b""
    body = body.rstrip(b"\r\n") if tags["c"] == "all" else body[:int(tags["c"])] if body else body
    fields = [field.split(b":", 1) for field in re.split(rb"\n(?![ \t])", header) if b":" in field]
    fields = [(name.strip().lower().decode("latin1"), b" ".join(re.findall(rb"[^ \t\r\n]+", text))) for name, text in fields]
    hashed = lambda names: sha(b"".join(n.encode() + b":" + text + b"\n" for n, text in fields if n in names))
    return (tags["th"], tags["hh"], tags["bh"]) == (hashed(WAY), hashed(CONTENT), sha(body))


message = open(sys.argv[1], "rb").read()
lines = [line.strip().split("+", 2) for line in open(sys.argv[2]) if line.strip() and line[0] != "#"]
keys = {f"{name}+{number}".encode(): base64.b64decode(key) for name, number, key in lines}
keys = {name: key[1:] for name, key in keys.items() if key[0] == 1}
header = message.partition(b"\r\n\r\n")[0] + b"\r\n"
found = []
for field in re.finditer(rb"(?im)^relay-trace[ \t]*:((?:.*\n)(?:[ \t].*\n)*)", header):
    value = re.sub(rb"[ \t\r\n]", b"", field[1])
    signer = re.search(rb"(?:^|;)k=([^;]*)", value)
    if signer and signer[1] in keys:
        found.append(holds(value, message[field.end():], keys[signer[1]]))
sys.exit(0 if found and all(found) else 1 if found else 2)
