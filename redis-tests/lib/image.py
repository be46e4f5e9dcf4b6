"""What docs/deploy/Dockerfile says, for checks that do not build it. deploy/images.py builds it."""

import json
import re
import shlex
import shutil
import subprocess
from pathlib import Path

PATH = "/usr/local/bin:/usr/bin:/bin"


def output(*command, **options):
    """Runs a command that must succeed."""
    done = subprocess.run([str(word) for word in command], capture_output=True, text=True, check=False, **options)
    assert done.returncode == 0, f"status {done.returncode}: {done.stdout}{done.stderr}"
    return done.stdout


class Image:
    """What a Dockerfile says. `binary` stands for the result of its build stage."""

    def __init__(self, path, binary):
        self.path, self.binary, self.top = path, binary, path.parents[2]
        text = re.sub(r"^#.*\n", "", path.read_text(), flags=re.MULTILINE).replace("\\\n", " ")
        self.build_stage, files_stage, self.stage = (
            [line.split(None, 1) for line in stage.splitlines()[1:] if line]
            for stage in re.split(r"^FROM ", text, flags=re.MULTILINE)[1:])
        last = dict(self.stage)
        self.user = tuple(map(int, last["USER"].split(":")))
        self.directory, self.volume = last["WORKDIR"], last["VOLUME"]
        self.environment = {"PATH": PATH, **dict(word.split("=", 1) for word in shlex.split(last["ENV"]))}
        self.entrypoint = json.loads(last["ENTRYPOINT"])
        self.built = dict(files_stage)["COPY"].split()[1]
        self.program = last["COPY"].split()[-1]
        self.scripts = dict(words.split() for name, words in self.stage if name == "COPY" and "--from" not in words)

    def copy_context(self, folder):
        """Copies the files that the build stage gets. The entries of .dockerignore must be plain names, or paths
        of files after a `!`."""
        assert dict(self.build_stage)["COPY"] == ". ."
        entries = (self.top / ".dockerignore").read_text().splitlines()
        ignored = [line for line in entries if line[:1] not in "#!"]
        assert all(re.fullmatch(r"[\w.-]+", name) for name in ignored), ignored
        top = str(self.top)
        shutil.copytree(top, folder, dirs_exist_ok=True, ignore=lambda at, _: ignored if at == top else [])
        for path in (line[1:] for line in entries if line.startswith("!")):
            (folder / path).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(self.top / path, folder / path)
        return folder

    def build(self, context):
        stage = dict(self.build_stage)
        output("sh", "-c", stage["RUN"], cwd=context)
        self.binary = context / Path(self.built).relative_to(stage["WORKDIR"])
        output(self.binary, "--version")

    def commands(self, start):
        """The words of each command of the last stage that begins with `start`."""
        commands = (part.split() for name, words in self.stage if name == "RUN" for part in words.split("&&"))
        return [words for words in commands if words[0] == start]

    def add_scripts(self, root):
        """Puts the scripts and links of the last stage below `root`, and returns the place of the binary there."""
        program = root / self.program.lstrip("/")
        program.parent.mkdir(parents=True)
        for source, target in self.scripts.items():
            shutil.copy(self.top / source, root / target.lstrip("/"))
        for *_, target, link in self.commands("ln"):
            (root / link.lstrip("/")).symlink_to(target)
        return program

    def fill_volume(self, folder):
        """Docker gives a new volume the owner that its directory has in the image."""
        [(*command, volume)] = self.commands("install")
        assert volume == self.volume
        output(*command, folder)
        return folder
