#!/usr/bin/python3 -B
"""Shows that the check of the manual fails for each kind of mistake, and accepts what is valid."""

import unittest

from check import broken_links, wrong_contents
from mentions import ARCHITECTURE, missing_files, wrong_invariants
from pages import CONTENTS

PAGE = {"docs/a.md": "# S/MIME: `sign`\n## Limits\n## Limits\n```sh\n# comment\n```\n"}


class CheckTest(unittest.TestCase):
    def test_valid_links_and_code_pass(self) -> None:
        for path, text in [
            ("docs/b.md", "[x](a.md#smime-sign) [x](../docs/a.md#limits-1)"),
            ("b.md", "# Own\n[x](#own) [x](docs/) [x](https://example.org/gone.md)"),
            ("b.md", "`[x](gone.md)`\n  ```\n\n  [x](gone.md)\n  ```\n"),
            ("b.rs", '"see docs/a.md#limits." // https://example.org/docs/gone.md'),
        ]:
            with self.subTest(text):
                self.assertEqual(list(broken_links(PAGE | {path: text})), [])

    def test_a_broken_link_is_reported_with_its_line(self) -> None:
        for path, text, problem in [
            ("b.md", "[two\nlines](a.md)", "2: Git tracks no a.md"),
            ("b.md", "```\nx\n```\n![`x`](a.png) `y`", "4: Git tracks no a.png"),
            ("b.md", "[x]: ../a.md", "1: Git tracks no ../a.md"),
            ("b.md", "[x](#limits)", "1: b.md has no heading #limits"),
            ("b.md", "[x](docs/a.md#comment)", "1: docs/a.md has no heading #comment"),
            ("b.rs", '"see docs/gone.md"', "1: Git tracks no docs/gone.md"),
            ("b.yaml", "docs/a.md#limits-2", "1: docs/a.md has no heading #limits-2"),
        ]:
            with self.subTest(text):
                self.assertEqual(list(broken_links(PAGE | {path: text})), [f"{path}:{problem}"])

    def test_a_page_needs_exactly_one_row(self) -> None:
        for rows in range(3):
            contents = "[A](a.md)\n" + "| [A](a.md) | text |\n" * rows
            expected = [] if rows == 1 else [f"{CONTENTS}: docs/a.md needs one row, and has {rows}"]
            self.assertEqual(list(wrong_contents(PAGE | {CONTENTS: contents})), expected)

    def test_a_named_source_file_must_exist(self) -> None:
        for path, text, missing in [
            ("a.rs", "/// `queue/history.rs`, history.rs and `tests/queue`.", None),
            ("tests/a.rs", "// ./queue/history.rs, https://example.org/gone.rs, `*.rs` and `tests/queue/history`", None),
            ("a.rs", 'include!("generated.rs");', None),
            ("a.rs", "fn f() {}\nconst A: u8 = 1; // see `books.rs`.", "2: Git tracks no books.rs"),
            ("a.rs", "//! `letters/history.rs`", "1: Git tracks no letters/history.rs"),
            ("a.rs", "// story.rs", "1: Git tracks no story.rs"),
            ("a.yaml", "# Made by gone.py", "1: Git tracks no gone.py"),
            ("a.md", "\n| `tests/gone/` |", "2: Git tracks no tests/gone"),
        ]:
            with self.subTest(text):
                found = missing_files({"tests/queue/history.rs": "", path: text}, [path])
                self.assertEqual(list(found), [f"{path}:{missing}"] if missing else [])

    def test_an_invariant_has_one_number_and_a_cited_one_exists(self) -> None:
        for labels, comment, problem in [
            (["INV-1", "INV-12"], "// INV-1, INV-12", None),
            (["INV-1", "INV-110"], "\n// (INV-11)", "a.rs:2: ARCHITECTURE.md has no INV-11"),
            (["INV-1", ""], "", "ARCHITECTURE.md: this invariant needs a number above INV-1: |  | rule |"),
            (["INV-2", "INV-2"], "", "ARCHITECTURE.md: this invariant needs a number above INV-2: | INV-2 | rule |"),
        ]:
            with self.subTest(labels):
                rows = "".join(f"| {label} | rule |\n" for label in labels)
                page = f"\n## Invariants\n\n| | rule |\n|---|---|\n{rows}\n## Storage rules\n| P1 | rule |\n"
                found = wrong_invariants({ARCHITECTURE: page, "a.rs": comment}, ["a.rs"])
                self.assertEqual(list(found), [problem] if problem else [])


if __name__ == "__main__":
    unittest.main()
