#!/usr/bin/python3 -B
"""Tests that the reference omits nothing silently. Its committed pages show the rest of the rendering."""

import unittest

import commands
from fields import FieldTables, Schema
from metrics import metrics_in

HELP = {
    "p": """Does things.

Usage: p [OPTIONS] <COMMAND>

Receive and send:
  go    Go there
  help  Print this message

Options:
      --ca <FILE>
          The CA

          [env: CA=]

Exit codes:
  0  done
""",
    "p go": """Go there

Usage: p go <ID>

Arguments:
  <ID>  An id, or <> | * [default: 1]

Options:
      --ca <FILE>  The CA [env: CA=]
""",
}


class Reference(unittest.TestCase):
    def test_grouped_commands_are_followed_and_global_options_listed_once(self) -> None:
        page = "\n".join(commands.render("p", HELP.__getitem__))
        for part in ("### p go", "`--ca <FILE>`", "The CA. Variable: `CA`.", r"\<> \| \*. Default: `1`.", "0  done"):
            self.assertEqual(page.count(part), 1, f"{part} in {page}")

    def test_a_recursive_mapping_has_one_table(self) -> None:
        field = {"description": "Next.\nDefault: `a.b`. More.", "anyOf": [{"$ref": "#/$defs/A"}, {"type": "null"}]}
        mapping: Schema = {"properties": {"next": field}}
        page = "\n".join(FieldTables({"A": mapping}).page({"Root": mapping}))
        self.assertEqual(page.count("### "), 1)
        self.assertIn("| `next` | [mapping](#root-next) | `a.b` | Next. More. |", page)

    def test_a_field_needs_a_description(self) -> None:
        with self.assertRaisesRegex(ValueError, "Root: port"):
            list(FieldTables({}).page({"Root": {"properties": {"port": {"type": "integer"}}}}))

    def test_a_metric_of_an_unknown_form_is_an_error(self) -> None:
        for source in ('metric_set! {\n  /// Help\n  "a" => a: Info,\n}', 'registry.register("a", "Help", a)'):
            with self.assertRaises(ValueError):
                list(metrics_in(source))


if __name__ == "__main__":
    unittest.main()
