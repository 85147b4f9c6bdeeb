"""Renders the `--help` of a program and of all its commands."""

import re
import subprocess
import textwrap
from collections.abc import Callable, Iterator
from itertools import groupby
from pathlib import Path

from markup import heading_link, prose, table

# A heading, and the indented or empty lines below it.
SECTION = re.compile(r"^(\S.*):\n((?:  .*\n|\n)+)", re.MULTILINE)
# A command, argument or option. Its text follows on the same line, or further indented below.
ENTRY = re.compile(r"^ {2,6}(\S+(?: \S+)*)(.*\n(?: {7}.*\n| *\n)*)", re.MULTILINE)
ANNOTATION = re.compile(r"\[(env|default|possible values|alias|aliases): (.*?)=?\](?=\s)")
BUILT_IN = ("help", "-h, --help", "-V, --version")


def read_help(programs: Path, command: str) -> str:
    """The environment is replaced, because clap prints the values of variables and wraps at `COLUMNS`."""
    program, *words = command.split()
    return subprocess.check_output(
        [programs / program, *words, "--help"],
        env={"COLUMNS": "10000"},
        stdin=subprocess.DEVNULL,
        stderr=subprocess.STDOUT,
        encoding="utf-8",
    )


def paragraphs(text: str) -> Iterator[str]:
    """Renders free text, in which indented lines are examples or tables."""
    for paragraph in re.sub(r"(?m)^Example: ", "  ", text).split("\n\n"):
        for is_code, lines in groupby(paragraph.splitlines(), lambda line: line.startswith("  ")):
            block = textwrap.dedent("\n".join(lines))
            yield f"```text\n{block}\n```" if is_code else prose(block)


def meaning(text: str) -> str:
    """Renders the text of an entry, and clap's annotations, as sentences."""

    def sentence(note: re.Match[str]) -> str:
        label = "Variable" if note[1] == "env" else note[1].capitalize()
        return f"\n\n{label}: `{note[2].replace(', ', '`, `')}`"

    text = re.sub(r"(?m)^ +- ([\w/-]+)", r"\n`\1`", ANNOTATION.sub(sentence, text))
    parts = filter(None, map(prose, re.split(r"\n *\n", text)))
    return " ".join(part if part.endswith((".", ":")) else f"{part}." for part in parts)


def render(command: str, help_of: Callable[[str], str], inherited: tuple[tuple[str, str], ...] = ()) -> Iterator[str]:
    """Renders a command and those below it. `inherited` has the options that the program has already listed."""
    about, _, rest = help_of(command).partition("Usage: ")
    usage, _, rest = rest.partition("\n\n")
    yield f"{'#' * (len(command.split()) + 1)} {command}"
    # clap drops the final period of a description that has only one paragraph.
    yield from paragraphs(re.sub(r"\A(.*[^.\n])\n+\Z", r"\1.", about))
    yield "```text\nUsage: " + re.sub(r"\n +", "\n       ", usage.strip()) + "\n```"

    children: list[str] = []
    options: list[tuple[str, str]] = []
    for section in SECTION.finditer(rest):
        entries = [(name, meaning(text)) for name, text in ENTRY.findall(section[2])]
        if all(name.startswith(("-", "<", "[")) for name, _ in entries):
            options += entries
        elif options:
            # Commands come before the options, so this is a closing text such as the exit codes.
            break
        else:
            listed = {f"{command} {name}": text for name, text in entries if name not in BUILT_IN}
            children += listed
            yield table((section[1].lower(), "purpose"), ((heading_link(name), text) for name, text in listed.items()))
        rest = rest.replace(section[0], "", 1)

    if own := [option for option in options if option[0] not in BUILT_IN and option not in inherited]:
        yield table(("argument", "meaning"), ((f"`{name}`", text) for name, text in own))
    yield from paragraphs(rest)
    for child in children:
        yield from render(child, help_of, inherited or tuple(options))
