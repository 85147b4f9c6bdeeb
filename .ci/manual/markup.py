"""Turns the plain descriptions in the code into Markdown for the pages of docs/reference."""

import re
from collections.abc import Iterable, Sequence
from functools import cache

from pages import CODE_BLOCK, HEADING, MENTION, ROOT, anchors, without


@cache
def titles(page: str) -> dict[str, str]:
    """Returns the headings of a page by their anchors. The empty anchor has its title."""
    text = (ROOT / page).read_text("utf-8")
    headings = HEADING.findall(without(CODE_BLOCK, text))
    return {"": headings[0], **dict(zip(anchors(text), headings, strict=True))}


def link(mention: re.Match[str]) -> str:
    page, anchor = mention[1], mention[2] or ""
    if not page:
        return mention[0]
    # check.py reports a missing page or heading, with the line of code that names it.
    title = titles(page).get(anchor, page) if (ROOT / page).exists() else page
    return f"[{title}](../{mention[0].removeprefix('docs/')})"


def prose(text: str) -> str:
    """Returns one line, in which code spans stay, pages become links, and nothing else is markup."""
    parts = re.split(r"(`[^`]*`)", " ".join(text.split()))
    for index in range(0, len(parts), 2):
        escaped = re.sub(r"[\\<*\[]", r"\\\g<0>", parts[index])
        # As code, the hyphens of an option do not become a dash.
        escaped = re.sub(r"(?<![\w-])--\w[\w-]*", r"`\g<0>`", escaped)
        parts[index] = MENTION.sub(link, escaped)
    return "".join(parts)


def table(columns: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    lines = ["| " + " | ".join(cell.replace("|", r"\|") for cell in row) + " |" for row in (columns, *rows)]
    return "\n".join([lines[0], "|---" * len(columns) + "|", *lines[1:]])


def heading_link(title: str, text: str = "") -> str:
    """Links to a heading of the same page."""
    return f"[{text or title}](#{next(anchors(f'# {title}'))})"
