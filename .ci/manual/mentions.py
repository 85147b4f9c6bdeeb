"""Checks that the source files and the invariants which comments and pages name exist."""

import posixpath
import re
from collections.abc import Iterator

ARCHITECTURE = "ARCHITECTURE.md"

COMMENT = re.compile(r"(?:^|\s)(?://|#|\{\{/\*).*", re.MULTILINE)
# A path must not continue a URL, a variable or a pattern.
PATH_START = r"(?<![\w/.*{}$:-])"
SOURCE_FILE = re.compile(PATH_START + r"[\w.-]+(?:/[\w.-]+)*\.(?:rs|py|proto)(?![\w(]|\.\w)")
PATH_FROM_ROOT = re.compile(r"(?<=`)(?:proto|relay-node|control-plane|operator|charts|tests|\.ci)/[\w./-]*\w(?=/?`)")
INVARIANT = re.compile(r"\bINV-\d+\b")
# The files of other projects that comments cite.
FOREIGN_PATHS = {
    "codec/decode.rs",  # tonic
    "codec/encode.rs",  # tonic
    "codec/framed_write.rs",  # h2
    "proto/streams/streams.rs",  # h2
    "msgs/deframer/buffers.rs",  # rustls
    "tests/aws-signing-test-suite/v4",  # aws-c-auth
}


def line_of(text: str, offset: int) -> int:
    return text.count("\n", 0, offset) + 1


def path_endings(files: dict[str, str]) -> set[str]:
    """Returns each way to name a file or a folder: the whole path, or its last parts. A module needs no `.rs`."""
    endings = set()
    for path in files:
        for parts in (path.split("/"), path.removesuffix(".rs").split("/")):
            endings |= {"/".join(parts[start:end]) for end in range(1, len(parts) + 1) for start in range(end)}
    return endings


def missing_files(files: dict[str, str], checked: list[str]) -> Iterator[str]:
    known = path_endings(files) | FOREIGN_PATHS
    for path in checked:
        text = files[path]
        spans = [(0, len(text))] if path.endswith(".md") else [comment.span() for comment in COMMENT.finditer(text)]
        for span in spans:
            named = {(m.start(), m[0]) for pattern in (SOURCE_FILE, PATH_FROM_ROOT) for m in pattern.finditer(text, *span)}
            for offset, name in sorted(named):
                relative = posixpath.normpath(posixpath.join(posixpath.dirname(path), name))
                if name not in known and relative not in files:
                    yield f"{path}:{line_of(text, offset)}: Git tracks no {name}"


def wrong_invariants(files: dict[str, str], checked: list[str]) -> Iterator[str]:
    section = files[ARCHITECTURE].partition("\n## Invariants\n")[2].partition("\n## ")[0]
    rows = [line for line in section.splitlines() if line.startswith("|")][2:]
    labels = [row.split("|")[1].strip() for row in rows]
    last = 0
    for row, label in zip(rows, labels, strict=True):
        number = int(label.removeprefix("INV-")) if INVARIANT.fullmatch(label) else 0
        if number <= last:
            yield f"{ARCHITECTURE}: this invariant needs a number above INV-{last}: {row[:60]}"
        last = max(last, number)
    for path in checked:
        for mention in INVARIANT.finditer(files[path]):
            if mention[0] not in labels:
                yield f"{path}:{line_of(files[path], mention.start())}: {ARCHITECTURE} has no {mention[0]}"
