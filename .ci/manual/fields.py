"""Renders JSON Schemas, including those of CRDs, as one table of fields for each mapping."""

import json
import re
from collections.abc import Iterator
from typing import Any

from markup import heading_link, prose, table

Schema = dict[str, Any]

# How a doc comment states a default that the schema cannot know.
STATED_DEFAULT = re.compile(r" ?Default: (.+?)\.(?= |$)")
SCALARS = {"string": "text", "integer": "integer", "number": "number", "boolean": "boolean"}


def literal(value: object) -> str:
    return f"`{value if isinstance(value, str) else json.dumps(value)}`"


def scalar(schema: Schema, types: list[str]) -> str:
    """Names only the widest type, because a field for text also takes what looks like a number."""
    name: str = schema.get("title") or next((SCALARS[each] for each in SCALARS if each in types), "any")
    if "minimum" in schema and "maximum" in schema:
        return f"{name}, {schema['minimum']:.12g} to {schema['maximum']:.12g}"
    return f"{name}, at least {schema['minimum']:.12g}" if schema.get("minimum") else name


class FieldTables:
    """The tables of one page. A mapping that occurs in several places has its table at the first."""

    def __init__(self, definitions: Schema) -> None:
        self.definitions = definitions
        self.paths: dict[str, str] = {}
        self.other_paths: dict[str, set[str]] = {}

    def page(self, roots: dict[str, Schema]) -> Iterator[str]:
        # The other places of a mapping are known only when all tables are rendered.
        for block in list(self.sections(roots)):
            yield block
            if others := self.other_paths.get(block.removeprefix("### ")):
                yield f"These are also the fields of {', '.join(map(literal, sorted(others)))}."

    def sections(self, roots: dict[str, Schema]) -> Iterator[str]:
        yield " · ".join(map(heading_link, roots))
        for name, schema in roots.items():
            yield f"## {name}"
            yield prose(schema.get("description", ""))
            yield from self.tables(f"{name}: ", schema)

    def tables(self, prefix: str, schema: Schema) -> Iterator[str]:
        required = schema.get("required", [])
        nested: dict[str, Schema] = {}
        rows = []
        for name in sorted(schema["properties"], key=lambda name: (name not in ("kind", "name"), name not in required, name)):
            field = schema["properties"][name]
            text = " ".join(field.get("description", "").split())
            if not text:
                raise ValueError(f"{prefix}{name} needs a doc comment")
            default = "required" if name in required else ""
            value = field.get("default")
            if stated := STATED_DEFAULT.search(text):
                default, text = prose(stated[1]), text.replace(stated[0], "")
            elif value not in (None, "", [], {}) and not repeats_field_defaults(field):
                default = literal(value)
            rows.append((f"`{name}`", self.type_of(prefix + name, field, nested), default, prose(text)))
        yield table(("field", "type", "default", "meaning"), rows)
        for path, mapping in nested.items():
            yield f"### {path}"
            yield from self.tables(f"{path}.", mapping)

    def type_of(self, path: str, schema: Schema, nested: dict[str, Schema]) -> str:
        """Describes a type, and adds the mappings that have no table yet to `nested`."""
        *others, last = dict.fromkeys(self.forms(path, schema, nested))
        first = ", ".join(others)
        if others and last.replace(" or ", ", ") == f"list of {first}":
            last = "a list"
        return f"{first} or {last}" if others else last

    def forms(self, path: str, schema: Schema, nested: dict[str, Schema]) -> Iterator[str]:
        types = schema.get("type", [])
        types = [types] if isinstance(types, str) else types
        if "$ref" in schema:
            yield from self.forms(path, self.definitions[schema["$ref"].removeprefix("#/$defs/")], nested)
        elif "properties" in schema:
            key = json.dumps([schema["properties"], schema.get("required")], sort_keys=True)
            if key not in self.paths:
                self.paths[key] = f"{path} (second form)" if path in nested else path
                nested[self.paths[key]] = schema
            elif self.paths[key] != path:
                self.other_paths.setdefault(self.paths[key], set()).add(path)
            yield heading_link(self.paths[key], "mapping")
        elif choices := schema.get("anyOf") or schema.get("oneOf"):
            for choice in choices:
                yield from self.forms(path, choice, nested)
        elif "enum" in schema or "const" in schema:
            yield from (literal(value) for value in schema.get("enum") or [schema["const"]] if value is not None)
        elif "array" in types:
            yield f"list of {self.type_of(path, schema['items'], nested)}"
        elif isinstance(values := schema.get("additionalProperties"), dict):
            yield f"mapping of names to {self.type_of(path, values, nested)}"
        elif "object" in types:
            yield "mapping"
        elif schema.get("x-kubernetes-int-or-string"):
            yield from ("integer", "text")
        elif types != ["null"]:
            yield scalar(schema, types)


def repeats_field_defaults(field: Schema) -> bool:
    """Whether the default of a mapping says only what the table of its fields does."""
    inner = field.get("properties")
    return inner is not None and all(inner[name].get("default") == value for name, value in field["default"].items())
