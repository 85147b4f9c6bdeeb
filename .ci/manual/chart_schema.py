"""Generates the definitions in the chart's values.schema.json that name the fields of a RelayCluster and of documents.

They check only names and plain lists of keywords. The API server and the operator check the rest, and their messages are better.
"""

import json
from typing import Any

Schema = dict[str, Any]
PREFIX = '    "generated.'
DEFINITIONS = '  "definitions": {\n'


def field_names(schema: Any, definitions: Schema, is_document: bool = False) -> Schema:
    """Returns a schema that refuses the fields which `schema` does not have, and accepts any type."""
    if not isinstance(schema, dict):
        return {}

    def of(part: Any) -> Schema:
        return field_names(part, definitions, is_document)

    # A definition that contains itself is checked only once.
    name = schema.get("$ref", "").rpartition("/")[2]
    names = field_names(definitions.get(name), definitions | {name: None}, is_document)
    for alternative in map(of, [*schema.get("anyOf", []), *schema.get("oneOf", [])]):
        if "properties" in alternative:
            alternative["properties"] |= names.get("properties", {})
        alternative.pop("enum", None)
        names |= alternative
    for keyword in ("items", "additionalProperties"):
        if inner := of(schema.get(keyword)):
            names[keyword] = inner
    if "properties" in schema and not schema.get("x-kubernetes-preserve-unknown-fields"):
        fields = {name: of(field) for name, field in schema["properties"].items()}
        names |= {"additionalProperties": False, "properties": fields}
        if is_document:
            names["patternProperties"] = {f"^({'|'.join(name for name in fields if not fields[name])})SecretRef$": {}}
        if is_document and {"host", "socket"} <= fields.keys():
            # The two forms of a route that only a RelayPolicy has.
            fields["mx"] = {}
            names["properties"] = fields | {"list": {"items": dict(names)}}
    if "enum" in schema and not is_document:
        names["enum"] = list(dict.fromkeys([*schema["enum"], None]))
    return names


def updated(text: str, cluster: Schema, configurations: Schema, policy: Schema) -> str:
    """Returns `text` with the definitions for the CRD's `cluster` and for the `policy`.

    `configurations` has the schema of each `config`, by the field of the spec that has it.
    """
    spec = field_names(cluster["properties"]["spec"], {})
    for part, schema in configurations.items():
        spec["properties"][part]["properties"]["config"] = field_names(schema, {})
    kinds = {kind["properties"]["kind"]["const"]: kind for kind in policy["oneOf"]}
    generated = {name: field_names(kind, policy["$defs"], is_document=True) for name, kind in kinds.items()}
    cases = [
        {"if": {"properties": {"kind": {"const": name}}}, "then": {"$ref": f"#/definitions/generated.{name}"}}
        for name in kinds
    ]
    generated |= {"document": {"properties": {"kind": {"enum": list(kinds)}}, "allOf": cases}, "spec": spec}
    lines = "".join(f'{PREFIX}{name}": {json.dumps(schema, separators=(",", ":"))},\n' for name, schema in generated.items())
    written = "".join(line for line in text.splitlines(keepends=True) if not line.startswith(PREFIX))
    return written.replace(DEFINITIONS, DEFINITIONS + lines)
