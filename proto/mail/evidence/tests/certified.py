"""Checks a receipt as docs/evidence.md has it: RECEIPT KEYS MESSAGE. Prints the signed mail of a person, for openssl, or "assurance: mailbox" if only the cluster vouches for the answer."""
import base64, datetime, hashlib, json, re, subprocess, sys, tempfile

CONTENT = b"from|sender|reply-to|to|cc|subject|date|message-id|in-reply-to|references|mime-version|content-(type|transfer-encoding)"
EXTRA = b"author|bcc|content-(base|description|disposition|location)|(disposition-notification|mail-followup|mail-reply)-to|resent-(b?cc|date|from|sender|to)"
FRAME = bytes.fromhex("302a300506032b6570032100")  # of an Ed25519 public key, RFC 8410
sha = lambda *parts: hashlib.sha256(b"".join(parts)).digest()
tags_of = lambda text: dict(line.split(": ", 1) for line in text.splitlines()[1:])
seconds = lambda date: datetime.datetime.fromisoformat(date.replace("Z", "+00:00")).timestamp()

def check_signature(key, text, signature):
    how = ("pkeyutl -verify -pubin -keyform DER -inkey key -rawin -in text -sigfile signature" if key.startswith(FRAME)
           else "dgst -sha256 -keyform DER -verify key -signature signature text")
    with tempfile.TemporaryDirectory() as folder:
        for name, data in (("key", key), ("text", text), ("signature", signature)):
            open(f"{folder}/{name}", "wb").write(data)
        assert subprocess.run(["openssl", *how.split()], cwd=folder, capture_output=True).returncode == 0

def open_note(note):
    text, name, written = re.fullmatch("(.*\n)\n\u2014 (\\S+) (\\S+)\n", note, re.S).groups()
    assert base64.b64encode(signature := base64.b64decode(written)).decode() == written
    signer = f"{name}+{signature[:4].hex()}"
    return text, signer, (FRAME + keys[signer], text.encode(), signature[4:])

def root_from_path(leaf, at, last, path):  # RFC 9162 section 2.1.3.2
    for other in map(bytes.fromhex, path):
        leaf = sha(b"\1", other, leaf) if at % 2 or at == last else sha(b"\1", leaf, other)
        while at == last and at % 2 == 0 and at:
            at, last = at // 2, last // 2
        at, last = at // 2, last // 2
    return leaf if last == 0 else None

proof = json.load(open(sys.argv[1], encoding="utf-8"))
keys = {name: base64.b64decode(key)[1:] for name, key in re.findall(r"(?m)^([^#+\s]+\+\w+)\+(\S+)", open(sys.argv[2]).read())}
(text, signer, of_offer), (head, witness, of_head) = open_note(proof["offer"]), open_note(proof["checkpoint"])
offer, offer_id, (_, size, top) = tags_of(text), sha(text.encode()), head.splitlines()
by_code = proof["answer"].startswith("sealane-mailbox-answer/v1\n")
assert proof["format"] == f"sealane-certified{'-mailbox' * by_code}/v1" and "key" in proof and signer == witness == offer["log"]
for step in proof["log"]:
    assert root_from_path(sha(b"\0", step["entry"].encode()), step["index"], int(size) - 1, step["path"]) == base64.b64decode(top)
steps = [tags_of(step["entry"]) for step in proof["log"]]
assert [s["step"] for s in steps] == ["offer", "accept", "release"] and {s["tx"] for s in steps} == {offer["tx"]}
assert [s["value"] for s in steps[:2]] == [offer_id.hex(), sha(proof["answer"].encode()).hex()]
assert int(steps[1]["at"]) <= seconds(offer["answer-by"]) and int(steps[2]["at"]) <= seconds(offer["release-by"])
assert sha(b"sealane-key/v1\n", key := bytes.fromhex(steps[2]["value"])).hex() == offer["key"]
check_signature(*of_offer), check_signature(*of_head)
if proof["answer"].startswith("sealane-answer/"):
    text, _, signature = proof["answer"].rpartition("signature: ")
    answer, text, signature = tags_of(text), text.encode(), base64.b64decode(signature)
    check_signature(*((FRAME + public, sha(text)) if len(public := base64.b64decode(answer["key"])) == 32 else (public, text)), signature)
    assert answer["offer"] == offer_id.hex() and ("." + offer["to"].split("@")[1]).endswith("." + answer["domain"])
else:
    assert not by_code or list(tags_of(proof["answer"]).values())[:3] == [offer_id.hex(), "accept", offer["to"]]
    print("assurance: mailbox\n" if by_code else proof["answer"], end="")
header, gap, body = (b"\r\n" + open(sys.argv[3], "rb").read()).partition(b"\r\n\r\n")
fields = [(n.strip().lower(), text) for n, text in re.findall(rb"\n([^:\n]*):(.*(?:\n[ \t].*)*)", header)]
canonical = lambda names: b"".join(n + b":" + b" ".join(re.findall(rb"[^ \t\r\n]+", text)) + b"\n" for n, text in fields if re.fullmatch(names, n))
assert sha(sha(b"sealane-salt/v1\n", key), sha(canonical(CONTENT)), sha(body.rstrip(b"\r\n"))).hex() == offer["content"]
malformed = re.sub(rb"\A\r\n(?:(?:[!-9;-~]{1,998}:|(?<=\n)[ \t])[^\r\n]*(?:\r\n|(?=[\r\n])))*(?:\r\n\Z)?", b"", header + gap)
assert key[16:20] != b"xh/1" or key[20:] == sha(key[:16], sha(canonical(EXTRA), malformed and sha(malformed)))[:12]
