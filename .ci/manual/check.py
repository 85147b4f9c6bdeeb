#!/usr/bin/python3 -B
"""Checks, offline, the links of all tracked Markdown, the table of contents, and the pages, source files and
invariants that other files name."""

import sys
from collections import Counter
from collections.abc import Iterator
from pathlib import PurePosixPath

from mentions import missing_files, wrong_invariants
from pages import CONTENTS, MENTION, Link, anchors, chapters, links, tracked_files

# Fixtures were written by earlier builds, and the tests of this check name things that do not exist.
EXEMPT = ("tests/fixtures/", ".ci/manual/test_check.py")


def named_pages(text: str) -> Iterator[Link]:
    for match in MENTION.finditer(text):
        if match[1]:
            yield Link(*match.span(), match[1], match[2] or "")


def broken_links(files: dict[str, str]) -> Iterator[str]:
    folders = {str(folder) for path in files for folder in PurePosixPath(path).parents}
    headings = {path: set(anchors(text)) for path, text in files.items() if path.endswith(".md")}
    for path, text in files.items():
        if path.startswith(EXEMPT):
            continue
        for link in links(path, text) if path in headings else named_pages(text):
            line = text.count("\n", 0, link.start) + 1
            if link.path not in files and link.path not in folders:
                yield f"{path}:{line}: Git tracks no {link.path}"
            elif link.anchor and link.anchor not in headings.get(link.path, ()):
                yield f"{path}:{line}: {link.path} has no heading #{link.anchor}"


def wrong_contents(files: dict[str, str]) -> Iterator[str]:
    rows = Counter(chapter.path for chapter in chapters(files[CONTENTS]))
    pages = {path for path in files if path.startswith("docs/") and path.endswith(".md")} - {CONTENTS}
    for path in sorted(pages | set(rows)):
        if rows[path] != 1:
            yield f"{CONTENTS}: {path} needs one row, and has {rows[path]}"


def main() -> None:
    files = tracked_files()
    checked = [path for path in files if not path.startswith(EXEMPT)]
    problems = [*broken_links(files), *wrong_contents(files)]
    problems += [*missing_files(files, checked), *wrong_invariants(files, checked)]
    if problems:
        sys.exit("\n".join(problems))
    print("All links resolve, all named files and invariants exist, and the manual's contents list every page.")


if __name__ == "__main__":
    main()
