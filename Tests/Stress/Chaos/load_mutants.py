# SPDX-License-Identifier: Apache-2.0
"""`make load-mutants`: plants bugs in a copy of the cache's load path, and expects its unit tests to find each.

Usage: load_mutants.py [--check] [NAME,…]

The copy is compiled once with all bugs, and the variable MUTANT turns one on. SWIFT says how to compile. --check only tests
that each mutant still applies. Exits with 1 if a mutant survives or does not apply, or if the tests fail without one.
"""

import os
import re
import shlex
import shutil
import subprocess
import sys
import threading
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
COPY = ROOT / ".build-chaos" / "load-mutants"
CACHE = Path("Sources/Cache/HoldfastCache")
# The folders of Tests/Unit/Cache/Cache whose tests must find the bugs.
TESTS = ["Loading", "Shared", "Consistency", "Invalidation"]
# The seconds after which a test counts as hanging.
TIME_LIMIT = 240
SWITCH = """import HoldfastSystem

let plantedMutant = ProcessInfo.processInfo.environment["MUTANT"]
"""


@dataclass
class Mutant:
    """A bug: in a file of HoldfastCache, `place` occurs once, and the expression between its « and » becomes `wrong`."""

    name: str
    bug: str
    file: str
    place: str
    wrong: str

    def planted(self, text: str) -> str:
        before, right, after = re.split("[«»]", self.place)
        if text.count(before + right + after) != 1:
            sys.exit(f"load-mutants: {self.name} no longer applies: {self.file} must have `{self.place}` exactly once")
        choice = f'(plantedMutant == "{self.name}" ? ({self.wrong}) : ({right}))'
        return text.replace(before + right + after, before + choice + after)


MUTANTS = [
    Mutant("join", "a reader does not join the load in progress", "Loading/ReadDecision.swift", "«key.hasLoad» ? .join", "false"),
    Mutant("removal", "a load is stored after a removal of its key", "Loading/LoadCommit.swift", "let isChanged = «load.changes > 0»", "false"),
    Mutant("newer", "a late load replaces a newer entry", "Loading/LoadCommit.swift", "isChanged || «hasNewer»", "false"),
    Mutant("tag", "a load is stored after an invalidation", "Loading/LoadCommit.swift", "generation: «outcome.generation», tags:", "self.generations.current"),
    Mutant("backoff", "an error is not remembered", "Loading/LoadCommit.swift", "«backoff > .zero»", "false"),
    Mutant("timeout", "a load may take twice its hard timeout", "Loading/Query.swift", "after(nanoseconds: «self.policy.hardTimeout»)", "self.policy.hardTimeout * 2"),
    Mutant("others", "a caller that joins a load is not counted, so another one cancels it", "Memory/Load.swift", "state.callers += «1»", "0"),
    Mutant("partial", "what a cancelled loader returns is stored", "Loading/LoadBatch.swift", "if «!hasFailed» {", "false"),
    Mutant("claim", "a process does not wait for the load of another", "Loading/SharedLoad.swift", "if «claim.isElsewhere»,", "false"),
    Mutant("condition", "a load writes over a change in the tier", "Loading/SharedLoad+Entries.swift", "if: «.version(keyState.version)»", ".always"),
    Mutant("strict", "a strict read takes a load from before its call", "Memory/Load.swift", "«other.ticket > self.ticket»", "true"),
    Mutant("recheck", "a reader takes a result that was invalidated before its call", "Loading/Recheck.swift", "«outcome.generation < called»,", "false"),
    Mutant("required", "a reader takes an entry that lacks its tags", "Loading/Query.swift", "«!tags.cover(start.requiredTags)»", "false"),
    Mutant("slots", "a loader of one key gets all keys at once", "Loading/Lookup.swift", "static var slots: Int { «8» }", "800"),
    Mutant("limit", "any number of loaders may run", "Base/LoadLimits.swift", "self.maximumLoaders = «maximumLoaders»", "Int.max"),
    Mutant("deadline", "the timeout of a call cancels its loads", "Loading/Lookup.swift", "self.leave(index, abandonment: «.finish»)\n", "CacheOptions.Abandonment.cancel"),
    Mutant("probe", "a key without a slot is loaded", "Loading/Query.swift", "isProbe: «!round.hasSlot»", "false"),
]  # fmt: skip


