"""Checks the root hash of a log against its tiles (C2SP tlog-tiles) and prints its size. Arguments: URL CERTIFICATE."""
import base64, hashlib, ssl, sys, urllib.request

sha = lambda *parts: hashlib.sha256(b"".join(parts)).digest()
trusted = ssl.create_default_context(cafile=sys.argv[2])
get = lambda path: urllib.request.urlopen(f"{sys.argv[1]}/{path}", context=trusted, timeout=5).read()


def head(leaves):  # RFC 6962 section 2.1
    if len(leaves) == 1:
        return leaves[0]
    half = 1 << (len(leaves) - 1).bit_length() - 1
    return sha(b"\1", head(leaves[:half]), head(leaves[half:]))


_, size, root = get("checkpoint").decode().splitlines()[:3]
leaves = []
for first in range(0, int(size), 256):
    width = min(256, int(size) - first)
    name = f"{first // 256:03}" + (f".p/{width}" if width < 256 else "")
    tile, rest = get(f"tile/0/{name}"), get(f"tile/entries/{name}")
    for at in range(0, 32 * width, 32):
        length = int.from_bytes(rest[:2], "big")
        entry, rest = rest[2:2 + length], rest[2 + length:]
        assert sha(b"\0", entry) == tile[at:at + 32], "an entry is not what its hash says"
        assert b"@" not in entry, f"an address is in the log: {entry}"
        leaves.append(tile[at:at + 32])
assert head(leaves) == base64.b64decode(root), "the tiles do not lead to the head"
print(size)
