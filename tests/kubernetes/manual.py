#!/usr/bin/python3
"""Extracts the examples from the Kubernetes pages of the manual, for `make e2e-k8s`.

    check              fails if no step of the test runs one of the commands
    print PAGE TEXT    prints the one example of docs/PAGE that contains TEXT
    output PAGE TEXT   prints a regular expression for each line of the sample output that contains TEXT
    queries            prints the commands in running text that only read, one per line
    yaml               prints each YAML example as a line of JSON, with its `values` or its `object`
    merge FILE         merges the YAML example on standard input into a file of chart values

An example is a code block, or a complete command of kubectl or helm in running text. On pages about other
topics, it counts only in a section that has "Kubernetes" in its heading, or that has such a command.
"""

import json
import re
import sys
import textwrap
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

import yaml

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
CHART = ROOT / "charts/sealane"
WHOLE_PAGE = re.compile(r"docs/(kubernetes.*|kubectl|conditions|platform)\.md|charts/.*")
TOKEN = re.compile(
    r"^ *```(?P<language>\w*)\n(?P<block>(?s:.*?))^ *```$|^(?P<level>#+) (?P<heading>.*)|`(?P<span>[^`]+)`",
    re.MULTILINE,
)
# Without these arguments, a span such as `helm rollback` only names a command.
COMMAND = re.compile(r"(kubectl|helm) (.*(-n|namespace) mail\b|(explain|get|logs) )")
QUERY = re.compile(r"kubectl (-n mail )?(describe|explain|get|logs) [^A-Z]*")
CALL = re.compile(r"^[^#\n]*\b(manual|example) (\S+\.md) '([^']+)'", re.MULTILINE)


class Example(NamedTuple):
    page: str
    line: int
    # The language, such as "sh" or "yaml", or "query" for a command that needs no step of its own.
    kind: str
    text: str

    def __str__(self) -> str:
        return f"{self.page}:{self.line}: {self.text.splitlines()[0]}"


def examples_of(path: Path) -> Iterator[Example]:
    page, text = str(path.relative_to(ROOT)), path.read_text(encoding="utf-8")
    headings: list[str] = []
    follows_command = False
    for token in TOKEN.finditer(text):
        if token["heading"]:
            headings[len(token["level"]) - 1 :] = [token["heading"]]
            follows_command = False
            continue
        if token["span"]:
            content = " ".join(token["span"].split())
            if not COMMAND.match(content):
                continue
            kind = "query" if QUERY.fullmatch(content) else "sh"
        else:
            content, kind = textwrap.dedent(token["block"]).rstrip(), token["language"] or "sh"
            follows_command |= bool(COMMAND.match(content))
        is_relevant = WHOLE_PAGE.fullmatch(page) or follows_command or "Kubernetes" in " ".join(headings)
        if is_relevant and kind != "text":
            yield Example(page, text.count("\n", 0, token.start()) + 1, kind, content)


def examples() -> list[Example]:
    pages = [*sorted(ROOT.glob("docs/*.md")), CHART / "README.md"]
    return [example for page in pages for example in examples_of(page)]


def find(page: str, text: str) -> str:
    found = {example.text for example in examples_of(ROOT / "docs" / page) if text in example.text}
    if text in found:
        return text
    if len(found) != 1:
        sys.exit(f"{len(found)} examples of docs/{page} contain '{text}', but a step of make e2e-k8s needs exactly one")
    return found.pop()


def print_output(page: str, text: str) -> None:
    """In a sample, "…" stands for any text, and a space for any number of spaces."""
    tokens = TOKEN.finditer((ROOT / "docs" / page).read_text(encoding="utf-8"))
    (sample,) = (token["block"] for token in tokens if token["language"] == "text" and text in token["block"])
    for line in sample.splitlines():
        words = (re.sub(r"[][\\.^$*+?(){}|]", r"\\\g<0>", word) for word in line.split())
        print(" +".join(words).replace("…", ".*"))


def as_values(part: Any) -> Any:
    """Returns the chart values for an example, which is a part of them, of a RelayCluster or of a RelayPolicy."""
    spec = {"documents": part} if isinstance(part, list) else part.get("spec", part)
    if "documents" in spec:
        name = "{kind}-{name}".format_map(spec["documents"][0]).lower().replace(".", "-")
        return {"policies": [{"name": name, "documents": spec["documents"]}]}
    if "listeners" in part:
        return {"cluster": {"spec": {"relay": part}}}
    return {"cluster": {"spec": spec}} if "spec" in part else part


def merged(base: Any, change: Any) -> Any:
    """Applies a JSON merge patch (RFC 7396), except that it appends to lists."""
    if isinstance(base, list) and isinstance(change, list):
        return base + [item for item in change if item not in base]
    if isinstance(base, dict) and isinstance(change, dict):
        both = base | {key: merged(base.get(key), value) for key, value in change.items()}
        return {key: value for key, value in both.items() if value is not None}
    return change


def print_yaml() -> None:
    for example in examples():
        if example.kind == "yaml":
            for part in yaml.safe_load_all(example.text):
                form = {"object": part} if "apiVersion" in part else {"values": as_values(part)}
                print(json.dumps({"source": f"{example.page}:{example.line}"} | form))


def check() -> None:
    scripts = "".join(path.read_text(encoding="utf-8") for path in HERE.glob("e2e*"))
    calls = {(function, find(page, text)) for function, page, text in CALL.findall(scripts)}
    problems = [
        f"no step runs {example}"
        for example in examples()
        if example.kind not in ("yaml", "query")
        and ("manual" if example.kind == "sh" else "example", example.text) not in calls
    ]
    listed = scripts.partition("\nSTEPS=(")[2].partition(")")[0].split()
    defined = re.findall(r"^step_(\w+)\(\)", scripts, re.MULTILINE)
    problems += [f"STEPS lacks the step {name}" for name in defined if name not in listed]
    if problems:
        sys.exit("\n".join([*problems, "See tests/kubernetes/README.md."]))


def main() -> None:
    match sys.argv[1:]:
        case ["check"]:
            check()
        case ["print", page, text]:
            print(find(page, text))
        case ["output", page, text]:
            print_output(page, text)
        case ["queries"]:
            print(*sorted({example.text for example in examples() if example.kind == "query"}), sep="\n")
        case ["yaml"]:
            print_yaml()
        case ["merge", file]:
            values = merged(yaml.safe_load(Path(file).read_bytes()), as_values(yaml.safe_load(sys.stdin)))
            Path(file).write_text(yaml.safe_dump(values), encoding="utf-8")
        case _:
            sys.exit(__doc__)


if __name__ == "__main__":
    main()
