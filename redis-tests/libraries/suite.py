"""Builds the drivers of all libraries, and plays scenarios with them side by side."""

import contextlib
import copy
import importlib
import os
import queue
import threading
from pathlib import Path
from types import SimpleNamespace

from lib import IS_SHORT
from lib.packages import SOURCES
from libraries import contract, earlier, faults
from libraries.clusters import started
from libraries.stage import Library, Stage

HERE = Path(__file__).resolve().parent
LANGUAGES = sorted(path.stem for path in HERE.glob("languages/*.py"))


def words_of(scenario):
    return scenario.__name__.replace("_", " ")


class Suite:
    def __init__(self, client):
        self.client, self.is_short, self.word = client, IS_SHORT, os.environ.get("SCENARIO", "")
        names = os.environ["LANGUAGES"].split(",") if "LANGUAGES" in os.environ else LANGUAGES
        self.languages = {name: importlib.import_module(f"libraries.languages.{name}") for name in names}
        self.packages = {name: each for name, each in self.languages.items() if (SOURCES / name).exists()}
        self.libraries = []
        client.side_by_side(self.build, self.languages, at_once=2)

    def folder(self, *names):
        folder = self.client.home.joinpath(*names)
        folder.mkdir(parents=True, exist_ok=True)
        return folder

    def build(self, name):
        language = self.languages[name]
        self.libraries += [Library(*driver, language) for driver in language.drivers(self.folder(name)).items()]

    def build_old(self, hook):
        old = earlier.sources(self.client.home)
        return [Library(*driver, language) for name, language in self.packages.items()
                for driver in getattr(language, hook)(self.folder(name, hook), old).items()]

    def play(self, library, scenarios, argument, title):
        for scenario in filter(library.plays, scenarios):
            if self.word in scenario.__name__:
                with self.client.check(f"{library.name}, {title}: {words_of(scenario)}"):
                    scenario(argument)

    def play_all(self, scenarios, nodes, title, how="urls", at_once=8, **options):
        def play(library):
            with Stage(library, nodes, how=how, **options) as stage:
                self.play(library, scenarios, stage, title)

        self.client.side_by_side(play, [each for each in self.libraries if how in each.hows], at_once)

    def play_alone(self, scenarios, at_once):
        self.client.side_by_side(lambda each: self.play(each, scenarios, each, "own servers"), self.libraries, at_once)

    def strike(self, fault, nodes, title, how="urls", scenario=faults.holds_waits_and_observes, **options):
        """Strikes the first nodes when all libraries are ready. Returns whether that has happened."""
        libraries = [each for each in self.libraries if how in each.hows and each.plays(scenario)]
        for library in libraries.copy():
            if why := library.no_failover.get((library.name, how)):
                self.client.record(library.name, "skipped", f"{library.name}, {how}, {fault.name}: {why}")
                libraries.remove(library)
        struck = threading.Event()

        def hit():
            fault.strike(nodes)
            struck.set()

        def play(library):
            with (self.client.check(f"{library.name}, {title}: {words_of(scenario)} through {fault.name}"),
                  Stage(library, nodes, how=how, **options) as stage):
                scenario(stage, ready.wait)
                assert struck.is_set(), "the scenario has not waited for the fault"

        ready = threading.Barrier(max(len(libraries), 1), hit, timeout=120)
        self.client.side_by_side(play, libraries, ready.parties)
        return struck.is_set()

    def change_servers(self, rows, title):
        for setting, scenario in rows:
            if self.word in scenario.__name__:
                with setting() as (nodes, change):
                    fault = SimpleNamespace(name=words_of(setting), strike=lambda _, change=change: change())
                    self.strike(fault, nodes, title, scenario=scenario)

    def using(self, libraries):
        """The same suite with other drivers, and with the fewer scenarios of the gate."""
        suite = copy.copy(self)
        suite.libraries, suite.is_short = libraries, True
        return suite

    def share_one_key(self, title, libraries):
        with (self.client.check(f"{title} exclude each other on one key"),
              started() as cluster, contextlib.ExitStack() as stages):
            drivers = [stages.enter_context(Stage(each, cluster.nodes, how=each.hows[0])).driver for each in libraries]
            grants = queue.SimpleQueue()
            for driver in drivers:
                driver.grants = grants
            for _ in range(30):
                drivers.append(drivers.pop(0))
                contract.serve(grants, len([driver.lock("job") for driver in 2 * drivers]))
