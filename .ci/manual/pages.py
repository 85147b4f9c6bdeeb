"""Reads the links, anchors and table of contents of the repository's Markdown. Paths are relative to its root."""

import posixpath
import re
import subprocess
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple
from urllib.parse import unquote, urlsplit

ROOT = Path(__file__).resolve().parents[2]
CONTENTS = "docs/README.md"

CODE_BLOCK = re.compile(r"^ *(`{3,}|~{3,})[^`\n]*\n.*?^ *\1 *$", re.MULTILINE | re.DOTALL)
CODE_SPAN = re.compile(r"(`+)(?:(?!\n\n).)+?\1", re.DOTALL)
# The destination of an inline link, an image or a link reference definition.
DESTINATION = re.compile(r"(?:\]\(\s*|^\[[^]^]+\]: +)([^\s)]+)", re.MULTILINE)
HEADING = re.compile(r"^#{1,6} +(.*?) *$", re.MULTILINE)
# A page as programs, charts and comments name it. A URL is matched only to skip it.
MENTION = re.compile(r"https?://[^\s\"\\]+|(docs/[\w/-]+\.md)(?:#([\w-]+))?")
CHAPTER_ROW = re.compile(r"\| \[([^]]+)\]\(([^)#]+\.md)\) \|")


class Link(NamedTuple):
    """A link to a file or folder. `start` and `end` are the offsets of its destination in the text."""

    start: int
    end: int
    path: str
    anchor: str


class Chapter(NamedTuple):
    part: str
    title: str
    path: str


def tracked_files() -> dict[str, str]:
    """Returns the text of each file that Git tracks, by its path."""
    paths = subprocess.check_output(["git", "ls-files", "-z"], cwd=ROOT, encoding="utf-8").split("\0")
    return {path: (ROOT / path).read_text("utf-8", "replace") for path in paths if (ROOT / path).is_file()}


def without(pattern: re.Pattern[str], text: str) -> str:
    """Replaces each match with spaces, so that offsets stay valid."""
    return pattern.sub(lambda match: " " * len(match[0]), text)


def resolve(page: str, destination: str) -> str:
    return posixpath.normpath(posixpath.join(posixpath.dirname(page), unquote(destination))) if destination else page


def links(page: str, text: str) -> Iterator[Link]:
    """Yields the links of a page, except those to other sites."""
    for match in DESTINATION.finditer(without(CODE_SPAN, without(CODE_BLOCK, text))):
        url = urlsplit(match[1])
        if not url.scheme and not url.netloc:
            yield Link(*match.span(1), resolve(page, url.path), unquote(url.fragment))


def anchors(text: str) -> Iterator[str]:
    """Yields the anchor of each heading, as GitHub derives it."""
    seen: Counter[str] = Counter()
    for heading in HEADING.findall(without(CODE_BLOCK, text)):
        anchor = re.sub(r"\]\([^)]*\)|[^\w -]", "", heading).lower().replace(" ", "-")
        yield f"{anchor}-{seen[anchor]}" if seen[anchor] else anchor
        seen[anchor] += 1


def chapters(contents: str) -> Iterator[Chapter]:
    """Yields the pages in the first column of the tables of contents, each with the heading above it."""
    part = ""
    for line in contents.splitlines():
        if heading := HEADING.match(line):
            part = heading[1]
        elif row := CHAPTER_ROW.match(line):
            yield Chapter(part, row[1], resolve(CONTENTS, row[2]))
