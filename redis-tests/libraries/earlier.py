"""What users of the last release have: its sources and the programs of its READMEs."""

import re
import subprocess

from lib import ROOT, releases

RELEASE = releases.LAST


def sources(home):
    """A directory with clients/ and redis-tests/ of the release."""
    folder = home / f"release-{RELEASE}"
    if not folder.exists():
        archive = subprocess.check_output(["git", "archive", f"--prefix={folder.name}/", releases.commit_of(RELEASE),
                                           "clients", "redis-tests"], cwd=ROOT)
        subprocess.run(["tar", "--extract"], input=archive, cwd=home, check=True)
    return folder


def readme_program(old, language, url):
    page = (old / "clients" / language / "README.md").read_text()
    code = re.search(r"^```(?:python|go|js|java|rust).*?\n(.*?)^```", page, re.MULTILINE | re.DOTALL)[1]
    return re.sub(r"""redis://[^"']*""", url, code)
