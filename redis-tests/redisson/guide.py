"""The settings for production, as docs/guides/redisson.md has them."""

import hashlib
import re

from lib import ROOT
from lib.jvm import OLD_REDISSON

PAGE = (ROOT / "docs/guides/redisson.md").read_text()
SECTION = re.search(r"(?ms)^## Settings for production\n.*?^##+ ", PAGE)[0]
CONFIG_FILE, AGENT_COMMAND, JAVA = re.findall(r"(?ms)^```\w[^\n]*\n(.*?)^```$", SECTION)
AGENT_TIMEOUTS = re.fullmatch(r"holdfast agent --url rediss://\S+ --cacert ca.crt (.*)\n", AGENT_COMMAND)[1].split()
APPLICATION_YML = re.search(r"(?ms)^```yaml.*?\n(.*?)^```$", (ROOT / "docs/reference/redisson.md").read_text())[1]
# The first example of the page, which sets only the address.
DEFAULT_JAVA = re.search(r"(?m)^Config config.*\n.*\n", PAGE)[0]
ADDRESS, PASSWORD = "127.0.0.1:6379", "secret-7"


def for_version(settings, version):
    """What the page says about older versions."""
    if version.startswith("3."):
        settings = settings.replace("config.setUsername", "config.useSingleServer().setUsername")
    return re.sub(r"\.setSubscriptionTimeout.*", "", settings) if version == OLD_REDISSON else settings


def server_options(without=None):
    lines = CONFIG_FILE.replace("DIGEST", hashlib.sha256(PASSWORD.encode()).hexdigest()).splitlines()
    return [word for line in lines if line.split()[0] != without for word in f"--{line}".split()]
