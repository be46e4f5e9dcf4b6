"""A failure explains itself, and a run without tests does not pass."""

import os
import re
import shutil
import subprocess
from xml.etree import ElementTree

import pytest
from lib import ROOT

pytestmark = pytest.mark.gate


def run(command, folder):
    return subprocess.run(f"{command} --junit-xml={folder}/junit.xml", shell=True, cwd=ROOT, text=True, check=False,
                          capture_output=True, env=os.environ | {"TEST_SEED": ""})


@pytest.mark.parametrize("test", ["test_plain", "test_check_in_a_thread_of_a_child_process"])
def test_failure_saves_its_evidence_and_can_be_repeated(tmp_path, test):
    first = run(f"redis-tests/run runner/failing.py -k {test}", tmp_path)
    command, seed, folder = re.search(r"(?m)^(TEST_SEED=(\d+) .*)\n +evidence: (.*)", first.stdout).groups()
    shutil.rmtree(folder := ROOT / folder)

    again = run(command, tmp_path)
    assert first.returncode == again.returncode == pytest.ExitCode.TESTS_FAILED
    history, log, failure = (file.read_text() for file in sorted(folder.iterdir()))
    assert f'"Owner": "owner-{seed}"' in history
    assert "Ready to accept connections" in log and log.splitlines()[-1] in again.stdout
    assert command in failure and "in fail\n" in failure
    assert "the planted failure" in ElementTree.parse(tmp_path / "junit.xml").find(".//failure").text
    shutil.rmtree(folder)


def test_crash_fails_the_test(tmp_path):
    output = run("redis-tests/run runner/crashing.py", tmp_path).stdout
    for folder in re.findall(r"(?m)^ +evidence: (.*)", output):
        shutil.rmtree(ROOT / folder)

    causes = {}
    for case in ElementTree.parse(tmp_path / "junit.xml").iter("testcase"):
        text = "".join(problem.text for problem in case.findall("failure") + case.findall("error"))
        causes[case.get("name")] = text and re.search("panicked|SIGILL|ZeroDivisionError", text)[0]
    assert causes == {
        "test_kill": "",
        "test_leader_that_restarts": "panicked",
        "test_teardown": "panicked",
        "test_server_of_a_child_process": "panicked",
        "test_agent": "SIGILL",
        "test_thread": "ZeroDivisionError",
        "test_thread_of_a_child_process": "ZeroDivisionError",
    }


def test_selection_that_matches_nothing_fails(tmp_path):
    assert run("redis-tests/run tls -k mistyped", tmp_path).returncode == pytest.ExitCode.NO_TESTS_COLLECTED
