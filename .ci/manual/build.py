#!/usr/bin/python3 -B
"""Builds the manual as a site, and fails if a link in it is broken.

    .ci/manual/build.py TARGET    replaces the folder TARGET/manual

The chapters are those of docs/README.md. Whatever they link to outside of docs/ is published below source/,
so that the site needs no repository.
"""

import html
import posixpath
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from itertools import groupby
from pathlib import Path
from urllib.parse import urlsplit

from pages import CONTENTS, ROOT, chapters, links, resolve, tracked_files

HTML_LINK = re.compile(r'<\w[^<>]*? (?:href|src)="([^"]*)"')
HTML_ID = re.compile(r'<\w[^<>]*? id="([^"]*)"')


class Book:
    """The source folder that mdBook reads."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.files = tracked_files()
        self.chapters = list(chapters(self.files[CONTENTS]))
        self.pages = {CONTENTS, *(chapter.path for chapter in self.chapters)}

    def write(self) -> None:
        summary = [f"# Summary\n\n[Contents]({self.location(CONTENTS)})"]
        for part, members in groupby(self.chapters, lambda chapter: chapter.part):
            summary.append(f"\n# {part}\n")
            summary += [f"- [{chapter.title}]({self.location(chapter.path)})" for chapter in members]
        for page in self.pages:
            self.add_page(page)
        (self.folder / "SUMMARY.md").write_text("\n".join(summary), encoding="utf-8")

    def location(self, path: str) -> str:
        """Returns where a file or folder of the repository is in the book."""
        location = path.removeprefix("docs/") if path.startswith("docs/") else f"source/{path}"
        if path in self.pages:
            # mdBook renames these pages, but not the links to them.
            return location.replace("README.md", "index.md")
        if path not in self.files:
            return f"{location}/files.html"
        if location.startswith("source/"):
            # Browsers download most types of source files, but display text.
            return f"{location.removesuffix('.md').removesuffix('.txt')}.txt"
        return location

    def href(self, origin: str, path: str) -> str:
        return posixpath.relpath(self.location(path), posixpath.dirname(self.location(origin)) or ".")

    def save(self, path: str, content: bytes) -> None:
        file = self.folder / self.location(path)
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(content)

    def add_page(self, page: str) -> None:
        text = self.files[page]
        # From the end, so that the offsets of the remaining links stay valid.
        for link in reversed(list(links(page, text))):
            self.add_linked(link.path)
            anchor = f"#{link.anchor}" if link.anchor and link.path in self.pages else ""
            text = text[: link.start] + self.href(page, link.path) + anchor + text[link.end :]
        self.save(page, text.encode())

    def add_linked(self, path: str) -> None:
        """Adds a file that is not a chapter, or the files of a folder with a list of them."""
        if path in self.pages:
            return
        if path in self.files:
            self.save(path, (ROOT / path).read_bytes())
        elif members := [file for file in self.files if file.startswith(f"{path}/")]:
            listing = f'<!DOCTYPE html><meta charset="utf-8"><title>{html.escape(path)}</title><ul>'
            for file in members:
                self.add_linked(file)
                href = re.sub(r"\.md$", ".html", self.href(path, file))
                listing += f'<li><a href="{html.escape(href)}">{html.escape(file)}</a></li>'
            self.save(path, f"{listing}</ul>".encode())


def broken_links(site: Path) -> Iterator[str]:
    """Checks the HTML itself, because mdBook has its own rules for file names and anchors."""
    texts = {str(file.relative_to(site)): file.read_text("utf-8") for file in sorted(site.rglob("*.html"))}
    ids = {page: set(HTML_ID.findall(text)) for page, text in texts.items()}
    for page, text in texts.items():
        for href in HTML_LINK.findall(text):
            url = urlsplit(html.unescape(href))
            if url.scheme or url.netloc:
                continue
            path = resolve(page, url.path).lstrip("/")
            if not (site / path).exists() or (url.fragment and url.fragment not in ids.get(path, ())):
                yield f"{site / page}: the link to {href} is broken"


def main() -> None:
    if len(sys.argv) != 2 or sys.argv[1].startswith("-"):
        sys.exit(__doc__)
    site = Path(sys.argv[1]).resolve() / "manual"
    with tempfile.TemporaryDirectory() as folder:
        shutil.copy(Path(__file__).with_name("book.toml"), folder)
        Book(Path(folder, "src")).write()
        subprocess.run([ROOT / "tests/scripts/mdbook", "build", folder, "--dest-dir", site], check=True)
    if problems := list(broken_links(site)):
        sys.exit("\n".join(problems))
    print(f"Open {(site / 'index.html').as_uri()}")


if __name__ == "__main__":
    main()
