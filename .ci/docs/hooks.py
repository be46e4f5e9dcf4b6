"""Makes a site of pages that are written for GitHub: adds the navigation, linked files and redirects."""

import os
import re
import textwrap
from collections.abc import Callable
from pathlib import Path
from typing import Any

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.exceptions import PluginError
from mkdocs.structure.files import File, Files
from pygments.lexers import find_lexer_class_for_filename

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
DOCS = ROOT / "docs"
LINK = re.compile(r"(?<=\]\()[^)#:\s]+(?=[)#])")
CODE_BLOCK = re.compile(r"(^```.*?^```$)", re.MULTILINE | re.DOTALL)
LIST_ITEM = re.compile(r"^((-|\d\.) .*\n)((?:\n*  .*\n)+)", re.MULTILINE)
NOT_SEARCHED = "---\nsearch: { exclude: true }\n---\n"

# Former pages, and the pages that have their content now.
REDIRECTS = {
    "concepts/compared.html": "concepts/choosing.html#compared-with-other-lock-services",
    "concepts/how-it-works.html": "start.html#how-it-works",
    "guides/election.html": "guides/locks.html#leader-election",
    "guides/lock.html": "guides/locks.html",
    "guides/sessions.html": "guides/locks.html#session-locks",
    "guides/several-keys.html": "guides/locks.html#several-keys",
    "guides/shared.html": "guides/locks.html#read-write-locks",
    "reference/glossary.html": "index.html",
    "reference/holdfast-lock.html": "guides/shell.html",
    "internals/agent.html": "repository/src/agent_protocol/mod.rs.html",
    "internals/code.html": "repository/src/lib.rs.html",
    "internals/disk-reserve.html": "repository/src/storage/journal/wal/reserve/mod.rs.html",
    "internals/file-formats.html": "repository/src/storage/journal/wal/mod.rs.html",
    "internals/journal.html": "repository/src/storage/journal/mod.rs.html",
    "internals/migration.html": "repository/src/tools/cli/migrate/mod.rs.html",
    "internals/planned-changes.html": "repository/src/execution/planned_failover/mod.rs.html",
    "internals/quota.html": "repository/src/database/quota.rs.html",
    "internals/replication.html": "repository/src/storage/replication/mod.rs.html",
    "internals/tests.html": "repository/redis-tests/index.html",
    "guides/failover.html": "guides/agent.html",
    "guides/libraries/go.html": "guides/languages.html#go",
    "guides/libraries/java.html": "guides/languages.html#java",
    "guides/libraries/node.html": "guides/languages.html#nodejs",
    "guides/libraries/python.html": "guides/languages.html#python",
    "guides/libraries/rust.html": "guides/languages.html#rust",
    "guides/libraries/spring.html": "guides/spring.html",
    "guides/recipes.html": "guides/libraries.html#recipes",
    "operating/agent.html": "guides/agent.html",
    "operating/cluster-clients.html": "guides/redis-clients.html#redis-cluster-clients",
    "reference/agent.html": "guides/agent.html",
    "reference/client-contract.html": "guides/libraries.html",
    "reference/direct-clients.html": "guides/redis-clients.html#without-an-agent",
    "reference/queue.html": "repository/clients/index.html#waiting-with-queue",
    "reference/spring-starter.html": "guides/spring.html",
    "operating/command-line.html": "operating/install.html#command-line",
    "operating/overlaps.html": "operating/inspect-locks.html#when-a-lock-had-two-holders",
    "operating/stuck-locks.html": "operating/inspect-locks.html",
    "reference/errors.html": "operating/troubleshooting.html#error-replies",
    "reference/lock-tracking.html": "reference/recognition.html",
    "reference/redis-files.html": "operating/migration.html#import-the-files-of-redis",
    "reference/streams.html": "reference/differences.html#streams",
    "operating/config.html": "operating/install.html#configuration",
    "operating/deploy.html": "operating/install.html#docker-and-compose",
    "operating/durability.html": "operating/install.html#durability",
    "operating/members.html": "operating/cluster.html#add-and-remove-nodes",
    "operating/placement.html": "operating/cluster.html#zones-and-regions",
    "operating/platforms.html": "operating/install.html#platforms",
    "operating/shared-server.html": "operating/sizing.html#a-shared-cache",
    "reference/cluster.html": "operating/cluster.html#management-commands",
    "reference/subcommands.html": "operating/install.html#command-line",
}
# The script keeps the anchor of the old link, because the sections have kept their headings.
REDIRECT_PAGE = """<!doctype html>
<meta charset="utf-8">
<title>Moved</title>
<script>location.replace(location.hash ? "{page}" + location.hash : "{url}")</script>
<noscript><meta http-equiv="refresh" content="0; url={url}"></noscript>
<a href="{url}">This page has moved.</a>
"""


