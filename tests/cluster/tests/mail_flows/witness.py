"""A witness (C2SP tlog-witness) for a single log, with its state in memory. Arguments: PORT FOLDER.

It writes its public key to FOLDER/witness, and the key of an unreachable witness to FOLDER/silent. It trusts the log
whose keys are in FOLDER/KEYS.
"""
import base64, hashlib, http.server, subprocess, sys, time

port, folder = int(sys.argv[1]), sys.argv[2]
NAME = "witness.example/w1"
FRAME = bytes.fromhex("302a300506032b6570032100")  # the DER prefix of an Ed25519 public key, RFC 8410
sha = lambda *parts: hashlib.sha256(b"".join(parts)).digest()
size, root = 0, b""


def openssl(how, **files):
    for name, content in files.items():
        open(f"{folder}/{name}", "wb").write(content)
    return subprocess.run(["openssl", *how.split()], cwd=folder, capture_output=True)


def is_signed(text, lines):
    keys = [line.split("+", 2) for line in open(f"{folder}/KEYS").read().splitlines()]
    keys = {f"{name}+{number}": base64.b64decode(key) for name, number, key in keys}
    for line in lines:
        _, name, signature = line.split(" ")
        signature = base64.b64decode(signature)
        key = keys.get(f"{name}+{signature[:4].hex()}", b"\0")
        how = "pkeyutl -verify -pubin -keyform DER -inkey log.key -rawin -in log.text -sigfile log.sig"
        files = {"log.key": FRAME + key[1:], "log.text": text.encode(), "log.sig": signature[4:]}
        if key[0] == 1 and openssl(how, **files).returncode == 0:
            return True
    return False


def continues(new, new_root, path):  # RFC 9162 section 2.1.4.2
    if size in (0, new):
        return not path and (size == 0 or root == new_root)
    path = [root, *path] if size & (size - 1) == 0 else path
    at, last = size - 1, new - 1
    while at % 2:
        at, last = at // 2, last // 2
    old = found = path[0]
    for other in path[1:]:
        if at % 2 or at == last:
            old, found = sha(b"\1", other, old), sha(b"\1", other, found)
            while at and at % 2 == 0:
                at, last = at // 2, last // 2
        else:
            found = sha(b"\1", found, other)
        at, last = at // 2, last // 2
    return last == 0 and (old, found) == (root, new_root)


class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        global size, root
        body = self.rfile.read(int(self.headers["Content-Length"])).decode()
        proof, note = body.split("\n\n", 1)
        (old, *path), (text, signatures) = proof.splitlines(), note.rsplit("\n\n", 1)
        text += "\n"
        _, new, new_root = text.splitlines()
        new, new_root = int(new), base64.b64decode(new_root)
        if self.path != "/add-checkpoint" or not is_signed(text, signatures.splitlines()):
            return self.answer(403, "")
        if old != f"old {size}":
            return self.answer(409, f"{size}\n")
        if new < size or not continues(new, new_root, [base64.b64decode(line) for line in path]):
            return self.answer(422, "")
        size, root = new, new_root
        seconds = int(time.time())
        message = f"cosignature/v1\ntime {seconds}\n{text}".encode()
        signature = openssl("pkeyutl -sign -inkey secret -rawin -in message", message=message).stdout
        line = base64.b64encode(number + seconds.to_bytes(8, "big") + signature).decode()
        self.answer(200, f"\u2014 {NAME} {line}\n")

    def answer(self, status, text):
        self.send_response(status)
        self.send_header("Content-Length", str(len(text.encode())))
        self.end_headers()
        self.wfile.write(text.encode())


def write_key(file, name):
    number = sha(name.encode(), b"\n", public)[:4]
    open(f"{folder}/{file}", "w").write(f"{name}+{number.hex()}+{base64.b64encode(public).decode()}\n")
    return number


openssl("genpkey -algorithm ed25519 -out secret")
public = b"\4" + openssl("pkey -in secret -pubout -outform DER").stdout[-32:]
server = http.server.HTTPServer(("127.0.0.1", port), Handler)
write_key("silent", "witness.example/w2")
number = write_key("witness", NAME)
server.serve_forever()
