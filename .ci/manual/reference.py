#!/usr/bin/python3 -B
"""Generates docs/reference and the fields in the chart's schema from the programs and the source, or checks them.

Unit tests keep two of its inputs current: the schemas of the configuration, and the snapshots of the CRDs.
"""

import argparse
import json
import subprocess
import sys
from collections.abc import Iterable, Iterator
from difflib import unified_diff
from functools import partial
from pathlib import Path

import chart_schema
import commands
import metrics
from fields import FieldTables
from markup import heading_link
from pages import ROOT, tracked_files

FOLDER = ROOT / "docs/reference"
VALUES_SCHEMA = "../../charts/sealane/values.schema.json"
NOTICE = "<!-- Generated from the code by `make reference`. Do not edit. -->"


def policy_page(schema_text: str) -> Iterator[str]:
    yield """# Policy reference

These are the fields of every kind of document in the [policy](../policy.md). To let an editor complete and check a file,
save [policy.schema.json](policy.schema.json), which `sealane policy schema` also prints, and begin the file with
`# yaml-language-server: $schema=policy.schema.json`."""
    schema = json.loads(schema_text)
    yield from FieldTables(schema["$defs"]).page({kind["properties"]["kind"]["const"]: kind for kind in schema["oneOf"]})


def configuration_page() -> Iterator[str]:
    yield """# Configuration reference

These are the fields of each program's [configuration file](../configuration.md). Write a duration as `500ms`, `30s`,
`5m`, `1h` or `5d`, and a size as a number of bytes, `64KiB`, `256MiB` or `1GiB`.

To let an editor complete and check a file, save [control-plane.schema.json](control-plane.schema.json),
[relay-node.schema.json](relay-node.schema.json) or [console.schema.json](console.schema.json), and begin the file with
a line such as `# yaml-language-server: $schema=relay-node.schema.json`. A schema checks names and types. The program
also checks ranges, files and combinations of fields when it starts."""
    names = ("control-plane", "relay-node", "console")
    yield from FieldTables({}).page({name: json.loads((FOLDER / f"{name}.schema.json").read_bytes()) for name in names})


def resources_page() -> Iterator[str]:
    yield """# Custom resource reference

These are the fields of the resources that describe a cluster [on Kubernetes](../kubernetes.md). The documents in a
RelayPolicy have the fields of the [policy](policy.md), and `config` has those of the [configuration](configuration.md)."""
    yield from FieldTables({}).page(resource_schemas())


def resource_schemas() -> dict[str, chart_schema.Schema]:
    roots = {}
    for snapshot in sorted(ROOT.glob("operator/crd/tests/snapshots/golden__*.snap")):
        spec = json.loads(snapshot.read_text("utf-8").partition("\n---\n")[2])["spec"]
        roots[spec["names"]["kind"]] = spec["versions"][0]["schema"]["openAPIV3Schema"]
    return roots


def values_schema(policy_schema: str) -> str:
    programs = {"relay": "relay-node", "controlPlane": "control-plane", "console": "console"}
    configurations = {part: json.loads((FOLDER / f"{name}.schema.json").read_bytes()) for part, name in programs.items()}
    text = (FOLDER / VALUES_SCHEMA).read_text("utf-8")
    return chart_schema.updated(text, resource_schemas()["RelayCluster"], configurations, json.loads(policy_schema))


def commands_page(programs: Path) -> Iterator[str]:
    yield """# Command reference

This is the `--help` of every command. The options of a program also apply to its commands, and are listed once.
[`kubectl sealane`](../kubectl.md) has its own options for the connection."""
    names = ("sealane", "control-plane", "relay-node", "operator")
    yield " · ".join(map(heading_link, names))
    for name in names:
        yield from commands.render(name, partial(commands.read_help, programs))


def metrics_page() -> Iterator[str]:
    yield """# Metric reference

Each process serves its metrics at `/metrics`, and can [export them](../telemetry.md) to a collector. A metric with labels
may be absent until it has a value. [What to watch](../operations.md#what-to-watch) says which ones deserve an alert."""
    yield from metrics.render(tracked_files())


def markdown(blocks: Iterable[str]) -> str:
    return "\n\n".join(filter(None, [NOTICE, *blocks])) + "\n"


def generate(programs: Path) -> dict[str, str]:
    schema = subprocess.check_output([programs / "sealane", "policy", "schema"], env={}, encoding="utf-8")
    return {
        "policy.schema.json": schema,
        "policy.md": markdown(policy_page(schema)),
        "configuration.md": markdown(configuration_page()),
        "commands.md": markdown(commands_page(programs)),
        "resources.md": markdown(resources_page()),
        "metrics.md": markdown(metrics_page()),
        VALUES_SCHEMA: values_schema(schema),
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("action", choices=["write", "check"])
    parser.add_argument("programs", type=Path, help="the folder of the built programs, such as target/debug")
    arguments = parser.parse_args()
    try:
        files = generate(arguments.programs.resolve())
    except (OSError, ValueError, subprocess.CalledProcessError) as error:
        sys.exit(f"Cannot generate the reference: {error}")
    differences: list[str] = []
    for name, text in files.items():
        file = FOLDER / name
        if arguments.action == "write":
            file.write_text(text, "utf-8")
        found = file.read_text("utf-8") if file.exists() else ""
        differences += unified_diff(found.splitlines(), text.splitlines(), name, "generated", n=0, lineterm="")
    if differences:
        sys.exit("\n".join([*differences[:40], "docs/reference is not current: run make reference"]))
    print("docs/reference is current.")


if __name__ == "__main__":
    main()
