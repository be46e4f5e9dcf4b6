"""The examples of docs/guides/redisson.md, as the page has them."""

import hashlib
import re

from lib import ROOT

PAGE = (ROOT / "docs/guides/redisson.md").read_text()
ADDRESS, PASSWORD = "127.0.0.1:6379", "secret-7"


def block(title):
    return re.search(rf'(?ms)^```\w+ title="{re.escape(title)}"\n(.*?)^```$', PAGE)[1]


CONFIG_FILE = block("The config file of each node")
APPLICATION_YML = block("application.yml")
RETRIES_JAVA = block("Before Redisson 3.44")
# The client for the locks, with the address of the agent.
JAVA = block("Redisson 4").replace('System.getenv("LOCKS_URL")', f'"redis://{ADDRESS}"')
# The first example of the page, which sets only the address.
DEFAULT_JAVA = re.search(r"(?m)^Config config.*\n.*\n", PAGE)[0]


def for_version(settings, version):
    """What the page says about older versions."""
    if version.startswith("3."):
        settings = settings.replace("config.setUsername", "config.useSingleServer().setUsername")
    return settings + RETRIES_JAVA * ([int(part) for part in version.split(".")] < [3, 44])


def server_options(without=None):
    lines = CONFIG_FILE.replace("DIGEST", hashlib.sha256(PASSWORD.encode()).hexdigest()).splitlines()
    return [word for line in lines if line.split()[0] != without for word in f"--{line}".split()]
