#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Tries each manifest of the docs as a new user would: by a file:// URL, against a clone of the last commit that has no tags.

The program of each manifest is the sample of a lock in Docs/Setup.md. It is built and run.
"""

import argparse
import os
import pathlib
import re
import subprocess
import sys
import tempfile
import textwrap
import time
from collections.abc import Iterator

from check import ROOT, SAMPLE

PLACEHOLDER = "HOLDFAST_GIT_URL"
OUTPUT = "I hold the lock"
BLOCK = re.compile(r"^ *```[^\n]*\n(.*?)^ *```", re.MULTILINE | re.DOTALL)
# A user has none of the variables with which `make` narrows the package.
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith("HOLDFAST_")}


def run(*command: str, folder: pathlib.Path) -> str:
    """The output of a command. A failure ends the test."""
    result = subprocess.run(command, cwd=folder, env=ENVIRONMENT, capture_output=True, encoding="utf-8", check=False)
    if result.returncode:
        sys.exit(f"{result.stdout}{result.stderr}manifests: `{' '.join(command)}` failed")
    return result.stdout


def manifests() -> Iterator[tuple[str, str]]:
    """The location and the text of each code block that depends on Holdfast."""
    for page in run("git", "grep", "-lF", PLACEHOLDER, "--", "*.md", folder=ROOT).splitlines():
        text = (ROOT / page).read_text(encoding="utf-8")
        for block in BLOCK.finditer(text):
            if PLACEHOLDER in block[1]:
                line = text.count("\n", 0, block.start()) + 1
                yield f"{page}:{line}", textwrap.dedent(block[1])


def make_clone(folder: pathlib.Path) -> str:
    """The URL of a new repository whose branch main is the last commit, whichever branch is checked out here."""
    clone = folder / "holdfast"
    run("git", "init", "--bare", "--initial-branch=main", clone.name, folder=folder)
    run("git", "fetch", "--no-tags", "--update-shallow", str(ROOT), "HEAD:refs/heads/main", folder=clone)
    return clone.as_uri()


def write_package(manifest: str, folder: pathlib.Path) -> None:
    [program] = [sample for sample in SAMPLE.findall((ROOT / "Docs/Setup.md").read_text(encoding="utf-8")) if OUTPUT in sample]
    sources = folder / "Sources" / "App"
    sources.mkdir(parents=True)
    (sources / "main.swift").write_text(program.replace("file:/tmp/", f"file:{folder}/"), encoding="utf-8")
    (folder / "Package.swift").write_text(manifest, encoding="utf-8")


def try_manifest(manifest: str, configurations: list[str]) -> None:
    if not manifest.startswith("// swift-tools-version"):
        sys.exit("manifests: this is no whole manifest; name the product and the trait, and link to Docs/Setup.md")
    with tempfile.TemporaryDirectory() as name:
        folder = pathlib.Path(name)
        package = folder / "App"
        write_package(manifest.replace(PLACEHOLDER, make_clone(folder)), package)
        # Unlike `resolve`, this also refuses a product that does not exist.
        run("swift", "package", "show-dependencies", folder=package)
        for configuration in configurations:
            if OUTPUT not in run("swift", "run", "--configuration", configuration, folder=package):
                sys.exit("manifests: the sample of Docs/Setup.md did not print that it holds the lock")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--resolve-only", action="store_true", help="check the requirement, traits and products; compile nothing")
    parser.add_argument("--configuration", action="append", choices=["debug", "release"], help="may be repeated; debug by default")
    options = parser.parse_args()
    resolves_only = options.resolve_only
    if not (found := list(manifests())):
        sys.exit(f"manifests: no code block of the docs has {PLACEHOLDER}")
    for location, manifest in found:
        print(f"{location}: trying the manifest", flush=True)
        start = time.monotonic()
        try_manifest(manifest, [] if resolves_only else options.configuration or ["debug"])
        print(f"{location}: {'resolved' if resolves_only else 'built and ran'} in {time.monotonic() - start:.0f} s")


if __name__ == "__main__":
    main()
