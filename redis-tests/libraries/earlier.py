"""What users of earlier releases have: the sources and README programs of the last one, and the first ACL line."""

import re
import subprocess

from lib import ROOT, releases

RELEASE = releases.LAST
# The last release whose HELLO has no ids.
WITHOUT_IDS = "0.3.0"
# The libraries need nothing that these servers lack.
SERVERS = ("0.2.0", WITHOUT_IDS, RELEASE)
# The ACL line in the manual of 0.2.0.
RIGHTS = ["&holdfast_queue:*", "+lock", "+unlock", "+mlock", "+munlock", "+lockwatch", "+subscribe", "+ping", "+select"]
LOGIN = "app:secret@"


def add_user(server, keys="*"):
    """Creates the user of LOGIN, with RIGHTS."""
    server.ask("ACL", "SETUSER", "app", "on", ">secret", f"~{keys}", *RIGHTS)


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