def planted_files(mutants):
    """Returns the text of each file with its mutants."""
    texts = {mutant.file: (ROOT / CACHE / mutant.file).read_text(encoding="utf-8") for mutant in mutants}
    for mutant in mutants:
        texts[mutant.file] = mutant.planted(texts[mutant.file])
    return texts


def compiled():
    """Compiles the tests of a copy with all mutants, and returns their program."""
    COPY.mkdir(parents=True, exist_ok=True)
    shutil.copy2(ROOT / "Package.swift", COPY)
    for folder in ("Sources", "Tests", "Benchmarks"):
        shutil.rmtree(COPY / folder, ignore_errors=True)
        shutil.copytree(ROOT / folder, COPY / folder, symlinks=True)
    for folder in (COPY / "Tests/Unit/Cache/Cache").iterdir():
        if folder.is_dir() and folder.name not in TESTS:
            for file in folder.glob("*Tests.swift"):
                file.write_text(re.sub(r"(?m)^@Suite\((.*)\)$", r"@Suite(\1, .disabled())", file.read_text(encoding="utf-8")), encoding="utf-8")
    for file, text in (planted_files(MUTANTS) | {"Mutant.swift": SWITCH}).items():
        (COPY / CACHE / file).write_text(text, encoding="utf-8")
    command = [*shlex.split(os.environ.get("SWIFT", "swift")), "build", "-debug-info-format", "none", "--product", "holdfastPackageTests"]
    environment = {"HOLDFAST_TESTS": "unit", "HOLDFAST_ONLY": "cacheunit", "SWIFT_DETERMINISTIC_HASHING": "1"}
    result = subprocess.run([*command, "-Xswiftc", "-enable-testing"], cwd=COPY, env=os.environ | environment, capture_output=True, text=True, check=False)
    if result.returncode:
        sys.exit(f"{result.stdout}{result.stderr}load-mutants: the copy does not compile")
    return COPY / ".build" / "debug" / "holdfastPackageTests.xctest"


def first_failure(program, name):
    """Runs the tests with a mutant until one fails, and returns that test; None if all pass."""
    command = [program, "--testing-library", "swift-testing", "--filter", r"^CacheUnitTests\.", "--experimental-maximum-parallelization-width", "4"]
    with subprocess.Popen(command, cwd=COPY, env=os.environ | {"MUTANT": name}, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as tests:
        timer = threading.Timer(TIME_LIMIT, tests.kill)
        timer.start()
        try:
            for line in tests.stdout:
                if found := re.search(r"recorded an issue.* at (\w+\.swift:\d+)", line):
                    return found[1]
            return "a test that hangs or crashes" if tests.wait() else None
        finally:
            timer.cancel()
            tests.kill()


def main(arguments):
    names = {name for argument in arguments if argument != "--check" for name in argument.split(",") if name}
    known = [mutant.name for mutant in MUTANTS]
    if names - set(known):
        sys.exit(f"load-mutants: ONLY is one or more of {','.join(known)}")
    planted_files(MUTANTS)
    if "--check" in arguments:
        return 0
    program = compiled()
    if failure := first_failure(program, ""):
        sys.exit(f"load-mutants: the tests fail without a mutant: {failure}")
    has_survivor = False
    for mutant in MUTANTS:
        if not names or mutant.name in names:
            failure = first_failure(program, mutant.name)
            has_survivor |= failure is None
            print(f"{mutant.name:10} {mutant.bug}: {f'caught by {failure}' if failure else 'NOT CAUGHT'}", flush=True)
    return has_survivor


if __name__ == "__main__":
    try:
        sys.exit(main(sys.argv[1:]))
    except KeyboardInterrupt:
        sys.exit("load-mutants: interrupted")
