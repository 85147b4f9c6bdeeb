"""Checks that the log has a message, as docs/evidence.md describes it: MESSAGE PROOF KEYS. Prints who cosigned."""
import base64, hashlib, json, re, subprocess, sys, tempfile

FRAME = bytes.fromhex("302a300506032b6570032100")  # of an Ed25519 public key, RFC 8410
sha = lambda *parts: hashlib.sha256(b"".join(parts)).digest()


def check_signature(key, text, signature):
    how = "pkeyutl -verify -pubin -keyform DER -inkey key -rawin -in text -sigfile signature"
    with tempfile.TemporaryDirectory() as folder:
        for name, data in (("key", FRAME + key), ("text", text.encode()), ("signature", signature)):
            open(f"{folder}/{name}", "wb").write(data)
        assert subprocess.run(["openssl", *how.split()], cwd=folder, capture_output=True).returncode == 0


def root_from_path(leaf, at, size, path):  # RFC 9162 section 2.1.3.2
    last = size - 1
    for other in map(bytes.fromhex, path):
        leaf = sha(b"\1", other, leaf) if at % 2 or at == last else sha(b"\1", leaf, other)
        while at == last and at % 2 == 0 and at:
            at, last = at // 2, last // 2
        at, last = at // 2, last // 2
    return leaf if last == 0 else b""


message = open(sys.argv[1], "rb").read()
proof = json.load(open(sys.argv[2], encoding="utf-8"))
proof = proof.get("log", proof)
keys = [line.strip().split("+", 2) for line in open(sys.argv[3]) if line.strip() and line[0] != "#"]
keys = {f"{name}+{number}": base64.b64decode(key) for name, number, key in keys}

head, signatures = proof["checkpoint"].rsplit("\n\n", 1)
head += "\n"
of_log, cosigned = False, []
for line in signatures.splitlines():
    dash, name, written = line.split(" ")
    signature = base64.b64decode(written)
    assert dash == "\u2014" and base64.b64encode(signature).decode() == written
    signer = f"{name}+{signature[:4].hex()}"
    key = keys.get(signer, b"\0")
    if key[0] == 1:
        check_signature(key[1:], head, signature[4:])
        of_log = True
    elif key[0] == 4:
        seconds = int.from_bytes(signature[4:12], "big")
        check_signature(key[1:], f"cosignature/v1\ntime {seconds}\n{head}", signature[12:])
        cosigned.append(f"{signer} {seconds}")
assert of_log, "no key of the log signed its head"

_, size, root = head.splitlines()[:3]
header = message.partition(b"\r\n\r\n")[0] + b"\r\n"
for field in re.finditer(rb"(?im)^relay-trace[ \t]*:((?:.*\n)(?:[ \t].*\n)*)", header):
    tags = dict(tag.split("=", 1) for tag in re.sub(r"\s", "", field[1].decode()).split(";"))
    leaf = bytes.fromhex(tags.get("leaf", "")) or sha(b"\0", *(bytes.fromhex(tags[name]) for name in ("rec", "th", "hh", "bh")))
    batch = root_from_path(leaf, proof["record"], proof["records"], proof["toBatch"]).hex()
    entry = "sealane-batch/v1\nshard: {shard}\nbatch: {batch}\nrecords: {records}\n".format(**proof) + f"root: {batch}\n"
    if root_from_path(sha(b"\0", entry.encode()), proof["entry"], int(size), proof["toLog"]) == base64.b64decode(root):
        sys.exit(print("\n".join(cosigned)))
sys.exit("the log does not have this message")
