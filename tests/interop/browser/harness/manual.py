"""The code blocks of a page of the manual, for tests that run them."""

import pathlib
import re

DOCS = pathlib.Path(__file__).parents[4] / "docs"
BLOCK = re.compile(r"^```(\w*)\n(.*?)^```$", re.MULTILINE | re.DOTALL)


class Page:
    """Hands out the blocks of a page, and remembers which ones no test has asked for."""

    def __init__(self, name):
        self.name = name
        self._blocks = BLOCK.findall((DOCS / name).read_text())
        self._used = set()

    def block(self, containing, replacing=None):
        """Returns the only block that contains a text. `replacing` maps its placeholders to their values."""
        _, text = self._blocks[self._use(containing)]
        for placeholder, value in (replacing or {}).items():
            assert placeholder in text, f"{self.name} has no {placeholder!r} in:\n{text}"
            text = text.replace(placeholder, value)
        return text

    def run(self, shell, containing, replacing=None):
        """Gives a block to `shell`, and returns its output, which must have the lines of a `text` block that follows."""
        output = shell(self.block(containing, replacing))
        following = self._use(containing) + 1
        for language, shown in self._blocks[following : following + 1]:
            if language == "text":
                self._used.add(following)
                assert has_lines(output, shown), f"{self.name} shows:\n{shown}\nbut the output is:\n{output}"
        return output

    def unused(self):
        return [text for index, (_, text) in enumerate(self._blocks) if index not in self._used]

    def _use(self, containing):
        found = [index for index, (language, text) in enumerate(self._blocks) if language != "text" and containing in text]
        assert len(found) == 1, f"{len(found)} blocks of {self.name} contain {containing!r}"
        self._used.add(found[0])
        return found[0]


def has_lines(output, shown):
    """Whether `output` has the lines of `shown` in their order. `…` stands for any text, and spacing does not count."""
    lines = (" ".join(line.split()) for line in output.splitlines())
    patterns = (".*".join(map(re.escape, " ".join(line.split()).split("…"))) for line in shown.splitlines())
    return all(any(re.fullmatch(pattern, line) for line in lines) for pattern in patterns if pattern not in ("", ".*"))