def on_config(config: MkDocsConfig) -> None:
    """Each heading of docs/README.md is a section, and each list item that begins with a link is a page in it."""
    navigation: list[Any] = [{"Overview": "README.md"}]
    part = section = navigation
    for line in (DOCS / "README.md").read_text().splitlines():
        if heading := re.match(r"(###?) (.*)", line):
            section = []
            (navigation if heading[1] == "##" else part).append({heading[2]: section})
            part = section if heading[1] == "##" else part
        elif page := re.match(r"- \[(.*?)\]\((.*?\.md)\)", line):
            section.append({page[1].replace("`", ""): page[2]})
    config.nav = navigation


def site_path(path: Path) -> str:
    """Where a file of the repository is in the site. A file that is no part of the manual gets a page."""
    if path.is_relative_to(DOCS) and path.suffix in (".md", ".png", ".svg"):
        return str(path.relative_to(DOCS))
    # MkDocs leaves out names that begin with a dot.
    return f"repository/{path.relative_to(ROOT)}".replace("/.", "/_").removesuffix(".md") + ".md"


def outside_code(markdown: str, change: Callable[[str], str]) -> str:
    return "".join(part if part.startswith("```") else change(part) for part in CODE_BLOCK.split(markdown))


def from_github(text: str) -> str:
    """Python-Markdown needs four spaces inside a list item, and no backslash before a | in code."""
    text = LIST_ITEM.sub(lambda item: item[1] + textwrap.indent(item[3], " " * (3 - len(item[2]))), text)
    return re.sub(r"`[^`]*`", lambda code: code[0].replace("\\|", "|"), text)


def page_of(path: Path, targets: list[Path]) -> str:
    """The Markdown for a file. Appends the files that it links to."""
    def link(found: re.Match[str]) -> str:
        target = (path.parent / found[0]).resolve()
        if not target.is_file():
            return found[0]  # MkDocs reports it.
        targets.append(target)
        return os.path.relpath(site_path(target), Path(site_path(path)).parent)

    if path.suffix == ".md":
        # MkDocs finds the title only in the first line.
        markdown = re.sub(r"\A<!--.*-->\s*", "", path.read_text())
        return outside_code(markdown, lambda text: from_github(LINK.sub(link, text)))
    lexer = find_lexer_class_for_filename(path.name)
    language = lexer.aliases[0] if lexer else "text"
    return f'# {path.name}\n\n`````{language} title="{path.relative_to(ROOT)}"\n{path.read_text()}`````\n'


def on_files(files: Files, config: MkDocsConfig) -> None:
    manual = [DOCS / page.src_uri for page in files.documentation_pages()]
    pending, done = manual.copy(), set()
    while pending:
        path = pending.pop()
        if path in done or not site_path(path).endswith(".md"):
            continue
        done.add(path)
        if path in manual:
            files.src_uris[site_path(path)].content_string = page_of(path, pending)
        else:
            files.append(File.generated(config, site_path(path), content=NOT_SEARCHED + page_of(path, pending)))
    files.append(File.generated(config, "assets/iframe-worker.js", abs_src_path=str(HERE / "iframe-worker.js")))


def on_post_build(config: MkDocsConfig) -> None:
    """Writes the redirects, and fails if one would replace a page or lead nowhere."""
    site = Path(config.site_dir)
    for old, new in REDIRECTS.items():
        page, _, anchor = new.partition("#")
        target = site / page
        if (site / old).exists():
            raise PluginError(f"The redirect from {old} would replace a page.")
        if not target.is_file() or (anchor and f'id="{anchor}"' not in target.read_text()):
            raise PluginError(f"The redirect from {old} leads to {new}, which does not exist.")

        url = os.path.relpath(new, Path(old).parent)
        (site / old).parent.mkdir(exist_ok=True)
        (site / old).write_text(REDIRECT_PAGE.format(url=url, page=url.partition("#")[0]))
