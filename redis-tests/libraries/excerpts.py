"""For a page whose examples are excerpts of a library's own tests."""

import re

from lib import ROOT


def check(language, tests):
    """Fails unless each example of `language` in the manual's page is in the file `tests`, apart from white space."""
    page = (ROOT / "docs" / "guides" / "languages.md").read_text()
    examples = re.findall(rf"^```{language}\n(.*?)^```$", page, re.MULTILINE | re.DOTALL)
    assert examples, "the page has no examples"
    for example in examples:
        assert "".join(example.split()) in "".join(tests.read_text().split()), f"{tests.name} lacks:\n{example}"
