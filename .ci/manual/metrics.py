"""Renders the metrics that the source declares. A running process would omit those without a series yet."""

import re
from collections.abc import Iterator
from typing import NamedTuple

from markup import prose, table

PROCESSES = {
    "relay-node": "Relay nodes",
    "control-plane": "Control-plane nodes",
    "operator": "The operator",
    "proto": "Several processes",
}
METRIC_SET = re.compile(r"^[\w:]*metric_set! \{\n.*?^\}", re.MULTILINE | re.DOTALL)
DECLARATION = re.compile(r'((?: +///.*\n)+) +"(\w+)" => [^:]+: (?:Family<(\w+), )?(Counter|Gauge|Histogram)\b')
REGISTRATION = re.compile(r'(?:let help = "([^"]+)";\s*\w+)?\.register\(\s*"(\w+)",\s*(?:help|"([^"]+)")')
PREFIX = re.compile(r'sub_registry_with_prefix\("(\w+)"\)')
# The type and labels of the metrics that are registered without `metric_set!`.
UNDECLARED: dict[str, tuple[str, list[str]]] = {
    "sealane_contained_panics": ("counter", ["scope"]),
    "sealane_store_sync_seconds": ("histogram", []),
    "sealane_store_synced_writes": ("counter", []),
    "sealane_store_syncs": ("counter", []),
    "sealane_telemetry_dropped": ("counter", ["signal", "reason"]),
    "sealane_telemetry_exported": ("counter", ["signal"]),
}


class Metric(NamedTuple):
    name: str
    type: str
    labels: list[str]
    help: str

    def row(self) -> tuple[str, ...]:
        suffix = "_total" if self.type == "counter" else ""
        return f"`{self.name}{suffix}`", self.type, ", ".join(f"`{label}`" for label in self.labels), prose(self.help)


def labels_of(struct: str, source: str) -> list[str]:
    if not (body := re.search(rf"struct {struct} \{{(.*?)\n\}}", source, re.DOTALL)):
        raise ValueError(f"define {struct} in the file of its metric_set!")
    return re.findall(r"(?m)^ +(?:pub\S* )?(\w+):", body[1])


def metrics_in(source: str) -> Iterator[Metric]:
    for block in METRIC_SET.findall(source):
        declarations = DECLARATION.findall(block)
        if len(declarations) != block.count('" =>'):
            raise ValueError(f"a metric has an unknown form in:\n{block}")
        for comment, name, struct, kind in declarations:
            yield Metric(name, kind.lower(), labels_of(struct, source) if struct else [], comment.replace("///", ""))
    for help_before, name, help_after in REGISTRATION.findall(source):
        full_name = "_".join([*PREFIX.findall(source), name])
        if full_name not in UNDECLARED:
            raise ValueError(f"declare {full_name} with metric_set!")
        yield Metric(full_name, *UNDECLARED[full_name], help_before or help_after)


def render(files: dict[str, str]) -> Iterator[str]:
    sources = {path: text for path, text in files.items() if path.endswith(".rs") and "prometheus_client" in text}
    for folder, title in PROCESSES.items():
        own = [text for path, text in sources.items() if path.startswith(f"{folder}/") and "/tests" not in path]
        rows = sorted(metric.row() for text in own for metric in metrics_in(text))
        yield f"## {title}"
        yield table(("metric", "type", "labels", "meaning"), rows)
