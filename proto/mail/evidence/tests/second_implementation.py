"""Checks the Relay-Trace fields of a message as docs/evidence.md describes them: MESSAGE KEYS. Exit status as of sealane."""
import base64, hashlib, pathlib, re, subprocess, sys, tempfile

TRACE_FIELDS = ["received", "relay-trace"]
CONTENT = ("from sender reply-to to cc subject date message-id in-reply-to references mime-version content-type "
           "content-transfer-encoding").split()
EXTRA = ("author bcc content-base content-description content-disposition content-location disposition-notification-to "
         "mail-followup-to mail-reply-to resent-bcc resent-cc resent-date resent-from resent-sender resent-to").split()
WELL_FORMED = re.compile(rb"(?:(?:[!-9;-~]{1,998}:|(?<=\n)[ \t])[^\r\n]*(?:\r\n|(?=[\r\n])))*")
FRAME = bytes.fromhex("302a300506032b6570032100")  # of an Ed25519 public key, RFC 8410
sha = lambda data: hashlib.sha256(data).hexdigest()


def signed_by(key, text, signature):
    with tempfile.TemporaryDirectory() as folder:
        for name, data in (("key", FRAME + key), ("text", text), ("signature", signature)):
            pathlib.Path(folder, name).write_bytes(data)
        return subprocess.run(
            "openssl pkeyutl -verify -pubin -keyform DER -inkey key -rawin -in text -sigfile signature".split(),
            cwd=folder, capture_output=True).returncode == 0


def status(value, above, below, key):
    text, mark, written = value.rpartition(b";s=")
    signature = base64.b64decode(written) if re.fullmatch(rb"[A-Za-z0-9+/]{85}[AQgw]==", written) else b""
    if not signature or not signed_by(key, b"relay-trace:" + text + mark, signature):
        return 1
    added = [name.lower().decode() for name in re.findall(rb"(?m)^([!-9;-~]+):", above)]
    if not WELL_FORMED.fullmatch(above) or any(n in CONTENT + EXTRA or re.match("content-(?!length$)", n) for n in added):
        return 1
    tags = dict(tag.split("=", 1) for tag in text.decode().split(";"))
    header, gap, body = (b"\r\n" + (b"" if tags["c"] == "none" else below)).partition(b"\r\n\r\n")
    body = body.rstrip(b"\r\n") if tags["c"] == "all" else body[:int(tags["c"])] if body else body
    fields = [field.split(b":", 1) for field in re.split(rb"\n(?![ \t])", header) if b":" in field]
    fields = [(name.strip().lower().decode("latin1"), b" ".join(re.findall(rb"[^ \t\r\n]+", text))) for name, text in fields]
    canonical = lambda names: b"".join(n.encode() + b":" + text + b"\n" for n, text in fields if n in names)
    rest = (header + gap)[WELL_FORMED.match(header + gap, 2).end():]
    extra = canonical(EXTRA) + (b"" if rest in (b"", b"\r\n") else hashlib.sha256(rest).digest())
    hashes = {"th": sha(canonical(TRACE_FIELDS)), "hh": sha(canonical(CONTENT)), "bh": sha(body), "xh": sha(extra)}
    if any(tags.get(name, found) != found for name, found in hashes.items()):
        return 1
    return 0 if tags["c"] == "all" and ("xh" in tags or not extra) else 4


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
        found.append(status(value, message[:field.end()], message[field.end():], keys[signer[1]]))
sys.exit(1 if 1 in found else max(found, default=2))
